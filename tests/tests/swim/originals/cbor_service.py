"""A service of CBOR-RPC with the messages of runtime.remote. It prints the notifications that it receives.

usage: cbor_service.py HOST:PORT
"""

import json
import socket
import sys

import cbor2

METHODS = {"add": lambda a, b: a + b, "fail": lambda: 1 // 0}

host, port = sys.argv[1].split(":")
service = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
service.bind((host, int(port)))
print(json.dumps({"status": "READY"}), flush=True)
while True:
    datagram, client = service.recvfrom(65536)
    kind, *message = cbor2.loads(datagram)
    if kind == 2:
        print(json.dumps({"method": message[0], "args": message[1]}), flush=True)
        continue
    identifier, method, args = message
    try:
        answer = [1, identifier, None, METHODS[method](*args)]
    except KeyError:
        answer = [1, identifier, ["no such method exists", {"method": method}], None]
    except ZeroDivisionError:
        answer = [1, identifier, ["method produced an error", {}], None]
    service.sendto(cbor2.dumps(answer), client)
