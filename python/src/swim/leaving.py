"""Completes the leave of a member while the tasks of its event loop are cancelled."""

import asyncio
import sys
from collections.abc import Sequence
from contextlib import nullcontext
from typing import Any


class Leave(asyncio.Task[bool]):
    """The task in which a member leaves.

    `asyncio.run` cancels all tasks at its end, and then waits for them. This one ignores that, so its messages arrive.
    It is cancelled only if the program has stopped waiting for it, as with a timeout, or at Ctrl-C.
    """

    _waiters = 0
    _is_abandoned = False

    def cancel(self, msg: Any = None) -> bool:
        """Cancel it, unless the program still needs it."""
        if (self._is_abandoned and not self._waiters) or _is_interrupted():
            return super().cancel(msg)
        return False

    def take_over(self) -> bool:
        """Return whether the exit of the program has to complete it. That is so only once."""
        is_needed = not (self.done() or self.cancelling() or self._is_abandoned)
        self._is_abandoned = True
        return is_needed

    async def wait(self) -> bool:
        """Return its result. It continues if the waiting task is cancelled."""
        self._waiters += 1
        try:
            return await asyncio.shield(self)
        except asyncio.CancelledError:
            self._is_abandoned = True
            raise
        finally:
            self._waiters -= 1


async def finish(leaves: Sequence[Leave]) -> bool:
    """Wait for leaves, even if the task or its scope is cancelled. Returns whether it was."""
    anyio = sys.modules.get("anyio")  # its scopes cancel repeatedly
    is_cancelled = False
    with nullcontext() if anyio is None else anyio.CancelScope(shield=True):
        for leave in leaves:
            while not leave.done():
                try:
                    await leave.wait()
                except asyncio.CancelledError:
                    is_cancelled = True
            leave.result()
    return is_cancelled


def _is_interrupted() -> bool:
    """Return whether Ctrl-C has stopped the event loop. In `asyncio.run`, the first one only cancels the main task."""
    error = sys.exception()
    return isinstance(error, KeyboardInterrupt) and not isinstance(error.__context__, asyncio.CancelledError)
