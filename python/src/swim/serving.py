"""Calls the handlers of services."""

import asyncio
import inspect
import time
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import aclosing, closing, suppress
from contextvars import ContextVar, copy_context
from functools import cached_property, partial
from queue import Empty, SimpleQueue
from threading import Semaphore, Thread
from typing import TYPE_CHECKING, Any, NamedTuple

from swim import _swim
from swim._swim import OTHER_FORMAT, Source
from swim.faults import Refused
from swim.leaving import Handling
from swim.log import logger
from swim.streams import Unfit
from swim.topics import Topic
from swim.values import PACKED, clean, pack_bytes

if TYPE_CHECKING:
    from swim.cluster import Cluster

Handler = Callable[[Any], Any]

_CANCELLED = "the handler was cancelled"


class Caller(NamedTuple):
    """The member that sent a request."""

    name: str | None
    """Name of the member, or `None` if it is no longer known."""
    is_proven: bool
    """Whether the name was authenticated with the member's identity."""


class Request:
    """The request that a handler serves. A call with `within=request` inherits its deadline and its trace."""

    def __init__(self, caller: Caller, trace: str | None, time_left: float) -> None:
        """Describe a request that has just arrived. Use `swim.request` instead."""
        self.caller = caller
        self.trace = trace
        """The W3C `traceparent` that the caller has set, if any."""
        self._deadline = time.monotonic() + time_left

    def time_left(self) -> float:
        """Return the seconds for which the caller still waits, or 0."""
        return max(0.0, round(self._deadline - time.monotonic(), 3))  # rounded, because errors print it


_request = ContextVar[Request]("swim.request")


def request() -> Request:
    """Return the request that is being served, in a handler and in the functions that it calls.

    >>> async def total(count):
    ...     return count * await cluster.ask("shop/price", "tea", within=request())
    """
    try:
        return _request.get()
    except LookupError:
        raise RuntimeError("call this function only in a handler") from None


def caller() -> Caller:
    """Return the caller, in a handler and in the functions that it calls.

    >>> async def greet(_):
    ...     return f"hello, {caller().name}"
    """
    return request().caller


async def serve(topic: Topic[Any, Any], requests: Source, handler: Handler, at_once: int, cluster: "Cluster") -> None:
    """Call a handler for each request, until the member ends."""
    is_async = _is_async(handler) or _is_async(getattr(handler, "__call__", None))  # noqa: B004
    call = _in_event_loop(handler, at_once) if is_async else _in_threads(handler, at_once)
    unfit = Unfit()
    working = dict[asyncio.Task[None], _swim.Request]()  # an event loop has only weak references to its tasks

    def on_done(task: asyncio.Task[None]) -> None:
        cluster._handlers.discard(task)
        request = working.pop(task)
        if task.cancelled():  # perhaps before its first step
            request.refuse(_CANCELLED, [])

    try:
        while (asked := await requests.next()) is not None:
            name, is_proven, trace, time_left, is_json, body, request = asked
            served = Request(Caller(name, is_proven), trace, time_left)
            task = Handling(_answer(topic, call, served, is_json, body, request, cluster, unfit))
            task.grace = cluster._leave_time()
            cluster._handlers.add(task)
            working[task] = request
            task.add_done_callback(on_done)
            request.cancels(task)
            del asked, body, request, task  # the next request may not come for a long time
    finally:
        requests.close()


def methods_of(handlers: object) -> list[str]:
    """Return the names of the methods that are served by default. Evaluates no property."""
    names = []
    for name in dir(handlers):
        if name.startswith("_") or isinstance(inspect.getattr_static(handlers, name, None), property | cached_property):
            continue
        if callable(getattr(handlers, name)):
            names.append(name)
    return names


def spread(method: Callable[..., Any]) -> Handler:
    """Convert a function with several arguments to a handler."""

    def call(value: Any) -> Any:
        match value:
            case None:
                return method()
            case list():
                return method(*value)
            case dict():
                return method(**value)
        return method(value)

    if inspect.isasyncgenfunction(method):

        async def generate(value: Any) -> Any:
            async for each in call(value):
                yield each

        return generate
    if inspect.iscoroutinefunction(method):

        async def run(value: Any) -> Any:
            return await call(value)

        return run
    return call


def _is_async(handler: Any) -> bool:
    while isinstance(handler, partial):
        handler = handler.func
    return inspect.iscoroutinefunction(handler) or inspect.isasyncgenfunction(handler)


_Send = Callable[[Any], Coroutine[Any, Any, None]]
# Calls the handler, and returns its response, or `_SENT` if it has sent them itself.
_Call = Callable[[Any, _Send, _swim.Request], Awaitable[Any]]
_SENT = object()
_Result = tuple[Any, BaseException | None]


def _in_event_loop(handler: Handler, at_once: int) -> _Call:
    free = asyncio.Semaphore(at_once)  # a cancelled handler may take a while to end

    async def call(value: Any, send: _Send, _: _swim.Request) -> Any:
        async with free:
            answer = handler(value)
            if not inspect.isasyncgen(answer):
                return await answer
            async with aclosing(answer) as answers:
                async for each in answers:
                    await send(each)
            return _SENT

    return call


class _Threads:
    """Threads that are reused. Unlike those of a `ThreadPoolExecutor`, they do not keep the program from exiting."""

    IDLE_MAX = 10
    """Seconds after which an idle thread ends."""

    def __init__(self) -> None:
        self._jobs = SimpleQueue[Callable[[], None]]()
        self._idle = Semaphore(0)

    def run(self, job: Callable[[], None]) -> None:
        if not self._idle.acquire(blocking=False):
            Thread(target=self._work, name="swim-handler", daemon=True).start()
        self._jobs.put(job)

    def _work(self) -> None:
        while True:
            try:
                self._jobs.get(timeout=self.IDLE_MAX)()
                self._idle.release()
            except Empty:
                if self._idle.acquire(blocking=False):  # otherwise a job is about to be queued
                    return


def _in_threads(handler: Handler, at_once: int) -> _Call:
    """Call a function that is not `async` in a daemon thread. It may block, and the program can exit meanwhile."""
    loop, free = asyncio.get_running_loop(), asyncio.Semaphore(at_once)
    threads = _Threads()

    def answer(value: Any, send: _Send) -> Any:
        answer = handler(value)
        if not inspect.isgenerator(answer):
            return answer
        with closing(answer) as answers:
            for each in answers:
                _swim.run(send(each))  # not in a task, which the end of `asyncio.run` would cancel
        return _SENT

    def run(value: Any, send: _Send, returned: asyncio.Future[_Result]) -> None:
        # Futures do not accept `StopIteration`, so errors are passed as values.
        result: _Result
        try:
            result = answer(value, send), None
        except BaseException as error:
            result = None, error
        with suppress(RuntimeError):  # the event loop was closed
            loop.call_soon_threadsafe(finish, returned, result)

    def finish(returned: asyncio.Future[_Result], result: _Result) -> None:
        free.release()
        returned.set_result(result)

    async def call(value: Any, send: _Send, request: _swim.Request) -> Any:
        await free.acquire()
        returned: asyncio.Future[_Result] = loop.create_future()
        try:
            threads.run(partial(copy_context().run, run, value, send, returned))
        except RuntimeError as limit:  # the system cannot start another thread
            free.release()
            raise NoThread from limit
        try:
            answer, error = await asyncio.shield(returned)
        except asyncio.CancelledError:
            # The thread goes on, so callers must not take this member for free.
            if (slot := request.take_if_cancelled()) is not None:
                returned.add_done_callback(lambda _: slot.refuse(_CANCELLED, []))
            raise
        if error is not None:
            raise error
        return await answer if inspect.isawaitable(answer) else answer

    return call


class NoThread(Exception):
    """No thread could be started for the handler."""


async def _answer(
    topic: Topic[Any, Any],
    call: _Call,
    served: Request,
    is_json: bool,
    body: bytes,
    request: _swim.Request,
    cluster: "Cluster",
    unfit: Unfit,
) -> None:
    _request.set(served)

    def encode(answer: Any) -> bytes:
        is_text, encoded = topic.encode_answer(answer)
        cluster._check_length(len(encoded))
        if not request.accepts_any_format:
            if is_text != is_json or (is_text and encoded.startswith(PACKED)):
                raise Refused("request and response differ in format: only members in Python can read the response")
            return encoded
        if encoded.startswith(OTHER_FORMAT):
            is_text, encoded = True, pack_bytes(encoded)
        return encoded if is_text == is_json else OTHER_FORMAT + encoded

    async def send(answer: Any) -> None:
        if not await request.send(encode(answer)):
            raise asyncio.CancelledError

    try:
        try:
            value = topic.decode_question(is_json, body)
        except Exception as error:  # of any kind, because programs can have their own `read`
            unfit.note(served.caller.name, topic.name, topic, error)
            raise Refused(f"{type(error).__name__}: {error}") from error
        answer = await call(value, send, request)
        if answer is _SENT:
            await request.end()
        else:
            request.answer(encode(answer))
    except Refused as refused:
        context = [(clean(key), clean(value)) for key, value in refused.context.items()]
        request.refuse(clean(str(refused)), context)
    except NoThread:
        _warn_of_threads()
        request.decline("it cannot start a thread")
    except (asyncio.CancelledError, GeneratorExit, KeyboardInterrupt):
        request.refuse(_CANCELLED, [])
        raise
    except BaseException as error:  # also `SystemExit`, which `argparse` raises for invalid arguments
        logger().exception("The handler of %r failed.", topic.name)
        request.refuse(clean(f"{type(error).__name__}: {error}"), [])


_warned = float("-inf")


def _warn_of_threads() -> None:
    """Log a warning, at most once a minute."""
    global _warned
    if time.monotonic() - _warned > 60:
        _warned = time.monotonic()
        logger().warning(
            "Cannot start a thread, so other members receive the requests: increase the limit for processes."
        )
