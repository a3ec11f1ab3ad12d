"""What `tests/tests/swim/originals/yoton_context.py` of the repository does with Yoton, moved to swim.

usage: moved_context.py bind|connect HOST:PORT; input: say TEXT, set TEXT, call A B
"""

import asyncio
import json
import sys

import swim


def tell(**fields):
    print(json.dumps(fields), flush=True)


async def listen(name, chat):
    async for message in chat:
        if message.sender != name:
            tell(heard=message.value)


async def follow_mode(cluster):
    known = None
    async for members in cluster.watch():
        for member in members:
            mode = member.registers.get("mode", known)
            if member.name != cluster.name and mode != known:
                known = mode
                tell(state=known)


async def main(role, address):
    place = {"bind": address} if role == "bind" else {"bind": "127.0.0.1:0", "join": address}
    async with swim.member("tests", role, key=None, preset="local", **place) as cluster:
        chat = cluster.subscribe("chat")
        if role == "bind":
            cluster.serve("calc/add", sum)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(listen(role, chat))
            tasks.create_task(follow_mode(cluster))
            tell(status="READY")
            while line := await asyncio.to_thread(sys.stdin.readline):
                command, *words = line.split()
                if command == "say":
                    await cluster.publish("chat", " ".join(words))
                elif command == "set":
                    cluster["mode"] = " ".join(words)
                elif command == "call":
                    tell(result=await cluster.ask("calc/add", [int(word) for word in words], timeout=30))


asyncio.run(main(*sys.argv[1:]))
