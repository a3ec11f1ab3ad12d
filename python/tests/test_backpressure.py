"""Senders wait for a slow subscriber, unless it chooses to lose messages."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

import swim
import swim.blocking

INBOX = 10_000
"""Number of messages at which an inbox is full."""
COUNT = 2 * INBOX


def sender(cluster, method):
    return cluster.publish if method == "publish" else partial(cluster.send, to="alice")


def is_paused(cluster):
    return 'swim_backpressure{member="alice"} 1' in cluster.metrics()


def fill(cluster, topic):
    """Fill the inbox of a member with its own messages. Return their number."""
    for number in range(INBOX):
        cluster.tell(topic, number, to=cluster.name)
    return INBOX


@pytest.mark.parametrize("method", ["publish", "send"])
async def test_a_slow_subscriber_gets_all_messages_of_a_fast_sender(member, method):
    async with member("alice") as alice, member("bob", alice) as bob:
        numbers, send = alice.subscribe("numbers"), sender(bob, method)
        await bob.reading("numbers", timeout=100)

        async def send_all():
            assert [await send("numbers", number) for number in range(COUNT)] == [1] * COUNT
            await bob.flush(timeout=100)

        sending = asyncio.create_task(send_all())
        while not is_paused(bob):
            await asyncio.sleep(0.01)
        for number in range(COUNT):
            assert await anext(numbers) == (number, "bob", 0)
        await sending


@pytest.mark.parametrize("method", ["publish", "send"])
def test_a_slow_thread_gets_all_messages_of_a_fast_one(key, method):
    start = partial(swim.blocking.member, "tests", key=key, bind="127.0.0.1:0", preset="local")
    with ThreadPoolExecutor(1) as pool, start("alice") as alice, start("bob", join=alice.address) as bob:
        numbers, send = alice.subscribe("numbers"), sender(bob, method)
        bob.reading("numbers", timeout=100)
        sending = pool.submit(lambda: [send("numbers", number) for number in range(COUNT)])
        assert any(is_paused(bob) or threading.Event().wait(0.01) for _ in range(10_000))
        for number in range(COUNT):
            assert numbers.next(100) == (number, "bob", 0)
        assert sending.result(100) == [1] * COUNT
        bob.flush(timeout=100)


@pytest.mark.parametrize("options", [{}, {"wait": True}])
async def test_a_full_inbox_refuses_a_told_message_for_all_and_delays_a_sent_one(member, options):
    async with member("alice") as alice, member("bob", alice) as bob:
        slow, fast = alice.subscribe("numbers", **options), bob.subscribe("numbers")
        await alice.reading("numbers", 2, timeout=100)
        count = fill(alice, "numbers")
        for to in ("alice", ["alice", "bob"]):
            with pytest.raises(swim.Full, match="wait for room with `send`") as full:
                alice.tell("numbers", "refused", to=to)
            assert isinstance(full.value, swim.Unanswered)
            assert not full.value.may_have_run
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(alice.send("numbers", "cancelled", to=["alice", "bob"]), 0.01)
        sending = asyncio.create_task(alice.send("numbers", "last", to=["alice", "bob"]))
        assert [(await anext(slow)).value for _ in range(count + 1)] == [*range(count), "last"]
        assert await sending == 2
        assert await anext(fast) == ("last", "alice", 0)


async def test_a_subscriber_that_stops_reading_delays_a_sender_only_until_both_are_told(member):
    async with member("alice") as alice, member("bob", alice) as bob:
        rooms = alice.subscribe("room/", losses=True)
        await bob.reading("room/", timeout=100)
        count = fill(alice, "room/1")
        await bob.send("room/2", "kept", to="alice")
        await bob.flush(timeout=100)
        assert await bob.send("room/3", "lost", to="alice") == 1
        with pytest.raises(swim.Unanswered, match='"alice"'):
            await bob.flush(timeout=100)
        items = [await anext(rooms) for _ in range(count + 2)]
        assert items[-2:] == [("kept", "bob", 0), swim.Missed(1, "bob", "room/3")]


@pytest.mark.parametrize("subscribed", ["room/", "room/12"])
async def test_a_subscriber_that_makes_nobody_wait_learns_the_topic_of_what_it_missed(member, subscribed):
    async with member("alice") as alice, member("bob", alice) as bob:
        rooms = alice.subscribe(subscribed, wait=False, losses=True)
        await bob.reading("room/12", timeout=100)
        for number in range(INBOX + 100):
            await bob.publish("room/12", number)
        await bob.flush(timeout=100)
        loss, message = await anext(rooms), await anext(rooms)
        assert loss == swim.Missed(message.value, "bob", "room/12")
        assert (message.topic, message.missed) == ("room/12", 0)


async def test_sending_waits_for_the_join_and_names_an_unknown_member(member):
    async with member("alice") as alice:
        news = alice.subscribe("news")
        async with member("bob", alice) as bob:
            assert await bob.send("news", 1, to=["alice"]) == 1
            assert await bob.send("nothing", 2, to="alice") == 0
            with pytest.raises(swim.Unanswered, match='no live member "carol"'):
                await bob.send("news", 3, to="carol")
        assert await anext(news) == (1, "bob", 0)
