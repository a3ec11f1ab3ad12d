"""Streams events with the package serfclient, answers a query, and ends with the first user event."""

import sys

from serfclient.client import SerfClient


def text(value):
    return value.decode() if isinstance(value, bytes) else value


client = SerfClient(port=int(sys.argv[1]), timeout=60)
# Programs loop over the list, also where it is empty.
assert [list(members) for members in client.members(status="failed").body.values()] == [[]]
events = client.stream("user,query:uptime")
print("ready", flush=True)
for event in events.body:
    body = {text(key): value for key, value in event.body.items()}
    payload = text(body["Payload"])
    if text(body["Event"]) == "query":
        answer = {"ID": body["ID"], "Payload": f"5 days, {payload}".encode()}
        client.connection.call("respond", answer, expect_body=False)
    else:
        print(text(body["Name"]), payload, flush=True)
        break
