"""Calls, services and subscriptions between members in Python."""

import asyncio
import sys
import threading
from contextlib import closing
from functools import partial

import pytest

import swim
import swim.testing


async def test_any_member_that_serves_a_topic_answers(member):
    async def add(numbers):
        return sum(numbers)

    async with member("alice") as alice, member("bob", alice) as bob:
        alice.serve("math/add", add)
        assert await bob.ask("math/add", [1, 2]) == 3
        assert await bob.ask("math/add", [1, 2], to="alice") == 3
        assert await bob.ask("math/add", [1, 2], to=["alice", "carol"]) == 3


async def test_what_json_has_arrives_as_it_was_and_so_do_bytes(member):
    async with member("alice") as alice:
        alice.serve("echo", lambda value: value)
        for value in [
            None,
            True,
            1,
            -(2**70),
            0.1,
            "grüße \0 \N{GRINNING FACE}",
            [],
            {"a": [1, {"b": None}]},
            b"",
            b"\xff" * 100_000,
        ]:
            assert await alice.ask("echo", value) == value
        assert await alice.ask("echo", (1, 2)) == [1, 2]


@pytest.mark.parametrize("value", [{1, 2}, float("nan"), object(), "\ud800"])
async def test_a_value_that_cannot_travel_is_refused_with_what_can(member, value):
    async with member("alice") as alice:
        for send in (alice.broadcast, alice.publish, alice.ask):
            with pytest.raises((TypeError, ValueError), match="send bytes or JSON types"):
                await send("topic", value)


async def test_many_members_answer_and_those_that_cannot_say_why(member):
    def fail(_):
        raise swim.Refused("no disk", device="sda")

    async with member("alice") as alice, member("bob", alice) as bob:
        alice.serve("disk/free", lambda _: 7)
        bob.serve("disk/free", fail)
        while len(answers := [answer async for answer in alice.ask_many("disk/free")]) < 2:
            pass  # until the topics of both are known
        alices, bobs = sorted(answers, key=lambda answer: answer.member)
        assert alices == ("alice", 7, None)
        assert (bobs.member, bobs.value, str(bobs.error)) == ("bob", None, "no disk")
        assert bobs.error.context == {"device": "sda"}


async def test_each_name_that_a_call_of_many_does_not_reach_has_one_error():
    async with swim.testing.Network() as network:
        alice, *servers, _ = await network.start("alice", "empty", "slow", "failing", "crashed", "idle")
        for server, handler in zip(servers, [count, asyncio.sleep, len, count], strict=True):
            server.serve("rows", partial(call_with, handler, 100 if server.name == "slow" else 0))
        alice.serve("rows", lambda _: 7)
        await alice.serving("rows", 5, timeout=100)
        await network.crash("crashed")
        async for members in alice.watch():
            if len(members) == 5:
                break

        async def ask(names):
            answers = [answer async for answer in alice.ask_many("rows", to=names, timeout=2)]
            assert all(each.error.member == each.member for each in answers if each.error)
            return sorted((each.member, each.value or (type(each.error), each.error.may_have_run)) for each in answers)

        uncalled = (swim.Unanswered, False)
        assert await ask(["alice", "empty", "slow", "failing", "crashed", "idle", "typo", "typo", ""]) == [
            ("", uncalled),
            ("alice", 7),
            ("crashed", uncalled),
            ("failing", (swim.Refused, True)),
            ("idle", uncalled),
            ("slow", (swim.TimedOut, True)),
            ("typo", uncalled),
        ]
        texts = [str(answer.error) async for answer in alice.ask_many("rows", to=["empty", "idle", "typo"])]
        assert texts == ['"idle" does not serve "rows"', 'no live member "typo"']
        assert await ask(["alice", "empty", "alice"]) == [("alice", 7)]
        assert await ask(["idle", "typo"]) == [(None, uncalled)]


def call_with(handler, value, _request):
    return handler(value)


async def test_a_repeated_call_to_a_list_may_have_run_if_its_first_member_has_crashed():
    async with swim.testing.Network() as network:
        alice, bob = await network.start("alice", "bob")
        has_started = asyncio.Event()

        async def work(_):
            has_started.set()
            await asyncio.Event().wait()

        bob.serve("work", work)
        await alice.serving("work", timeout=100)
        call = asyncio.create_task(alice.ask("work", to=["bob", "typo"], idempotent=True, timeout=2))
        await has_started.wait()
        await network.crash("bob")
        with pytest.raises(swim.CallError) as failed:
            await call
        assert failed.value.may_have_run


async def test_subscribers_get_what_is_published_told_and_broadcast(member):
    async with member("alice") as alice, member("bob", alice) as bob:
        prices = alice.subscribe("shop/")
        while not await bob.publish("shop/prices", "known?"):
            await asyncio.sleep(0.01)
        bob.tell("shop/prices", {"apple": 3}, to="alice")
        bob.broadcast("shop/news", b"open")
        values = {}
        while len(values) < 3:
            message = await anext(prices)
            assert message.sender == "bob"
            assert message.missed == 0
            values[str(message.value)] = message.value
        assert list(values.values()).count({"apple": 3}) == 1
        assert b"open" in values.values()


@pytest.mark.parametrize("subscribed", ["files/first", "files/"])
async def test_messages_of_all_kinds_have_one_order(member, subscribed):
    async with member("alice") as alice, member("bob", alice) as bob:
        parts = alice.subscribe(subscribed)
        await bob.reading("files/first", timeout=100)
        sent = ["header", b"1", b"2", "end"] * 100
        for part in sent:
            await bob.publish("files/first", part)
        assert [(await anext(parts)).value for _ in sent] == sent


def test_who_publishes_or_reads_without_a_pause_lets_other_tasks_run(run_python):
    told = run_python("""
import asyncio, swim

async def main():
    async with swim.member("tests", "alice", key=None, bind="127.0.0.1:0") as alice:
        numbers = alice.subscribe("numbers")

        async def read():
            async for message in numbers:
                assert not message.missed
                if message.value == 29_999:
                    return

        reads = asyncio.create_task(read())
        for number in range(30_000):
            await alice.publish("numbers", number)
        await reads
        try:
            async with asyncio.timeout(0.01):
                while True:
                    await alice.publish("nothing")
        except TimeoutError:
            print("timeout")
        for number in range(10_000):
            alice.tell("numbers", number, to="alice")
        ran = asyncio.Event()
        asyncio.get_running_loop().call_soon(ran.set)
        for _ in range(10_000):
            await anext(numbers)
        print(ran.is_set())

asyncio.run(main())
""")
    assert told == "timeout\nTrue\n"


async def test_telling_counts_those_that_listen_and_reaches_those_that_just_began(member):
    async with member("alice") as alice, member("bob", alice) as bob:
        await bob.joined(2, timeout=100)
        assert bob.tell("nothing", 1, to="alice") == 0
        answers = alice.subscribe("answers")
        bob.tell("answers", 2, to="alice")
        assert (await anext(answers)).value == 2


async def test_a_member_that_only_serves_a_topic_is_its_reader_but_no_subscriber(member):
    async with member("alice") as alice, member("bob", alice) as bob:
        alice.serve("job", print)
        assert await bob.reading("job", timeout=100) == ["alice"]
        assert await bob.publish("job") == 0
        assert bob.tell("job", to="alice") == 1


async def test_a_told_message_reaches_both_the_handler_and_a_subscription(member):
    async with member("alice") as alice:
        jobs, copies = asyncio.Queue(), alice.subscribe("job")
        alice.serve("job", jobs.put)
        alice.tell("job", 1, to="alice")
        assert [await jobs.get(), (await anext(copies)).value] == [1, 1]


@pytest.mark.parametrize("name", ["", "a" * 256, "a/".ljust(256, "a")], ids=["empty", "long", "long below a prefix"])
async def test_an_invalid_name_of_a_topic_is_refused_everywhere(member, name):
    async with member("alice") as alice:
        for use in (
            *(alice.subscribe, partial(alice.serve, handler=print), alice.reading, alice.serving),
            *(alice.publish, alice.broadcast, partial(alice.tell, to="alice"), partial(alice.send, to="alice")),
            *(alice.ask, alice.ask_many, partial(alice.owners, key="key")),
        ):
            with pytest.raises(ValueError, match=f"topic is invalid: .* 1 to 255 bytes, and this one has {len(name)}"):
                await use(name)


async def test_a_prefix_that_no_message_could_reach_is_refused(member):
    async with member("alice") as alice:
        deepest = alice.subscribe("a/" * 7)
        assert await alice.publish("a/" * 9 + "b") == 1
        assert (await anext(deepest)).topic == "a/" * 9 + "b"
        for use in (alice.subscribe, partial(alice.serve, handler=print)):
            with pytest.raises(ValueError, match=r"topic is invalid: .* at most 7 levels"):
                use("a/" * 8)


async def test_a_slow_reader_without_backpressure_is_told_how_many_messages_it_missed(member):
    async with member("alice") as alice:
        numbers = alice.subscribe("numbers", wait=False)
        for number in range(10_001):
            alice.tell("numbers", number, to="alice")
        first, second = await anext(numbers), await anext(numbers)
        assert first.value == first.missed
        assert second == (first.value + 1, "alice", 0)


async def test_a_handler_that_raises_refuses_and_the_service_goes_on(member, caplog):
    async def divide(numbers):
        return numbers[0] / numbers[1]

    async with member("alice") as alice:
        alice.serve("math/divide", divide)
        with pytest.raises(swim.Refused, match="ZeroDivisionError: division by zero") as refused:
            await alice.ask("math/divide", [1, 0])
        assert refused.value.may_have_run
        assert "math/divide" in caplog.text
        assert await alice.ask("math/divide", [1, 2]) == 0.5


@pytest.mark.parametrize("is_async", [False, True])
async def test_a_handler_that_ends_the_search_or_the_program_refuses_at_once(member, is_async):
    def find(wanted):
        return next(row for row in range(3) if row == wanted)

    def parse(argument):
        if argument != "--help":
            sys.exit(f"no option {argument}")
        return "usage"

    def served(handler):
        async def handle(value):
            return handler(value)

        return handle if is_async else handler

    async with member("alice") as alice:
        alice.serve("find", served(find))
        alice.serve("parse", served(parse))
        with pytest.raises(swim.Refused, match="StopIteration"):
            await alice.ask("find", 3, timeout=100)
        with pytest.raises(swim.Refused, match="SystemExit: no option --x"):
            await alice.ask("parse", "--x", timeout=100)
        assert [await alice.ask("find", 2), await alice.ask("parse", "--help")] == [2, "usage"]


async def test_a_service_begins_in_any_thread_and_needs_a_function(member):
    async with member("alice") as alice:
        service = await asyncio.to_thread(alice.serve, "echo", lambda value: value)
        assert await alice.ask("echo", 1) == 1
        service.cancel()
        with pytest.raises(TypeError, match="None is not a function"):
            alice.serve("echo", None)


def count(until):
    yield from range(until)


async def count_in_the_event_loop(until):
    for number in range(until):
        yield number


@pytest.mark.parametrize("handler", [count, count_in_the_event_loop])
async def test_a_handler_that_yields_has_many_answers(member, handler):
    async with member("alice") as alice, member("bob", alice) as bob:
        alice.serve("count", handler)
        with pytest.raises(swim.Refused, match="ask_many"):
            await bob.ask("count", 2)
        answers = [answer async for answer in bob.ask_many("count", 3)]
        assert answers == [("alice", 0, None), ("alice", 1, None), ("alice", 2, None)]
        assert [answer async for answer in bob.ask_many("count", 0)] == []
        failed = [answer async for answer in bob.ask_many("count", "x")]
        assert [type(answer.error) for answer in failed] == [swim.Refused]


@pytest.mark.parametrize("is_async", [False, True])
async def test_a_handler_that_yields_pauses_for_its_caller_and_ends_with_it(member, is_async):
    yielded, ended, loop = 0, asyncio.Event(), asyncio.get_running_loop()

    def fill(_):
        nonlocal yielded
        try:
            while True:
                yielded += 1
                yield "x" * 100_000
        finally:
            loop.call_soon_threadsafe(ended.set)

    async def fill_in_the_event_loop(_):
        with closing(fill(_)) as pieces:
            for piece in pieces:
                yield piece

    async with member("alice") as alice:
        alice.serve("fill", fill_in_the_event_loop if is_async else fill)
        answers = alice.ask_many("fill", timeout=100)
        await anext(answers)
        seen = 0
        while seen < yielded:  # until it pauses
            seen = yielded
            await asyncio.sleep(0.2)
        assert yielded < 100
        answers.close()
        await ended.wait()


async def test_a_handler_knows_who_asks(member):
    def block(_):
        return swim.caller()

    async def run(_):
        return block(_)

    async with member("alice") as alice, member("bob", alice) as bob:
        alice.serve("block", block)
        alice.serve("run", run)
        for topic in ("block", "run"):
            assert await bob.ask(topic) == ["bob", False]
            assert await alice.ask(topic) == ["alice", True]
        with pytest.raises(RuntimeError, match="only in a handler"):
            swim.caller()


async def test_a_handler_that_blocks_delays_neither_others_nor_the_event_loop(member):
    ready, goes_on = threading.Event(), threading.Event()

    def block(_):
        ready.set()
        return goes_on.wait(100)

    async with member("alice") as alice:
        alice.serve("block", block)
        alice.serve("quick", abs)
        blocked = asyncio.create_task(alice.ask("block", timeout=100))
        while not ready.is_set():
            await asyncio.sleep(0.01)
        assert await alice.ask("quick", -1) == 1
        goes_on.set()
        assert await blocked is True


async def test_a_program_that_computes_for_long_stays_a_member(member, python_member):
    compute, rest = "        while True: pass", "        await asyncio.Event().wait()"
    async with (
        member("alice") as alice,
        python_member("bob", compute, alice),
        python_member("carol", rest, alice) as carol,
    ):
        async for members in alice.watch():
            if len(members) == 3:
                break
        carol.process.kill()
        async for event in alice.events():
            assert (event.kind, event.member) != ("failed", "bob")
            if event.kind == "failed":
                break


async def test_cancelling_a_task_cancels_its_call_and_the_handler(member):
    begun, ended = asyncio.Event(), asyncio.Event()

    async def wait(_):
        begun.set()
        try:
            await asyncio.Event().wait()
        finally:
            ended.set()

    async with member("alice") as alice, member("bob", alice) as bob:
        alice.serve("wait", wait)
        call = asyncio.create_task(bob.ask("wait", timeout=100))
        await begun.wait()
        call.cancel()
        await ended.wait()
        with pytest.raises(asyncio.CancelledError):
            await call


async def test_a_call_that_takes_too_long_is_a_timeout_and_its_handler_is_cancelled(member):
    ended = asyncio.Event()

    async def wait(_):
        try:
            await asyncio.Event().wait()
        finally:
            ended.set()

    async with member("alice") as alice:
        alice.serve("wait", wait)
        with pytest.raises(TimeoutError) as late:
            await alice.ask("wait", timeout=0.1)
        assert late.value.may_have_run
        await ended.wait()


async def test_a_call_that_nobody_takes_is_a_connection_error_that_did_not_run(member):
    async with member("alice") as alice:
        for to in (None, "unknown"):
            with pytest.raises(ConnectionError) as unanswered:
                await alice.ask("nothing/here", to=to)
            assert not unanswered.value.may_have_run
        with pytest.raises(ConnectionError, match='no live member "unknown"'):
            await alice.ask("nothing/here", to="unknown")
        with pytest.raises(ConnectionError, match='"alice" does not serve "nothing/here"'):
            await alice.ask("nothing/here", to="alice")
        with pytest.raises(ConnectionError, match='no live member "unknown"') as unsent:
            alice.tell("nothing/here", to="unknown")
        assert not unsent.value.may_have_run
    with pytest.raises(ConnectionError) as unsent:
        await alice.publish("nothing/here")
    assert not unsent.value.may_have_run


async def test_a_service_ends_when_its_task_is_cancelled(member):
    async with member("alice") as alice:
        service = alice.serve("echo", lambda value: value)
        assert await alice.ask("echo", 1) == 1
        service.cancel()
        await asyncio.wait([service])
        with pytest.raises(ConnectionError, match="no member serves this topic"):
            await alice.ask("echo", 1)


async def test_a_service_that_is_cancelled_at_once_ends_too(member):
    async with member("alice") as alice:
        service = alice.serve("echo", lambda value: value)
        service.cancel()
        await asyncio.wait([service])
        assert await alice.serving("echo", 0) == []


async def test_a_member_that_leaves_answers_the_requests_that_it_has(member):
    begun, goes_on = asyncio.Event(), asyncio.Event()

    async def work(_):
        begun.set()
        await goes_on.wait()
        return "done"

    async with member("alice") as alice, member("bob", alice) as bob:
        alice.serve("work", work)
        call = asyncio.create_task(bob.ask("work", timeout=100))
        await begun.wait()
        leaving = asyncio.create_task(alice.leave(within=60))
        await asyncio.sleep(0)
        goes_on.set()
        assert await call == "done"
        await leaving


async def test_at_once_counts_the_requests_of_both_formats(member):
    running = []

    async def work(_):
        running.append(1)
        await asyncio.sleep(0.01)
        return len(running), running.pop()

    async with member("alice") as alice:
        alice.serve("work", work, at_once=1)
        assert await asyncio.gather(alice.ask("work", 1), alice.ask("work", b"1")) == [[1, 1]] * 2


async def test_all_public_methods_are_served_unless_some_are_named(member):
    class Shop:
        @property
        def stock(self):
            raise AssertionError

        def price(self): ...

        def close(self): ...

    async with member("alice") as alice:
        assert len(alice.serve_methods("shop", Shop())) == 2
        assert await alice.ask("shop/close") is None
        assert len(alice.serve_methods("some", Shop(), names=["price"])) == 1


async def test_a_timeout_names_member_topic_and_time(member):
    async with member("alice") as alice:
        alice.serve("rest", asyncio.sleep)
        with pytest.raises(swim.TimedOut, match=r"""no response of "alice" on "rest" within 0.05 s"""):
            await alice.ask("rest", 100, timeout=0.05)


async def test_an_idle_service_does_not_keep_its_last_request(member):
    async with member("alice") as alice:
        kept = []
        alice.serve("keep", kept.append)
        await alice.ask("keep", bytes(1000))
        kept.append(bytes(1000))
        async with asyncio.timeout(20):
            while sys.getrefcount(kept[0]) > sys.getrefcount(kept[1]):
                await asyncio.sleep(0.01)


async def test_a_wrong_argument_is_named_with_its_cure(member):
    async with member("alice") as alice:
        [record] = alice.members()
        with pytest.raises(ValueError, match="at_once is 0: use"):
            alice.serve("work", print, at_once=0)
        with pytest.raises(TypeError, match="timeout is None: use a number of seconds"):
            await alice.ask("work", timeout=None)
        with pytest.raises(TypeError, match="timeout is None: use a number of seconds"):
            alice.ask_many("work", timeout=None)
        with pytest.raises(TypeError, match="the key 7 is not a string or bytes: use"):
            await alice.ask("work", owner=7)
        for to in (alice, record, [alice], [record], 7):
            with pytest.raises(TypeError, match=r"is not a string: use .*`member\.name`"):
                await alice.ask("work", to=to)
            with pytest.raises(TypeError, match=r"is not a string: use .*`member\.name`"):
                alice.tell("work", to=to)
