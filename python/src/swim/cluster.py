"""Starts members, and sends messages, calls and requests through them."""

import asyncio
import atexit
import os
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Generator, Iterable, Iterator, Sequence
from concurrent.futures import Future
from contextlib import AbstractAsyncContextManager, nullcontext, suppress
from typing import Any, Literal, TypeVar, overload
from weakref import WeakKeyDictionary, ref

from swim import _swim, signals, streams, unwinding
from swim.faults import Expired, Unanswered
from swim.keys import warn_if_readable
from swim.leaving import Leave, finish
from swim.locks import Lease, LockInfo, acquire, hold, list_locks
from swim.log import logger
from swim.running import Key, Names, Running, as_list, check_timeout, key_of, keys_of, names_of, some_of
from swim.serving import Handler, Request, methods_of, serve, spread
from swim.stores import StoreChange
from swim.streams import Answer, Event, Member, Message, Missed, Stream
from swim.topics import Topic, topic_of
from swim.unwinding import running_loop
from swim.values import decode_register

_Delivery = tuple[str | None, bool, bool, bytes | None, str, int]
"""Sender, whether it was authenticated, whether the value is JSON, the value, the topic, lost messages."""

JOIN_ADVICE = (
    "`join` must name a running member, all members need the same cluster, key and preset, and their ports must be "
    "open for UDP and TCP"
)

SENDING_MAX = 8
"""Seconds for which a member waits by default until its messages have arrived."""

LEAVING_MAX = SENDING_MAX + 4
"""Seconds that a member may take to leave when the program exits. It also has to notify the other members."""

NOTICE_MAX = 0.2
"""Seconds for which an exiting program waits until the leave of a member without an event loop is acknowledged."""


A = TypeVar("A")
Q = TypeVar("Q")
T = TypeVar("T")


def _close_sockets_of_parent() -> None:
    for descriptor in _swim.after_fork_in_child():
        os.close(descriptor)


os.register_at_fork(
    before=_swim.before_fork, after_in_parent=_swim.after_fork_in_parent, after_in_child=_close_sockets_of_parent
)


def _expanded(file: str | os.PathLike[str] | None) -> str | None:
    return None if file is None else os.path.expanduser(file)


def member(
    cluster: str,
    name: str,
    *,
    key: Key | Sequence[Key] | None,
    identity: str | os.PathLike[str] | None = None,
    require_identities: bool = False,
    bind: str | int | None = None,
    advertise: str | None = None,
    join: Names = (),
    state_file: str | os.PathLike[str] | None = None,
    zone: str | None = None,
    preset: Literal["local", "lan", "wan"] = "lan",
    tolerated_pause: float | None = None,
    watch_exits: bool = True,
    max_value: int = 1 << 30,
    backpressure_window: int = 8 << 20,
    leave_within: float | None = None,
    cleanup_within: float = unwinding.CLEANUP_WITHIN,
    lock_voters: Names = (),
    lock_lease: float = 10,
    lock_file: str | os.PathLike[str] | None = None,
    lock_keep_waiting: bool = False,
) -> "Start":
    """Start a member of `cluster`. Its `name` must be unique.

    With `async with`, the member leaves at the end of the block, which raises `swim.Unanswered` if something that it
    has sent has not arrived. With `await`, as in a notebook, it runs until `leave`:

        cluster = await swim.member("shop", "alice", key="cluster.key")

    `key`: the file with the key that all members share, or its 32 bytes. It authenticates messages, and encrypts them
    with AES-256-GCM unless the file names another suite; `hmac-sha256:` does not encrypt. For a list of keys, see
    `Cluster.set_keys`. `None` disables both, which is only for experiments on one host.

    `bind`: the address to listen on, or a port for all addresses. The default is port 7946. `advertise`: the address
    that the other members use, if it differs. Both also take an interface or a range, such as `"eth1"` or
    `"10.0.0.0/8"`; `advertise` then follows its changes.

    `join`: members to join, by address or host name.

    `state_file`: the file in which the member keeps its registers, the state channels, bans and the addresses of its
    peers, so that it has them after a restart under the same name. Each member needs its own: the start blocks for up
    to 3 s while the file is in use, and then raises `OSError`, as it does for a path that cannot be written.

    `zone`: the data centre or availability zone, such as `"eu-1"`. Calls then stay in the zone if possible.

    `preset`: the network for which timeouts are configured. Give all members the same one.
    `tolerated_pause`: the seconds for which a member may be stopped or cut off without being declared dead, at least 3,
    or 15 with `"wan"`. A failure is detected at most those 3 or 15 s later. By default it grows with the cluster.
    `watch_exits`: keep idle connections to two members, to detect a process exit immediately.

    `max_value`: the maximum length of an encoded value that this member sends or accepts: 1 MiB to 2 000 MiB.
    `backpressure_window`: the bytes that each sender may have on their way to this member: 1 to 64 MiB. They still
    arrive once an inbox is full. For a distant publisher, use twice the bandwidth times the round trip.

    `leave_within`: the seconds for a leave, also at SIGTERM. See `Cluster.leave` for the details.
    `cleanup_within`: the seconds that a task may continue its cleanup after SIGTERM, once the program has cancelled it,
    too. It is then interrupted with a warning; with `math.inf`, never. The largest value in an event loop applies.

    `lock_voters`: the names of the 1, 3 or 5 members that grant locks; see `Cluster.lock`. `lock_lease`: the seconds
    after which the lock of a crashed holder is free, from 1 to 60. Both must be equal in all members. `lock_file`: the
    file in which a voter keeps its counter, so that tokens rise whatever the clocks do. `lock_keep_waiting`: while a
    voter has other settings, a lock without a timeout logs that and goes on waiting, in place of raising `ValueError`.

    `identity`: the file with the identity of this member, so that no other member can use its name. Create it with
    `swim keygen --member NAME --signed-by OPERATOR-KEY FILE`. Once all members have one, set `require_identities` to
    ignore members without. Until then, identities do not protect the cluster.

    >>> import asyncio, swim
    >>> async def main():
    ...     key = bytes(32)  # a service has a file
    ...     async with (
    ...         swim.member("docs", "alice", key=key, bind="127.0.0.1:0") as alice,
    ...         swim.member("docs", "bob", key=key, bind="127.0.0.1:0", join=alice.address) as bob,
    ...     ):
    ...         alice["role"] = "primary"
    ...         async for members in bob.watch():
    ...             roles = {member.name: member.registers.get("role") for member in members}
    ...             if roles.get("alice"):
    ...                 return roles
    >>> asyncio.run(main())
    {'alice': 'primary', 'bob': None}
    """

    def start() -> Cluster:
        if not 1 << 20 <= max_value <= 2000 << 20:
            raise ValueError(f"max_value is {max_value}: use a number of bytes from 1 MiB to 2 000 MiB")
        if not 1 << 20 <= backpressure_window <= 64 << 20:
            raise ValueError(f"backpressure_window is {backpressure_window}: use a number of bytes from 1 to 64 MiB")
        if leave_within is not None and not 0 <= leave_within < float("inf"):
            raise ValueError(f"leave_within is {leave_within}: use a number of seconds, at least 0")
        if cleanup_within is None or not cleanup_within >= 0:  # also a NaN
            raise ValueError(f"cleanup_within is {cleanup_within}: use a number of seconds, at least 0")
        # A setting may be empty or missing for the first member.
        seeds = names_of([place for place in as_list(join) if place])
        keys = [] if key is None else keys_of(key)
        try:
            started = _swim.Member(
                _notifier(),
                cluster,
                name,
                keys=keys,
                identity=identity,
                require_identities=require_identities,
                bind=None if bind is None else str(bind),
                advertise=advertise,
                join=seeds,
                zone=zone,
                preset=preset,
                tolerated_pause=tolerated_pause,
                watch_exits=watch_exits,
                max_message=int(max_value) + 64,  # with the marks of its format
                backpressure_window=int(backpressure_window),
                state_file=_expanded(state_file),
            )
        except OSError as error:
            for running in signals.running():
                if isinstance(running, Cluster) and f":{running.address.rpartition(':')[2]}:" in f"{error}:":
                    raise type(error)(
                        f"{running.name!r} already runs at {running.address} in this program, for example because a "
                        "cell of a notebook was run twice: stop it with `await cluster.leave()`, or continue to use it"
                    ) from error
            raise
        try:
            locks = None
            if lock_voters != ():
                locks = started.locks(names_of(lock_voters), lock_lease, _expanded(lock_file), lock_keep_waiting)
        except Exception:
            started.crash()  # a traceback would keep it running
            raise
        warn_if_readable("key", keys)
        warn_if_readable("identity", [identity])
        return Cluster(name, started, int(max_value), leave_within, locks, cleanup_within)

    return Start(start)


class Start:
    """A member to start: `async with` runs it for a block, and `await` until it leaves."""

    def __init__(self, start: Callable[[], "Cluster"]) -> None:
        """Store the function that starts it. Use `swim.member` instead."""
        self._start = start
        self._running: Cluster | None = None

    def __await__(self) -> Generator[Any, None, "Cluster"]:
        """Start it."""
        return self._started().__await__()

    async def _started(self) -> "Cluster":
        signals.exit_if_terminated()
        running = self._start()
        signals.listen(running)
        return running

    async def __aenter__(self) -> "Cluster":
        """Start it for the block."""
        self._running = await self
        self._running._block = asyncio.current_task()
        return self._running

    async def __aexit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        """Leave. Raises `swim.Unanswered` if something has not arrived, unless `leave` has returned that."""
        if self._running is not None and self._running._process == os.getpid():  # a forked process has no member
            try:
                await self._running._leave_block()
            finally:
                if self._running._is_terminated:
                    raise self._running._ending().end_block()
            self._running._check_leave(error)


class Cluster(Running):
    """A running member, and its view of the cluster.

    Methods that are not awaited can be called from any thread. The member's own registers, small values that all
    members can read, are available as items, as in `cluster["role"]`.
    """

    def __init__(
        self,
        name: str,
        started: _swim.Member,
        max_value: int = 1 << 30,
        leave_within: float | None = None,
        locks: _swim.Locks | None = None,
        cleanup_within: float = unwinding.CLEANUP_WITHIN,
    ) -> None:
        """Wrap a running member. Use `swim.member` instead."""
        super().__init__(name, started)
        self._max_value = max_value
        self._leave_within = leave_within
        self._cleanup_within = cleanup_within
        self._locks = locks
        self._process = os.getpid()
        self._loop = asyncio.get_running_loop()
        self._block: asyncio.Task[Any] | None = None
        self._has_left = False
        self._undelivered: str | None = None
        """Last error of a flush after the event loop. The exit does not warn of it a second time."""
        self._flush_time: float | None = self._leave_time()
        """Seconds left for all flushes after the event loop. `None` once one has timed out or was interrupted."""
        self._has_leave_warned = False
        self._has_leave_returned = False
        """Whether the program has got the result of the leave."""
        self._is_terminated = False
        self._leaving: Leave | None = None
        self._is_ending = False
        """Whether the main thread, which does not run the event loop, is already exiting."""
        self._is_blocking = False
        """Whether its event loop is that of `swim.blocking`, which runs no tasks of the program but handlers."""
        self._tasks = set[asyncio.Task[None]]()
        self._handlers = set[asyncio.Task[None]]()
        """Tasks of the requests in progress."""
        events = streams.Events(started.events)
        self._begin(self._follow(events))
        self._events = Stream(events, lambda record: [streams.event(record)])

    def _leave_time(self) -> float:
        """Return the seconds for requests in progress, and for messages."""
        return SENDING_MAX if self._leave_within is None else self._leave_within

    async def _follow(self, events: streams.Events) -> None:
        try:
            await events.follow()
        except asyncio.CancelledError:
            # `asyncio.run` ends, and probably the process. No block makes this member leave first.
            if self._block is None and self._leaving is None and self._process == os.getpid():
                if self._handlers:  # their responses are flushed, too
                    await asyncio.wait(self._handlers, timeout=self._leave_time())
                await self._flush_after_loop()
            raise

    async def _flush_after_loop(self) -> None:
        if (timeout := self._flush_time) is None:
            return
        self._flush_time = None  # stays so after Ctrl-C
        deadline = time.monotonic() + timeout
        try:
            await self.flush(timeout=timeout)
        except Unanswered as error:
            if str(error) != self._undelivered:
                logger().warning("The event loop has ended before all had arrived: %s", error)
            self._undelivered = str(error)
        if (time_left := deadline - time.monotonic()) > 0:
            self._flush_time = time_left

    def watch(self) -> Stream[list[Member]]:
        """Return a stream of the members: first those after the join, then again after each change."""
        return self._watch(self._member.watch(), lambda records: [streams.members(records)])

    def watch_store(self, prefix: str = "") -> Stream[StoreChange]:
        """Return a stream of the changes of all keys that start with `prefix`, on all members, including this one.

        The first ones are the existing values. A slow reader gets the latest values, and not each one in between.
        """
        return Stream(self._member.store().watch(prefix), lambda change: [StoreChange(*change)])

    def watch_state(self, channel: str) -> Stream[str | None]:
        """Return a stream of the values of a state channel, beginning with the current one; `None` for a removal."""
        return self._watch(self._member.watch_state(channel), lambda write: [_decode_state(write[1])])

    def watch_states(self, prefix: str = "") -> Stream[tuple[str, str | None]]:
        """Return a stream of names and values of the channels that start with `prefix`; `None` for a removal."""
        return self._watch(self._member.watch_states(prefix), lambda write: [(write[0], _decode_state(write[1]))])

    def _watch(self, source: _swim.Source, convert: Callable[[Any], Iterable[T]]) -> Stream[T]:
        return Stream(streams.AfterJoin(self._member, source), convert)

    def lock(self, name: str, *, timeout: float | None = None) -> AbstractAsyncContextManager[Lease]:
        """Hold a lock for a block: `async with cluster.lock("job") as lease`. It needs `lock_voters` of `swim.member`.

        Raises `swim.TimedOut` after `timeout`, with the holder or the missing voters; 0 takes only a free lock. If the
        lease ends first, the block is cancelled at an `await`, and `swim.LockLost` is raised.

        A holder can be paused before any write. So store `lease.token` in the resource before the first read, and let
        the resource accept a write only with the largest token that it has.
        """
        return hold(lambda: acquire(self._locks, name, timeout))

    async def list_locks(self) -> list[LockInfo]:
        """Return the locks that are held or awaited, sorted by name. The result may be outdated when it arrives.

        Raises `swim.TimedOut` if most voters do not respond within two seconds.
        """
        return await list_locks(self._locks)

    async def stores_ready(self, *, timeout: float | None = None) -> None:
        """Wait for the join, and until the copies of key-values have all that the live members had announced by then.

        Raises `TimeoutError`, and `ValueError` if the values of a member exceed a limit. Raises `swim.Unanswered` if no
        seed responds within `timeout`, or within 4 s without one.
        """
        try:
            async with asyncio.timeout(timeout):
                await self._member.store().ready(timeout is not None)
        except TimeoutError:
            if problem := self._member.join_problem():
                text = f"no key-values have arrived after {timeout} s: {problem}"
                raise Expired.received(text, False, ()) from None
            store = self._member.store()
            behind = [member.name for member in self._known_members() if store.status(member.name) == "behind"]
            raise TimeoutError(f"the key-values of {behind} have not arrived after {timeout} s") from None

    async def joined(self, count: int | None = 2, *, timeout: float | None = None) -> list[Member]:
        """Wait for the join, and until the cluster has `count` members, including this one. Raises `TimeoutError`.

        `joined(None)` waits only for the join. It returns at once for the first member of a cluster, which has no
        `join`, and raises `swim.Unanswered` if no seed responds within 4 s. The member continues to try. After a
        restart with a `state_file`, it waits up to 4 s for the members that it knew.
        """
        try:
            async with asyncio.timeout(timeout):
                # With a count, it goes on waiting after a failed join.
                with nullcontext() if count is None else suppress(Unanswered, RuntimeError):
                    await self._member.joined()
                return await self._wait_until(self._members_after_join, count or 1)
        except TimeoutError:
            known = len(self._known_members())
            state = "not joined" if count is None else f"{known} of {count} members are in the cluster"
            cause = f" ({problem})" if (problem := self._member.join_problem()) else ""
            raise TimeoutError(f"{state} after {timeout} s: {JOIN_ADVICE}{cause}") from None

    def _members_after_join(self) -> list[Member]:
        return [] if self.contact() == "joining" else self._known_members()

    async def flush(self, *, timeout: float = SENDING_MAX) -> None:
        """Wait until all messages, responses, broadcasts and writes that this member has sent so far have arrived.

        Raises `swim.Unanswered`, which names the members that have not confirmed them in time, or for which a message
        was lost since the last flush.
        """
        check_timeout(timeout)
        await self._messages.flush(timeout)

    async def serving(self, topic: str | Topic[Any, Any], count: int = 1, *, timeout: float | None = None) -> list[str]:
        """Wait until `count` members serve a topic. Returns their names."""
        name = topic_of(topic).name
        served = f"members serve {name!r}"
        return await self._until(lambda: self._messages.serving(name), count, timeout, served, self._topic_advice())

    async def reading(self, topic: str | Topic[Any, Any], count: int = 1, *, timeout: float | None = None) -> list[str]:
        """Wait until `count` members subscribe to a topic or serve it. Returns their names."""
        name = topic_of(topic).name
        read = f"members subscribe to {name!r}"
        return await self._until(lambda: self._messages.reading(name), count, timeout, read, self._topic_advice())

    def _topic_advice(self) -> str:
        names = [repr(member.name) for member in self._known_members()]
        present = ", ".join([*names[:9], "…"] if len(names) > 9 else names)
        return f"check the name of the topic, and the members of the cluster: {present}"

    async def _until(
        self, find: Callable[[], list[T]], count: int, timeout: float | None, what: str, advice: str
    ) -> list[T]:
        try:
            async with asyncio.timeout(timeout):
                if count < 1:  # only a read
                    await self._member.joined()
                    return self._read(find)
                return await self._wait_until(find, count)
        except TimeoutError:
            raise TimeoutError(f"{len(find())} of {count} {what} after {timeout} s: {advice}") from None

    async def _wait_until(self, find: Callable[[], list[T]], count: int) -> list[T]:
        changes = self._member.watch()
        while len(found := find()) < count:
            # The subscribers may be known only after the last change of the members, so poll from time to time.
            with suppress(TimeoutError):
                async with asyncio.timeout(0.2):
                    if await changes.next() is None:
                        raise self._gone()
        return found

    def events(self) -> Stream[Event]:
        """Return the stream of all events since the start of the member. There is only one, for one reader."""
        return self._events

    async def leave(self, within: float | None = None) -> bool:
        """Leave the cluster, so that the other members do not report a failure. Called at the end of `async with`.

        Requests in progress finish. Then it waits like `flush`, as long as bytes make progress. Both take up to 8 s.
        `within` sets one deadline for requests and messages instead, and defaults to `leave_within` of `member`. Its
        last second is for announcing the leave, which can take up to 3 s if no member confirms it.

        If the waiting task is cancelled, the leave continues, and the exit of the program waits for it.

        Returns whether all that this member has sent has arrived; otherwise it logs a warning. A further call returns
        the same, also after the block. The end of the block raises `swim.Unanswered` in place of `False`, unless this
        method has returned before.
        """
        if self._process != os.getpid():  # a forked process has no member
            return False
        has_arrived = await asyncio.shield(self._begin_leave(within))
        self._has_leave_returned = True
        return has_arrived

    def _check_leave(self, error: BaseException | None) -> None:
        """Raise at the end of a block if the program would otherwise take a failed leave for a success."""
        is_success = error is None or (isinstance(error, SystemExit) and not error.code)
        if not is_success or self._has_leave_returned:
            return
        if problem := self._member.unexpected_end() or self._member.leave_warning():
            raise Unanswered.received(problem, True, ())

    def _begin_leave(self, within: float | None = None) -> Leave:
        if self._leaving is None:
            if within is not None:
                # Not in the task, whose error would also be the result of each later leave.
                if not 0 <= within < float("inf"):
                    raise ValueError(f"within is {within}: use a number of seconds, at least 0")
                self._leave_within = within
            self._leaving = Leave(self._leave(), loop=self._loop)
        return self._leaving

    async def _leave(self) -> bool:
        has_arrived = await self._leave_cluster(self._leave_within)
        self._has_left = True
        _notifier().dispatch()  # logs other warnings, before the event loop may end
        await asyncio.gather(*self._tasks, return_exceptions=True)
        signals.forget(self)
        return has_arrived

    async def _leave_cluster(self, within: float | None) -> bool:
        """Leave, and log what has not arrived. It needs no event loop."""
        try:
            return await self._member.leave(within)
        finally:
            warning = None if self._has_leave_warned else self._member.leave_warning()
            if warning and (self._undelivered is None or self._undelivered not in warning):
                self._has_leave_warned = True
                logger().warning("%s", warning)

    def _deliver_at_exit(self) -> None:
        """Flush, or complete a leave whose event loop has stopped, unless Ctrl-C has cancelled that."""
        self._member.detach_from_loop()
        if self._leaving is None:
            _swim.run(self._flush_after_loop())
        elif not self._loop.is_running() and not (self._leaving.done() or self._leaving.cancelling()):
            _swim.run(self._leave_cluster(self._leave_within))

    def _leave_at_exit(self) -> None:
        """Leave while handlers can still run, and losses can be logged. The exit hook of the process does the rest."""
        if self._is_blocking:
            asyncio.run_coroutine_threadsafe(self.leave(), self._loop).result()
        elif not self._loop.is_running():  # the tasks of a daemon thread may still use the member
            if self._flush_time is not None and self._undelivered is None and self._member.contact() == "joining":
                # The flush has found nothing to wait for, but a tag may have to wait for the join.
                _swim.run(self._leave_cluster(self._flush_time))
                return
            with suppress(TimeoutError):
                _swim.run(self._leave_cluster(0), NOTICE_MAX)

    def _gone(self) -> Unanswered:
        return Unanswered.received("this member has left the cluster", False, ())

    def _terminate(self) -> None:
        """Leave because of a signal. The main thread calls this at any time."""
        self._is_terminated = True
        if running_loop() is not self._loop or self._loop.is_closed():
            if self._is_ending and self._loop.is_running():
                with suppress(Exception):
                    asyncio.run_coroutine_threadsafe(self.leave(), self._loop).result(
                        LEAVING_MAX + (self._leave_within or 0)
                    )
            signals.exit_program()
        self._loop.call_soon_threadsafe(self._end)

    def _end(self) -> None:
        if self._block is None or self._block.done():
            self._begin_leave()
        members = self, *self._siblings()
        self._ending().cancel_blocks(member._block for member in members if member._block is not None)

    async def _leave_block(self) -> None:
        is_cancelled = await finish([self._begin_leave()])
        if self._is_terminated and self._ending().is_last(self._block):
            # The event loop may end with this block. Members of enclosing blocks leave at the end of those.
            others = [other._begin_leave() for other in self._siblings() if other._block is not self._block]
            is_cancelled |= await finish(others)
        if is_cancelled:
            raise asyncio.CancelledError

    def _ending(self) -> unwinding.Ending:
        within = max(member._cleanup_within for member in (self, *self._siblings()))
        return unwinding.ending(lambda: asyncio.gather(*(member.leave() for member in self._siblings())), within)

    def _siblings(self) -> list["Cluster"]:
        return [other for other in signals.running() if isinstance(other, Cluster) and other._loop is self._loop]

    @overload
    async def ask(
        self,
        topic: Topic[Q, A],
        value: Q = ...,
        *,
        to: Names | None = None,
        owner: str | bytes | None = None,
        timeout: float = 5,
        idempotent: bool = False,
        keep_trying: bool = False,
        wait_for_handler: float | None = None,
        max_crashes: int | None = 3,
        keep_order: bool = False,
        protect_long_jobs: bool = False,
        ignore_failures: bool = False,
        within: Request | None = None,
        trace: str | None = None,
    ) -> A: ...

    @overload
    async def ask(
        self,
        topic: str,
        value: Any = None,
        *,
        to: Names | None = None,
        owner: str | bytes | None = None,
        timeout: float = 5,
        idempotent: bool = False,
        keep_trying: bool = False,
        wait_for_handler: float | None = None,
        max_crashes: int | None = 3,
        keep_order: bool = False,
        protect_long_jobs: bool = False,
        ignore_failures: bool = False,
        within: Request | None = None,
        trace: str | None = None,
    ) -> Any: ...

    async def ask(
        self,
        topic: str | Topic[Any, Any],
        value: Any = None,
        *,
        to: Names | None = None,
        owner: str | bytes | None = None,
        timeout: float = 5,
        idempotent: bool = False,
        keep_trying: bool = False,
        wait_for_handler: float | None = None,
        max_crashes: int | None = 3,
        keep_order: bool = False,
        protect_long_jobs: bool = False,
        ignore_failures: bool = False,
        within: Request | None = None,
        trace: str | None = None,
    ) -> Any:
        """Call one member and return its response: the one expected to respond first, of those in `to` if given.

        With `owner`, call the member that owns this key, as returned by `owners`.

        Cancelling the task also cancels the handler. With `idempotent`, the request is sent again if the member fails,
        or to the next owner of the key. Use it only for requests that may be executed twice. `keep_trying` does
        the same, and also waits for the whole `timeout` while no member serves the topic. Retries stop once
        `max_crashes` processes have died with the request, which may be the cause; `None` sets no limit.

        Under overload, calls that have too little time left are shed before they start. `keep_order` turns that off,
        for jobs that must start in the order of their calls; set it in all callers of a topic or in none.
        `protect_long_jobs` sheds a call unless it has time for the longest recent job, so that a burst cancels few slow
        jobs midway. `ignore_failures` bypasses the circuit breaker, for handlers whose errors are ordinary results.

        `wait_for_handler` is the number of seconds to wait for a member that serves the topic, within `timeout`. It
        does not allow a second execution. By default it is 1, or the whole `timeout` with `keep_trying` or while a
        member restarts.

        `trace` is a W3C `traceparent`, which the handler reads from `swim.request().trace`. In a handler,
        `within=swim.request()` limits `timeout` to the time for which its own caller still waits, and passes that
        caller's trace on unless `trace` is set.

        Raises `swim.TimedOut` (a `TimeoutError`), `swim.Unanswered` (a `ConnectionError`), or `swim.Refused` with the
        error of the handler. All are a `swim.CallError`, whose `may_have_run` tells whether the request may have been
        executed, and whose `member` is the member that was called. If all members stay busy, the error is
        `swim.Expired`, which is both of the first two.

        >>> import asyncio, swim
        >>> async def main():
        ...     async with swim.member("docs", "alice", key=bytes(32), bind="127.0.0.1:0") as alice:
        ...         alice.serve("math/add", sum)
        ...         return await alice.ask("math/add", [1, 2])
        >>> asyncio.run(main())
        3
        """
        if to is not None and owner is not None:
            raise TypeError("use either `to` or `owner`, not both")
        check_timeout(timeout)
        timeout, trace = _inherit(within, timeout, trace)
        if max_crashes is not None and (not isinstance(max_crashes, int) or max_crashes < 1):
            raise ValueError(f"max_crashes is {max_crashes!r}; use a whole number from 1, or None for no bound")
        queue = (max_crashes, keep_order, ignore_failures, protect_long_jobs)
        topic, names = topic_of(topic), some_of(to)
        is_json, body = self._encode_request(topic, value)
        if self._has_left:
            raise self._gone()
        key = None if owner is None else key_of(owner)
        is_json, answer = await self._messages.ask(
            topic.name, is_json, body, names, key, timeout, idempotent, keep_trying, wait_for_handler, queue, trace
        )
        return topic.decode_answer(is_json, answer)

    @overload
    def ask_many(
        self,
        topic: Topic[Q, A],
        value: Q = ...,
        *,
        to: Names | None = None,
        timeout: float = 5,
        within: Request | None = None,
        trace: str | None = None,
    ) -> Stream[Answer[A]]: ...

    @overload
    def ask_many(
        self,
        topic: str,
        value: Any = None,
        *,
        to: Names | None = None,
        timeout: float = 5,
        within: Request | None = None,
        trace: str | None = None,
    ) -> Stream[Answer]: ...

    def ask_many(
        self,
        topic: str | Topic[Any, Any],
        value: Any = None,
        *,
        to: Names | None = None,
        timeout: float = 5,
        within: Request | None = None,
        trace: str | None = None,
    ) -> Stream[Answer]:
        """Call all members that serve a topic, or those in `to`. Returns a stream of their responses.

        A member that fails gets an `Answer` with an `error`, and so does each name in `to` that could not be called.
        The error has no member if none was called, or if this member leaves before the last response.

        See `ask` for `within` and `trace`.
        """
        check_timeout(timeout)
        timeout, trace = _inherit(within, timeout, trace)
        typed, names = topic_of(topic), some_of(to)
        is_json, body = self._encode_request(typed, value)

        def answers(replies: list[tuple[str | None, Any, Exception | None]]) -> Iterable[Answer]:
            for name, answer, error in replies:
                try:
                    yield Answer(name, None if answer is None else typed.decode_answer(*answer), error)
                except Exception as unfit:
                    yield Answer(name, None, unfit)

        return Stream(self._messages.ask_many(typed.name, is_json, body, names, timeout, trace), answers)

    def _encode_request(self, topic: Topic[Any, Any], value: Any) -> tuple[bool, bytes]:
        is_json, body = self._encode(topic, value)
        # The wire format ends a JSON request from Python with a space, which JSON parsers ignore.
        return is_json, body + b" " if is_json else body

    async def publish(self, topic: str | Topic[Q, Any], value: Q | None = None) -> int:
        """Send a message to all subscribers. Waits for the join, and while one has no room; see `subscribe`.

        Returns the number of members that subscribe to the topic, or serve it with `published`.
        """
        topic = topic_of(topic)
        return await self._messages.publish(topic.name, *self._encode(topic, value))

    async def send(self, topic: str | Topic[Q, Any], value: Q | None = None, *, to: Names) -> int:
        """Like `tell`, but waits for the join, and while a receiver has no room; see `subscribe`.

        If the task is cancelled while it waits, no member gets the message, unless it waits for one of several members
        that is not known to subscribe.
        """
        topic, names = topic_of(topic), names_of(to)
        return await self._messages.send(topic.name, *self._encode(topic, value), names)

    @overload
    def subscribe(
        self,
        topic: Topic[Q, Any],
        *,
        wait: bool | None = None,
        coalesce: bool = False,
        replay: bool = False,
        losses: Literal[False] = False,
    ) -> Stream[Message[Q]]: ...

    @overload
    def subscribe(
        self,
        topic: str,
        *,
        wait: bool | None = None,
        coalesce: bool = False,
        replay: bool = False,
        losses: Literal[False] = False,
    ) -> Stream[Message]: ...

    @overload
    def subscribe(
        self,
        topic: str | Topic[Q, Any],
        *,
        wait: bool | None = None,
        coalesce: bool = False,
        replay: bool = False,
        losses: bool,
    ) -> Stream[Message[Q] | Missed]: ...

    def subscribe(
        self,
        topic: str | Topic[Any, Any],
        *,
        wait: bool | None = None,
        coalesce: bool = False,
        replay: bool = False,
        losses: bool = False,
    ) -> Stream[Any]:
        """Subscribe to a topic, or to all topics below it if it ends in `/`. Dropping the stream ends the subscription.

        While 10 000 messages or 128 MiB are unread, `publish` and `send` wait, and `tell` raises `swim.Full`. After
        10 s without a read, they continue, and new messages are lost until the next read. With `wait=True`, they wait
        without a time limit. With `wait=False`, nobody waits, and a slow reader loses its oldest messages.

        `coalesce` keeps only the latest message of each sender and topic, so nobody waits either. `replay` starts with
        the broadcasts of the last ten minutes.

        Raises `ValueError` if the name is empty, has more than 255 bytes, or ends in `/` and has more than 7 levels.

        Lost messages are counted in `missed` of the next one. With `losses`, each loss is an item instead, a
        `swim.Missed`, so the reader also wakes if no message follows.
        """
        typed, missed = topic_of(topic), 0
        unfit = streams.Unfit()

        def messages(delivery: _Delivery) -> Iterable[Message | Missed]:
            nonlocal missed
            sender, is_proven, is_json, body, name, lost = delivery
            missed += lost
            unfit.missed += lost  # which the member logs
            if body is not None:
                try:
                    value = typed.decode_question(is_json, body)
                except Exception as error:  # of any kind, because programs can have their own `read`
                    missed += 1
                    unfit.note(sender, name, typed, error)
                else:
                    yield Message(value, sender, missed, is_proven=is_proven, topic=name)
                    missed = 0
            if losses and missed:
                yield Missed(missed, sender, name)
                missed = 0

        stream = Stream(self._messages.subscribe(typed.name, wait, coalesce, replay), messages)
        stream._unfit = unfit
        return stream

    @overload
    def serve(
        self,
        topic: Topic[Q, A],
        handler: Callable[[Q], A | Awaitable[A] | Iterator[A] | AsyncIterator[A]],
        *,
        at_once: int = 16,
        published: bool = False,
    ) -> asyncio.Task[None]: ...

    @overload
    def serve(
        self, topic: str, handler: Handler, *, at_once: int = 16, published: bool = False
    ) -> asyncio.Task[None]: ...

    def serve(
        self, topic: str | Topic[Any, Any], handler: Handler, *, at_once: int = 16, published: bool = False
    ) -> asyncio.Task[None]:
        """Serve the requests on a topic: call `handler` with each value, in at most `at_once` calls at a time.

        An `async` function runs in the event loop, and is cancelled when its caller no longer waits. Any other function
        runs in a thread, so it may block. `swim.caller()` returns the caller. An exception is raised there as
        `swim.Refused`. Cancelling the returned task ends the service, and so does serving its topic again. In another
        thread, this method waits until the event loop has created that task.

        A message from `tell` or `send` runs the handler, too. With `published`, so does one from `publish`: use that
        to process events with a handler instead of a loop over `subscribe`.

        A generator function sends several responses, as fast as its caller reads them with `ask_many`:

        >>> import asyncio, swim
        >>> def rows(count):
        ...     yield from range(count)
        >>> async def main():
        ...     async with swim.member("docs", "alice", key=bytes(32), bind="127.0.0.1:0") as cluster:
        ...         cluster.serve("rows", rows)
        ...         return [answer.value async for answer in cluster.ask_many("rows", 3)]
        >>> asyncio.run(main())
        [0, 1, 2]
        """
        if not callable(handler):
            raise TypeError(f"{handler!r} is not a function")
        if at_once < 1:
            raise ValueError(f"at_once is {at_once}: use at least 1, or no request would be served")
        typed = topic_of(topic)
        requests = self._messages.requests(typed.name, at_once, published)
        begun = Future[asyncio.Task[None]]()

        def begin() -> None:
            task = self._begin(serve(typed, requests, handler, at_once, self))
            # A task that is cancelled before its first step runs no `finally`, and its exception keeps the requests.
            task.add_done_callback(lambda _: requests.close())
            begun.set_result(task)

        if running_loop() is self._loop:
            begin()
        else:
            self._loop.call_soon_threadsafe(begin)
        return begun.result()

    def serve_methods(
        self, prefix: str, handlers: object, *, at_once: int = 16, names: Names | None = None, published: bool = False
    ) -> list[asyncio.Task[None]]:
        """Serve each public method of an object on the topic `prefix/method`. See `serve`.

        `names` selects the methods, for example to keep callers from a `close()`.

        A list is passed as positional arguments, and a `dict` as keyword arguments.

        >>> import asyncio, swim
        >>> class Calculator:
        ...     def add(self, a, b):
        ...         return a + b
        >>> async def main():
        ...     async with swim.member("docs", "alice", key=bytes(32), bind="127.0.0.1:0") as alice:
        ...         alice.serve_methods("math", Calculator())
        ...         return await alice.ask("math/add", [1, 2]), await alice.ask("math/add", {"a": 3, "b": 4})
        >>> asyncio.run(main())
        (3, 7)
        """
        names = methods_of(handlers) if names is None else names_of(names)
        if not names:
            raise TypeError(f"{handlers!r} has no public methods")
        return [
            self.serve(f"{prefix}/{name}", spread(getattr(handlers, name)), at_once=at_once, published=published)
            for name in names
        ]

    def _begin(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Start a task, and keep it until the member ends."""
        task = self._loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task


def _inherit(within: Request | None, timeout: float, trace: str | None) -> tuple[float, str | None]:
    """Return the timeout and the trace of a call that may be made for a request."""
    if within is None:
        return timeout, trace
    if not isinstance(within, Request):
        raise TypeError(f"within is {within!r:.80}: pass swim.request(), or use `timeout` for a number of seconds")
    if (time_left := within.time_left()) == 0:
        raise Expired.received("the deadline of the request in `within` has passed", False, ())
    return min(timeout, time_left), within.trace if trace is None else trace


class _ExitHandler:
    """Flushes the members that still run when the program exits, and makes them leave after all of `atexit`.

    Functions that were registered earlier run later, and may still send, as a buffered handler of `logging` does.
    `atexit` has no last place, but it releases its functions after it has called them all.
    """

    _has_run = False
    _was_interrupted = False

    def __call__(self) -> None:
        self._has_run = self._was_interrupted = True
        for running in _members():
            running._deliver_at_exit()
        self._was_interrupted = False

    def __del__(self) -> None:
        if self._has_run:  # not if a worker of `multiprocessing` clears the functions of its parent
            for running in _members():
                if not self._was_interrupted:
                    running._deliver_at_exit()
                running._leave_at_exit()


atexit.register(_ExitHandler())


def _members() -> list[Cluster]:
    return [running for running in signals.running() if isinstance(running, Cluster)]


# Weak references: the event loop owns its notifier, and both can be collected.
_notifiers = WeakKeyDictionary[asyncio.AbstractEventLoop, ref[_swim.Notifier]]()


def _notifier() -> _swim.Notifier:
    """Return the notifier of the running event loop, which wakes its tasks. Install it if there is none."""
    loop = asyncio.get_running_loop()
    known = _notifiers.get(loop)
    notifier = None if known is None else known()
    if notifier is None:
        notifier = _swim.Notifier()
        loop.add_reader(notifier.fileno(), notifier.dispatch)
        _notifiers[loop] = ref(notifier)
    return notifier


def _decode_state(value: bytes | None) -> str | None:
    return None if value is None else decode_register(value)
