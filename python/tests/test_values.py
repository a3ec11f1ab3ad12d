"""Requests, responses and messages can have values of any type and length."""

import asyncio
import dataclasses
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from enum import Enum, IntEnum
from typing import Annotated, Any, Literal, NamedTuple, TypedDict
from uuid import UUID

import msgspec
import pydantic
import pytest

import swim
from swim import typed


@pytest.mark.parametrize("question", [5, b"abc", {"a": [b"\xff", 1]}, [], None])
@pytest.mark.parametrize("answer", [7, b"", b"\xff\0", {"a": b"1", "b": [b"2", {"\0000": 0}, "\0000"]}, [b"x"] * 3])
async def test_a_question_and_its_answer_may_be_of_different_kinds(member, question, answer):
    async with member("alice") as alice:
        alice.serve("ask", lambda asked: [asked == question, answer] if answer == [] else answer)
        alice.serve("is-same", lambda asked: asked == question)
        assert await alice.ask("ask", question) == answer
        assert await alice.ask("is-same", question) is True
        if not isinstance(question, bytes):
            assert [each.value async for each in alice.ask_many("ask", question)] == [answer]


LONG = 17 << 20


@pytest.mark.parametrize(
    "value", [b"\1" * LONG, "x" * LONG, {"head": 1, "body": b"\1" * LONG}, [b"\1" * (5 << 20)] * 4]
)
async def test_a_value_that_is_longer_than_16_mib_arrives(member, value):
    async with member("alice") as alice, member("bob", alice) as bob:
        alice.serve("echo", lambda asked: asked)
        assert await bob.ask("echo", value, timeout=100) == value
        inbox = alice.subscribe("long")
        await bob.reading("long", timeout=100)
        await bob.publish("long", value)
        assert (await anext(inbox)).value == value
        bob.tell("long", value, to="alice")
        assert (await anext(inbox)).value == value


async def test_several_callers_receive_long_answers_at_once(member):
    async with member("alice") as alice, member("bob", alice) as bob:
        alice.serve("long", lambda number: bytes([number]) * (6 << 20))
        answers = await asyncio.gather(*(bob.ask("long", number, timeout=100) for number in range(8)))
        assert [(answer[0], len(answer)) for answer in answers] == [(number, 6 << 20) for number in range(8)]


class Colour(Enum):
    RED = "red"


class Size(IntEnum):
    SMALL = 1


@dataclasses.dataclass
class Event:
    kind: str
    value: int = 0


@dataclasses.dataclass
class Tile:
    pixels: bytes
    at: dict[int, str]


@dataclasses.dataclass
class Circle:
    radius: float


@dataclasses.dataclass
class Ring:
    radius: float
    width: float = 1.0


@dataclasses.dataclass
class Disc:
    radius: float


class Point(NamedTuple):
    x: int
    y: float = 0.0


class Options(TypedDict, total=False):
    colour: Colour
    since: date


class Model(pydantic.BaseModel):
    price: Decimal


class Struct(msgspec.Struct):
    at: datetime


NOON = datetime(2026, 1, 7, 12, tzinfo=UTC)
VALUES: list[tuple[Any, Any]] = [
    (Event("open", 1), Event),
    (Tile(b"\xff", {1: "a"}), Tile),
    ({1: "a"}, dict[int, str]),
    ({date(2026, 1, 7): 1}, dict[date, int]),
    ({Size.SMALL: 1}, dict[Size, int]),
    ({Colour.RED: None}, dict[Colour, None]),
    ({True: 1}, dict[bool, int]),
    ({UUID(int=1): [b"1"]}, dict[UUID, list[bytes]]),
    (date(2026, 1, 7), datetime | date),
    (NOON, date | datetime),
    (NOON, datetime),
    (1, float | int),
    (1.5, int | float),
    ("x", UUID | str),
    (UUID(int=1), str | UUID),
    (Circle(1.0), Ring | Circle),
    (Ring(1.0), Circle | Ring),
    ([Circle(1.0), None], list[Circle | Ring | None]),
    ("a", Literal["a", "b"]),
    (Colour.RED, Literal[Colour.RED]),
    (Size.SMALL, Size),
    (3, Annotated[int, "seconds"]),
    (Point(1, 2.5), Point),
    ({"colour": Colour.RED, "since": date(2026, 1, 7)}, Options),
    ([Model(price=Decimal("0.10"))], list[Model]),
    (Struct(NOON), Struct),
    (timedelta(seconds=90), timedelta),
    (frozenset({1}), frozenset[int]),
    (2**70, int),
    (b"\xff", bytes),
    (b"\xff", bytes | None),
]


@pytest.fixture(params=["msgspec", "alone"])
def library(request, monkeypatch):
    """Convert with the library, and without it."""
    if request.param == "alone":
        monkeypatch.setattr(typed, "_is_fast", lambda _: False)


@pytest.mark.usefixtures("library")
async def test_a_value_of_a_type_arrives_as_the_same_value(member):
    async with member("alice") as alice:
        for number, (value, kind) in enumerate(VALUES):
            topic = swim.Topic(f"echo-{number}", kind, kind)
            service = alice.serve(topic, lambda asked: asked)
            answer = await alice.ask(topic, value)
            assert answer == value
            assert type(answer) is type(value)
            service.cancel()
            await asyncio.wait([service])


@pytest.mark.parametrize("kind", [Circle | Disc, type(asyncio), list[asyncio.Event], dict[str, Circle | Disc]])
def test_a_type_whose_values_cannot_arrive_is_refused_when_the_topic_is_made(kind):
    with pytest.raises(TypeError, match=r"cannot be distinguished|cannot be sent"):
        swim.Topic("t", kind, int)


async def test_a_value_that_would_arrive_as_another_one_of_its_types_is_refused(member):
    day = swim.Topic("day", date | str)
    async with member("alice") as alice:
        with pytest.raises(ValueError, match="would be decoded as another type"):
            await alice.publish(day, "2026-01-07")
        assert await alice.publish(day, "today") == 0


async def test_a_message_that_does_not_fit_is_logged_once_for_its_sender_and_topic(member, caplog):
    async with member("alice") as alice, member("bob", alice) as bob:
        prices = alice.subscribe(swim.Topic("price", int))
        await bob.reading("price", timeout=100)
        for value in ("a", {"b": 1}, b"c", 4):
            await bob.publish("price", value)
        assert await anext(prices) == (4, "bob", 3)
        await alice.publish("price", "d")
        await alice.publish("price", 5)
        assert (await anext(prices)).missed == 1
    logged = [record.getMessage() for record in caplog.records if "do not fit" in record.getMessage()]
    assert len(logged) == 2
    assert logged[0].startswith("'bob' sends values to 'price' that do not fit swim.Topic('price', int, None): ")


async def test_a_message_that_does_not_fit_wakes_a_reader_of_losses(member):
    async with member("alice") as alice:
        prices = alice.subscribe(swim.Topic("price/", int), losses=True)
        await alice.publish("price/tea", "a")
        loss = await anext(prices)
        assert isinstance(loss, swim.Missed)
        assert loss == (1, "alice", "price/tea")
        await alice.publish("price/tea", 4)
        assert await anext(prices) == (4, "alice", 0)
        assert prices.missed == 1


async def test_a_damaged_or_deeply_nested_value_ends_neither_the_service_nor_the_reader(member, caplog):
    damaged = [
        b"\xffswim\x01",
        b"\xffswim\x01\0\0\0\x05[1,2]",
        b"\xffswim\x02{",
        b"\xff",
        b"{",
        b"[" * 100_000,
        b'"\xff"',
    ]
    damaged += [
        b'"\xff"',
        b'\xffswim\x01\xff\xff\xff\xff["a",1]',
        b"\xffswim\x02" + b'["nobody", 1]',
        b'\xffswim\x02["bob", 9]',
    ]
    async with member("alice") as alice, member("bob", alice) as bob:
        alice.serve("echo", lambda value: value)
        inbox = alice.subscribe("box")
        await bob.reading("box", timeout=100)
        for body in damaged:
            with pytest.raises(swim.Refused):
                await bob._messages.ask("echo", True, body, None, None, 100, False, False, None)
            await bob._messages.publish("box", True, body)
        assert await bob.ask("echo", 1) == 1
        await bob.publish("box", 2)
        assert await anext(inbox) == (2, "bob", len(damaged))


async def test_an_error_whose_text_cannot_travel_reaches_its_caller(member):
    def fail(_):
        raise swim.Refused("half \ud800", path="\udcff")

    def break_down(_):
        raise ValueError("half \ud800")

    async with member("alice") as alice:
        alice.serve("fail", fail)
        alice.serve("break", break_down)
        with pytest.raises(swim.Refused, match=r"half \?") as refused:
            await alice.ask("fail", timeout=100)
        assert refused.value.context == {"path": "?"}
        with pytest.raises(swim.Refused, match=r"ValueError: half \?"):
            await alice.ask("break", timeout=100)


async def test_a_subscriber_of_many_topics_knows_the_topic_of_each_message(member):
    async with member("alice") as alice, member("bob", alice) as bob:
        rooms, one = alice.subscribe("room/"), alice.subscribe("room/1")
        await bob.reading("room/1", 1, timeout=100)
        await bob.publish("room/1", "a")
        await bob.publish("room/2/chat", b"b")
        bob.tell("room/3", "c", to="alice")
        alice.broadcast("room/4", "d")
        received = [await anext(rooms) for _ in range(4)]
        assert {(m.topic, m.value) for m in received} == {
            ("room/1", "a"), ("room/2/chat", b"b"), ("room/3", "c"), ("room/4", "d"),
        }  # fmt: skip
        assert (await anext(one)).topic == "room/1"
