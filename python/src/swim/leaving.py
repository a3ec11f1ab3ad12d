"""Completes the leave and the handlers of a member while the tasks of its event loop are cancelled."""

import asyncio
import sys
from collections.abc import Sequence
from contextlib import nullcontext
from typing import Any

from swim.unwinding import running_loop


class Leave(asyncio.Task[bool]):
    """The task in which a member leaves.

    `asyncio.run` cancels all tasks at its end, and then waits for them. This one ignores that, so its messages arrive.
    Only Ctrl-C cancels it. A task that waits for it uses `asyncio.shield`, so it continues if that one is cancelled.
    """

    def cancel(self, msg: Any = None) -> bool:
        """Cancel it at Ctrl-C."""
        return _is_interrupted() and super().cancel(msg)


class Handling(asyncio.Task[None]):
    """The task of a handler. At the end of `asyncio.run`, it gets the time that a leave would give it."""

    grace: float = 0
    """Seconds for which it runs on."""

    def cancel(self, msg: Any = None) -> bool:
        """Cancel it, or later if the request comes from outside the event loop, as that of `asyncio.run` does."""
        is_sweep = running_loop() is None and not (self.get_loop().is_running() or self.get_loop().is_closed())
        if not is_sweep or self.done() or self.cancelling() or _is_interrupted():
            return super().cancel(msg)
        self.get_loop().call_later(self.grace, super().cancel, msg)
        return True


async def finish(leaves: Sequence[Leave]) -> bool:
    """Wait for leaves, even if the task or its scope is cancelled. Returns whether it was."""
    anyio = sys.modules.get("anyio")  # its scopes cancel repeatedly
    is_cancelled = False
    with nullcontext() if anyio is None else anyio.CancelScope(shield=True):
        for leave in leaves:
            while not leave.done():
                try:
                    await asyncio.shield(leave)
                except asyncio.CancelledError:
                    is_cancelled = True
            leave.result()
    return is_cancelled


def _is_interrupted() -> bool:
    """Return whether Ctrl-C has stopped the event loop. In `asyncio.run`, the first one only cancels the main task."""
    error = sys.exception()
    return isinstance(error, KeyboardInterrupt) and not isinstance(error.__context__, asyncio.CancelledError)
