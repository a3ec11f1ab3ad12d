"""Calls the handlers of services."""

import asyncio
import inspect
import logging
import time
from collections.abc import Awaitable, Callable, Coroutine
from concurrent.futures import Future
from contextlib import aclosing, closing, suppress
from contextvars import ContextVar, copy_context
from functools import partial
from threading import Thread
from typing import TYPE_CHECKING, Any, NamedTuple

from swim._swim import Request, Source
from swim.faults import Refused
from swim.streams import Unfit
from swim.topics import Topic
from swim.values import REFERENCE, clean

if TYPE_CHECKING:
    from swim.bulk import Bulk

Handler = Callable[[Any], Any]

_log = logging.getLogger("swim")


class Caller(NamedTuple):
    """The member that sent a request."""

    name: str | None
    """Name of the member, or `None` if it is no longer known."""
    is_proven: bool
    """Whether the name was authenticated with the member's identity."""


_caller = ContextVar[Caller]("swim.caller")


def caller() -> Caller:
    """Return the caller, in a handler and in the functions that it calls.

    >>> async def greet(_):
    ...     return f"hello, {caller().name}"
    """
    try:
        return _caller.get()
    except LookupError:
        raise RuntimeError("call this function only in a handler") from None


async def serve(topic: Topic[Any, Any], requests: Source, handler: Handler, at_once: int, bulk: "Bulk") -> None:
    """Call a handler for each request, until the member ends."""
    is_async = _is_async(handler) or _is_async(getattr(handler, "__call__", None))  # noqa: B004
    call = _in_event_loop(handler) if is_async else _in_threads(handler, at_once)
    unfit = Unfit()
    working = set[asyncio.Task[None]]()  # an event loop has only weak references to its tasks
    try:
        while (asked := await requests.next()) is not None:
            name, is_proven, is_json, body, request = asked
            task = asyncio.create_task(
                _answer(topic, call, Caller(name, is_proven), is_json, body, request, bulk, unfit)
            )
            working.add(task)
            task.add_done_callback(working.discard)
            request.cancels(task)
    finally:
        requests.close()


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
_Call = Callable[[Any, _Send], Awaitable[Any]]
_SENT = object()


def _in_event_loop(handler: Handler) -> _Call:
    async def call(value: Any, send: _Send) -> Any:
        answer = handler(value)
        if not inspect.isasyncgen(answer):
            return await answer
        async with aclosing(answer) as answers:
            async for each in answers:
                await send(each)
        return _SENT

    return call


def _in_threads(handler: Handler, at_once: int) -> _Call:
    """Call a function that is not `async` in a daemon thread. It may block, and the program can exit meanwhile."""
    loop, free = asyncio.get_running_loop(), asyncio.Semaphore(at_once)

    def answer(value: Any, send: _Send) -> Any:
        answer = handler(value)
        if not inspect.isgenerator(answer):
            return answer
        with closing(answer) as answers:
            for each in answers:
                asyncio.run_coroutine_threadsafe(send(each), loop).result()
        return _SENT

    def run(value: Any, send: _Send, returned: Future[tuple[Any, BaseException | None]]) -> None:
        # Futures do not accept `StopIteration`, so errors are passed as values.
        try:
            returned.set_result((answer(value, send), None))
        except BaseException as error:
            returned.set_result((None, error))
        with suppress(RuntimeError):  # the event loop was closed
            loop.call_soon_threadsafe(free.release)

    async def call(value: Any, send: _Send) -> Any:
        await free.acquire()
        returned = Future[tuple[Any, BaseException | None]]()
        returned.set_running_or_notify_cancel()  # so that it is not cancelled with the task
        args = (run, value, send, returned)
        try:
            Thread(target=copy_context().run, args=args, name="swim-handler", daemon=True).start()
        except RuntimeError as limit:  # the system cannot start another thread
            free.release()
            raise NoThread from limit
        answer, error = await asyncio.wrap_future(returned)
        if error is not None:
            raise error
        return await answer if inspect.isawaitable(answer) else answer

    return call


class NoThread(Exception):
    """No thread could be started for the handler."""


async def _answer(
    topic: Topic[Any, Any],
    call: _Call,
    asks: Caller,
    is_json: bool,
    body: bytes,
    request: Request,
    bulk: "Bulk",
    unfit: Unfit,
) -> None:
    _caller.set(asks)
    json_body = body if is_json else None

    async def send(answer: Any) -> None:
        if not await request.send(bulk.answer(*topic.encode_answer(answer), json_body)):
            raise asyncio.CancelledError

    try:
        try:
            is_kept = is_json and body.startswith(REFERENCE)
            value = topic.decode_question(*(await bulk.fetch(body) if is_kept else (is_json, body)))
        except Exception as error:  # of any kind, because programs can have their own `read`
            unfit.note(asks.name, topic.name, topic, error)
            raise Refused(f"{type(error).__name__}: {error}") from error
        answer = await call(value, send)
        if answer is _SENT:
            await request.end()
        else:
            request.answer(bulk.answer(*topic.encode_answer(answer), json_body))
    except Refused as refused:
        context = [(clean(key), clean(value)) for key, value in refused.context.items()]
        request.refuse(clean(str(refused)), context)
    except NoThread:
        _warn_of_threads()
        request.decline("it cannot start a thread")
    except (asyncio.CancelledError, GeneratorExit, KeyboardInterrupt):
        request.refuse("the handler was cancelled", [])
        raise
    except BaseException as error:  # also `SystemExit`, which `argparse` raises for invalid arguments
        _log.exception("The handler of %r failed.", topic.name)
        request.refuse(clean(f"{type(error).__name__}: {error}"), [])


_warned = float("-inf")


def _warn_of_threads() -> None:
    """Log a warning, at most once a minute."""
    global _warned
    if time.monotonic() - _warned > 60:
        _warned = time.monotonic()
        _log.warning("Cannot start a thread, so other members receive the requests: increase the limit for processes.")
