"""Shapes of programs that receive SIGTERM. `python shapes.py LOOP` plays all, and prints how each has ended.

It uses only what release 0.4.0 has, so that it can be played with earlier packages.
"""

import asyncio
import gc
import json
import os
import signal
import sys
import tempfile
from contextlib import suppress

import anyio
import uvloop

import swim

SHAPES = {}
"""The main function of each shape, with its exit status and its sorted output."""


def shape(*lines, status=143):
    def register(main):
        SHAPES[main.__name__] = main, [status, sorted(lines)]
        return main

    return register


def start(name="a"):
    return swim.member("tests", name, key=bytes(32), bind="127.0.0.1:0", preset="local")


async def forever():
    await asyncio.Event().wait()


async def terminated():
    await asyncio.sleep(0.01)  # the tasks that were created have started by then
    signal.raise_signal(signal.SIGTERM)
    await forever()


async def close(name, steps=3):
    for _ in range(steps):
        await asyncio.sleep(0.005)
    print(name)


async def closing(name, work=forever, steps=3):
    try:
        await work()
    finally:
        await close(name, steps)


async def block(name="a", work=terminated):
    async with start(name):
        await work()


async def no_block():
    cluster = await start()
    await terminated()
    await cluster.leave()


async def group(*works):
    async with asyncio.TaskGroup() as tasks:
        for work in works:
            tasks.create_task(work)


def workers():
    """Return enough workers that some are cancelled before their owner, with cleanups of different lengths."""
    return [closing("worker", steps=1 + number % 5) for number in range(20)]


WORKERS = ["worker"] * 20
background = set()


def spawn(work):
    task = asyncio.create_task(work)
    background.add(task)
    return task


@shape()
async def block_that_computes():
    async with start():
        signal.raise_signal(signal.SIGTERM)


@shape("inside", "outside", "background")
async def block_in_main():
    spawn(closing("background"))
    await closing("outside", lambda: block(work=lambda: closing("inside", terminated)))


@shape("between", "outside")
async def nested_blocks():
    await closing("outside", lambda: block("a", lambda: closing("between", lambda: block("b"))))


@shape()
async def block_of_a_task_that_has_ended():
    await spawn(start().__aenter__())
    await terminated()


@shape(*WORKERS, "main")
async def block_around_group():
    await closing("main", lambda: block(work=lambda: group(terminated(), *workers())))


@shape(*WORKERS, "main")
async def block_around_group_of_blocks():
    await closing("main", lambda: block(work=lambda: group(block("b", forever), block("c"), *workers())))


@shape(*WORKERS, "task", "main")
async def block_in_group():
    await closing("main", lambda: group(closing("task", block), *workers()))


@shape(*WORKERS, "main")
async def block_in_nested_groups():
    await closing("main", lambda: group(group(block()), group(*workers())))


@shape(*WORKERS, "main")
async def two_blocks_in_group():
    await closing("main", lambda: group(block("a", forever), block("b"), *workers()))


@shape(*WORKERS, "task", "main")
async def block_in_gather():
    await closing("main", lambda: asyncio.gather(closing("task", block), *workers()))


@shape("task", "main", "background")
async def block_in_awaited_task():
    spawn(closing("background"))
    await closing("main", lambda: spawn(closing("task", block)))


@shape("task", "main")
async def block_in_wait_for():
    await closing("main", lambda: asyncio.wait_for(closing("task", block), 1000))


@shape("task", "main")
async def block_in_background():
    spawn(closing("task", block))
    await closing("main")


@shape("task", "main")
async def block_in_task_that_main_awaits_at_its_end():
    task = spawn(closing("task", block))
    try:
        await forever()
    finally:
        await asyncio.wait([task])
        print("main")


@shape(*WORKERS, "main")
async def block_beside_group():
    spawn(block())
    await closing("main", lambda: group(*workers()))


@shape(*WORKERS)
async def group_beside_block():
    spawn(group(*workers()))
    await block()


@shape(*WORKERS, "main")
async def no_block_with_group():
    await closing("main", lambda: group(no_block(), *workers()))


@shape(*WORKERS, "main")
async def no_block_with_gather():
    await closing("main", lambda: asyncio.gather(no_block(), *workers()))


@shape("main")
async def block_in_group_of_anyio():
    try:
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(block)
            tasks.start_soon(forever)
    finally:
        print("main")


@shape("written")
async def cleanup_of_task_needs_background():
    queue = asyncio.Queue()

    async def write():
        print(await queue.get())
        queue.task_done()

    async def run():
        try:
            await block()
        finally:
            queue.put_nowait("written")
            await queue.join()

    spawn(write())
    await spawn(run())


@shape("timed out")
async def cleanup_with_timeout():
    async def stuck():
        try:
            await forever()
        finally:
            try:
                async with asyncio.timeout(0.01):
                    await forever()
            except TimeoutError:
                print("timed out")

    spawn(stuck())
    await block()


@shape("143", status=0)
async def main_chooses_status():
    try:
        await block()
    except SystemExit as ending:
        print(ending.code)
        sys.exit(0)


@shape("143", "main")
async def task_sees_status():
    async def run():
        try:
            await block()
        except SystemExit as ending:
            print(ending.code)
            raise

    await closing("main", lambda: spawn(run()))


@shape()
async def loop_starts_member_again():
    while True:
        with suppress(asyncio.CancelledError):
            await block()


@shape()
async def main_catches_cancellation_and_sleeps():
    try:
        await block()
    except asyncio.CancelledError:
        await forever()


@shape()
async def task_discards_cancellation_and_sleeps():
    async def run():
        with suppress(asyncio.CancelledError):
            await block()
        await forever()

    await group(run())


def play(name, loop, seconds):
    """Play a shape in a forked process, which saves the start of an interpreter. Returns its status and output."""
    with tempfile.TemporaryFile("w+") as output:
        child = os.fork()
        if not child:
            os.dup2(output.fileno(), 1)
            os.dup2(output.fileno(), 2)
            signal.alarm(seconds)
            {"asyncio": asyncio, "uvloop": uvloop}[loop].run(SHAPES[name][0]())
            sys.exit()
        status = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        output.seek(0)
        return [status, sorted(output.read().splitlines())]


if __name__ == "__main__":
    gc.freeze()  # so that each process exits without a collection of the imported modules
    bound = int(sys.argv[2]) if len(sys.argv) > 2 else 60
    print(json.dumps({name: [play(name, sys.argv[1], bound), SHAPES[name][1]] for name in SHAPES}))
