"""An unchanged context of Yoton. It prints what it receives as lines of JSON, and takes commands from its input.

usage: yoton_context.py bind|connect HOST:PORT; input: say TEXT, set TEXT, call A B, pause, flood, go
"""

import importlib.util
import json
import sys
import threading

# Yoton is a folder of Pyzo that imports itself by its own name.
sys.path.insert(0, importlib.util.find_spec("pyzo").submodule_search_locations[0])
import yoton  # noqa: E402


class Calculator(yoton.RepChannel):
    def add(self, a, b):
        return a + b


def tell(**fields):
    print(json.dumps(fields), flush=True)


role, address = sys.argv[1:]
context = yoton.Context()
speaker, listener = yoton.PubChannel(context, "chat"), yoton.SubChannel(context, "chat")
mode = yoton.StateChannel(context, "mode")
if role == "bind":
    calculator = Calculator(context, "calc")
    calculator.set_mode("thread")
    context.bind(address)
else:
    requests = yoton.ReqChannel(context, "calc")
    context.connect(address, timeout=60.0)
tell(status="READY")


paused = threading.Event()


def listen():
    known, waits = "", False
    while True:
        # Sync mode needs the events.
        yoton.process_events()
        message = None if paused.is_set() else listener.recv(0.1)
        if waits != bool(speaker._is_send_locked):
            waits = not waits
            tell(waits=waits)
        if message:
            tell(heard=message)
        if mode.recv() != known:
            known = mode.recv()
            tell(state=known)


threading.Thread(target=listen, daemon=True).start()
for line in sys.stdin:
    command, *words = line.split()
    if command == "say":
        speaker.send(" ".join(words))
    elif command == "pause":
        listener.set_sync_mode(True)
        paused.set()
    elif command == "go":
        paused.clear()
    elif command == "flood":
        for number in range(60):
            speaker.send(f"flood {number}")
    elif command == "set":
        mode.send(" ".join(words))
    elif command == "call":
        try:
            tell(result=requests.add(*map(int, words)).result(30.0))
        except Exception as error:
            tell(error=str(error))
