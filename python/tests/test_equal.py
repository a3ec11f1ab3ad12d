"""Types that hide a change from a plain comparison: their values arrive equal, or their sender raises."""

import dataclasses
import enum
from datetime import date
from typing import Annotated, Any, Generic, Never
from unittest import mock

import msgspec
import pydantic
import pytest
from typing_extensions import TypedDict, TypeVar

import swim

DAY = date(2026, 1, 7)


def arrived(kind: Any, value: Any, *, checked: bool = True) -> Any:
    topic = swim.Topic("t", kind, checked=checked)
    return topic.decode_question(*topic.encode(value))


class Colour(enum.StrEnum):
    RED = "1"


@pytest.mark.parametrize(
    "value",
    [{1: "a", "1": "b"}, {-1: "a"}, [({"a": {None: 1}},)], {True: 1}, {1e22: 1}, {1.5e-7: 1}, {1: b"\xff"}],
)
async def test_without_types_a_key_that_is_not_text_is_refused(member, value):
    async with member("alice") as alice:
        alice.serve("value", lambda _: value)
        with pytest.raises(ValueError, match="would arrive as text"):
            await alice.publish("news", value)
        with pytest.raises(swim.Refused, match="would arrive as text"):
            await alice.ask("value", timeout=100)


@pytest.mark.parametrize("value", [{"1": "a", "null": [{"true": 1}]}, {"1": b"\xff"}, {Colour.RED: 1}, '"1":'])
async def test_without_types_a_key_of_text_arrives_whatever_it_looks_like(member, value):
    async with member("alice") as alice:
        alice.serve("echo", lambda asked: asked)
        assert await alice.ask("echo", value, timeout=100) == value


def record(kind: Any, field: Any, **config: Any) -> Any:
    """Return a model whose field `a` has these options, beside a field `b`."""
    return pydantic.create_model("Record", __config__=config, a=(kind, field), b=(kind, ...))


@pytest.mark.parametrize(
    ("kind", "a", "b"), [(Any, 1, 2), (list[Any], [1], [2]), (dict[str, Any], {"day": DAY}, {"day": date.min})]
)
@pytest.mark.parametrize(
    ("field", "config"),
    [
        (pydantic.Field(validation_alias="b"), {}),
        (pydantic.Field(validation_alias="b"), {"defer_build": True}),
        (pydantic.Field(validation_alias=pydantic.AliasChoices("other", "b")), {}),
        (pydantic.Field(validation_alias=pydantic.AliasPath("b", 0)), {}),
        (pydantic.Field(None, serialization_alias="other"), {"serialize_by_alias": True}),
    ],
)
def test_a_field_with_any_that_is_not_read_where_it_is_written_is_refused(kind, a, b, field, config):
    model = record(kind, field, **config)
    value = model.model_construct().model_copy(update={"a": a, "b": b})
    outer = pydantic.create_model("Outer", inner=(list[model], ...))
    for sent_as, sent in ((model, value), (dict[str, model], {"key": value}), (outer, outer(inner=[value]))):
        with pytest.raises(ValueError, match=r"the field 'a' has `Any` in its type.*checked=False"):
            arrived(sent_as, sent)
    assert swim.Topic("t", model, checked=False).encode(value)[0]


@pytest.mark.parametrize(
    ("field", "config"),
    [
        (pydantic.Field(alias="other"), {}),
        (pydantic.Field(alias="other"), {"serialize_by_alias": True}),
        (pydantic.Field(validation_alias=pydantic.AliasChoices("a", "b")), {}),
    ],
)
def test_a_field_with_any_and_an_alias_of_its_own_arrives(field, config):
    model = record(Any, field, **config)
    value = model.model_validate({"a": 1, "b": 2}, by_name=True)
    assert dict(arrived(model, value)) == {"a": 1, "b": 2}


class Scores(TypedDict, extra_items=int):
    name: str


class MoreScores(Scores):
    age: int


class Closed(TypedDict, closed=True):
    name: str


class WithoutMore(TypedDict, extra_items=Never):
    name: str


@pytest.mark.parametrize("kind", [Scores, MoreScores, list[Scores]])
def test_a_typed_dict_with_extra_items_is_refused(kind):
    with pytest.raises(TypeError, match="extra_items"):
        swim.Topic("t", kind)


def test_a_model_keeps_the_extra_items_of_a_typed_dict():
    model = pydantic.create_model("Model", scores=(Scores, ...))
    assert arrived(model, model(scores={"name": "a", "chess": 1})).scores == {"name": "a", "chess": 1}


@pytest.mark.parametrize("kind", [Closed, WithoutMore])
def test_a_closed_typed_dict_arrives(kind):
    assert arrived(kind, {"name": "a"}) == {"name": "a"}


T = TypeVar("T", default=date)
U = TypeVar("U", default=T)
V = TypeVar("V")


@dataclasses.dataclass
class Box(Generic[T]):
    item: T


@dataclasses.dataclass
class Labelled(Box):
    label: str


@dataclasses.dataclass
class Pair(Generic[T, U]):
    first: T
    second: U


@dataclasses.dataclass
class Plain(Generic[V]):
    item: V


class ModelBox(pydantic.BaseModel, Generic[T]):
    item: T


class StructBox(msgspec.Struct, Generic[T]):
    item: T


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (Box, Box(DAY)),
        (list[Box], [Box(DAY)]),
        (list[T], [DAY]),
        (Labelled, Labelled(DAY, "a")),
        (Pair, Pair(DAY, DAY)),
        (Pair[str], Pair("a", "2026-01-07")),
        (ModelBox, ModelBox(item=DAY)),
        (Box[str], Box("2026-01-07")),
        (Plain, Plain("2026-01-07")),
        (StructBox[date], StructBox(DAY)),
    ],
)
def test_a_type_variable_stands_for_its_argument_or_else_its_default(kind, value):
    assert arrived(kind, value) == value


def test_a_struct_whose_library_ignores_the_default_of_a_type_variable_is_refused():
    with pytest.raises(ValueError, match="would arrive as"):
        arrived(StructBox, StructBox(DAY))


class Stripped(pydantic.BaseModel):
    x: str | None = None

    @pydantic.field_validator("x")
    @classmethod
    def strip(cls, text: Any) -> Any:
        return text.strip()


def with_default(kind: Any, default: Any) -> Any:
    return pydantic.create_model("Model", x=(kind, default))


@pytest.mark.parametrize(
    ("model", "valid"),
    [
        (with_default(int, None), 1),
        (with_default(Annotated[str, pydantic.Field(min_length=1)], ""), "a"),
        (with_default(list[int], pydantic.Field(default_factory=list, min_length=1)), [1]),
        (Stripped, "a"),
    ],
)
def test_a_default_that_the_receiver_would_refuse_is_refused_by_the_sender(model, valid):
    with pytest.raises(ValueError, match="the receiver would refuse it"):
        arrived(list[model], [model(x=valid), model()])
    assert arrived(model, model(x=valid)).x == valid


@pytest.mark.parametrize(
    "model", [with_default(int | None, None), with_default(list[int], pydantic.Field(default_factory=list))]
)
def test_a_valid_default_is_not_decoded_by_its_sender(model):
    topic = swim.Topic("t", model)
    with mock.patch("swim.values.decode", side_effect=AssertionError):
        message = topic.encode(model())
    assert topic.decode_question(*message) == model()
