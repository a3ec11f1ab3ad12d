"""Waiting until members and topics are there, and which member owns a key."""

import asyncio

import pytest


async def test_a_program_waits_until_so_many_members_are_there(member):
    async with member("alice") as alice:
        with pytest.raises(TimeoutError, match=r"1 of 2 members are in the cluster after 0.01 s: `join` must name"):
            await alice.joined(2, timeout=0.01)
        async with member("bob", alice):
            assert [member.name for member in await alice.joined(2, timeout=100)] == ["alice", "bob"]


async def test_a_program_waits_until_a_topic_is_served_or_read(member):
    async with member("alice") as alice, member("bob", alice) as bob:
        with pytest.raises(TimeoutError, match=r"0 of 1 members serve 'echo' .* the members of the cluster: 'alice'"):
            await alice.serving("echo", timeout=0.01)
        with pytest.raises(TimeoutError, match="0 of 1 members subscribe to 'news'"):
            await alice.reading("news", timeout=0.01)
        waits = asyncio.create_task(alice.serving("echo", 2, timeout=100))
        for cluster in (alice, bob):
            cluster.serve("echo", lambda value: value)
        assert await waits == ["alice", "bob"]

        news = bob.subscribe("news")
        assert await alice.reading("news", timeout=100) == ["bob"]
        assert await alice.publish("news", 1) == 1
        assert (await anext(news)).value == 1


async def test_who_waits_in_a_member_that_leaves_is_told_so(member):
    async with member("alice") as alice:
        waits = asyncio.create_task(alice.joined(2))
        await asyncio.sleep(0)
    with pytest.raises(ConnectionError, match="has left"):
        await waits


async def test_all_members_choose_the_same_owner_of_a_key(member):
    async with member("alice") as alice, member("bob", alice) as bob:
        for cluster in (alice, bob):
            cluster.serve("cache/get", lambda _, name=cluster.name: name)
        for cluster in (alice, bob):
            await cluster.serving("cache/get", 2, timeout=100)
        owners = {key: alice.owners("cache/get", key) for key in map(str, range(20))}
        assert {name for names in owners.values() for name in names} == {"alice", "bob"}
        for key, [owner] in owners.items():
            assert bob.owners("cache/get", key, 2)[0] == owner
            assert len(bob.owners("cache/get", key.encode(), 2)) == 2
            assert await alice.ask("cache/get", key, owner=key) == owner
            assert await bob.ask("cache/get", key, owner=key.encode()) == owner
        with pytest.raises(TypeError, match="not both"):
            await alice.ask("cache/get", "0", owner="0", to="bob")


async def test_a_call_goes_on_to_the_next_owner_of_a_key(member, python_member):
    body = """
        cluster.serve("cache/get", lambda _: "bob")
        await asyncio.Event().wait()
"""
    async with member("alice") as alice, python_member("bob", body, alice) as bob:
        alice.serve("cache/get", lambda _: "alice")
        await alice.serving("cache/get", 2, timeout=100)
        key = next(key for key in map(str, range(1000)) if alice.owners("cache/get", key) == ["bob"])
        assert await alice.ask("cache/get", owner=key) == "bob"
        bob.process.kill()
        assert await alice.ask("cache/get", owner=key, timeout=100, idempotent=True) == "alice"
