"""The member under test in a cell of `test_bindings.py`: `python subject.py BINDING ROW CASE KEY [SEED]`.

Its first line is its address. It prints a line for each step that the test waits for, and its warnings.
"""

import asyncio
import inspect
import logging
import os
import signal
import sys
import threading
import time
from contextlib import contextmanager, nullcontext, suppress

import swim
import swim.blocking

BINDING, ROW, CASE, KEY, *SEEDS = sys.argv[1:]
PATIENCE = 60
MESSAGES = [bytes([number]) * 200_000 for number in range(10)]
END = "the end of the stream"


def say(line):
    os.write(1, f"{line}\n".encode())


def start(name="subject", join=SEEDS, **options):
    module = swim if BINDING == "asyncio" else swim.blocking
    return module.member("tests", name, key=KEY, bind="127.0.0.1:0", join=join, preset="local", **options)


# Endings. ROW is the way to end, and CASE is the load.

ENDING_OPTIONS = {
    # On a loaded machine, the handler may need more than the default second.
    "handler": {"leave_within": PATIENCE},
    "lock": {"lock_voters": "observer", "lock_lease": 5},
}.get(CASE, {})
is_ending = threading.Event()


def send(cluster):
    if CASE in ("messages", "late-seed", "busy-peer"):
        for message in MESSAGES:
            cluster.tell("data", message, to="observer")
    is_ending.set()
    say("ending")


async def load(cluster):
    async def work(_):
        say("started")
        while not is_ending.is_set():
            await asyncio.sleep(0.01)
        await asyncio.sleep(0.2)
        return "done"

    async def rows(_):
        yield "row"
        await asyncio.Event().wait()

    async def hold():
        with suppress(swim.LockLost):  # at the leave
            async with cluster.lock("job"):
                is_held.set()
                await asyncio.Event().wait()

    global holder
    say(cluster.address)
    match CASE:
        case "messages":
            await cluster.reading("data", timeout=PATIENCE)
        case "handler":
            cluster.serve("work", work)
        case "stream":
            cluster.serve("rows", rows)
        case "lock":
            is_held = asyncio.Event()
            holder = asyncio.create_task(hold())
            await is_held.wait()
    if CASE != "late-seed":
        say("ready")
        await asyncio.to_thread(input)
    send(cluster)


async def end_with_asyncio():
    async def run():
        async with start(**ENDING_OPTIONS) as cluster:
            await load(cluster)
            is_loaded.set()
            if ROW == "panic":
                raise RuntimeError("a bug")
            if ROW == "sigterm":
                signal.raise_signal(signal.SIGTERM)
            if ROW != "drop":
                await asyncio.Event().wait()

    global member
    is_loaded = asyncio.Event()
    match ROW:
        case "leave":
            member = await start(**ENDING_OPTIONS)
            await load(member)
            await member.leave()
            os._exit(0)
        case "drop":
            await run()
            os._exit(0)
        case "main":
            member = await start(**ENDING_OPTIONS)
            await load(member)
        case "cancel":
            task = asyncio.create_task(run())
            await is_loaded.wait()
            task.cancel()
        case _:
            await run()


@contextmanager
def load_blocking(cluster):
    def work(_):
        say("started")
        is_ending.wait()
        time.sleep(0.2)
        return "done"

    def rows(_):
        yield "row"
        threading.Event().wait()

    say(cluster.address)
    match CASE:
        case "messages":
            cluster.reading("data", timeout=PATIENCE)
        case "handler":
            cluster.serve("work", work)
        case "stream":
            cluster.serve("rows", rows)
    with cluster.lock("job") if CASE == "lock" else nullcontext():
        if CASE != "late-seed":
            say("ready")
            input()
        send(cluster)
        yield


def end_blocking():
    cluster = start(**ENDING_OPTIONS)
    with cluster if ROW == "drop" else nullcontext(), load_blocking(cluster):
        match ROW:
            case "leave":
                cluster.leave()
                os._exit(0)
            case "cancel":
                raise KeyboardInterrupt
            case "sigterm":
                signal.raise_signal(signal.SIGTERM)
                time.sleep(PATIENCE)
            case "panic":
                raise RuntimeError("a bug")
    if ROW == "drop":
        os._exit(0)


# The other cases are written once, and use the blocking functions from threads.


async def call(function, *arguments, **options):
    if BINDING == "blocking":
        return await asyncio.to_thread(function, *arguments, **options)
    result = function(*arguments, **options)
    return await result if inspect.isawaitable(result) else result


# Histories. ROW is what the program does besides sending, before it exits without a block or a completed leave.


class SendsAtExit(logging.Handler):
    """`logging` registers its `atexit` function before swim does, so that function runs later."""

    def __init__(self, cluster):
        super().__init__()
        self.cluster = cluster

    def flush(self):
        try:
            send(self.cluster)
        except swim.Unanswered:
            say("refused")


async def run_history():
    cluster = await call(start)
    if ROW == "loss":
        # It is accepted because the seed is still paused. The next flush reports it as lost.
        cluster.tell("data", b"", to="nobody")
    say(cluster.address)
    await call(cluster.joined, 3, timeout=PATIENCE)
    await call(cluster.reading, "data", timeout=PATIENCE)
    match ROW:
        case "helper":
            helper = await call(start, "helper", [])
            await call(helper.leave)
        case "invalid-leave":
            with suppress(ValueError):
                await call(cluster.leave, -1)
    say("ready")
    await asyncio.to_thread(input)
    if ROW not in ("loss", "atexit"):
        send(cluster)
    if ROW in ("abandoned-leave", "unfinished-leave"):
        leave = asyncio.create_task(cluster.leave(10 * PATIENCE))
        await asyncio.sleep(0)
        if ROW == "abandoned-leave":
            leave.cancel()
            await asyncio.wait([leave])
    return cluster


def end_after_history():
    async def start_earlier():
        return await start("earlier", [])

    global earlier, member
    if ROW == "second-runtime":
        earlier = asyncio.run(start_earlier())
    # Unlike `asyncio.run`, this stops the event loop without waiting for its other tasks.
    run = asyncio.new_event_loop().run_until_complete if ROW == "unfinished-leave" else asyncio.run
    member = run(run_history())
    if ROW == "loss":
        if BINDING == "blocking":
            with suppress(swim.Unanswered):
                member.flush()
        send(member)
    if ROW == "atexit":
        logging.getLogger("application").addHandler(SendsAtExit(member))


# Stores. ROW changes a key from before a restart, which the new store does not have. CASE confirms the change.


async def run_store():
    earlier = await call(start)
    say(earlier.address)
    earlier.store()["key"] = "earlier"
    assert await call(earlier.leave, PATIENCE)
    cluster = await call(start)
    store = cluster.store()
    match ROW:
        case "set":
            store["key"] = "later"
        case "update":
            store.update(key="later")
        case "write":
            store.write(remove="key")
        case "pop":
            store.pop("key", None)
        case "clear":
            store.clear()
    if CASE == "flush":
        await call(cluster.flush, timeout=PATIENCE)
    else:
        assert await call(cluster.leave, PATIENCE)
    os._exit(0)


# Services. ROW is the kind of handler. The request selects what it does.


def serve(cluster, version):
    blocking = cluster if BINDING == "blocking" else swim.blocking.Cluster(cluster)

    def function(request):
        say("started")
        if request == "nested-error":
            blocking.ask("unserved", wait_for_handler=0)
        if request == "panic":
            raise RuntimeError("a bug")
        if request == "cancellation":
            input()
            say("finished")
        return version

    async def async_function(request):
        say("started")
        if request == "nested-error" and BINDING == "blocking":
            await asyncio.wrap_future(cluster.submit("unserved", wait_for_handler=0))
        elif request == "nested-error":
            await cluster.ask("unserved", wait_for_handler=0)
        if request == "panic":
            raise RuntimeError("a bug")
        if request == "cancellation":
            try:
                await asyncio.Event().wait()
            finally:
                say("cancelled")
        return version

    def generator(request):
        if request == "cancellation":
            say("started")
            try:
                while True:
                    time.sleep(0.05)
                    yield "row"
            finally:
                say("cancelled")
        if request == "panic":
            yield "row"
        yield function(request)

    async def async_generator(request):
        if request == "panic":
            yield "row"
        yield await async_function(request)

    class Service:
        async def job(self, request):
            return await async_function(request)

    if ROW == "methods":
        tasks = cluster.serve_methods("test", Service())
        return tasks and tasks[0]
    handlers = {"function": function, "async-function": async_function}
    handlers |= {"generator": generator, "async-generator": async_generator}
    return cluster.serve("test/job", handlers[ROW])


async def run_service():
    cluster = await call(start)
    serve(cluster, 1)
    say(cluster.address)
    if CASE == "nested-error":  # a second member, at which the request must not run again
        serve(await call(start, "spare"), 1)
    if CASE == "second-serve":
        await asyncio.to_thread(input)
        second = serve(cluster, 2)
        say("replaced" if second else "replaced for good")
        await asyncio.to_thread(input)
        second.cancel()
    await asyncio.Event().wait()


# Streams. ROW is the method that returns one.


async def read(stream):
    if BINDING == "blocking":
        return await asyncio.to_thread(next, stream, END)
    return await anext(stream, END)


async def read_all(stream):
    if BINDING == "blocking":
        return await asyncio.to_thread(list, stream)
    return [item async for item in stream]


def open_stream(cluster):
    """Return a stream, a function that causes an item with a text, and one that returns the text of an item."""

    def set_register(text):
        cluster["key"] = text

    def set_state(text):
        cluster.set_state("key", text)

    match ROW:
        case "subscribe":
            stream = cluster.subscribe("key", wait=False)
            return stream, lambda text: cluster.tell("key", text, to="subject"), lambda it: it.value
        case "events":
            return cluster.events(), set_register, lambda it: it.value
        case "watch":
            return cluster.watch(), set_register, lambda it: it[0].registers.get("key")
        case "watch_store":
            store = cluster.store()
            return (
                cluster.watch_store(),
                lambda it: store.set("key", it),
                lambda it: it.changes.get("key", b"").decode(),
            )
        case "watch_state":
            return cluster.watch_state("key"), set_state, lambda it: it
        case "watch_states":
            return cluster.watch_states(), set_state, lambda it: it[1]


async def read_until(stream, text_of, text):
    """Return the items up to the one with a text."""
    items = [await read(stream)]
    while text_of(items[-1]) != text:
        items.append(await read(stream))
    return items


async def start_two_readers(stream):
    """Check that the second reader gets an error, and return the first one."""
    readers = [asyncio.create_task(read(stream)) for _ in range(2)]
    [second], [first] = await asyncio.wait(readers, return_when=asyncio.FIRST_COMPLETED)
    assert isinstance(second.exception(), RuntimeError), second
    return first


async def check_stream(cluster):
    stream, write, text_of = open_stream(cluster)
    write("first")
    await read_until(stream, text_of, "first")
    if CASE == "two-waiters":
        reader = await start_two_readers(stream)
        write("second")
        assert text_of(await reader) == "second"
    elif CASE == "end":
        reader = asyncio.create_task(read_all(stream))
        write("last")
        await call(cluster.leave)
        items = await reader
        assert items[-1] == [] if ROW == "watch" else "last" in map(text_of, items), items
        assert await read(stream) == END
    elif ROW == "subscribe":
        for number in range(10_100):
            write(number)
        message = await read(stream)
        assert message.value == message.missed == stream.missed >= 100, message
    elif ROW == "events":
        for number in range(4200):
            write(str(number))
            await asyncio.sleep(0)
        await call(cluster.leave)
        kinds = [event.kind for event in await read_all(stream)]
        assert kinds[-1] == "lagged", kinds[-3:]
    else:
        for number in range(10):
            write(str(number))
        assert len(await read_until(stream, text_of, "9")) < 10


async def check_responses(cluster):
    """The observer serves `rows`, which are 100 kB each."""
    await call(cluster.serving, "rows", timeout=PATIENCE)
    if CASE == "two-waiters":
        may_respond = threading.Event()
        cluster.serve("wait", lambda _: may_respond.wait())
        reader = await start_two_readers(cluster.ask_many("wait", timeout=PATIENCE))
        may_respond.set()
        assert await reader == ("subject", True, None)
    elif CASE == "end":
        complete, closed, cut = (cluster.ask_many("rows", count, timeout=PATIENCE) for count in (3, 1000, 1000))
        assert [answer.error for answer in await read_all(complete)] == [None] * 3
        closed.close()
        assert (await read(cut)).error is None
        await call(cluster.leave)
        error = (await read_all(cut))[-1].error
        assert isinstance(error, swim.Unanswered), error
        assert error.may_have_run
        assert [await read_all(stream) for stream in (complete, closed, cut)] == [[]] * 3
    else:
        answers = await read_all(cluster.ask_many("rows", 1, to=["observer", "mistyped"], timeout=PATIENCE))
        assert [(each.member, type(each.error)) for each in answers] == [
            ("observer", type(None)),
            ("mistyped", swim.Unanswered),
        ]


async def run_stream():
    cluster = await call(start)
    say(cluster.address)
    await (check_responses if ROW == "ask_many" else check_stream)(cluster)
    say("passed")
    await call(cluster.leave)


os.dup2(1, 2)
if CASE in ("nested-error", "panic", "cancellation", "second-serve"):
    asyncio.run(run_service())
elif CASE in ("end", "reports-drops", "two-waiters"):
    asyncio.run(run_stream())
elif CASE in ("flush", "leave"):
    asyncio.run(run_store())
elif CASE == "busy-peer":
    end_after_history()
elif BINDING == "asyncio":
    asyncio.run(end_with_asyncio())
else:
    end_blocking()
