"""Locks with a fencing token."""

import asyncio

import pytest

import swim
import swim.blocking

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
