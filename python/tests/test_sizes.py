"""The guarantees of docs/messaging.md hold for values of each size."""

import asyncio
import os
import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import swim
import swim.testing

MIB = 1 << 20
SIZES = [100, 2_000_000, 20_000_000]
sizes = pytest.mark.parametrize("size", SIZES)


def value(number, size):
    return bytes([number]) * size


async def read(stream, count):
    """Return topic, content, length and losses of the next messages."""
    messages = [await anext(stream) for _ in range(count)]
    return [(each.topic, each.value[0], len(each.value), each.missed) for each in messages]


def by_topic(messages):
    """Sort messages by topic, and keep their order on each."""
    return sorted(messages, key=lambda message: message[0])


@sizes
@pytest.mark.parametrize("ending", ["leaves", "crashes", "restarts"])
async def test_messages_arrive_in_order_on_their_topic_also_if_they_are_read_after_their_sender_ended(size, ending):
    async with swim.testing.Network() as network:
        alice, bob = await network.start("alice", "bob")
        slow, fast = alice.subscribe("models/"), alice.subscribe("models/")
        await bob.reading("models/")
        await bob.publish("models/a", value(1, size))
        await bob.publish("models/a", value(2, 1))
        bob.tell("models/b", value(3, size), to="alice")
        expected = [("models/a", 1, size, 0), ("models/a", 2, 1, 0), ("models/b", 3, size, 0)]
        if ending != "leaves":
            assert by_topic(await read(fast, 3)) == expected  # what is still queued is lost in a crash
        await (bob.leave(60) if ending == "leaves" else network.crash("bob"))
        if ending == "restarts":
            (bob,) = await network.start("bob")
            await bob.reading("models/")
            await bob.publish("salaries", value(4, size))
            await bob.publish("models/a", value(5, size))
            expected.append(("models/a", 5, size, 0))
        assert by_topic(await read(slow, len(expected))) == by_topic(expected)


@sizes
async def test_a_subscriber_with_backpressure_misses_nothing(size):
    async with swim.testing.Network() as network:
        alice, bob = await network.start("alice", "bob")
        stream = alice.subscribe("models")
        await bob.reading("models")
        reading = asyncio.create_task(read(stream, 4))
        for number in range(4):
            await bob.publish("models", value(number, size))
        assert await reading == [("models", number, size, 0) for number in range(4)]


READER = """
import itertools, swim.blocking
with swim.blocking.member("tests", "bob", key=None, bind="127.0.0.1:0") as bob:
    large, models = bob.subscribe("large"), bob.subscribe("models")
    print(bob.address, flush=True)
    for message in itertools.chain([next(models), next(large)], models):
        print(message.value[0], len(message.value), message.missed, flush=True)
"""


@pytest.mark.parametrize("to", [["bob"], ["bob", "bob"]], ids=["one", "many"])
@pytest.mark.parametrize("has_joined", [True, False], ids=["joined", "joining"])
async def test_a_long_message_waits_for_room_in_the_queue_to_its_member(process, to, has_joined):
    large = value(2, 125 * MIB)  # this can take long, and a message waits only 4 s for the join
    async with process(sys.executable, "-c", READER) as bob:
        if not has_joined:
            bob.process.send_signal(signal.SIGSTOP)
        async with swim.member("tests", "alice", key=None, bind="127.0.0.1:0", join=bob.address) as alice:
            if has_joined:
                await asyncio.gather(alice.reading("large"), alice.reading("models"))
                bob.process.send_signal(signal.SIGSTOP)
            alice.tell("models", value(1, 2 * MIB), to=to)
            alice.tell("large", large, to=to)
            threading.Timer(0.05, bob.process.send_signal, [signal.SIGCONT]).start()
            assert alice.tell("models", value(3, 2 * MIB), to=to) == 1 or not has_joined
            assert [await bob.read() for _ in range(3)] == [f"1 {2 * MIB} 0", f"2 {125 * MIB} 0", f"3 {2 * MIB} 0"]
            await alice.flush()


async def test_no_long_message_is_dropped_at_the_moment_of_the_join(process):
    # With so many threads, the join often ends during an attempt.
    to, threads, model, large = ["bob", "bob"], 60, value(1, 2 * MIB), value(2, 125 * MIB)
    async with process(sys.executable, "-c", READER) as bob:
        bob.process.send_signal(signal.SIGSTOP)
        async with swim.member("tests", "alice", key=None, bind="127.0.0.1:0", join=bob.address) as alice:
            alice.tell("models", model, to=to)
            alice.tell("large", large, to=to)
            with ThreadPoolExecutor(threads) as pool:
                told = [pool.submit(alice.tell, "models", model, to=to) for _ in range(threads)]
                bob.process.send_signal(signal.SIGCONT)
            assert [each.result() for each in told] == [1] * threads
            lines = [await bob.read() for _ in range(2 + threads)]
            assert lines[2:] == [f"1 {2 * MIB} 0"] * threads


async def test_a_message_that_is_lost_in_a_partition_is_reported_although_none_follows(caplog):
    async with swim.testing.Network() as network:
        alice, bob = await network.start("alice", "bob")
        streams = {size: (alice.subscribe(f"{size}/"), alice.subscribe(f"{size}/", losses=True)) for size in SIZES}
        await asyncio.gather(*(bob.reading(f"{size}/") for size in SIZES))
        network.split("bob")
        while not bob.failed():
            await asyncio.sleep(0.05)
        for size in SIZES:
            assert await bob.publish(f"{size}/a", value(1, size)) == 0
        network.heal()
        bob.join(alice.address)
        for size, (stream, losses) in streams.items():
            reading = asyncio.create_task(read(stream, 1))
            assert await anext(losses) == swim.Missed(1, "bob", f"{size}/a")
            warning = f'messages of "bob" to "{size}/" were lost, 1 so far'
            while not stream.missed or warning not in caplog.text:
                await asyncio.sleep(0.05)
            await bob.publish(f"{size}/b", value(2, size))
            assert await reading == [(f"{size}/b", 2, size, 1)]
            assert await read(losses, 1) == [(f"{size}/b", 2, size, 0)]


@sizes
@pytest.mark.parametrize("ending", ["leaves", "crashes"])
async def test_a_call_runs_once_and_ends_with_its_response_or_says_that_it_may_have_run(size, ending):
    async with swim.testing.Network() as network:
        alice, bob = await network.start("alice", "bob")
        runs, release = asyncio.Queue(), asyncio.Event()

        async def handle(request):
            runs.put_nowait(len(request))
            await release.wait()
            return {"echo": request}

        bob.serve("echo", handle)
        await alice.serving("echo")
        call = asyncio.create_task(alice.ask("echo", value(1, size), timeout=100))
        assert await runs.get() == size
        if ending == "leaves":
            leaving = asyncio.create_task(bob.leave(60))
            await asyncio.sleep(0)
            release.set()
            assert await call == {"echo": value(1, size)}
            await leaving
        else:
            await network.crash("bob")
            with pytest.raises(swim.Unanswered) as lost:
                await call
            assert lost.value.may_have_run
        assert runs.empty()


@sizes
async def test_a_member_completes_its_response_at_sigterm(member, process, key, size):
    program = f"""
import asyncio, swim, sys
async def handle(_):
    print("started", flush=True)
    await asyncio.sleep(1.2)
    return bytes({size})
async def main():
    key = {str(key)!r}
    async with swim.member("tests", "bob", key=key, bind="127.0.0.1:0", preset="local", leave_within=60) as bob:
        bob.serve("job", handle)
        print(bob.address, flush=True)
        await asyncio.Event().wait()
asyncio.run(main())
"""
    async with process(sys.executable, "-c", program) as bob, member("alice", bob) as alice:
        await alice.serving("job")
        call = asyncio.create_task(alice.ask("job", timeout=100))
        assert await bob.read() == "started"
        bob.process.send_signal(signal.SIGTERM)
        assert await call == bytes(size)
        assert await bob.process.wait() == 143


@sizes
async def test_all_responses_of_a_generator_arrive_in_either_format(member, size):
    answers = [{"row": 1}, value(2, size), {"row": "3" * size}, swim._swim.OTHER_FORMAT]
    async with member("alice") as alice, member("bob", alice) as bob:
        bob.serve("rows", lambda _: (each for each in answers))
        await alice.serving("rows")
        for request in (b"all", "all"):
            assert [each.value async for each in alice.ask_many("rows", request, timeout=100)] == answers


@sizes
async def test_a_message_has_the_content_of_its_buffer_at_the_call(member, size):
    async with member("alice") as alice:
        stream, buffer = alice.subscribe("frames"), bytearray(value(1, size))
        await alice.publish("frames", memoryview(buffer).toreadonly())
        buffer[:] = value(2, size)
        assert (await anext(stream)).value == value(1, size)


async def test_a_publisher_can_send_more_than_the_window_before_the_subscriber_reads(member):
    async with member("alice", backpressure_window=MIB) as alice, member("bob", alice) as bob:
        stream = alice.subscribe("frames", wait=True)
        await bob.reading("frames")
        for _ in range(64):
            await bob.publish("frames", bytes(MIB // 4))
        assert [len((await anext(stream)).value) for _ in range(64)] == [MIB // 4] * 64
        assert stream.missed == 0
    with pytest.raises(ValueError, match="from 1 to 64 MiB"):
        await member("carol", backpressure_window=1000)


async def test_a_value_over_the_limit_of_either_side_is_reported_and_the_members_continue(member):
    async with member("alice", max_value=MIB) as alice, member("bob", alice) as bob:
        stream = alice.subscribe("models")
        alice.serve("length", len)
        bob.serve("zeros", bytes)
        await asyncio.gather(bob.reading("models"), bob.serving("length"), alice.serving("zeros"))
        with pytest.raises(ValueError, match="larger max_value"):
            await alice.publish("models", bytes(MIB + 1))
        with pytest.raises(ValueError, match="the member accepts"):
            await bob.ask("length", bytes(2 * MIB), timeout=100)
        with pytest.raises(swim.Refused, match="longer than the caller accepts"):
            await alice.ask("zeros", 2 * MIB, timeout=100)
        for size in (2 * MIB, 1, 2 * MIB, MIB):
            await bob.publish("models", value(1, size))
        assert await read(stream, 2) == [("models", 1, 1, 1), ("models", 1, MIB, 1)]


async def test_a_member_holds_no_object_of_python_that_its_thread_would_have_to_release(member):
    # The release would take a lock, which a fork at that moment would leave locked in the child.
    value = os.urandom(1 << 17)
    async with member("alice") as alice:
        inbox, references = alice.subscribe("long"), sys.getrefcount(value)
        alice.tell("long", value, to="alice")
        alice.store()["long"] = value
        assert sys.getrefcount(value) == references
        assert (await anext(inbox)).value == alice.store()["long"] == value
