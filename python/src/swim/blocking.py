"""The blocking API, for scripts, web views and Celery tasks.

>>> import swim.blocking
>>> with swim.blocking.member("docs", "alice", key=bytes(32), bind="127.0.0.1:0") as cluster:
...     service = cluster.serve("math/add", sum)
...     cluster.ask("math/add", [1, 2])
3

Without `with`, the member leaves when the program exits. A process of Celery's pool skips `atexit`, so call `leave` at
its signal `worker_process_shutdown`. This module does not work under gevent.
"""

import asyncio
import os
import sys
from collections.abc import Callable, Coroutine, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from functools import update_wrapper
from multiprocessing import parent_process
from multiprocessing.util import Finalize
from threading import Lock, Thread
from typing import Any, Concatenate, Generic, ParamSpec, Self, TypeVar, cast
from weakref import WeakSet

import swim
from swim import _swim, signals, streams
from swim.cluster import Start
from swim.locks import Lease, acquire
from swim.running import Names, Running, as_list
from swim.serving import Handler
from swim.topics import Encoded, topic_of
from swim.unwinding import running_loop

P = ParamSpec("P")
T = TypeVar("T")


def _waits(
    method: Callable[Concatenate[swim.Cluster, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate["Cluster", P], T]:
    """Call the method of the same name, and wait for its result."""

    def call(self: "Cluster", /, *args: P.args, **options: P.kwargs) -> T:
        return self._wait(method(self._cluster, *args, **options))

    update_wrapper(call, method)
    return call


def _calls(
    method: Callable[Concatenate[swim.Cluster, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate["Cluster", P], T]:
    """Call the method of the same name in this thread. That is faster, but it must not await an event loop."""

    def call(self: "Cluster", /, *args: P.args, **options: P.kwargs) -> T:
        return self._run(method(self._cluster, *args, **options))

    update_wrapper(call, method)
    return call


def _starts(
    method: Callable[Concatenate[swim.Cluster, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate["Cluster", P], Future[T]]:
    """Start a call in the event loop, and return a future immediately."""
    ask: Callable[..., Coroutine[Any, Any, T]] = method

    def call(self: "Cluster", /, topic: Any, value: Any = None, *, to: Any = None, **options: Any) -> Future[T]:
        self._check_process()
        # The program may change its objects before the event loop runs the call.
        encoded = Encoded(topic_of(topic), value)
        names = None if to is None else as_list(to)
        return asyncio.run_coroutine_threadsafe(ask(self._cluster, encoded, to=names, **options), self._cluster._loop)

    update_wrapper(call, method)
    return cast(Callable[Concatenate["Cluster", P], Future[T]], call)


def _reads(
    method: Callable[Concatenate[swim.Cluster, P], streams.Stream[T]],
) -> Callable[Concatenate["Cluster", P], "Stream[T]"]:
    """Call the method of the same name, and return a blocking stream."""

    def call(self: "Cluster", /, *args: P.args, **options: P.kwargs) -> "Stream[T]":
        return Stream(self, method(self._cluster, *args, **options))

    update_wrapper(call, method)
    return call


class Cluster(Running):
    """A running member, and its view of the cluster, for any thread.

    `Cluster(other)` uses a `swim.Cluster` that runs in the event loop of another thread, as in a web server.
    """

    def __init__(self, cluster: swim.Cluster) -> None:
        """Use a member that runs in another thread."""
        super().__init__(cluster.name, cluster._member)
        self._cluster = cluster
        self._max_value = cluster._max_value

    ask = _calls(swim.Cluster.ask)
    publish = _calls(swim.Cluster.publish)
    send = _calls(swim.Cluster.send)
    flush = _calls(swim.Cluster.flush)
    submit = _starts(swim.Cluster.ask)
    submit.__doc__ = """Like `ask`, but returns a `concurrent.futures.Future` immediately.

        It encodes the value before it returns. The future has all errors, and its `cancel()` cancels the call.
        """
    joined = _waits(swim.Cluster.joined)
    serving = _waits(swim.Cluster.serving)
    reading = _waits(swim.Cluster.reading)
    ask_many = _reads(swim.Cluster.ask_many)
    subscribe = _reads(swim.Cluster.subscribe)
    watch = _reads(swim.Cluster.watch)
    watch_store = _reads(swim.Cluster.watch_store)
    watch_state = _reads(swim.Cluster.watch_state)
    watch_states = _reads(swim.Cluster.watch_states)
    list_locks = _waits(swim.Cluster.list_locks)
    stores_ready = _waits(swim.Cluster.stores_ready)
    events = _reads(swim.Cluster.events)

    @contextmanager
    def lock(self, name: str, *, timeout: float | None = None) -> Iterator[Lease]:
        """Hold a lock for a block; see `swim.Cluster.lock`.

        Nothing interrupts a thread, so call `lease.check()` before each step. The end of the block does, too.
        """
        lease = self._run(acquire(self._cluster._locks, name, timeout))
        try:
            yield lease
            lease.check()
        finally:
            lease.release()

    def serve(
        self, topic: str | swim.Topic[Any, Any], handler: Handler, *, at_once: int = 16, published: bool = False
    ) -> Future[None]:
        """Serve the requests on a topic; see `swim.Cluster.serve`. Cancelling the returned future ends the service."""
        service = self._cluster.serve(topic, handler, at_once=at_once, published=published)

        async def serve() -> None:
            await service

        return asyncio.run_coroutine_threadsafe(serve(), self._cluster._loop)

    def serve_methods(
        self, prefix: str, handlers: object, *, at_once: int = 16, names: Names | None = None, published: bool = False
    ) -> None:
        """Serve each public method of an object; see `swim.Cluster.serve_methods`."""
        self._cluster.serve_methods(prefix, handlers, at_once=at_once, names=names, published=published)

    def leave(self, within: float | None = None) -> bool:
        """Leave the cluster, and return whether all has arrived; see `swim.Cluster.leave`.

        Called at the end of `with` and at exit.
        """
        self._cluster._is_ending = True  # for a SIGTERM in the meantime
        return self._wait(self._cluster.leave(within))

    def __enter__(self) -> Self:
        """Use it for a block."""
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        """Leave. Raises `swim.Unanswered` if something has not arrived, unless `leave` has returned that."""

        async def leave() -> None:
            await asyncio.shield(self._cluster._begin_leave())

        if self._cluster._process == os.getpid():  # a forked process has no member
            self._cluster._is_ending = True  # for a SIGTERM in the meantime
            self._wait(leave())
            self._cluster._check_leave(error)

    def _check_process(self) -> None:
        if self._cluster._process != os.getpid():
            raise RuntimeError("this process was forked after the member was started: start another member here")

    def _check(self, work: Coroutine[Any, Any, Any]) -> None:
        try:
            self._check_process()
            if running_loop() is self._cluster._loop:
                gevent = sys.modules.get("gevent.monkey")
                if gevent is not None and gevent.is_module_patched("threading"):
                    raise RuntimeError("swim.blocking does not work under gevent: use workers with real threads")
                raise RuntimeError("this thread runs the event loop of the member: use `await` here")
        except RuntimeError:
            work.close()
            raise

    def _run(self, work: Coroutine[Any, Any, T], timeout: float | None = None) -> T:
        """Run a coroutine that awaits only the extension."""
        self._check(work)
        return cast(T, _swim.run(work, timeout))

    def _wait(self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine in the event loop of the member."""
        self._check(work)
        future = asyncio.run_coroutine_threadsafe(work, self._cluster._loop)
        try:
            return future.result()
        finally:
            future.cancel()  # after Ctrl-C


class Stream(Generic[T]):
    """An iterator, for `for` or `next`."""

    def __init__(self, cluster: Cluster, stream: streams.Stream[T]) -> None:
        """Wrap a stream of the event loop."""
        self._cluster = cluster
        self._stream = stream

    def __iter__(self) -> Iterator[T]:
        """Continue after the last item that was read."""
        return self

    def __next__(self) -> T:
        """Return the next item."""
        return self.next()

    def next(self, timeout: float | None = None) -> T:
        """Return the next item. Raises `TimeoutError` after `timeout` seconds."""
        stream = self._stream
        try:
            if stream._ready:
                return stream._ready.popleft()
            if isinstance(stream._source, streams.Events):
                return self._cluster._wait(stream._source.within(stream, timeout))
            return self._cluster._run(stream.__anext__(), timeout)
        except StopAsyncIteration:
            raise StopIteration from None
        except TimeoutError:
            raise TimeoutError(f"no item has arrived within {timeout} s") from None

    @property
    def missed(self) -> int:
        """Number of lost messages of a subscription. Only reading updates it."""
        return self._stream.missed

    def close(self) -> None:
        """End it."""
        self._stream.close()


def _blocking(start: Callable[P, Start]) -> Callable[P, Cluster]:
    """Return a function that starts a member in the event loop of this module."""

    def member(*args: P.args, **options: P.kwargs) -> Cluster:
        async def run() -> swim.Cluster:
            return await start(*args, **options)

        running = asyncio.run_coroutine_threadsafe(run(), _event_loop()).result()
        running._is_blocking = True
        signals.listen(running)
        cluster = Cluster(running)
        _running.add(running)
        if parent_process() is not None:
            # A worker of `multiprocessing` does not run `atexit`, and often gets a signal while it exits.
            running._is_ending = True
            if os.getpid() not in _ends_with:
                _ends_with[os.getpid()] = Finalize(None, _leave_in_worker, exitpriority=100)
        return cluster

    update_wrapper(member, start)
    return member


member = _blocking(swim.member)

_ends_with = dict[int, Finalize]()
_running = WeakSet[swim.Cluster]()
"""Not their blocking handles: a member runs on after the program has dropped those."""
_loops = dict[int, asyncio.AbstractEventLoop]()
_starting = dict[int, Lock]()
"""One for each process, because another thread may hold it at a fork."""


def _event_loop() -> asyncio.AbstractEventLoop:
    """Return the event loop of this process, which runs in a daemon thread."""
    with _starting.setdefault(os.getpid(), Lock()):
        loop = _loops.get(os.getpid())
        if loop is None:
            loop = _loops[os.getpid()] = asyncio.new_event_loop()
            Thread(target=loop.run_forever, name="swim-blocking", daemon=True).start()
        return loop


def _leave_in_worker() -> None:
    # A handler of the signal would wait for the event loop, which may need a lock of the call that it interrupted.
    signals.ignore()
    for cluster in tuple(_running):
        if cluster._process == os.getpid():
            Cluster(cluster).leave()
