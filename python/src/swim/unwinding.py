"""Ends the tasks of an event loop after SIGTERM, so that each is cancelled once and completes its cleanup.

The block of a member ends with `SystemExit`, in any task, and all other tasks run on while that task cleans up. Its end
stops the event loop. `asyncio.run` then cancels all tasks and waits for them, which has two hazards:

* The owner of the task, such as `gather`, raises the same `SystemExit` again, and that ends the waiting. So the
  exception is also a `CancelledError` for as long as tasks remain.
* A task group cancels its tasks a second time, during their cleanup. asyncio does not tell which tasks belong to a
  group, and `asyncio.run` has no hook. So the public method `cancel` of each task is wrapped, to merge both requests.
  A program that cancels the task some time later may have given it a grace period, so that request is only postponed.

A postponed request interrupts the task after `cleanup_within`, with a warning. A timeout inside the task, or a second
`cancel()`, interrupts it at once. With `math.inf`, a cleanup that hangs keeps the process from exiting. A `cancel()` at
the start of the application's own cleanup is merged, so that task completes its cleanup.
"""

import asyncio
import inspect
import math
import traceback
import weakref
from collections.abc import Awaitable, Callable, Iterable, Iterator
from typing import Any

from swim import signals
from swim.log import logger

Task = asyncio.Task[Any]

_STOP_DELAY = 0.1
"""Seconds to wait whether the event loop stops by itself. It does so within two iterations."""
_AT_ONCE = 0.05
"""Seconds within which a second request to cancel a task is a part of the same exit."""
CLEANUP_WITHIN = 2
"""Default seconds that a task gets after a later request, which may come from an owner that has cleaned up first."""


def running_loop() -> asyncio.AbstractEventLoop | None:
    """Return the event loop of this thread."""
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None


class Ending:
    """The tasks of one event loop, from the signal to the exit."""

    def __init__(self, leave_all: Callable[[], Awaitable[object]], cleanup_within: float) -> None:
        """Begin in the running event loop. `leave_all` makes all its members leave."""
        self._loop = asyncio.get_running_loop()
        self._leave_all = leave_all
        self._cleanup_within = cleanup_within
        self._blocks = set[Task]()
        """Tasks that were in the block of a member at the signal, until `_on_block_done`."""
        self._wrapped = weakref.WeakSet[Task]()
        self._cancelled = dict[Task, float]()
        """Tasks that were cancelled for the exit, and when. The next request of their owner is merged with that."""
        self._owned = set[Task]()
        """Tasks whose owner has cancelled them, too."""
        self._exits = weakref.WeakKeyDictionary[signals.Exit, Task]()
        """The exceptions that have ended blocks, with their tasks."""
        self._exited = set[Task]()
        """Those tasks, also after they have discarded their exception."""
        self._unwinding = set[Task]()
        """Tasks that were already cleaning up when the event loop stopped."""
        self._swept = set[Task]()
        """Tasks that were cancelled since the event loop last ran."""
        self._is_cancelling = False
        """Set while `cancel_blocks` cancels."""
        self._is_exiting = signals.is_exiting()
        """Set once the event loop stops, after which no task may raise a `SystemExit`."""
        self._is_prepared = False
        self._leaving: Task | None = None
        self._owes_exit = False
        """Set while the program needs a `SystemExit` from a callback."""
        self._wrap_new_tasks()

    def cancel_blocks(self, tasks: Iterable[Task]) -> None:
        """Cancel the tasks that are in the block of a member. Without any, exit when the members have left."""
        added = {task for task in tasks if not task.done()} - self._blocks
        for task in added:
            self._add_block(task)
        self._is_cancelling = True
        for task in added:
            type(task).cancel(task)
        self._is_cancelling = False
        if not self._blocks:
            self._exit_after_leave(is_caught=False)

    def is_last(self, task: Task | None) -> bool:
        """Return whether the end of this task may stop the event loop. Not if its owner is in a block, too."""
        return task not in self._owned or self._blocks <= self._owned

    def end_block(self) -> BaseException:
        """Return the exception that ends a block in the current task."""
        task = asyncio.current_task()
        assert task is not None
        self._add_block(task)
        self._wrap_new_tasks()
        if self._is_exiting or not self.is_last(task):
            terminated = signals.Terminated(signals.STATUS)
            weakref.finalize(terminated, _cancel_again, task)
            return terminated
        error = signals.Exit(signals.STATUS)
        self._exits[error] = task
        self._exited.add(task)
        return error

    def _add_block(self, task: Task) -> None:
        if task not in self._blocks:
            self._blocks.add(task)
            self._cancelled[task] = self._loop.time()
            task.add_done_callback(self._on_block_done)

    def _on_block_done(self, task: Task) -> None:
        self._blocks.remove(task)
        if not task.cancelled() and isinstance(task.exception(), SystemExit):
            self._is_exiting = True
            self._wrap_new_tasks()
            self._loop.call_soon(self._on_stop)  # for a program that cancels its tasks in a coroutine
        elif not self._blocks:
            self._exit_after_leave(is_caught=task in self._exited)

    def _exit_after_leave(self, *, is_caught: bool) -> None:
        """Exit from a callback, because no block does. `is_caught`: a task has ended without its `SystemExit`."""

        async def leave() -> None:
            await self._leave_all()
            if is_caught:  # if that was the main task, its result is that of the program
                await asyncio.sleep(_STOP_DELAY)
            self._loop.call_soon(self._exit)

        if self._leaving is None and not self._is_exiting:
            self._leaving = self._loop.create_task(leave())
            self._owes_exit = not is_caught

    def _exit(self) -> None:
        if not self._is_exiting:  # a second exception would end the waiting of `asyncio.run`
            self._wrap_new_tasks()
            self._is_exiting = True
            self._owes_exit = False
            signals.exit_program()

    def _on_stop(self) -> None:
        """Prepare for the cancellation of all tasks."""
        if self._is_prepared:
            return
        self._is_prepared = self._is_exiting = True
        self._wrap_new_tasks()
        remaining = asyncio.all_tasks(self._loop)
        # uvloop runs one more iteration after a `SystemExit`, in which a task that awaits the block's task resumes.
        self._unwinding = {task for task in remaining if task in self._blocks or _is_handling(task, self._exits)}
        if self._owes_exit and self._leaving in remaining:
            self._unwinding.add(self._leaving)
        self._cancelled |= dict.fromkeys(self._unwinding, self._loop.time())
        self._swept |= self._unwinding
        self._loop.call_soon(self._swept.clear)

        def on_done(task: Task) -> None:
            remaining.remove(task)
            if remaining:
                return
            for error in self._exits:  # code around `asyncio.run` must not take the exit for a cancellation
                error.__class__ = signals.Exit
            if self._owes_exit:  # the main task has ended before the members had left
                signals.exit_program()

        if remaining:
            for error, task in self._exits.items():
                error.__class__ = signals.Terminated
                weakref.finalize(error, _cancel_again, task)
            for task in remaining:
                task.add_done_callback(on_done)

    def _wrap_new_tasks(self) -> None:
        for task in asyncio.all_tasks(self._loop):
            if task not in self._wrapped:
                self._wrapped.add(task)
                task.cancel = lambda msg=None, task=task: self._cancel(task, msg)  # type: ignore[method-assign, misc]
                if self._is_exiting and task.cancelling():  # by `asyncio.run`
                    self._cancelled[task] = self._loop.time()

    def _cancel(self, task: Task, message: Any) -> bool:
        """Handle a call of `task.cancel`."""
        if task.done():
            return False
        if running_loop() is None:  # by `asyncio.run`, which will run the event loop again
            return self._sweep(task, message)
        if task in self._blocks and self._is_cancelling:  # through a task that awaits it
            self._owned.add(task)
            return True
        if task in self._blocks and any(block.done() for block in self._blocks):  # by the group of both
            return True
        # A timeout cancels from a callback, and must still interrupt a cleanup.
        if task in self._cancelled and asyncio.current_task() not in (None, task):
            delay = self._cleanup_within
            if self._loop.time() - self._cancelled.pop(task) > _AT_ONCE and delay < math.inf:
                self._loop.call_later(delay, _cancel_for, asyncio.current_task(), task, message, delay)
            self._owned.add(task)
            return True
        return type(task).cancel(task, message)

    def _sweep(self, task: Task, message: Any) -> bool:
        """Cancel a task for the exit, unless it is already cleaning up."""
        self._on_stop()
        if task in self._swept:
            return True
        self._swept.add(task)
        self._loop.call_soon(self._swept.discard, task)  # a program may cancel it again after a timeout
        unwinding = [each for each in self._unwinding if not each.done()]
        if unwinding and _is_new(task):  # probably a part of their cleanup
            asyncio.gather(*unwinding, return_exceptions=True).add_done_callback(lambda _: task.cancel(message))
            return True
        self._cancelled[task] = self._loop.time()
        return type(task).cancel(task, message)


_endings = dict[asyncio.AbstractEventLoop, Ending]()


def ending(leave_all: Callable[[], Awaitable[object]], cleanup_within: float) -> Ending:
    """Return the ending of the running event loop, and begin it if there is none."""
    loop = asyncio.get_running_loop()
    if loop not in _endings:
        _endings[loop] = Ending(leave_all, cleanup_within)
    return _endings[loop]


def _cancel_again(task: Task) -> None:
    """Cancel a task that has discarded its `Terminated` and continues."""
    if not task.done() and not task.get_loop().is_closed():
        task.get_loop().call_soon_threadsafe(task.cancel)


def _cancel_for(owner: Task | None, task: Task, message: Any, delay: float) -> None:
    """Carry out a request that was postponed, unless it was that of a task group, which gives no grace period."""
    group_exit = asyncio.TaskGroup.__aexit__.__code__
    if owner is not None and any(each.cr_code is group_exit for each in _coroutines(owner)):
        return
    if type(task).cancel(task, message):
        logger().warning(
            "interrupting the cleanup of task %r (%s) %g s after the program cancelled it; "
            "if it needs longer, raise `cleanup_within` of `swim.member`",
            task.get_name(),
            getattr(task.get_coro(), "__qualname__", "unknown function"),
            delay,
        )


def _coroutines(task: Task) -> Iterator[Any]:
    """Yield the coroutines in which a task waits, the outermost first."""
    coroutine: Any = task.get_coro()
    while inspect.iscoroutine(coroutine):
        yield coroutine
        coroutine = coroutine.cr_await


def _is_new(task: Task) -> bool:
    """Return whether a task has not run yet."""
    coroutine = task.get_coro()
    return inspect.iscoroutine(coroutine) and inspect.getcoroutinestate(coroutine) == inspect.CORO_CREATED


def _is_handling(task: Task, errors: Iterable[BaseException]) -> bool:
    """Return whether one of these exceptions has reached a coroutine in which the task waits."""
    reached = {frame for error in errors for frame, _ in traceback.walk_tb(error.__traceback__)}
    return any(each.cr_frame in reached for each in _coroutines(task))
