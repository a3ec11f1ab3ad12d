"""The block of a member ends with an exception if its leave has failed."""

import asyncio
import sys
from typing import Any

import pytest

import swim
import swim.blocking

OPTIONS: dict[str, Any] = {"key": bytes(32), "bind": "127.0.0.1:0", "preset": "local"}


async def run_block(binding: str, seed: str, body: Any, *, leaves: bool = False) -> bool | None:
    """Run `body` in the block of a member. With `leaves`, return the result of a leave inside the block."""

    def run() -> bool | None:
        with swim.blocking.member("tests", "bob", join=seed, **OPTIONS) as bob:
            bob.joined(2, timeout=100)
            body(bob)
            return bob.leave() if leaves else None

    if binding == "blocking":
        return await asyncio.to_thread(run)
    async with swim.member("tests", "bob", join=seed, **OPTIONS) as bob:
        await bob.joined(2, timeout=100)
        body(bob)
        return await bob.leave() if leaves else None


def tell(bob: Any) -> None:
    bob.tell("news", 1, to="alice")


bindings = pytest.mark.parametrize("binding", ["asyncio", "blocking"])


@bindings
async def test_a_block_raises_if_its_message_has_not_arrived_and_only_then(binding):
    async with swim.member("tests", "alice", **OPTIONS) as alice:
        with pytest.raises(swim.Unanswered, match=r'left before all had arrived.*"alice"'):
            await run_block(binding, alice.address, tell)
        inbox = alice.subscribe("news")
        await run_block(binding, alice.address, tell)
        assert (await anext(inbox)).value == 1


@bindings
async def test_a_block_whose_leave_has_returned_the_loss_does_not_raise(binding):
    async with swim.member("tests", "alice", **OPTIONS) as alice:
        assert await run_block(binding, alice.address, tell, leaves=True) is False


@bindings
async def test_a_loss_replaces_an_exit_with_success_but_no_other_exception(binding):
    async with swim.member("tests", "alice", **OPTIONS) as alice:
        with pytest.raises(swim.Unanswered):
            await run_block(binding, alice.address, lambda bob: (tell(bob), sys.exit()))
        with pytest.raises(ZeroDivisionError):
            await run_block(binding, alice.address, lambda bob: (tell(bob), 1 / 0))


async def test_the_block_of_a_member_that_was_banned_raises(sign):
    async def run_until_banned(alice: swim.Cluster) -> None:
        async with swim.member("tests", "bob", join=alice.address, identity=sign("identity", "bob"), **OPTIONS) as bob:
            await alice.joined(2, timeout=100)
            bob.ban(sign("ban", "bob", time=2_000))
            async for _ in bob.events():
                pass

    async with swim.member("tests", "alice", identity=sign("identity", "alice"), **OPTIONS) as alice:
        with pytest.raises(swim.Unanswered, match="has shut bob out"):
            await run_until_banned(alice)


LOSES = """
import logging.config, swim.blocking, sys
logging.config.dictConfig({"version": 1})
bob = swim.blocking.member("tests", "bob", key=bytes(32), bind="127.0.0.1:0", join=sys.argv[1], preset="local")
bob.joined(2, timeout=100)
bob.tell("news", 1, to="alice")
"""


@pytest.mark.parametrize(("ending", "status"), [("with bob: pass", 1), ("", 0)], ids=["block", "no block"])
async def test_a_program_that_configures_its_logging_still_reports_a_loss(run_python, ending, status):
    async with swim.member("tests", "alice", **OPTIONS) as alice:
        assert '"alice"' in await asyncio.to_thread(run_python, LOSES + ending, alice.address, status=status)
