"""Ends the tasks of the main thread after SIGTERM, so that each is cancelled once and completes its cleanup.

`SystemExit` stops the event loop, and `asyncio.run` then cancels all tasks and waits for them. That has two hazards:

* A `SystemExit` in a task other than the main one is raised again by `gather` or a task group, and ends the waiting.
  Such a task therefore waits for its cancellation, while a callback stops the event loop.
* A task group cancels its tasks a second time, during their cleanup. `_Cancellation` merges both requests.
"""

import asyncio
import inspect
import weakref
from collections.abc import Callable
from contextlib import suppress
from typing import Any, NoReturn

from swim import signals


def running_loop() -> asyncio.AbstractEventLoop | None:
    """Return the event loop of this thread."""
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None


def main_task() -> asyncio.Task[Any] | None:
    """Return the task of the coroutine that was passed to `asyncio.run`, or `None` if the loop runs in another way."""
    frame = inspect.currentframe()
    while frame is not None and frame.f_code is not asyncio.Runner.run.__code__:
        frame = frame.f_back
    coroutine = None if frame is None else frame.f_locals.get("coro")  # the documented parameter
    return next((task for task in asyncio.all_tasks() if task.get_coro() is coroutine), None)


async def end_block(*, main_follows: bool) -> NoReturn:
    """Raise the exception that ends the block of a member. `main_follows`: the main task is in a block, too."""
    task, main = asyncio.current_task(), main_task()
    assert task is not None
    if signals.is_exiting():
        if task in _exiting:  # from an inner block
            signals.exit_program()
    elif main is None or main is task:
        _exiting.add(task)
        _Cancellation(first=[])
        signals.exit_program()
    elif not main_follows:
        loop = asyncio.get_running_loop()
        loop.call_soon(exit_once)
        _waiting.add(task)
        with suppress(asyncio.CancelledError):
            await loop.create_future()
    raise _terminated(task)


def exit_once(_: object = None) -> None:
    """Exit from a callback, unless that has begun: a second exception would interrupt the cleanup of the tasks."""
    if not signals.is_exiting():
        _Cancellation(first=list(_waiting))
        signals.exit_program()


_exiting = weakref.WeakSet[asyncio.Task[Any]]()
"""The task that has raised `SystemExit`."""

_waiting = weakref.WeakSet[asyncio.Task[Any]]()
"""Tasks that wait at the end of a block for their cancellation."""


def _terminated(task: asyncio.Task[Any]) -> signals.Terminated:
    """Create the exception for a task. If the task discards it and continues, it is cancelled again."""

    def cancel() -> None:
        if not task.done() and not task.get_loop().is_closed():
            task.get_loop().call_soon_threadsafe(task.cancel)

    error = signals.Terminated(signals.STATUS)
    weakref.finalize(error, cancel)
    return error


class _Cancellation:
    """Takes over the cancellation of all tasks from `asyncio.run`, by wrapping their method `cancel`.

    The tasks in `first` and the main task are cancelled first. The others follow when those in `first` have ended,
    because their cleanup may need them.
    """

    def __init__(self, first: list[asyncio.Task[Any]]) -> None:
        self._loop = asyncio.get_running_loop()
        self._first = first
        self._main = main_task()
        self._has_begun = False
        self._pending = set[asyncio.Task[Any]]()
        """Tasks that `asyncio.run` has asked to cancel, and that have not been cancelled since."""
        self._cancelled = set[asyncio.Task[Any]]()
        """Tasks that were cancelled here, and not yet by their owner."""
        for task in asyncio.all_tasks():
            task.cancel = self._wrap(task, task.cancel)  # type: ignore[method-assign]

    def _wrap(self, task: asyncio.Task[Any], cancel: Callable[[Any], bool]) -> Callable[..., bool]:
        def cancel_once(msg: Any = None) -> bool:
            if task.done():
                return False
            if running_loop() is None:  # `asyncio.run` has stopped the event loop, and will run it again
                self._pending.add(task)
                if not self._has_begun:
                    self._has_begun = True
                    self._loop.call_soon(self._begin)
                return True
            # A timeout cancels from a callback, and must still interrupt a cleanup.
            if task in self._cancelled and asyncio.current_task() not in (None, task):
                self._cancelled.remove(task)
                return True
            self._pending.discard(task)
            return cancel(msg)

        return cancel_once

    def _begin(self) -> None:
        if self._first:
            self._cancel(self._pending & {self._main, *self._first})
            asyncio.gather(*self._first, return_exceptions=True).add_done_callback(self._finish)
        else:
            self._finish()

    def _finish(self, _: object = None) -> None:
        self._cancel(set(self._pending))

    def _cancel(self, tasks: set[asyncio.Task[Any]]) -> None:
        for task in tasks:
            task.cancel()
        self._cancelled |= tasks
