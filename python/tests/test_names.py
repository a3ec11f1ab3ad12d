"""A message to several members by name fares at each of them like a message to that one alone."""

import asyncio
from typing import Any

import pytest

import swim
import swim.testing

pytestmark = pytest.mark.parametrize("method", ["tell", "send"])


async def deliver(cluster: swim.Cluster, method: str, topic: str, value: Any, to: list[str]) -> int:
    return cluster.tell(topic, value, to=to) if method == "tell" else await cluster.send(topic, value, to=to)


@pytest.mark.parametrize("known", [0, 1, 2])
async def test_each_member_gets_it_once_whether_or_not_its_subscription_is_known(method, known):
    async with swim.testing.Network() as network:
        alice, *others = await network.start("alice", "bob", "carol")
        for topic in map(str, range(5)):
            inboxes = [other.subscribe(topic) for other in others[:known]]
            await alice.reading(topic, known, timeout=100)
            inboxes += [other.subscribe(topic) for other in others[known:]]
            assert await deliver(alice, method, topic, "first", ["bob", "carol", "bob"]) >= known
            await deliver(alice, method, topic, "second", ["carol", "bob"])
            await alice.flush(timeout=100)
            for inbox in inboxes:
                assert [(await asyncio.wait_for(anext(inbox), 20)).value for _ in range(2)] == ["first", "second"]


async def test_a_flush_names_the_member_that_does_not_subscribe(method):
    async with swim.testing.Network() as network:
        alice, bob, _ = await network.start("alice", "bob", "carol")
        inbox = bob.subscribe("news")
        await alice.reading("news", timeout=100)
        assert await deliver(alice, method, "news", 1, ["bob", "carol"]) == 1
        with pytest.raises(swim.Unanswered, match='"carol"'):
            await alice.flush(timeout=100)
        assert (await anext(inbox)).value == 1


async def test_a_name_that_is_no_member_is_refused_for_all(method):
    async with swim.testing.Network() as network:
        [alice] = await network.start("alice")
        inbox = alice.subscribe("news")
        with pytest.raises(swim.Unanswered, match='no live member "carlo"') as raised:
            await deliver(alice, method, "news", "refused", ["alice", "carlo"])
        assert not raised.value.may_have_run
        assert await deliver(alice, method, "news", "for nobody", []) == 0
        assert await deliver(alice, method, "news", "sent", ["alice"]) == 1
        assert (await anext(inbox)).value == "sent"
