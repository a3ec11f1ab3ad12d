"""Job queues on a bad day. The laws that need a clock are in the simulated tests of `swim-talk`."""

import asyncio
import threading
from contextlib import AsyncExitStack
from functools import partial

import pytest

import swim
import swim.testing


async def test_a_worker_that_keeps_failing_gets_less_than_its_share_and_is_named_once(member, caplog):
    def broken(_):
        raise swim.Refused("no database")

    async with AsyncExitStack() as stack:
        caller = await stack.enter_async_context(member("caller"))
        for name in "bad", "one", "two", "three":
            worker = await stack.enter_async_context(member(name, caller))
            worker.serve("job", broken if name == "bad" else abs, at_once=1)
        await caller.serving("job", 4, timeout=100)
        calls = refused = 0
        while calls < 200 or refused < 8:
            results = await asyncio.gather(
                *(caller.ask("job", 1, timeout=100) for _ in range(20)), return_exceptions=True
            )
            calls, refused = calls + 20, refused + sum(isinstance(result, swim.Refused) for result in results)
    # Before the others have connected, nothing shows that the requests are good.
    assert refused <= 20 + calls / 4
    assert caplog.text.count('the member "bad" has failed') == 1
    assert "no database" in caplog.text


async def test_json_and_bytes_share_the_handlers_of_a_service(member):
    release, begun = threading.Event(), asyncio.Queue()
    loop = asyncio.get_running_loop()

    def work(value):
        loop.call_soon_threadsafe(begun.put_nowait, value)
        release.wait(100)

    async with member("alice") as alice, member("bob", alice) as bob:
        bob.serve("job", work, at_once=1)
        await alice.serving("job", timeout=100)
        first = asyncio.create_task(alice.ask("job", "text", timeout=100))
        assert await begun.get() == "text"
        second = asyncio.create_task(alice.ask("job", b"bytes", timeout=100))
        while "swim_calls_waiting 1\n" not in alice.metrics() or 'returned"} 0' in bob.metrics():
            await asyncio.sleep(0.01)
        assert "swim_handlers_running 1\n" in bob.metrics()
        release.set()
        await asyncio.gather(first, second)
        assert await begun.get() == b"bytes"


async def test_a_call_can_wait_for_its_first_worker_and_still_runs_at_most_once():
    begun = asyncio.Queue()

    async def work(name, _):
        begun.put_nowait(name)
        await asyncio.Event().wait()

    async with swim.testing.Network() as network:
        caller, *workers = await network.start("caller", "one", "two")
        call = asyncio.create_task(caller.ask("job", timeout=100, wait_for_handler=100))
        with pytest.raises(swim.Unanswered, match="no member serves"):
            await caller.ask("job", timeout=100)
        for worker in workers:
            worker.serve("job", partial(work, worker.name))
        await network.crash(await begun.get())
        with pytest.raises(swim.Unanswered) as lost:
            await call
        assert lost.value.may_have_run
        assert begun.empty()


async def test_a_call_without_a_bound_on_crashes_outlasts_three():
    begun, may_end = asyncio.Queue(), asyncio.Event()

    async def work(name, _):
        begun.put_nowait(name)
        await may_end.wait()
        return name

    async with swim.testing.Network() as network:
        caller, *workers = await network.start("caller", "one", "two", "three", "four")
        for worker in workers:
            worker.serve("job", partial(work, worker.name))
        with pytest.raises(ValueError, match="None for no bound"):
            await caller.ask("job", max_crashes=0)
        call = asyncio.create_task(caller.ask("job", timeout=100, keep_trying=True, max_crashes=None))
        async with asyncio.timeout(100):
            for _ in range(3):
                await network.crash(await begun.get())
            last = await begun.get()
        may_end.set()
        assert await call == last


async def test_calls_that_ignore_failures_keep_going_to_a_free_member_that_refuses_them():
    begun = asyncio.Event()

    async def hang(_):
        begun.set()
        await asyncio.Event().wait()

    async def refuse(_):
        raise KeyError

    async with swim.testing.Network() as network:
        caller, busy, free = await network.start("caller", "busy", "free")
        busy.serve("job", hang, at_once=1)
        long = asyncio.create_task(caller.ask("job", timeout=300, wait_for_handler=100))
        await asyncio.wait_for(begun.wait(), 100)
        free.serve("job", refuse)
        for _ in range(20):
            with pytest.raises(swim.Refused):
                await caller.ask("job", timeout=30, ignore_failures=True, keep_order=True)
        long.cancel()


async def test_a_call_that_protects_long_jobs_is_answered_like_any_other(member):
    async with member("alice") as alice, member("bob", alice) as bob:
        bob.serve("job", abs, at_once=1)
        await alice.serving("job", timeout=100)
        calls = [alice.ask("job", -number, timeout=100, protect_long_jobs=True) for number in range(20)]
        assert await asyncio.gather(*calls) == list(range(20))
