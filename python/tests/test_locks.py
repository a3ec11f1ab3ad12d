"""Locks with a fencing token."""

import asyncio
import sqlite3
from contextlib import closing
from itertools import combinations

import manual
import pytest

import swim
import swim.blocking
import swim.testing

LOCKS = {"lock_voters": ["alice"], "lock_lease": 2}


async def test_a_second_member_gets_the_lock_after_the_block_with_a_larger_token(member, tmp_path):
    async with member("alice", lock_file=tmp_path / "locks", **LOCKS) as alice, member("bob", alice, **LOCKS) as bob:
        async with alice.lock("job") as first:
            with pytest.raises(swim.TimedOut, match="held by alice") as refused:
                async with bob.lock("job", timeout=0):
                    pytest.fail("two holders")
            assert refused.value.context == {"held_by": "alice"}
        async with bob.lock("job", timeout=60) as second:
            assert second.token > first.token
            assert (second.is_held, first.is_held) == (True, False)


async def test_the_fencing_of_the_manual_loses_no_update_wherever_a_holder_is_paused(member):
    statements = manual.CODE["leader/fencing"].splitlines()
    tokens = []
    async with member("alice", **LOCKS) as alice:
        for _ in range(2):
            async with alice.lock("job") as lease:
                tokens.append(lease.token)

    def add_one(database, token, accepted):
        values = {"id": 1, "token": token}
        for statement in statements:
            cursor = database.execute(statement, values)
            if statement.startswith("SELECT"):
                values["state"] = cursor.fetchone()[0] + 1
            elif cursor.rowcount == 0:
                return
            elif ":state" in statement:
                accepted.append(token)
            yield

    steps = range(2 * len(statements))
    for steps_of_first in combinations(steps, len(statements)):
        with closing(sqlite3.connect(":memory:", isolation_level=None)) as database:
            database.execute("CREATE TABLE jobs AS SELECT 1 AS id, 0 AS state, 0 AS token")
            accepted = []
            first, second = (add_one(database, token, accepted) for token in tokens)
            for step in steps:
                next(first if step in steps_of_first else second, None)
            assert tokens[1] in accepted, steps_of_first
            assert database.execute("SELECT state FROM jobs").fetchone() == (len(accepted),), steps_of_first


async def test_each_round_of_tries_in_the_same_instant_has_one_winner():
    names = ["alice", "bob", "carol"]

    async def try_lock(cluster, name, all_have_tried):
        try:
            async with cluster.lock(name, timeout=0):
                await all_have_tried.wait()
                return cluster.name
        except swim.TimedOut as error:
            await all_have_tried.wait()
            return error.context["held_by"]

    async with swim.testing.Network(lock_voters=names, lock_lease=3, preset="lan") as network:
        members = await network.start(*names)
        for member in members:
            async with member.lock("first"):
                pass
        for number in range(20):
            barrier = asyncio.Barrier(3)
            winners = await asyncio.gather(*(try_lock(member, str(number), barrier) for member in members))
            assert len(set(winners)) == 1


async def test_the_majority_of_a_split_gets_a_new_leader_that_the_list_shows():
    names = ["alice", "bob", "carol"]
    terms = asyncio.Queue()

    async def lead(cluster):
        async with cluster.lock("leader") as lease:
            terms.put_nowait(lease.token)
            await asyncio.Event().wait()

    async with swim.testing.Network(lock_voters=names, lock_lease=2) as network:
        alice, bob, carol = await network.start(*names)
        first = asyncio.create_task(lead(alice))
        token = await terms.get()
        second = asyncio.create_task(lead(bob))
        while await carol.list_locks() != [swim.LockInfo("leader", "alice", token, ["bob"])]:
            pass
        network.split("alice")
        with pytest.raises(swim.LockLost):
            await first
        later = await terms.get()
        assert later > token
        while await carol.list_locks() != [swim.LockInfo("leader", "bob", later, [])]:
            pass
        second.cancel()
        await asyncio.wait([second])


async def test_a_member_that_keeps_waiting_gets_the_lock_once_the_settings_are_equal(caplog):
    async def take():
        async with bob.lock("job") as lease:
            return lease.token

    async with swim.testing.Network(**LOCKS) as network:
        [alice] = await network.start("alice", lock_lease=1)
        [bob] = await network.start("bob", lock_keep_waiting=True)
        waiting = asyncio.create_task(take())
        with pytest.raises(ValueError, match="make them equal"):
            await bob.list_locks()
        assert "make them equal" in caplog.text
        await alice.leave()
        await network.start("alice")
        assert await waiting > 0


async def test_a_loss_cancels_the_block_and_raises(member):
    async def hold_while_cut_off():
        async with bob.lock("job"):
            bob._member.cut_off([alice.address])
            await asyncio.Event().wait()

    async with member("alice", **LOCKS) as alice, member("bob", alice, **LOCKS) as bob:
        with pytest.raises(swim.LockLost, match="'job'"):
            await hold_while_cut_off()
        assert asyncio.current_task().cancelling() == 0


async def test_the_lock_is_released_only_after_the_cleanup_of_a_cancelled_block(member):
    steps = []

    async def first(holds):
        async with alice.lock("job"):
            try:
                holds.set()
                await asyncio.Event().wait()
            finally:
                await asyncio.sleep(0.1)
                steps.append("cleaned up")

    async def second():
        async with alice.lock("job"):
            assert steps == ["cleaned up"]
            raise TimeoutError("the block's own")

    async with member("alice", **LOCKS) as alice:
        holds = asyncio.Event()
        task = asyncio.create_task(first(holds))
        await holds.wait()
        task.cancel()
        with pytest.raises(TimeoutError, match="own"):
            await second()
        await asyncio.wait([task])
        assert task.cancelled()


def test_a_blocking_holder_learns_of_a_loss_from_a_check_and_at_the_end_of_its_block(key):
    def leave_and_check(lease):
        alice.leave()
        with pytest.raises(swim.LockLost):
            lease.check()

    with swim.blocking.member("tests", "alice", key=key, bind="127.0.0.1:0", **LOCKS) as alice:
        with alice.lock("job") as first:
            first.check()
        with pytest.raises(swim.LockLost), alice.lock("job", timeout=0) as second:
            leave_and_check(second)
        assert second.token > first.token


async def test_wrong_settings_of_locks_are_refused_with_their_cause(member, tmp_path):
    (tmp_path / "damaged").write_text("SWIMLOCK")
    for options, kind, cause in [
        ({"lock_voters": []}, ValueError, "1, 3 or 5 voters"),
        ({"lock_voters": ["alice", "bob"]}, ValueError, "1, 3 or 5 voters"),
        (LOCKS | {"lock_lease": 0.1}, ValueError, "from 1 s to 60 s"),
        (LOCKS | {"lock_file": tmp_path / "damaged"}, OSError, "damaged"),
    ]:
        with pytest.raises(kind, match=cause):
            await member("alice", **options)
    async with member("alice") as alice:
        with pytest.raises(ValueError, match="lock_voters"):
            async with alice.lock("job"):
                pytest.fail("a lock without voters")
