"""A member that acts at once after its start, and ends at once, loses nothing or says so."""

import asyncio
import os
import signal
import socket
import time
from contextlib import contextmanager

import pytest

import swim


@contextmanager
def silent_seed():
    """Return the address of a port that accepts connections, and never responds."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield f"127.0.0.1:{listener.getsockname()[1]}"


async def test_what_a_member_does_before_its_join_waits_for_it(member):
    async with member("alice") as alice:
        inbox = alice.subscribe("news/")
        alice.serve("echo", lambda value: value)
        alice.store()["a"] = b"1"
        async with member("bob", alice) as bob:
            own = bob.subscribe("news/many")
            bob.tell("news/one", 1, to="alice")
            bob.tell("news/many", 2, to=["alice", "bob"])
            bob.broadcast("news/all", 3)
            bob.store()["b"] = b"2"
            answers = bob.ask_many("echo", 4, to=["alice", "carol"], timeout=100)
            results = await asyncio.gather(
                bob.publish("news/published", 5),
                bob.ask("echo", 6, to=["alice", "carol"], timeout=100),
                bob.ask("echo", 7, owner="key", timeout=100),
                bob.reading("news/one", timeout=100),
                bob.stores_ready(timeout=100),
            )
            assert results == [1, 6, 7, ["alice"], None]
            assert bob.store_of("alice") == {"a": b"1"}
            assert (await anext(own)).value == 2
            assert [(answer.member, answer.value) async for answer in answers] == [("alice", 4), ("carol", None)]
        assert await bob.leave() is True
        assert alice.store_of("bob") == {"b": b"2"}
        assert {(await anext(inbox)).value for _ in range(4)} == {1, 2, 3, 5}


async def test_the_first_member_and_one_with_a_seed_have_joined(member):
    async with member("alice") as alice:
        assert len(await alice.joined(None)) == 1
        async with member("bob", alice) as bob:
            assert len(await bob.joined(None)) == 2


@pytest.mark.parametrize(
    ("to", "text"), [(None, 'no member serves this topic, "job"'), ("alice", 'no live member "alice"')]
)
async def test_a_call_before_the_join_fails_with_the_problem_of_the_join(member, to, text):
    with silent_seed() as seed:
        async with member("bob", join=seed) as bob:
            with pytest.raises(swim.Unanswered, match=f"^{text}: .*cannot join through {seed}"):
                await bob.ask("job", to=to, timeout=0.2)
    async with member("carol") as carol:
        with pytest.raises(swim.Unanswered, match=f"^{text}$"):
            await carol.ask("job", to=to, timeout=0.2)


async def test_a_seed_that_never_responds_is_named(member, caplog):
    with silent_seed() as seed:
        async with member("bob", join=seed) as bob, member("carol", join=seed) as carol:
            bob.tell("news", 1, to="alice")
            with pytest.raises(TimeoutError, match="no seed has responded"):
                await bob.stores_ready(timeout=0)
            with pytest.raises(swim.Unanswered, match=f"cannot join through {seed}"):
                await bob.joined(None)
            with pytest.raises(TimeoutError, match=f"1 of 2 members .*cannot join through {seed}"):
                await bob.joined(timeout=0)
            with pytest.raises(swim.Unanswered, match="no seed has responded"):
                await carol.stores_ready()
            own = carol.subscribe("news")
            assert await carol.reading("news", timeout=100) == ["carol"]
            own.close()
        # The new store of carol replaces the values of an earlier process, which no member has learned.
        assert [await bob.leave(), await carol.leave()] == [False, False]
    assert "1 message reached no other member" in caplog.text


async def test_a_paused_receiver_is_named_and_the_others_get_theirs(member, python_member, caplog):
    body = '        news = cluster.subscribe("news")\n        await asyncio.Event().wait()'
    async with member("alice") as alice, python_member("paused", body, alice) as paused:
        inbox = alice.subscribe("news")
        async with member("bob", alice, leave_within=1) as bob:
            await bob.reading("news", 2, timeout=100)
            await bob.publish("news", 0)
            await bob.flush(timeout=100)
            paused.process.send_signal(signal.SIGSTOP)
            await asyncio.to_thread(os.waitid, os.P_PID, paused.process.pid, os.WSTOPPED | os.WNOWAIT)
            await bob.publish("news", bytes(100_000))
            assert [(await anext(inbox)).value for _ in range(2)] == [0, bytes(100_000)]
            with pytest.raises(swim.Unanswered, match='"paused" has not confirmed 1 message'):
                await bob.flush(timeout=0.1)
        assert '"paused" has not confirmed 1 message' in caplog.text
        assert await bob.leave() is False
        paused.process.kill()


async def test_a_message_that_a_full_send_queue_refuses_does_not_fail_the_next_flush(member, python_member):
    body = '        frames = cluster.subscribe("frames")\n        await asyncio.Event().wait()'
    async with member("alice", preset="wan") as alice, python_member("paused", body, alice) as paused:
        await alice.reading("frames", timeout=100)
        alice.tell("frames", b"", to="paused")
        await alice.flush(timeout=100)
        paused.process.send_signal(signal.SIGSTOP)
        await asyncio.to_thread(os.waitid, os.P_PID, paused.process.pid, os.WSTOPPED | os.WNOWAIT)
        with pytest.raises(swim.Full, match="send queue"):
            sum(alice.tell("frames", bytes(500_000), to="paused") for _ in range(200))
        paused.process.send_signal(signal.SIGCONT)
        await alice.flush(timeout=100)
        paused.process.kill()


START = 'member("tests", "bob", key=sys.argv[1], bind="127.0.0.1:0", join=sys.argv[2], preset="local")'
SEND = 'for number in range(20): bob.tell("data", bytes([number]) * 100_000, to="alice")'
MAIN = f"async def main():\n global bob\n bob = await swim.{START}\n"
# This runs after the functions that swim registers. Messages could otherwise arrive while Python is finalised.
EXITS_AT_ONCE = "import atexit, os; atexit.register(os._exit, 0)"
# The usual endings are in `test_bindings.py`.
ENDINGS = {
    "closed events": f"{MAIN} bob.events().close()\n await asyncio.sleep(0.01)\n {SEND}\n"
    "asyncio.run(main())\nos._exit(0)",
    "sys.exit": f"{MAIN} {SEND}\n sys.exit()\nasyncio.run(main())",
    "own loop": f"{MAIN} {SEND}\nasyncio.new_event_loop().run_until_complete(main())",
    "after the loop": f"{MAIN}asyncio.run(main())\n{SEND}",
    "daemon thread": f"{MAIN}loop = asyncio.new_event_loop()\n"
    "threading.Thread(target=loop.run_forever, daemon=True).start()\n"
    f"asyncio.run_coroutine_threadsafe(main(), loop).result()\n{SEND}",
    "leave of a cancelled task": f"{MAIN} {SEND}\n"
    " async def run():\n  try: await asyncio.Event().wait()\n  finally: await bob.leave()\n"
    " task = asyncio.create_task(run())\n await asyncio.sleep(0)\n task.cancel()\nasyncio.run(main())\nos._exit(0)",
    "cancelled leave": f"{MAIN} {SEND}\n leave = asyncio.create_task(bob.leave())\n await asyncio.sleep(0)\n"
    " leave.cancel()\n await asyncio.wait([leave])\nasyncio.run(main())\nos._exit(0)",
    "cancelled leave, own loop": f"{MAIN} {SEND}\n leave = asyncio.create_task(bob.leave())\n await asyncio.sleep(0)\n"
    " leave.cancel()\n await asyncio.wait([leave])\nasyncio.new_event_loop().run_until_complete(main())",
    "unfinished leave": f"{MAIN} {SEND}\n leave = asyncio.create_task(bob.leave())\n await asyncio.sleep(0)\n"
    "asyncio.new_event_loop().run_until_complete(main())",
    "blocking, in a function": f"def main():\n bob = swim.blocking.{START}\n {SEND}\nmain()",
    "blocking, flush": f"bob = swim.blocking.{START}\n{SEND}\nbob.flush(timeout=100)\nos._exit(0)",
}


@pytest.mark.parametrize("ending", ENDINGS)
async def test_a_program_that_sends_and_ends_at_once_delivers_all(member, key, run_python, ending):
    program = f"{EXITS_AT_ONCE}\nimport asyncio, swim.blocking, sys, threading\n{ENDINGS[ending]}"
    async with member("alice") as alice:
        inbox = alice.subscribe("data")
        assert await asyncio.to_thread(run_python, program, key, alice.address) == ""
        alice._member.crash()  # a leave would wait for a program that has only flushed
    assert [(each.value[0], len(each.value)) async for each in inbox] == [(number, 100_000) for number in range(20)]


STUCK = """
import asyncio, contextlib, os, signal, swim, sys

async def start(leave_within):
    global bob
    bob = await swim.member(
        "tests", "bob", key=sys.argv[1], bind="127.0.0.1:0", join=sys.argv[2], preset="wan", leave_within=leave_within
    )
    await bob.reading("data", timeout=100)
    # Gossip can bring the subscription before the join is complete. A message waits for that.
    bob.tell("data", 0, to="alice")
    await bob.flush(timeout=100)
    os.kill(int(sys.argv[3]), signal.SIGSTOP)
    await asyncio.sleep(0.1)
    bob.tell("data", 1, to="alice")

async def timeout():
    await start(1)
    with contextlib.suppress(TimeoutError):
        await asyncio.wait_for(bob.leave(), 0.1)

async def ctrl_c():
    await start(1000)
    for delay in (0.1, 0.2):
        asyncio.get_running_loop().call_later(delay, signal.raise_signal, signal.SIGINT)
    try:
        await asyncio.Event().wait()
    finally:
        await bob.leave()

async def ctrl_c_in_flush():
    await start(1000)
    asyncio.get_running_loop().call_later(0.1, signal.raise_signal, signal.SIGINT)

with contextlib.suppress(KeyboardInterrupt):
    {run}
"""


@pytest.mark.parametrize(
    "run",
    [
        "asyncio.run(timeout())",
        "asyncio.run(ctrl_c())",
        "asyncio.run(start(0.2))",
        "asyncio.new_event_loop().run_until_complete(start(0.2))",
    ],
)
async def test_a_program_that_gives_up_on_its_messages_exits_with_one_warning(key, python_member, run_python, run):
    body = '        data = cluster.subscribe("data")\n        await asyncio.Event().wait()'
    async with python_member("alice", body) as alice:
        program, started = EXITS_AT_ONCE + STUCK.format(run=run), time.monotonic()
        output = await asyncio.to_thread(run_python, program, key, alice.address, alice.process.pid)
        assert time.monotonic() - started < 20, "it has waited until alice was declared dead"
    assert len(output.splitlines()) == 1, output
    assert '"alice" has not confirmed 1 message' in output


async def test_a_flush_that_ctrl_c_has_interrupted_does_not_start_again_at_exit(key, python_member, run_python):
    body = '        data = cluster.subscribe("data")\n        await asyncio.Event().wait()'
    async with python_member("alice", body) as alice:
        program = STUCK.format(run="asyncio.run(ctrl_c_in_flush())")
        output = await asyncio.to_thread(run_python, program, key, alice.address, alice.process.pid)
    # A second flush would have waited until alice was declared dead.
    assert output.startswith('left before all had arrived: "alice" has not confirmed 1 message')


LATE_TAG = """
import asyncio, swim, sys

async def main():
    return await swim.member("tests", "bob", key=None, bind="127.0.0.1:0", join=sys.argv[1])

bob = asyncio.run(main())
{write}
print("done", flush=True)
"""


def test_a_member_without_a_block_exits_silently_without_its_seed(run_python):
    with silent_seed() as seed:
        assert run_python(LATE_TAG.format(write=""), seed) == "done\n"


def test_a_member_without_a_block_stays_usable_after_its_event_loop_and_waits_for_its_seed_with_a_tag(run_python):
    with silent_seed() as seed:
        output = run_python(LATE_TAG.format(write='bob["role"] = "late"\nassert bob["role"] == "late"'), seed)
    assert output.startswith("done\nleft before any member had its last tags: cannot join through"), output


JOINS = f"{MAIN} await bob.reading('data')\n"
# `logging` and the first function are registered before swim's own, so they run after it.
LAST_WORDS = {
    "atexit": f"import atexit\ndef send():\n {SEND}\natexit.register(send)\nimport swim\n{JOINS}asyncio.run(main())",
    "logging": f"import logging, swim\n{JOINS}asyncio.run(main())\n"
    f"class Buffered(logging.Handler):\n def flush(self):\n  {SEND}\n"
    "logging.getLogger('app').addHandler(Buffered())",
    "closed loop": f"import gc, swim\n{JOINS} {SEND}\n"
    "loop = asyncio.new_event_loop()\nloop.run_until_complete(main())\nloop.set_exception_handler(lambda *_: None)\n"
    "loop.close()\ndel bob, loop\ngc.collect()",
    "closed loop, kept member": f"import swim\n{JOINS} {SEND}\n"
    "loop = asyncio.new_event_loop()\nloop.run_until_complete(main())\nloop.set_exception_handler(lambda *_: None)\n"
    "loop.close()",
    "blocking, behind a MemoryHandler": f"import logging.handlers, swim.blocking\nbob = swim.blocking.{START}\n"
    "class Sends(logging.Handler):\n def emit(self, record): bob.tell('data', record.msg * 100_000, to='alice')\n"
    "log = logging.getLogger('app')\nlog.addHandler(logging.handlers.MemoryHandler(100, target=Sends()))\n"
    "for number in range(20): log.warning(bytes([number]))",
    "daemon thread": f"import swim, threading\n{JOINS}loop = asyncio.new_event_loop()\n"
    "threading.Thread(target=loop.run_forever, daemon=True).start()\n"
    f"asyncio.run_coroutine_threadsafe(main(), loop).result()\n{SEND}",
}


@pytest.mark.parametrize("ending", LAST_WORDS)
async def test_a_member_leaves_at_exit_after_its_last_message(member, key, run_python, ending):
    program = f"import asyncio, sys\n{LAST_WORDS[ending]}"
    async with member("alice") as alice:
        inbox = alice.subscribe("data")
        assert await asyncio.to_thread(run_python, program, key, alice.address) == ""
        assert await departure(alice, "bob") == "left"
    assert [each.value[0] async for each in inbox] == list(range(20))


async def test_a_flush_that_has_reported_a_loss_does_not_replace_the_one_at_exit(member, key, run_python):
    # The message is only accepted before the join, which another thread may complete first.
    program = f"""{EXITS_AT_ONCE}
import asyncio, swim, sys
async def main():
    global bob
    for _ in range(20):
        bob = await swim.{START}
        try:
            return bob.tell('data', 1, to='nobody')
        except swim.Unanswered:
            await bob.leave()
"""
    program += f"asyncio.run(main())\n{SEND.replace('100_000', '2_000_000')}"
    async with member("alice") as alice:
        inbox = alice.subscribe("data")
        output = await asyncio.to_thread(run_python, program, key, alice.address)
        alice._member.crash()
    assert output.count("The event loop has ended before all had arrived") == 1, output
    assert [each.value[0] async for each in inbox] == list(range(20))


async def test_a_member_whose_leave_was_cancelled_announces_it_at_exit(member, key, python_member, run_python):
    body = '        data = cluster.subscribe("data")\n        await asyncio.Event().wait()'
    async with member("carol") as carol, python_member("alice", body, carol) as alice:
        await carol.reading("data", timeout=100)
        program = STUCK.format(run="asyncio.run(timeout())")
        output = await asyncio.to_thread(run_python, program, key, carol.address, alice.process.pid)
        assert await departure(carol, "bob") == "left"
        carol._member.crash()  # a leave would wait for alice
    assert len(output.splitlines()) == 1, output


async def departure(cluster, name):
    async for event in cluster.events():
        if event.member == name and event.kind in ("left", "failed"):
            return event.kind
    raise AssertionError("the events have ended")


@pytest.mark.parametrize("seconds", [-0.01, float("nan"), float("inf")])
async def test_a_leave_with_an_invalid_time_does_not_begin(member, seconds):
    async with member("alice") as alice:
        with pytest.raises(ValueError, match="within is"):
            await alice.leave(seconds)
        alice["role"] = "running"
    assert await alice.leave() is True


async def test_a_member_that_has_left_has_no_registers(member):
    async with member("alice") as alice:
        alice["role"] = "running"
    assert (list(alice), "role" in alice) == ([], False)


RETURNS_EARLY = f"""
import asyncio, os, swim, sys, threading, time, {{module}}

has_started, has_returned = threading.Event(), threading.Event()

async def coroutine(_):
    has_started.set()
    while not has_returned.is_set():
        await asyncio.sleep(0.01)
    await asyncio.sleep(0.1)
    return "done"

def function(_):
    has_started.set()
    has_returned.wait()
    time.sleep(0.1)
    return "done"

def generator(_):
    yield function(_)

async def endless(_):
    has_started.set()
    await asyncio.Event().wait()

async def main():
    bob = await swim.{START[:-1]}, leave_within={{within}})
    bob.serve("work", {{handler}})
    await asyncio.to_thread(has_started.wait, 100)
    has_returned.set()

{{module}}.run(main())
"""


async def answer_of_a_program_that_returns_early(member, key, run_python, **options):
    async with member("alice") as alice:
        ending = asyncio.create_task(asyncio.to_thread(run_python, RETURNS_EARLY.format(**options), key, alice.address))
        await alice.serving("work", timeout=100)
        [answer] = [answer async for answer in alice.ask_many("work", timeout=100)]
        await ending
    return answer


@pytest.mark.parametrize(
    ("module", "handler"),
    [("asyncio", "coroutine"), ("asyncio", "function"), ("asyncio", "generator"), ("uvloop", "coroutine")],
)
async def test_a_handler_finishes_after_main_has_returned(member, key, run_python, module, handler):
    options = {"module": module, "handler": handler, "within": 100}
    assert await answer_of_a_program_that_returns_early(member, key, run_python, **options) == ("bob", "done", None)


async def test_an_endless_handler_delays_the_exit_only_for_the_time_of_a_leave(member, key, run_python):
    options = {"module": "asyncio", "handler": "endless", "within": 0.5}
    answer = await answer_of_a_program_that_returns_early(member, key, run_python, **options)
    assert isinstance(answer.error, swim.Refused | swim.Unanswered)
    assert answer.error.may_have_run
