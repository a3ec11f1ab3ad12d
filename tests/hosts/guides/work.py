"""The application in Python: it holds a lock, serves calls, and calls the one in Rust. Each error is a line `FAILED`."""

import asyncio

import swim


async def echo(number: int) -> int:
    return number


async def hold(cluster):
    while True:
        try:
            async with cluster.lock("python") as lease:
                print("holds", lease.token, flush=True)
                await asyncio.Event().wait()
        except swim.LockLost as error:
            print("FAILED:", repr(error), flush=True)


async def call(cluster):
    # Only the first call waits for the other program to start.
    options = {"timeout": 120, "wait_for_handler": 120}
    while True:
        try:
            assert await cluster.ask("rust", 7, **options) == 7
            print("answered", flush=True)
        except swim.CallError as error:
            print("FAILED:", repr(error), flush=True)
        options = {}
        await asyncio.sleep(0.2)


async def run(cluster):
    cluster.serve("python", echo)
    await asyncio.gather(hold(cluster), call(cluster))
