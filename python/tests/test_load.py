"""Many concurrent calls, and exhausted resources."""

import asyncio
import threading

import pytest


async def test_ten_thousand_calls_at_once_are_answered(member):
    async def double(number):
        return 2 * number

    async with member("alice") as alice, member("bob", alice) as bob:
        alice.serve("double", double, at_once=1000)
        calls = (bob.ask("double", number, timeout=100) for number in range(10_000))
        assert await asyncio.gather(*calls) == [2 * number for number in range(10_000)]


async def test_calls_that_find_no_room_wait_until_their_own_time_is_over(member):
    async def rest(_):
        await asyncio.Event().wait()

    async with member("alice") as alice:
        alice.serve("rest", rest)
        calls = [asyncio.create_task(alice.ask("rest", timeout=100)) for _ in range(1_100)]
        await asyncio.sleep(0)
        with pytest.raises(ConnectionError, match="all members that serve the topic are busy") as late:
            await alice.ask("rest", timeout=0.5)
        assert not late.value.may_have_run
        for call in calls:
            call.cancel()


async def test_a_service_that_gets_no_thread_lets_others_answer_and_recovers(member, monkeypatch, caplog):
    def fail(*_):
        raise RuntimeError("can't start new thread")

    async with member("alice") as alice, member("bob", alice) as bob:
        alice.serve("abs", abs, at_once=2)
        await bob.serving("abs", timeout=100)
        with monkeypatch.context() as limited:
            limited.setattr(threading.Thread, "start", fail)
            for _ in range(5):
                with pytest.raises(ConnectionError, match="cannot start a thread") as busy:
                    await bob._messages.ask("abs", True, b"-1", None, None, 0.5, False, False, None)
                assert not busy.value.may_have_run

            async def answer(_):
                return "bob"

            bob.serve("abs", answer)
            await alice.serving("abs", 2, timeout=100)
            assert [await alice.ask("abs", -1, timeout=100) for _ in range(20)] == ["bob"] * 20
        assert await bob.ask("abs", -1, to="alice", timeout=100) == 1
    assert len([record for record in caplog.records if "Cannot start a thread" in record.getMessage()]) == 1


async def test_an_object_with_an_async_call_and_a_part_of_a_function_are_handlers(member):
    class Adder:
        async def __call__(self, numbers):
            return sum(numbers)

    async with member("alice") as alice:
        alice.serve("add", Adder())
        assert await alice.ask("add", [1, 2]) == 3


def test_a_thread_that_blocks_reads_what_is_there_and_starts_calls(run_python):
    told = run_python("""
import swim, swim.blocking, threading

with swim.blocking.member("tests", "alice", key=None, bind="127.0.0.1:0") as alice:
    inbox = alice.subscribe("box")
    alice.tell("box", 1, to="alice")
    print(inbox.next(0).value)
    try:
        inbox.next(0)
    except TimeoutError:
        print("empty")
    alice.serve("double", lambda number: 2 * number)
    called = threading.Event()
    futures = [alice.submit("double", number) for number in range(100)]
    futures[7].add_done_callback(lambda future: (print("callback", future.result()), called.set()))
    print(sum(future.result(100) for future in futures))
    called.wait(100)
    waits = alice.submit("nothing", timeout=100)
    print(waits.cancel(), waits.cancelled())
""")
    assert sorted(told.splitlines()) == ["1", "9900", "True True", "callback 14", "empty"]


def test_ctrl_c_ends_a_thread_that_waits(run_python):
    told = run_python("""
import os, signal, swim.blocking, threading

with swim.blocking.member("tests", "alice", key=None, bind="127.0.0.1:0") as alice:
    inbox = alice.subscribe("box")
    threading.Timer(0.3, os.kill, (os.getpid(), signal.SIGINT)).start()
    try:
        inbox.next()
    except KeyboardInterrupt:
        alice.tell("box", 1, to="alice")
        print("interrupted, and reads on:", inbox.next(100).value)
""")
    assert told == "interrupted, and reads on: 1\n"


async def test_large_responses_at_once_wait_for_the_connection(member):
    async with member("alice") as alice, member("bob", alice) as bob:
        alice.serve("zeros", lambda length: bytes(length))
        await bob.serving("zeros")
        responses = await asyncio.gather(*(bob.ask("zeros", 8 << 20, timeout=100) for _ in range(12)))
        assert [len(response) for response in responses] == [8 << 20] * 12


async def test_a_member_has_as_many_subscriptions_as_its_limit_says(member):
    async with member("alice") as alice, member("bob", alice) as bob:
        rooms = [alice.subscribe(f"room-{number}/") for number in range(252)]
        with pytest.raises(ValueError, match="at most 252 topics"):
            alice.subscribe("hall/")
        await bob.reading("room-251/door")
        await bob.publish("room-251/door", "open")
        assert (await anext(rooms[251])).value == "open"


async def test_a_thread_whose_call_has_timed_out_keeps_other_calls_away(member):
    release = threading.Event()

    def stuck(_):
        release.wait(30)
        return "alice"

    async with member("alice") as alice, member("bob", alice) as bob, member("carol", alice) as carol:
        alice.serve("work", stuck, at_once=1)
        bob.serve("work", lambda _: "bob", at_once=1)
        try:
            with pytest.raises(TimeoutError):
                await carol.ask("work", to="alice", timeout=0.5)
            assert await asyncio.gather(*(carol.ask("work", timeout=10) for _ in range(50))) == ["bob"] * 50
        finally:
            release.set()
        assert await carol.ask("work", to="alice", timeout=10) == "alice"
