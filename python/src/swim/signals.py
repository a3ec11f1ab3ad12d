"""Handles SIGTERM, with which `docker stop`, Kubernetes and systemd stop a program.

By default it kills Python, or has no effect on the first process of a container. While members run, they handle it,
unless the program does.
"""

import asyncio
import os
import signal
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from types import FrameType
from typing import Any, NoReturn, Protocol
from weakref import WeakSet

STATUS = 128 + signal.SIGTERM
"""Exit status after the signal."""


class Exit(SystemExit):
    """Ends the block of a member. `except CancelledError` does not catch it, but `isinstance` takes it for one.

    The task groups of anyio would otherwise wrap it in an exception group, which exits with a traceback.
    """

    def __getattribute__(self, name: str) -> Any:
        """Return an attribute. `isinstance` also reads `__class__`."""
        return Terminated if name == "__class__" else super().__getattribute__(name)


class Terminated(asyncio.CancelledError, Exit):
    """An `Exit` that does not stop the event loop. For asyncio it is a cancellation."""


class Running(Protocol):
    """A running member."""

    def _terminate(self) -> None:
        """Leave. The main thread calls this at any time."""


_running = WeakSet[Running]()


def exit_if_terminated() -> None:
    """Exit after the signal. A loop that catches the cancellation would otherwise start its member again."""
    if _is_terminated and threading.current_thread() is threading.main_thread():
        exit_program()


def listen(member: Running) -> None:
    """Terminate this member at the signal."""
    _running.add(member)
    _replace_handler(signal.SIG_DFL, _terminate)


def forget(member: Running) -> None:
    """Restore the default behaviour when the last member has left."""
    _running.discard(member)
    # Once the program is exiting, another signal must not change its status.
    if not _running and not _is_terminated:
        _replace_handler(_terminate, signal.SIG_DFL)


def ignore() -> None:
    """Ignore the signal from now on, unless the program handles it. For a process that is exiting already."""
    _replace_handler(_terminate, signal.SIG_IGN)


def running() -> list[Running]:
    """Return the members of this process."""
    return list(_running)


def exit_program() -> NoReturn:
    """Exit with the status for the signal."""
    global _is_exiting
    _is_exiting = True
    raise SystemExit(STATUS)


def is_exiting() -> bool:
    """Return whether `exit_program` was called."""
    return _is_exiting


_is_terminated = False
_is_exiting = False


def _terminate(_number: int, _frame: FrameType | None) -> None:
    """Exit after the members have left, or immediately at the second signal."""
    global _is_terminated
    if _is_terminated:
        for stream in (sys.stdout, sys.stderr):
            with suppress(Exception):  # the signal may have interrupted a write
                stream.flush()
        os._exit(STATUS)
    _is_terminated = True
    for member in tuple(_running):
        member._terminate()
    if not _running:
        exit_program()


_Handler = signal.Handlers | Callable[[int, FrameType | None], None]


def _replace_handler(old: _Handler, new: _Handler) -> None:
    """Install a handler, unless the program has its own. Only the main thread can."""
    if threading.current_thread() is threading.main_thread() and signal.getsignal(signal.SIGTERM) == old:
        signal.signal(signal.SIGTERM, new)


def _reset_after_fork() -> None:
    global _is_terminated, _is_exiting
    _is_terminated = _is_exiting = False
    _running.clear()
    _replace_handler(_terminate, signal.SIG_DFL)


os.register_at_fork(after_in_child=_reset_after_fork)
