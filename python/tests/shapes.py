"""Shapes of programs that receive SIGTERM. `python shapes.py LOOP` plays all, and prints how each has ended."""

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

INTERRUPTED = "interrupting the cleanup"
"""Start of a warning, which stands for its whole line."""
SHAPES = {}
"""The function that plays each shape on an event loop, with its exit status and its sorted output."""


def shape(*lines, status=143, run=lambda loop, main: loop.run(main)):
    def register(main):
        SHAPES[main.__name__] = lambda loop: run(loop, main()), [status, sorted(lines)]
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
async def block_around_gather_that_returns_exceptions():
    await closing("main", lambda: block(work=lambda: asyncio.gather(terminated(), *workers(), return_exceptions=True)))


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


async def anyio_group_around_block():
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(forever)
        await block()


@shape("main")
async def block_in_body_of_anyio_group():
    await closing("main", anyio_group_around_block)


@shape("main")
async def block_in_body_of_anyio_group_in_task():
    spawn(anyio_group_around_block())
    await closing("main")


@shape(*WORKERS, "main")
async def block_in_body_of_group():
    try:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(group(*workers()))
            await block()
    finally:
        await close("main")


@shape("main", "background")
async def main_cancels_background_at_its_end():
    task = spawn(closing("background"))
    try:
        await asyncio.gather(block())
    finally:
        task.cancel()
        await asyncio.wait([task])
        print("main")


def writer_and_user():
    """Return a worker, and a block whose cleanup needs that worker for a while."""
    queue = asyncio.Queue()

    async def write():
        print(await queue.get())
        queue.task_done()

    async def run():
        try:
            await block()
        finally:
            await asyncio.sleep(0.01)
            queue.put_nowait("written")
            await queue.join()

    return write(), run()


@shape("written")
async def cleanup_of_task_needs_background():
    write, run = writer_and_user()
    spawn(write)
    await spawn(run)


@shape("written")
async def cleanup_of_task_needs_its_group():
    await group(*writer_and_user())


@shape("written")
async def cleanup_of_task_needs_its_gather():
    await asyncio.gather(*writer_and_user())


@shape("written")
async def cleanup_of_task_needs_main():
    write, run = writer_and_user()
    spawn(run)
    await write
    await forever()


@shape("written", *WORKERS)
async def cleanup_of_main_needs_group_beside_it():
    write, run = writer_and_user()
    spawn(group(write, *workers()))
    await run


@shape("task", "between", "main")
async def block_in_chain_of_tasks():
    await closing("main", lambda: spawn(closing("between", lambda: spawn(closing("task", block)))))


@shape("main")
async def cleanup_of_main_starts_task():
    try:
        await spawn(block())
    finally:
        await spawn(close("main"))


@shape("task")
async def background_times_out_during_cleanup():
    async def poll():
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(0.002):
                    await forever()

    spawn(poll())
    await spawn(closing("task", block))


def block_and_late_work(work):
    """Return a block, and a coroutine that calls `work` while the cleanup of that block waits for it."""
    is_closing, has_started = asyncio.Event(), asyncio.Event()

    async def run():
        try:
            await block()
        finally:
            is_closing.set()
            await has_started.wait()
            await asyncio.sleep(0.005)

    async def start_late():
        await is_closing.wait()
        has_started.set()
        await work()

    return run(), start_late()


@shape("late")
async def task_starts_during_cleanup_of_task():
    async def work():
        spawn(closing("late"))

    run, late = block_and_late_work(work)
    spawn(late)
    await spawn(run)


@shape(*WORKERS)
async def group_starts_during_cleanup_of_main():
    run, late = block_and_late_work(lambda: group(*workers()))
    spawn(late)
    await run


# Before Python 3.11.3, a timeout in a cancelled task raises CancelledError, also without swim.
@shape(*["timed out"] if sys.version_info >= (3, 11, 3) else [])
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


async def stuck_in_cleanup(work=forever):
    try:
        await work()
    finally:
        await forever()


async def ending_after_grace(worker, wait):
    try:
        await forever()
    finally:
        with suppress(TimeoutError):
            await wait(worker)
        worker.cancel()
        await asyncio.wait([worker])
        print("ended")


@shape("ended", INTERRUPTED)
async def task_cancels_background_after_grace():
    spawn(ending_after_grace(spawn(stuck_in_cleanup()), lambda worker: asyncio.wait([worker], timeout=0.2)))
    await block()


# From Python 3.12 on, `wait_for` is a timeout inside the task, which interrupts at once and needs no warning.
@shape("ended", *([INTERRUPTED] if sys.version_info < (3, 12) else []))
async def task_limits_cleanup_with_wait_for():
    spawn(ending_after_grace(spawn(stuck_in_cleanup()), lambda worker: asyncio.wait_for(worker, 0.2)))
    await block()


@shape("ended", INTERRUPTED)
async def main_cancels_background_after_grace():
    spawn(block())
    await ending_after_grace(spawn(stuck_in_cleanup()), lambda worker: asyncio.wait([worker], timeout=0.2))


@shape("worker", "main")
async def group_cleans_up_before_it_cancels_its_slow_task():
    spawn(block())
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(closing("worker", steps=500))
        await closing("main", steps=20)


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


@shape("main", status=0)
async def task_chooses_status():
    async def run():
        try:
            await block()
        except SystemExit:
            sys.exit(0)

    spawn(run())
    await closing("main")


@shape()
async def task_catches_cancellation_and_sleeps():
    async def run():
        try:
            await block()
        except asyncio.CancelledError:
            await forever()

    await spawn(run())


@shape("task", "other task", *WORKERS, "main")
async def two_blocks_with_cleanups_in_group():
    other = closing("other task", lambda: block("b", forever), steps=9)
    await closing("main", lambda: group(closing("task", block), other, *workers()))


@shape("inside", "main")
async def block_beside_block_with_cleanup():
    spawn(block("b", forever))
    await closing("main", lambda: block(work=lambda: closing("inside", terminated, steps=20)))


@shape()
async def main_around_blocks_catches_cancellation_and_sleeps():
    try:
        await block(work=lambda: group(block("b", forever), block("c")))
    except asyncio.CancelledError:
        await forever()


@shape("main")
async def main_around_awaited_block_catches_cancellation_and_sleeps():
    try:
        await block(work=lambda: spawn(block("b")))
    except asyncio.CancelledError:
        await forever()
    finally:
        await close("main")


@shape()
async def second_block_discards_cancellation_and_sleeps():
    spawn(block("b", forever))
    with suppress(asyncio.CancelledError):
        try:
            await block()
        finally:
            await asyncio.wait(background)
    await forever()


@shape("background", status=0)
async def main_discards_exit():
    spawn(closing("background"))
    with suppress(SystemExit):
        await block()


@shape("main")
async def task_discards_exit():
    async def run():
        with suppress(SystemExit):
            await block()

    spawn(run())
    await closing("main")


@shape("main")
async def main_passes_member_on():
    await start().__aenter__()
    await closing("main", terminated)


def ignoring_cancellation(loop, main):
    with suppress(asyncio.CancelledError):
        loop.run(main)


@shape("background", run=ignoring_cancellation)
async def program_ignores_cancellation():
    spawn(closing("background"))
    await block()


def without_runner(loop, main):
    with suppress(asyncio.CancelledError):
        loop.new_event_loop().run_until_complete(main)


@shape("main", run=without_runner)
async def block_in_own_loop():
    await closing("main", block)


def cancelling_twice(loop, main):
    loop = loop.new_event_loop()
    try:
        loop.run_until_complete(main)
    finally:
        for timeout in (0.01, None):
            for task in background:
                task.cancel()
            loop.run_until_complete(asyncio.wait(background, timeout=timeout))


@shape(run=cancelling_twice)
async def own_loop_ends_stuck_cleanup():
    async def stuck():
        try:
            await forever()
        finally:
            await forever()

    spawn(stuck())
    await block()


def begin(name, loop, seconds):
    """Play a shape in a forked process, which saves the start of an interpreter. Returns its id and its output."""
    output = tempfile.TemporaryFile("w+")  # noqa: SIM115 - `play_all` closes it
    child = os.fork()
    if not child:
        os.dup2(output.fileno(), 1)
        os.dup2(output.fileno(), 2)
        signal.alarm(seconds)
        SHAPES[name][0]({"asyncio": asyncio, "uvloop": uvloop}[loop])
        sys.exit()
    return child, output


def play_all(loop, seconds):
    """Return the status and the output of each shape, beside the expected ones."""
    waiting, running, ended = list(SHAPES), {}, {}
    while waiting or running:
        if waiting and len(running) < 8:  # they mostly sleep
            name = waiting.pop(0)
            child, output = begin(name, loop, seconds)
            running[child] = name, output
            continue
        child, status = os.wait()
        name, output = running.pop(child)
        with output:
            output.seek(0)
            lines = [INTERRUPTED if line.startswith(INTERRUPTED) else line for line in output.read().splitlines()]
            ended[name] = [os.waitstatus_to_exitcode(status), sorted(lines)]
    return {name: [ended[name], SHAPES[name][1]] for name in SHAPES}


if __name__ == "__main__":
    anyio.run(anyio.sleep, 0)  # imports its backend once
    gc.freeze()  # so that each process exits without a collection of the imported modules
    print(json.dumps(play_all(sys.argv[1], int(sys.argv[2]) if len(sys.argv) > 2 else 60)))
