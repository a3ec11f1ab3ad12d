"""Key-values of members."""

import asyncio

import pytest

import swim
import swim.blocking


async def until_equal(read, expected):
    while read() != expected:
        await asyncio.sleep(0.01)


async def until_it_raises(call):
    while True:
        await call()
        await asyncio.sleep(0.01)


async def test_other_members_read_what_a_member_has_set_and_removed(member):
    async with member("alice") as alice, member("bob", alice) as bob:
        store = alice.store()
        store["task:1"] = b"running"
        store["task:2"] = "läuft"
        store["host"] = "db-1"
        await until_equal(lambda: bob.store_of("alice", "task:"), {"task:1": b"running", "task:2": "läuft".encode()})
        del store["task:1"]
        await until_equal(lambda: list(bob.store_of("alice")), ["host", "task:2"])
        assert bob.store_of("carol") == {}


async def test_a_store_is_a_mapping(member):
    async with member("alice") as alice:
        store = alice.store()
        store.update({"b": b"2"}, a="1")
        assert dict(store) == store == alice.store() == {"a": b"1", "b": b"2"}
        assert (len(store), "a" in store, store.get("c"), store.pop("a")) == (2, True, None, b"1")
        with pytest.raises(KeyError, match="a"):
            del store["a"]
        store.write(set={"c": b"3"}, remove=["b", "c"])
        assert store == {"c": b"3"}
        store.clear()
        assert not store


@pytest.mark.parametrize("remove", [lambda store: store.pop("key", None), lambda store: store.clear()])
async def test_a_key_of_an_earlier_run_is_gone_after_its_removal_and_a_flush(member, remove):
    async with member("alice") as alice:
        alice.store()
        async with member("job", alice) as job:
            job.store()["key"] = b"1"
            await job.flush()
        async with member("job", alice) as job:
            remove(job.store())
            await job.flush()
            assert alice.store_of("job") == {}


async def test_popping_a_missing_key_returns_the_default_even_after_the_leave(member):
    async with member("alice") as alice:
        store = alice.store()
        with pytest.raises(KeyError, match="key"):
            store.pop("key")
        assert store.pop("key", None) is None
    assert store.pop("key", default=7) == 7


async def test_other_members_see_the_changes_of_one_call_together(member):
    async with member("alice") as alice, member("bob", alice) as bob:
        changes = bob.watch_store()
        store = alice.store()
        for number in range(100):
            store.update({"a": str(number), "b": str(number)})
            await asyncio.sleep(0)
        known = {}
        while known.get("a") != b"99":
            known |= (await anext(changes)).changes
            assert known.get("a") == known.get("b")


async def test_a_watcher_gets_the_existing_values_and_then_the_latest_changes(member):
    async with member("alice") as alice:
        store = alice.store()
        store.update({"task:1": "running", "host": "db-1"})
        changes = alice.watch_store("task:")
        assert await anext(changes) == swim.StoreChange("alice", True, {"task:1": b"running"})
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(anext(changes), 0.01)
        store["host"] = "db-2"
        store["task:2"] = "waiting"
        store.write(set={"task:2": "running"}, remove="task:1")
        assert await anext(changes) == ("alice", False, {"task:1": None, "task:2": b"running"})


async def test_a_value_that_is_set_for_a_time_is_removed_after_it(member):
    async with member("alice") as alice, member("bob", alice) as bob:
        store = alice.store()
        store.set("lease", "alice", seconds=2)
        store.set("kept", "1", seconds=2)
        store["kept"] = "2"
        await until_equal(lambda: dict(store), {"kept": b"2"})
        await until_equal(lambda: bob.store_of("alice"), {"kept": b"2"})


async def test_a_new_member_gets_the_existing_values(member):
    async with member("alice") as alice:
        alice.store()["large"] = bytes(1 << 20)
        async with member("bob", alice) as bob:
            change = await anext(bob.watch_store())
            assert change == ("alice", True, {"large": bytes(1 << 20)})


async def test_errors_name_the_cause_and_the_remedy_and_nothing_is_changed(member):
    async with member("alice") as alice:
        store = alice.store()
        with pytest.raises(ValueError, match="the value has 1048577 bytes; the maximum is 1048576: divide it"):
            store.update({"a": b"1", "long": bytes((1 << 20) + 1)})
        with pytest.raises(ValueError, match="the key has 1025 bytes; the maximum is 1024: use a shorter key"):
            store["k" * 1025] = b"1"
        with pytest.raises(ValueError, match="would exceed 16777216 bytes: remove others first"):
            store.update({str(number): bytes(1 << 20) for number in range(16)})
        with pytest.raises(ValueError, match="invalid number of seconds: -1"):
            store.set("a", b"1", seconds=-1)
        with pytest.raises(TypeError, match="a string or bytes, not int: encode it"):
            store["a"] = 1
        assert store == {}
        await alice.leave()
        with pytest.raises(RuntimeError, match="has left the cluster: start another one"):
            store["a"] = b"1"


def test_a_script_uses_key_values_without_an_event_loop(key):
    def start(name, join=()):
        return swim.blocking.member("tests", name, key=key, bind="127.0.0.1:0", join=join, preset="local")

    with start("alice") as alice, start("bob", alice.address) as bob:
        changes = bob.watch_store("task:")
        alice.store()["task:1"] = "running"
        change = next(change for change in changes if change.changes)
        assert (change.member, change.changes) == ("alice", {"task:1": b"running"})
        assert bob.store_of("alice") == {"task:1": b"running"}


async def test_a_dict_of_a_store_is_one_snapshot_while_keys_expire(member):
    async with member("alice") as alice:
        store = alice.store()
        store.set("lease", "x", seconds=1)
        store["stays"] = "y"
        keys = list(store.keys())
        await until_equal(lambda: len(store), 1)
        # The steps of `dict(store)`, with the expiry between them.
        assert [store[key] for key in keys] == [b"x", b"y"][-len(keys) :]
        assert dict(store) == {"stays": b"y"}
        assert "lease" not in store


async def test_copies_are_complete_once_they_are_ready_or_exceed_a_limit(member):
    async with member("alice") as alice, member("bob", alice) as bob, member("carol", alice) as carol:
        carol.store(max_bytes=1000)
        alice.store()["model"] = bytes(5000)
        await until_equal(lambda: bob.stores("mod"), {"alice": {"model": bytes(5000)}})
        await bob.stores_ready()
        await until_equal(lambda: carol.store_status("alice"), "refused")
        # The values can arrive before their announcement, and only what was announced is awaited.
        with pytest.raises(ValueError, match="max_bytes"):
            await until_it_raises(carol.stores_ready)
        assert "swim_store_refused 1" in carol.metrics()
        assert bob.store_status("alcie") == "unknown"


async def test_a_state_channel_has_the_latest_value_of_any_member(member):
    async with member("alice") as alice, member("bob", alice) as bob:
        modes = alice.watch_state("mode")
        alice.set_state("mode", "a")
        assert await anext(modes) == "a"
        await until_equal(lambda: bob.state("mode"), "a")
        bob.set_state("mode", "b")
        assert await anext(modes) == "b"
        bob.remove_state("mode")
        assert await anext(modes) is None


async def test_state_channels_are_listed_and_watched_by_prefix_and_outlast_their_writer(member):
    async with member("alice") as alice:
        flags = alice.watch_states("flag/")
        async with member("tool", alice) as tool:
            tool.set_state("flag/a", "on")
            tool.set_state("other", "1")
            with pytest.raises(ValueError, match="1 to 58 bytes"):
                tool.set_state("", "1")
        assert await tool.leave()
        assert alice.states() == {"flag/a": "on", "other": "1"}
        assert await anext(flags) == ("flag/a", "on")
        alice.remove_state("flag/a")
        assert await anext(flags) == ("flag/a", None)
        assert alice.states("flag/") == {}
        assert [dict(member.registers) for member in alice.members()] == [{}]


async def test_a_call_that_keeps_trying_waits_for_the_first_server(member):
    async with member("alice") as alice:
        call = asyncio.ensure_future(alice.ask("sum", [1, 2], timeout=30, keep_trying=True))
        with pytest.raises(swim.Unanswered):
            await alice.ask("sum", [1, 2])
        alice.serve("sum", sum)
        assert await call == 3


async def test_a_flush_waits_until_another_member_has_a_state_channel(member):
    async with member("alice") as alice, member("tool", alice) as tool:
        tool.set_state("mode", "drain")
        await tool.flush(timeout=100)
        assert alice.state("mode") == "drain"
