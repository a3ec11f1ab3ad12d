"""Streams of events, members, messages and responses."""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Generic, NamedTuple, Protocol, Self

from swim import _swim
from swim.faults import Unanswered
from swim.log import logger
from swim.values import decode_register

if TYPE_CHECKING:
    from typing_extensions import TypeVar

    T = TypeVar("T", default=Any)
else:
    from typing import TypeVar

    T = TypeVar("T")


class Source(Protocol):
    """A source of items. Only one task at a time can read it."""

    def next(self) -> Awaitable[Any]:
        """Return the next item, or `None` after the last one."""

    def close(self) -> None:
        """End it."""


class Stream(Generic[T]):
    """An asynchronous iterator, for `async for` or `await anext(stream)`.

    Only one task at a time can read it. Cancelling the task loses no item, so `asyncio.timeout` is safe.
    """

    def __init__(self, source: Source, convert: Callable[[Any], Iterable[T]]) -> None:
        """Read a source of the extension. `convert` returns any number of items for each of its items."""
        self._source = source
        self._convert = convert
        self._ready: deque[T] = deque()
        self._unfit: Unfit | None = None

    @property
    def missed(self) -> int:
        """Number of lost messages of a subscription. Only reading updates it, also if no message follows a loss."""
        return 0 if self._unfit is None else self._unfit.missed

    def __aiter__(self) -> Self:
        """Continue after the last item that was read."""
        return self

    def close(self) -> None:
        """End the subscription, or cancel the call. Dropping the last reference does the same."""
        self._source.close()

    async def __anext__(self) -> T:
        """Return the next item."""
        while not self._ready:
            item = await self._source.next()
            if item is None:
                raise StopAsyncIteration
            self._ready.extend(self._convert(item))
        return self._ready.popleft()


class AfterJoin:
    """A watch that begins when the join has ended, so that its first item is not one from before."""

    def __init__(self, member: _swim.Member, source: Source) -> None:
        """Wrap a watch of this member."""
        self._joining: _swim.Member | None = member
        self._source = source

    async def next(self) -> Any:
        """Return the next item. A watch outlasts a failed join, because the member goes on trying."""
        if self._joining is not None and self._joining.contact() == "joining":
            with suppress(Unanswered, RuntimeError):  # the latter if the member ends, which ends the source, too
                await self._joining.joined()
        self._joining = None
        return await self._source.next()

    def close(self) -> None:
        """End it."""
        self._joining = None
        self._source.close()


class Unfit:
    """Counts lost messages, and logs values that do not have the type of their topic, once for each sender."""

    MAX = 1000
    """Maximum number of senders and topics."""

    def __init__(self) -> None:
        """Start without any sender."""
        self._known = set[tuple[str | None, str]]()
        self.missed = 0

    def note(self, sender: str | None, name: str, topic: Any, error: Exception) -> None:
        """Count a value as lost, and log it unless one of the same sender was logged for this topic."""
        self.missed += 1
        if (sender, name) not in self._known and len(self._known) < self.MAX:
            self._known.add((sender, name))
            logger().warning("%r sends values to %r that do not fit %r: %s", sender, name, topic, error)


@dataclass
class _Gap:
    """Stands in the queue of events for those that had no room."""

    count: int = 0


class Events:
    """The events of a member, for one reader. Those that an operator should check are also logged."""

    MAX = 4096
    """Maximum number of queued events."""

    def __init__(self, events: _swim.Source) -> None:
        """Create the queue that `follow` fills."""
        self._events = events
        self._kept: asyncio.Queue[Any] = asyncio.Queue()
        self._is_awaited = False
        self._is_closed = False
        self._loop = asyncio.get_running_loop()

    async def follow(self) -> None:
        """Queue the events until the last one."""
        gap = None  # set while it is the last item of the queue
        while (record := await self._events.next()) is not None:
            needs_operator, *event = record
            if needs_operator:
                logger().warning("%s", event[1])
            if self._is_closed:
                continue
            if self._kept.qsize() < self.MAX:
                gap = None
                self._kept.put_nowait(event)
                continue
            # Queued with the first loss, because no further event may follow.
            if gap is None:
                gap = _Gap()
                self._kept.put_nowait(gap)
            gap.count += 1
        self._kept.put_nowait(None)

    async def next(self) -> Any:
        """Return the next event."""
        if self._is_awaited:
            raise RuntimeError("another task already waits for the next event: read them in one task")
        self._is_awaited = True
        try:
            event = await self._kept.get()
        finally:
            self._is_awaited = False
        if event is None:
            self._kept.put_nowait(None)  # for the next call
        if isinstance(event, _Gap):
            text = f"{event.count} events were lost because the application did not read them in time"
            return "lagged", text, None, None, None
        return event

    async def within(self, stream: Stream[T], timeout: float | None) -> T:
        """Return the next item of the stream that reads these events. Raises `TimeoutError` after `timeout` seconds."""
        if self._kept.empty():
            return await asyncio.wait_for(anext(stream), timeout)
        return await anext(stream)

    def close(self) -> None:
        """End the stream after the queued events, from any thread. `follow` continues until the member ends."""
        self._is_closed = True
        with suppress(RuntimeError):  # the event loop was closed
            self._loop.call_soon_threadsafe(self._kept.put_nowait, None)


class Member(NamedTuple):
    """A live member."""

    name: str
    address: str
    is_suspected: bool
    """Set if it has not responded recently. It is declared dead if it does not respond soon."""
    registers: dict[str, str]


class Event(NamedTuple):
    """An event of the cluster. `str(event)` describes it."""

    kind: str
    """`joined`, `suspected`, `refuted`, `exited`, `failed`, `left`, `banned`, `updated`, `has_joined`, …

    Before `lagged`, events were lost because the program read too slowly. Read `members()` again.
    """
    text: str
    member: str | None
    """Name of the member that the event concerns."""
    key: str | None
    """Name of the register that was `updated`."""
    value: str | None
    """New value of the register, or `None` if it was removed."""

    def __str__(self) -> str:
        """Return the description."""
        return self.text


class _Message(NamedTuple, Generic[T]):
    value: T
    sender: str | None
    """Name of the sender, or `None` if the member is no longer known."""
    missed: int
    """Number of messages lost since the previous one."""


class Message(_Message[T]):
    """A message of a subscription."""

    # Not an item of the tuple, because programs unpack it as `value, sender, missed`.
    is_proven: bool = False
    """Whether the sender was authenticated, which requires that both members have an identity.

    Do not rely on the name of the sender otherwise. It is `False` for broadcasts, which other members may forward.
    """

    topic: str = ""
    """Topic of the message, such as `room/12` for a subscriber of `room/`."""

    def __new__(cls, value: T, sender: str | None, missed: int, *, is_proven: bool = False, topic: str = "") -> Self:
        """Create a message, for tests."""
        message = tuple.__new__(cls, (value, sender, missed))
        message.is_proven = is_proven
        message.topic = topic
        return message


class Missed(NamedTuple):
    """A loss of messages, in a subscription with `losses=True`."""

    missed: int
    """Number of lost messages."""
    sender: str | None
    """Name of their sender, or `None` if it is not known."""
    topic: str
    """Their topic, such as `room/12`. For broadcasts whose topic is not known, it is the subscribed one."""


class Answer(NamedTuple, Generic[T]):
    """The response of a member to `ask_many`."""

    member: str | None
    """Name of the member, or `None` if no member was called or the caller has left."""
    value: T
    error: Exception | None
    """Set if there is no value."""


def members(records: Iterable[tuple[str, str, bool, list[tuple[str, bytes]]]]) -> list[Member]:
    """Convert the members returned by the extension."""
    return [
        Member(name, address, suspected, {key: decode_register(value) for key, value in registers})
        for name, address, suspected, registers in records
    ]


def event(record: tuple[str, str, str | None, str | None, bytes | None]) -> Event:
    """Convert an event returned by the extension."""
    kind, text, member, key, value = record
    return Event(kind, text, member, key, None if value is None else decode_register(value))
