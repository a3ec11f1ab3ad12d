"""Locks with a fencing token."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import NamedTuple

from swim import _swim
from swim.faults import LockLost


class LockInfo(NamedTuple):
    """A lock that is held or awaited, as most voters see it."""

    name: str
    holder: str | None
    """The member that holds it. One that has crashed stays until its lease ends."""
    token: int | None
    waiters: list[str]
    """The members that wait, the next one first."""


class Lease:
    """A held lock. The thread of the member renews it, also while Python computes."""

    def __init__(self, name: str, lease: _swim.Lease) -> None:
        """Wrap a lease. Use `Cluster.lock` instead."""
        self.name = name
        self.token = lease.token
        """The fencing token, which exceeds those of all earlier holders of this lock."""
        self._lease = lease

    @property
    def is_held(self) -> bool:
        """Whether the lock is held at this instant. Once it is false, it stays so."""
        return self._lease.is_held()

    def check(self) -> None:
        """Raise `swim.LockLost` unless the lock is held."""
        if not self.is_held:
            raise LockLost(f"the lease of the lock {self.name!r} has ended, so another member may hold it")

    async def lost(self) -> None:
        """Wait until the lock is lost or released."""
        await self._lease.lost()

    def release(self) -> None:
        """Release the lock, as the end of its block does. A block that goes on has lost it."""
        self._lease.release()


async def acquire(locks: _swim.Locks | None, name: str, timeout: float | None) -> Lease:
    """Wait for a lock."""
    return Lease(name, await _opened(locks).lock(name, timeout))


async def list_locks(locks: _swim.Locks | None) -> list[LockInfo]:
    """Ask the voters for all locks."""
    listed = []
    for name, holder, waiters in await _opened(locks).list():
        member, token = holder or (None, None)
        listed.append(LockInfo(name, member, token, list(waiters)))
    return listed


def _opened(locks: _swim.Locks | None) -> _swim.Locks:
    if locks is None:
        raise ValueError("this member has no lock voters: pass the same lock_voters=[...] to all members")
    return locks


@asynccontextmanager
async def hold(wait: Callable[[], Awaitable[Lease]]) -> AsyncIterator[Lease]:
    """Cancel a block when its lease ends, and release the lock only after the block."""
    lease = await wait()
    # A timeout tells its own cancellation from those of others.
    scope = asyncio.timeout(None)

    async def cancel_at_loss() -> None:
        await lease.lost()
        scope.reschedule(0)

    try:
        async with scope:
            watching = asyncio.create_task(cancel_at_loss())
            try:
                yield lease
            finally:
                watching.cancel()
        lease.check()
    except TimeoutError:
        if scope.expired():
            lease.check()
        raise
    finally:
        lease.release()
