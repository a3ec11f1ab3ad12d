"""Errors are exceptions with a remedy, and never a hang or a crash."""

import asyncio
import re
import secrets
import threading

import pytest

import swim


@pytest.mark.parametrize(
    ("options", "error", "advice"),
    [
        ({"key": "/nonexistent/cluster.key"}, FileNotFoundError, "swim keygen"),
        ({"key": "ab" * 32}, ValueError, "bytes.fromhex"),
        ({"key": b"short"}, ValueError, "a key has 32 bytes"),
        ({"bind": "nonsense"}, ValueError, "nonsense"),
        ({"join": ["127.0.0.1:x"]}, ValueError, "127.0.0.1:x"),
        ({"zone": "eu 1"}, ValueError, 'such as "eu-1"'),
        ({"preset": "moon"}, ValueError, "use local, lan or wan"),
    ],
)
async def test_a_member_that_cannot_start_says_what_to_change(options, error, advice):
    with pytest.raises(error, match=advice):
        async with swim.member("tests", "alice", **{"key": None, "bind": "127.0.0.1:0"} | options):
            pass


async def test_an_address_in_use_is_an_os_error_that_names_it(member, run_python):
    async with member("alice") as alice:
        program = "import swim, sys; swim.blocking.member('tests', 'bob', key=None, bind=sys.argv[1])"
        told = await asyncio.to_thread(run_python, f"import swim.blocking; {program}", alice.address, status=1)
        assert re.search(f"OSError: .*{alice.address}.*choose another address", told)


async def test_a_member_that_is_started_twice_is_named(member):
    async with member("alice") as alice:
        with pytest.raises(OSError, match=r"'alice' already runs at .* in this program.* `await cluster.leave\(\)`"):
            await member("alice", bind=alice.address)


async def test_what_an_operator_should_know_is_logged(member, caplog):
    async def logged(text):
        while text not in caplog.text:
            await asyncio.sleep(0.01)

    async with member("alice") as alice:
        # Too long for a name of DNS, so no resolver is asked.
        async with member("bob", join=f"{'x' * 64}:7946"):
            await logged("xxxx")
        async with swim.member(
            "tests", "carol", key=secrets.token_bytes(32), bind="127.0.0.1:0", join=alice.address, preset="local"
        ):
            await logged(alice.address)
        assert {(record.name, record.levelname) for record in caplog.records} == {("swim", "WARNING")}


async def test_a_member_that_has_left_takes_no_more_commands(member):
    async with member("alice") as alice:
        messages = alice.subscribe("topic")
    with pytest.raises(RuntimeError, match="has left the cluster"):
        alice["role"] = "db"
    with pytest.raises(ConnectionError, match="has left the cluster"):
        await alice.ask("topic")
    with pytest.raises(StopAsyncIteration):
        await anext(messages)
    await alice.leave()


async def test_a_second_reader_of_a_stream_is_told_so(member):
    async with member("alice") as alice:
        messages = alice.subscribe("topic")
        first = asyncio.create_task(anext(messages))
        await asyncio.sleep(0)
        with pytest.raises(RuntimeError, match="another task already waits"):
            await anext(messages)
        alice.tell("topic", 1, to="alice")
        assert (await first).value == 1


async def test_a_member_of_another_event_loop_is_called_in_its_own(member):
    def in_thread(alice, loop):
        with pytest.raises(RuntimeError, match="run_coroutine_threadsafe"):
            asyncio.run(alice.ask("echo", 1))
        alice["thread"] = "was here"
        return asyncio.run_coroutine_threadsafe(alice.ask("echo", 1), loop).result(100)

    async with member("alice") as alice:
        alice.serve("echo", lambda value: value)
        assert await asyncio.to_thread(in_thread, alice, asyncio.get_running_loop()) == 1
        assert alice["thread"] == "was here"


async def test_two_event_loops_have_members_of_one_cluster(member):
    async def other(address, done):
        async with member("bob", join=[address]) as bob:
            assert await bob.ask("echo", 1, timeout=100) == 1
        done()

    async with member("alice") as alice:
        alice.serve("echo", lambda value: value)
        loop, done = asyncio.get_running_loop(), asyncio.Event()
        thread = threading.Thread(
            target=lambda: asyncio.run(other(alice.address, lambda: loop.call_soon_threadsafe(done.set)))
        )
        thread.start()
        await done.wait()
        thread.join()


def test_after_its_event_loop_was_closed_a_member_is_gone(run_python):
    told = run_python("""
import asyncio, gc, swim

async def start(name, *join):
    manager = swim.member("tests", name, key=None, bind="127.0.0.1:0", join=join, preset="local")
    return manager, await manager.__aenter__()

first = asyncio.new_event_loop()
manager, alice = first.run_until_complete(start("alice"))
waits = first.create_task(alice.ask("nothing", timeout=100))
first.run_until_complete(asyncio.sleep(0))
first.close()

async def main():
    try:
        await alice.ask("nothing")
    except RuntimeError as error:
        print(error)
    global manager, waits
    _, bob = await start("bob", alice.address)
    async for event in bob.events():
        if (event.kind, event.member) == ("joined", "alice"):
            break
    forget()
    async for event in bob.events():
        if (event.kind, event.member) == ("left", "alice"):
            print("alice has left")
            break

def forget():
    global manager, waits, alice
    del manager, waits, alice
    gc.collect()

asyncio.run(main())
""")
    assert "another event loop" in told
    assert "alice has left" in told


def test_a_fork_has_no_member_and_may_start_its_own(run_python):
    told = run_python("""
import asyncio, os, swim

async def child(address):
    async with swim.member("tests", "child", key=None, bind="127.0.0.1:0", join=address, preset="local") as cluster:
        print(await cluster.ask("echo", "from the child", timeout=100), flush=True)

async def main():
    async with swim.member("tests", "alice", key=None, bind="127.0.0.1:0", preset="local") as alice:
        alice.serve("echo", lambda value: value)
        waits = asyncio.create_task(alice.ask("nothing", timeout=100))
        await asyncio.sleep(0)
        address = alice.address
        process = os.fork()
        if not process:
            try:
                alice.members()
            except RuntimeError as error:
                print(error, flush=True)
            del alice
            asyncio.events._set_running_loop(None)
            asyncio.run(child(address))
            os._exit(0)
        _, status = await asyncio.to_thread(os.waitpid, process, 0)
        print("status", status)

asyncio.run(main())
""")
    assert "start another member here" in told
    assert "from the child" in told
    assert "status 0" in told


def test_ctrl_c_leaves_the_cluster(run_python):
    told = run_python(
        """
import asyncio, os, signal, swim

async def main():
    async with swim.member("tests", "alice", key=None, bind="127.0.0.1:0") as alice:
        events = alice.events()
        asyncio.get_running_loop().call_later(0.1, os.kill, os.getpid(), signal.SIGINT)
        try:
            await alice.ask("nothing", timeout=100)
        except ConnectionError:
            await asyncio.Event().wait()
    raise AssertionError("interrupted")

try:
    asyncio.run(main())
except KeyboardInterrupt:
    print("left")
"""
    )
    assert told == "left\n"


def test_the_interpreter_ends_with_calls_open(run_python):
    told = run_python("""
import asyncio, swim, sys

async def main():
    member = swim.member("tests", "alice", key=None, bind="127.0.0.1:0")
    alice = await member.__aenter__()
    alice.serve("wait", lambda _: asyncio.Event().wait())
    global kept
    kept = [member, alice, alice.subscribe("topic"), asyncio.create_task(alice.ask("wait", timeout=100))]
    await asyncio.sleep(0.1)
    print("ends", flush=True)
    import os
    sys.exit(0)

asyncio.run(main())
""")
    assert told.startswith("ends\n")
    assert "panicked" not in told


def test_handlers_that_never_return_hinder_neither_others_nor_the_end_of_the_program(run_python):
    told = run_python("""
import asyncio, swim, threading

async def main():
    async with swim.member("tests", "alice", key=None, bind="127.0.0.1:0") as alice:
        alice.serve("block", lambda _: threading.Event().wait(), at_once=50)
        alice.serve("abs", abs)
        calls = [alice.ask("block", timeout=0.1) for _ in range(50)]
        print({type(error).__name__ for error in await asyncio.gather(*calls, return_exceptions=True)})
        print(await alice.ask("abs", -1, timeout=100))

asyncio.run(main())
""")
    assert told == "{'TimedOut'}\n1\n"
