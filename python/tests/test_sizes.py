"""The guarantees of docs/messaging.md hold for values of each size."""

import asyncio
import signal
import sys

import pytest

import swim
import swim.testing

MIB = 1 << 20
sizes = pytest.mark.parametrize("size", [100, 2_000_000, 20_000_000])


def value(number, size):
    return bytes([number]) * size


async def read(stream, count):
    """Return topic, content, length and losses of the next messages."""
    messages = [await anext(stream) for _ in range(count)]
    return [(each.topic, each.value[0], len(each.value), each.missed) for each in messages]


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
            assert await read(fast, 3) == expected  # what is still queued is lost in a crash
        await (bob.leave(60) if ending == "leaves" else network.crash("bob"))
        if ending == "restarts":
            (bob,) = await network.start("bob")
            await bob.reading("models/")
            await bob.publish("salaries", value(4, size))
            await bob.publish("models/a", value(5, size))
            expected.append(("models/a", 5, size, 0))
        assert await read(slow, len(expected)) == expected


@sizes
async def test_a_subscriber_with_backpressure_misses_nothing(size):
    async with swim.testing.Network() as network:
        alice, bob = await network.start("alice", "bob")
        stream = alice.subscribe("models", wait=True)
        await bob.reading("models")
        reading = asyncio.create_task(read(stream, 4))
        for number in range(4):
            await bob.publish("models", value(number, size))
        assert await reading == [("models", number, size, 0) for number in range(4)]


@sizes
async def test_a_message_that_is_lost_in_a_partition_is_counted_although_none_follows(size, caplog):
    async with swim.testing.Network() as network:
        alice, bob = await network.start("alice", "bob")
        stream = alice.subscribe("models/")
        await bob.reading("models/")
        network.split("bob")
        while not bob.failed():
            await asyncio.sleep(0.05)
        assert await bob.publish("models/a", value(1, size)) == 0
        network.heal()
        bob.join(alice.address)
        reading = asyncio.create_task(read(stream, 1))
        while not stream.missed:
            await asyncio.sleep(0.05)
        assert "Messages of 'bob' to 'models/' were lost: 1" in caplog.text
        await bob.publish("models/b", value(2, size))
        assert await reading == [("models/b", 2, size, 1)]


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


async def test_values_for_members_of_version_0_4_are_bounded_and_cannot_be_guessed(member):
    async with member("alice") as alice, member("bob", alice, max_value=1.5e6) as bob:
        references = [bob._bulk.keep(False, value(number, size)) for number, size in enumerate([MIB, MIB, 10])]
        await alice.serving(swim.bulk.TOPIC)
        assert await alice._bulk.fetch(references[2]) == (False, value(2, 10))
        for reference in (references[0], references[2], b'\xffswim\x02["bob", 2]'):
            with pytest.raises(swim.Refused, match="dropped"):
                await alice._bulk.fetch(reference)


async def test_many_long_values_for_members_of_version_0_4_wait_at_once(member):
    async with member("alice") as alice:
        first, long = alice._bulk.keep(False, b"first"), bytes(30 * MIB)
        for _ in range(8):
            alice._bulk.keep(False, long)
        assert await alice._bulk.fetch(first) == (False, b"first")


async def test_a_value_that_its_sender_has_dropped_counts_as_lost(member, caplog):
    async with member("alice") as alice:
        stream = alice.subscribe("models")
        alice._bulk.keep(False, b"another")
        await alice._messages.publish("models", True, b'\xffswim\x02["alice", 1]')
        await alice.publish("models", b"a")
        assert (await anext(stream)).missed == stream.missed == 1
        assert "were lost: 1" in caplog.text
