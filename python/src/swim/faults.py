"""Exceptions of calls."""

from collections.abc import Iterable
from typing import Self


class CallError(Exception):
    """A call failed. `context` has details as text."""

    may_have_run = True
    """Whether the request may have been executed. If not, it is safe to retry."""

    member: str | None = None
    """Name of the member that has failed or rejected the call. `None` if none was asked, or it is no longer known."""

    def __init__(self, message: str, **context: object) -> None:
        """Set the message for people, and the details for programs."""
        super().__init__(message)
        self.context = {key: str(value) for key, value in context.items()}

    @classmethod
    def received(cls, message: str, may_have_run: bool, context: Iterable[tuple[str, str]]) -> Self:
        """Create the exception for a fault reported by the cluster."""
        fault = cls(message)
        fault.may_have_run = may_have_run
        fault.context = dict(context)
        return fault


class Refused(CallError):
    """The handler refused the request. Handlers can raise it, too.

    >>> async def price(item):
    ...     if item != "apple":
    ...         raise Refused("unknown item", item=item)
    ...     return 3
    """


class TimedOut(CallError, TimeoutError):
    """No response was received in time. Also a `TimeoutError`."""


class Unanswered(CallError, ConnectionError):
    """No member accepted the request, or it failed before it responded or confirmed. Also a `ConnectionError`."""


class Expired(TimedOut, Unanswered):
    """The timeout has passed before any member accepted the request. Both a `TimedOut` and an `Unanswered`."""


class Full(Unanswered):
    """A receiver has no room for a message, so no member has received it. Try again later, or use `Cluster.send`."""


class LockLost(CallError):
    """The lease of a lock has ended before its block, so another member may hold the lock."""
