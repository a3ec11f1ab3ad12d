"""The deadline and the trace of a request, and the member that an error names."""

import asyncio
import pickle
import random

import pytest

import swim
import swim.blocking
import swim.testing

SEED = 1


def describe(_):
    return [swim.request().trace, swim.request().time_left()]


async def test_a_nested_call_inherits_deadline_and_trace_exactly_if_it_is_within_its_request():
    print("seed", SEED)
    chance = random.Random(SEED)

    def draw_trace():
        return chance.choice([None, "-".join(["00", *(chance.randbytes(count).hex() for count in (16, 8, 1))])])

    def options(inner):
        timeout, trace, is_within = inner
        return {"timeout": timeout, "trace": trace, "within": swim.request() if is_within else None}

    async with swim.testing.Network() as network:
        alice, bob, carol = await network.start("alice", "bob", "carol")
        blocking = swim.blocking.Cluster(bob)

        async def ask(inner):
            return await bob.ask("describe", **options(inner))

        relays = {
            "async": ask,
            "blocking": lambda inner: blocking.ask("describe", keep_trying=True, **options(inner)),
            "submit": lambda inner: blocking.submit("describe", owner="key", **options(inner)).result(),
            "many": lambda inner: blocking.ask_many("describe", **options(inner)).next().value,
        }
        carol.serve("describe", describe)
        await bob.serving("describe")
        for topic, relay in relays.items():
            bob.serve(topic, relay)
            await alice.serving(topic)
            for _ in range(20):
                outer, inner = chance.sample(range(200, 3600, 200), 2)
                outer_trace, inner_trace, is_within = draw_trace(), draw_trace(), chance.random() < 0.7
                trace, left = await alice.ask(topic, [inner, inner_trace, is_within], timeout=outer, trace=outer_trace)
                assert trace == ((inner_trace or outer_trace) if is_within else inner_trace)
                assert 0 <= (min(outer, inner) if is_within else inner) - left < 100


async def test_a_call_within_a_request_whose_time_is_over_is_not_sent(member):
    async with member("alice") as alice, member("bob", alice) as bob:
        bob.serve("describe", describe)
        await alice.serving("describe")
        over = swim.Request(swim.Caller("carol", False), None, -1)
        assert over.time_left() == 0
        with pytest.raises(swim.Expired) as expired:
            await alice.ask("describe", within=over)
        assert not expired.value.may_have_run


async def test_the_handler_of_a_message_can_call_within_it(member):
    async with member("alice") as alice:
        described = asyncio.Queue()

        async def relay(_):
            described.put_nowait(await alice.ask("describe", timeout=100, within=swim.request()))

        alice.serve("describe", describe)
        alice.serve("relay", relay)
        alice.tell("relay", to="alice")
        trace, left = await described.get()
        assert trace is None
        assert left > 0


async def test_a_wrong_trace_or_request_is_refused_with_the_right_form(member):
    async with member("alice") as alice:
        with pytest.raises(ValueError, match="invalid traceparent: expected one like 00-"):
            await alice.ask("topic", trace="4bf92f35")
        with pytest.raises(TypeError, match="use `timeout` for a number of seconds"):
            alice.ask_many("topic", within=3)
        with pytest.raises(RuntimeError, match="only in a handler"):
            swim.request()


async def test_an_error_names_the_member_that_was_called_and_keeps_its_text(member):
    async def refuse(_):
        raise swim.Refused("unknown", member="of a club")

    async with member("alice") as alice, member("bob", alice) as bob:
        bob.serve("refuse", refuse)
        bob.serve("hang", asyncio.sleep)
        await alice.serving("refuse")
        await alice.serving("hang")
        with pytest.raises(swim.Refused, match=r"^unknown$") as refused:
            await alice.ask("refuse", timeout=100)
        assert (refused.value.member, refused.value.context) == ("bob", {"member": "of a club"})
        with pytest.raises(swim.TimedOut) as late:
            await alice.ask("hang", 100, timeout=0.3)
        assert pickle.loads(pickle.dumps(late.value)).member == "bob"
        for topic in ("refuse", "hang"):
            assert [answer.error.member async for answer in alice.ask_many(topic, 100, timeout=0.3)] == ["bob"]
        with pytest.raises(swim.Unanswered) as unserved:
            await alice.ask("unserved", wait_for_handler=0)
        assert unserved.value.member is None
