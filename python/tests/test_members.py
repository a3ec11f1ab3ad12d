"""Members, registers and events."""

import asyncio
import importlib.metadata

import pytest

import swim


async def until(stream, condition):
    async for item in stream:
        if condition(item):
            return item
    raise AssertionError("the stream has ended")


async def test_members_find_each_other_and_read_what_each_has_set(member):
    async with member("alice") as alice, member("bob", alice) as bob:
        alice["role"] = "primary"
        members = await until(bob.watch(), lambda members: any(member.registers for member in members))
        assert [(member.name, member.registers) for member in members] == [("alice", {"role": "primary"}), ("bob", {})]
        assert members == bob.members()
        assert members[0].address == alice.address


async def test_a_register_is_read_written_and_removed_as_an_item(member):
    async with member("alice") as alice:
        alice["role"] = "primary"
        alice["raw"] = b"\xff\x00"
        assert alice["role"] == "primary"
        assert alice["raw"].encode(errors="surrogateescape") == b"\xff\x00"
        assert list(alice) == ["raw", "role"]
        del alice["role"]
        assert "role" not in alice
        with pytest.raises(KeyError, match="role"):
            alice["role"]


async def test_a_member_shows_its_name_and_the_package_its_version(member):
    async with member("alice") as alice:
        assert repr(alice) == f"<swim.Cluster 'alice' at {alice.address}>"
    assert swim.__version__ == importlib.metadata.version("swim-cluster")


async def test_a_setting_that_is_empty_for_the_first_member_joins_none(member):
    async with member("alice", join="") as alice:
        assert len(alice.members()) == 1


async def test_a_member_says_in_which_zone_it_is(member):
    async with member("alice", zone="eu-1") as alice:
        assert alice["swim/zone"] == "eu-1"


async def test_events_tell_what_happens_in_order_and_without_topics(member):
    async with member("alice") as alice:
        async with member("bob", alice) as bob:
            bob.serve("some/topic", len)
            bob["role"] = "db"
            event = await until(alice.events(), lambda event: event.kind == "updated")
            assert (event.member, event.key, event.value, str(event)) == ("bob", "role", "db", "bob set role = db")
        await until(alice.events(), lambda event: (event.kind, event.member) == ("left", "bob"))


async def test_the_events_end_when_the_member_has_left(member):
    async with member("alice") as alice:
        await alice.leave()
        kinds = [event.kind async for event in alice.events()]
        assert kinds[-1] == "has_left"


async def test_a_reader_that_gives_up_loses_nothing(member):
    async with member("alice") as alice:
        await until(alice.events(), lambda event: event.kind == "joined")
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(anext(alice.events()), 0.01)
        changes = alice.watch()
        await anext(changes)
        with pytest.raises(TimeoutError) as kept:  # with the traceback, which knows what was awaited
            await asyncio.wait_for(anext(changes), 0.01)
        assert kept.tb
        alice["role"] = "db"
        assert (await anext(alice.events())).key == "role"
        assert (await anext(changes))[0].registers == {"role": "db"}


async def test_a_member_that_is_killed_has_failed(member, python_member):
    async with member("alice") as alice, python_member("bob", "        await asyncio.Event().wait()", alice) as bob:
        await until(alice.watch(), lambda members: len(members) == 2)
        bob.process.kill()
        await until(alice.events(), lambda event: (event.kind, event.member) == ("failed", "bob"))


async def test_the_key_changes_without_a_stop():
    old, new = bytes(32), bytes([1]) * 32

    def start(name, key):
        return swim.member("tests", name, key=key, bind="127.0.0.1:0", preset="local")

    async with start("alice", old) as alice, start("bob", [old, new]) as bob, start("carol", new) as carol:
        alice.serve("abs", abs)
        bob.join(alice.address)
        await bob.serving("abs", timeout=100)
        for keys in ([old, new], [new, old], [new]):
            for each in (alice, bob):
                each.set_keys(keys)
                assert await bob.ask("abs", -1, timeout=100) == 1
        carol.join(alice.address)
        await carol.joined(3, timeout=100)
        assert "swim_messaging_total" in carol.metrics()
        with pytest.raises(ValueError, match="at least one"):
            alice.set_keys([])


@pytest.mark.parametrize("join", ["", [""], [None]])
async def test_the_first_member_may_have_an_empty_setting_for_its_seeds(member, join):
    async with member("alice", join=join) as alice:
        assert [each.name for each in alice.members()] == ["alice"]


@pytest.mark.parametrize("seconds", [2.9, 0, -1, float("nan"), float("inf")])
async def test_a_tolerated_pause_that_the_preset_cannot_keep_is_refused_with_the_range(member, seconds):
    with pytest.raises(ValueError, match="use 3 to 86400 seconds with the preset local"):
        await member("alice", tolerated_pause=seconds)
    async with member("alice", tolerated_pause=3) as alice:
        assert alice.address


async def test_lost_events_are_counted_in_their_place(member, monkeypatch):
    async def write(*values):
        for value in values:
            alice["key"] = value
            await asyncio.sleep(0.05)

    async def read(count):
        events = [await asyncio.wait_for(anext(alice.events()), 20) for _ in range(count)]
        return [event.text[:8] if event.kind == "lagged" else event.value for event in events]

    monkeypatch.setattr(swim.streams.Events, "MAX", 3)
    async with member("alice") as alice:
        await anext(alice.events())
        await write(*"abcde")
        assert await read(2) == ["a", "b"]
        await write(*"fghi")
        assert await read(4) == ["c", "2 events", "f", "3 events"]
        await write("j")
        assert await read(1) == ["j"]
