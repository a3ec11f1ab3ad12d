"""How members end: with a block, a notebook, a signal, or a fork."""

import asyncio
import json
import signal
from contextlib import suppress
from pathlib import Path

import anyio
import pytest

import swim


async def test_without_a_block_a_member_runs_until_it_leaves(member, key):
    async with member("alice") as alice:
        bob = await swim.member("tests", "bob", key=key, bind="127.0.0.1:0", join=alice.address, preset="local")
        bob.serve("echo", lambda value: value)
        await alice.serving("echo", timeout=100)
        assert await alice.ask("echo", 1) == 1
        await bob.leave()
        await until_event(alice, "left", "bob")


async def test_a_member_whose_context_is_dropped_runs_on(member):
    async with member("alice") as alice:
        bob = await member("bob", alice).__aenter__()
        await alice.joined(2, timeout=100)
        bob["role"] = "still here"
        await bob.leave()


@pytest.mark.parametrize("module", ["asyncio", "uvloop"])
def test_at_sigterm_a_member_without_a_block_leaves_too(run_python, module):
    pytest.importorskip(module)
    told = run_python(
        f"""
import asyncio, {module}, os, signal, swim

async def main():
    cluster = await swim.member("tests", "alice", key=None, bind="127.0.0.1:0")
    events = cluster.events()
    asyncio.get_running_loop().call_later(0.1, os.kill, os.getpid(), signal.SIGTERM)
    try:
        async for event in events:
            print(event.kind)
        await asyncio.Event().wait()
    finally:
        print("cleans up")

{module}.run(main())
""",
        status=128 + signal.SIGTERM,
    )
    assert told.endswith("has_left\ncleans up\n")


def test_a_program_that_listens_to_sigterm_itself_goes_on_doing_so(run_python):
    told = run_python("""
import asyncio, os, signal, swim

async def main():
    told = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, told.set)
    async with swim.member("tests", "alice", key=None, bind="127.0.0.1:0"):
        os.kill(os.getpid(), signal.SIGTERM)
        await told.wait()
        print("told")

asyncio.run(main())
""")
    assert told == "told\n"


def test_after_the_last_member_python_has_the_signal_again(run_python):
    told = run_python("""
import asyncio, signal, swim

async def main():
    async with swim.member("tests", "alice", key=None, bind="127.0.0.1:0"):
        print(signal.getsignal(signal.SIGTERM) is signal.SIG_DFL)
    print(signal.getsignal(signal.SIGTERM) is signal.SIG_DFL)

asyncio.run(main())
""")
    assert told == "False\nTrue\n"


def test_a_forked_child_ends_as_it_wants_and_by_signals(run_python):
    told = run_python("""
import asyncio, os, signal, swim, sys, time

async def start():
    return await swim.member("tests", "alice", key=None, bind="127.0.0.1:0")

alice = asyncio.run(start())
exits = os.fork()
if not exits:
    sys.exit(3)
waits = os.fork()
if not waits:
    time.sleep(100)
print("exits", os.waitstatus_to_exitcode(os.waitpid(exits, 0)[1]))
os.kill(waits, signal.SIGTERM)
print("waits", os.waitstatus_to_exitcode(os.waitpid(waits, 0)[1]))
""")
    assert told == f"exits 3\nwaits -{int(signal.SIGTERM)}\n"


def test_a_forked_child_exits_the_block_of_its_parent_without_a_leave(run_python):
    told = run_python("""
import asyncio, os, swim, sys

async def main():
    try:
        async with swim.member("tests", "alice", key=None, bind="127.0.0.1:0"):
            child = os.fork()
            if not child:
                sys.exit(3)
            print(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
    except SystemExit as exit:
        # Since 3.14, a child that returns to its parent's event loop hangs in asyncio, also without a member.
        if sys.version_info >= (3, 14):
            os._exit(exit.code)
        raise

asyncio.run(main())
""")
    assert told == "3\n"


def test_a_coroutine_forks_processes_that_exit_are_terminated_or_start_a_member(run_python):
    told = run_python("""
import asyncio, multiprocessing, swim, sys, time
from concurrent.futures import ProcessPoolExecutor

options = {"key": None, "bind": "127.0.0.1:0", "preset": "local"}
processes = multiprocessing.get_context("fork")

def sleep(started):
    started.set()
    time.sleep(100)

async def call(address):
    async with swim.member("tests", "bob", join=address, **options) as bob:
        return await bob.ask("abs", -1, keep_trying=True, timeout=100)

def work(address):
    return asyncio.run(call(address))

async def main():
    async with swim.member("tests", "alice", **options) as alice:
        alice.serve("abs", abs)
        started = processes.Event()
        exits, waits = processes.Process(target=sys.exit, args=[3]), processes.Process(target=sleep, args=[started])
        exits.start()
        waits.start()
        started.wait()
        waits.terminate()
        exits.join()
        waits.join()
        with ProcessPoolExecutor(1, processes) as pool:
            print(exits.exitcode, waits.exitcode, await asyncio.wrap_future(pool.submit(work, alice.address)))

asyncio.run(main())
""")
    assert told == f"3 -{int(signal.SIGTERM)} 1\n"


def test_a_forked_child_holds_no_socket_of_a_member(run_python):
    told = run_python("""
import os, socket, swim.blocking

def internet_sockets():
    count = 0
    for descriptor in range(3, 256):
        try:
            found = socket.socket(fileno=descriptor)
        except OSError:
            continue
        count += found.family == socket.AF_INET
        found.detach()
    return count

options = {"key": None, "bind": "127.0.0.1:0"}
with swim.blocking.member("tests", "alice", **options) as alice:
    alice.serve("echo", lambda value: value)
    with swim.blocking.member("tests", "bob", join=alice.address, **options) as bob:
        bob.ask("echo", 1, timeout=100)
        print("parent", internet_sockets() >= 6, flush=True)
        # A connection that a member opens during the fork is inherited, so one of a few children is enough.
        for _ in range(5):
            child = os.fork()
            if not child:
                os._exit(internet_sockets())
            if not (held := os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])):
                break
        print("child", held, bob.ask("echo", "still answered", timeout=100))
""")
    assert told == "parent True\nchild 0 still answered\n"


async def until_event(cluster, kind, member):
    async for event in cluster.events():
        if (event.kind, event.member) == (kind, member):
            return
    raise AssertionError("the events have ended")


CATCHES_ALL = """
        while True:
            try:
                print("catches", flush=True)
                await asyncio.sleep(100)
            except BaseException:
                pass
"""
COMPUTES = """
        print("computes", flush=True)
        while True: pass
"""
WORKS_LONG = """
        async def work(_):
            print("works", flush=True)
            await asyncio.sleep(100)
        cluster.serve("work", work)
        cluster._started = asyncio.create_task(cluster.ask("work"))
        try:
            await asyncio.sleep(100)
        finally:
            print("cleans up", flush=True)
"""


@pytest.mark.parametrize("body", [CATCHES_ALL, COMPUTES, WORKS_LONG], ids=["catches", "computes", "works"])
async def test_a_second_sigterm_ends_the_program_at_once(python_member, body):
    async with python_member("bob", body) as bob:
        await bob.read()
        bob.process.terminate()
        if body != COMPUTES:
            await bob.read()
        while bob.process.returncode is None:  # signals that come together count as one
            with suppress(ProcessLookupError):
                bob.process.terminate()
            await asyncio.sleep(0.1)
        assert await bob.process.wait() == 128 + signal.SIGTERM


def test_at_sigterm_after_its_event_loop_a_program_ends_silently(run_python):
    told = run_python(
        """
import asyncio, os, signal, swim

async def main():
    return await swim.member("tests", "alice", key=None, bind="127.0.0.1:0")

alice = asyncio.run(main())
os.kill(os.getpid(), signal.SIGTERM)
""",
        status=128 + signal.SIGTERM,
    )
    assert told == ""


async def test_a_member_in_a_cancelled_scope_of_anyio_leaves(member):
    async with member("alice") as alice:
        with anyio.move_on_after(1) as scope:
            async with member("bob", alice):
                await alice.joined(2)
                scope.cancel()
                await anyio.sleep_forever()
        await until_event(alice, "left", "bob")


async def test_a_member_whose_task_is_cancelled_twice_leaves(member):
    async def run():
        async with member("bob", alice):
            await asyncio.Event().wait()

    async with member("alice") as alice:
        runs = asyncio.create_task(run())
        await alice.joined(2, timeout=100)
        for _ in range(3):
            runs.cancel()
            await asyncio.sleep(0)
        with pytest.raises(asyncio.CancelledError):
            await runs
        await until_event(alice, "left", "bob")


WORKER = """
import multiprocessing, sys, swim.blocking

def work(address):
    global cluster
    cluster = swim.blocking.member(
        "tests", multiprocessing.current_process().name, key=None, bind="127.0.0.1:0", join=address, preset="local"
    )
    return len(cluster.joined(2, timeout=100))

processes = multiprocessing.get_context("fork")
"""
PROCESS = """
process = processes.Process(target=work, args=sys.argv[1:], name="bob")
process.start()
process.join()
"""
POOL = """
with processes.Pool(1) as pool:
    print(pool.apply(work, sys.argv[1:]))
"""


@pytest.mark.parametrize("program", [PROCESS, POOL], ids=["process", "pool"])
async def test_a_member_in_a_forked_worker_leaves(run_python, program):
    async with swim.member("tests", "alice", key=None, bind="127.0.0.1:0", preset="local") as alice:
        await asyncio.to_thread(run_python, WORKER + program, alice.address)
        async for event in alice.events():
            assert event.kind != "failed"
            if event.kind == "left":
                break


@pytest.mark.parametrize("loop", ["asyncio", "uvloop"])
def test_at_sigterm_each_shape_of_program_completes_its_cleanup_and_exits_silently(run_program, loop):
    shapes = json.loads(run_program(Path(__file__).with_name("shapes.py"), loop))
    assert {name: ended for name, (ended, _) in shapes.items()} == {name: due for name, (_, due) in shapes.items()}


CANCELS_WRITER = """
import asyncio, math, signal, swim

async def run_member():
    async with swim.member("tests", "alice", key=None, bind="127.0.0.1:0", {options}):
        signal.raise_signal(signal.SIGTERM)
        await asyncio.Event().wait()

async def write():
    try:
        await asyncio.Event().wait()
    finally:
        await is_cancelled.wait()
        await asyncio.sleep({needs})
        print("written")

async def main():
    writer = asyncio.create_task(write(), name="writer")
    member = asyncio.create_task(run_member())
    try:
        await asyncio.Event().wait()
    finally:
        await asyncio.sleep(0.1)
        writer.cancel()
        is_cancelled.set()
        await asyncio.wait([writer])
        await asyncio.sleep({lingers})

is_cancelled = asyncio.Event()
asyncio.run(main())
"""


@pytest.mark.parametrize(("options", "seconds"), [("", 2), ("cleanup_within=0.1", 0.1)])
def test_a_cleanup_that_outlasts_its_time_is_interrupted_with_a_warning(run_python, options, seconds):
    output = run_python(CANCELS_WRITER.format(options=options, needs=1000, lingers=0), status=143)
    assert output.startswith(f"interrupting the cleanup of task 'writer' (write) {seconds} s after")
    assert "cleanup_within" in output


@pytest.mark.parametrize(("seconds", "needs", "lingers"), [("math.inf", 2.2, 0), (0.5, 0, 0.6)])
def test_a_cleanup_within_its_time_finishes_without_a_warning(run_python, seconds, needs, lingers):
    program = CANCELS_WRITER.format(options=f"cleanup_within={seconds}", needs=needs, lingers=lingers)
    assert run_python(program, status=143) == "written\n"


@pytest.mark.parametrize("seconds", [-1, float("nan")])
async def test_an_invalid_time_for_a_cleanup_is_refused(member, seconds):
    with pytest.raises(ValueError, match="cleanup_within is"):
        await member("alice", cleanup_within=seconds)


async def test_closing_a_stream_ends_it_for_its_reader(member):
    async with member("alice") as alice:
        stream = alice.subscribe("news")
        reading = asyncio.ensure_future(anext(stream, "ended"))
        await asyncio.sleep(0.01)
        stream.close()
        assert await reading == "ended"


async def test_closed_events_end_after_those_that_were_queued(member):
    async with member("alice") as alice:
        events = alice.events()
        await anext(events)
        for value in ("before", "after"):
            alice["key"] = value
            await asyncio.sleep(0.1)
            events.close()
        assert [event.value async for event in events] == ["before"]
