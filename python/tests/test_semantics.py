"""Rules that applications rely on: the errors of timeouts, which messages run a handler, and their order."""

import asyncio
import socket

import pytest

import swim


async def hang(_):
    await asyncio.Event().wait()


async def errors_of_calls_to_a_hung_service(member):
    """Return the exceptions of more calls than the service handles at a time."""
    async with member("alice") as alice, member("bob", alice) as bob:
        alice.serve("hangs", hang, at_once=1)
        alice.serve("echo", lambda value: value)
        await bob.serving("hangs", timeout=100)
        await bob.ask("echo", keep_trying=True, timeout=100)  # opens the connection
        return await asyncio.gather(*(bob.ask("hangs", timeout=0.5) for _ in range(20)), return_exceptions=True)


async def test_a_call_to_a_hung_service_times_out(member):
    for error in await errors_of_calls_to_a_hung_service(member):
        assert isinstance(error, swim.TimedOut), repr(error)
        assert isinstance(error, TimeoutError)


async def test_a_call_that_no_member_had_time_for_is_also_unanswered_and_safe_to_repeat(member):
    unbegun = [error for error in await errors_of_calls_to_a_hung_service(member) if not error.may_have_run]
    assert unbegun
    assert all(isinstance(error, swim.Unanswered) for error in unbegun)


async def test_a_handler_that_publishes_on_its_own_topic_runs_once(member):
    async with member("shop") as shop, member("audit", shop) as audit:
        booked = []

        async def book(order):
            booked.append(order)
            if order != "last":
                await shop.publish("orders/book", "booked")

        shop.serve("orders/book", book)
        records = audit.subscribe("orders/")
        await audit.serving("orders/book", timeout=100)
        await shop.reading("orders/book", 2, timeout=100)
        await audit.ask("orders/book", "tea", timeout=100)
        assert (await anext(records)).value == "booked"
        await shop.ask("orders/book", "last", timeout=100)
        assert booked == ["tea", "last"]


async def test_a_published_message_runs_a_handler_on_request_and_is_logged_otherwise(member, caplog):
    async with member("alice") as alice, member("bob", alice) as bob:
        plain, eager = asyncio.Queue(), asyncio.Queue()
        alice.serve("plain", plain.put, at_once=1)
        alice.serve("eager", eager.put, at_once=1, published=True)
        for topic in "plain", "eager":
            await bob.reading(topic, timeout=100)
            await bob.publish(topic, "published")
            await bob.publish(topic, "again")
            bob.tell(topic, "told", to="alice")
        assert [await eager.get() for _ in range(3)] == ["published", "again", "told"]
        assert await plain.get() == "told"
    assert caplog.text.count("published messages do not run the handler") == 1
    assert '"plain"' in caplog.text


async def test_json_does_not_overtake_bytes_in_one_subscription(member):
    async with member("alice") as alice, member("bob", alice) as bob:
        jobs = alice.subscribe("job/")
        await bob.reading("job/part", timeout=100)
        for _ in range(5):
            await bob.publish("job/part", bytes(1_000_000))
            await bob.publish("job/done", {"parts": 1})
            assert [(await anext(jobs)).topic for _ in range(2)] == ["job/part", "job/done"]


@pytest.fixture
def late_seed():
    """Return an address at which a member can start later. No other test can take it meanwhile."""
    with socket.socket() as reserved:
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{reserved.getsockname()[1]}"


async def test_the_wait_for_key_values_outlasts_a_late_seed(member, late_seed):
    async with member("bob", join=late_seed) as bob:
        ready = asyncio.create_task(bob.stores_ready(timeout=100))
        await asyncio.sleep(4.5)  # longer than a member waits for its seeds
        async with member("alice", bind=late_seed):
            await ready


async def test_the_wait_for_key_values_without_a_seed_raises_a_timeout_that_is_also_unanswered(member, late_seed):
    async with member("bob", join=late_seed) as bob:
        with pytest.raises(TimeoutError) as raised:
            await bob.stores_ready(timeout=0.1)
        assert isinstance(raised.value, swim.Unanswered)


async def test_an_idempotent_call_returns_its_response_or_raises_a_call_error(member):
    async with member("alice") as alice, member("bob") as other:
        alice.serve("echo", lambda value: value)
        assert await alice.ask("echo", 1, idempotent=True) == 1
        with pytest.raises(swim.CallError):
            await other.ask("echo", 1, timeout=0.1, idempotent=True)
