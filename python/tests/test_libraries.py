"""No value arrives changed by a library, and a value that the libraries preserve is not refused.

These tests run with all supported versions of pydantic and msgspec. An old pydantic ignores the options that it lacks.
"""

import dataclasses
import enum
import math
import os
import random
import re
from collections import Counter
from datetime import date, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any, NamedTuple

import msgspec
import pydantic
import pytest
from typing_extensions import TypedDict

import swim

pytestmark = pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")

DAY = date(2026, 1, 7)
REFUSED, UNREADABLE = "refused by the sender", "refused by the receiver"


def outcome(kind, value):
    """Return the `repr` of the value that arrives, which shows its classes and equates NaNs, or who refuses it."""
    topic = swim.Topic("t", kind)
    try:
        message = topic.encode(value)
    except ValueError:
        return REFUSED
    try:
        return repr(topic.decode_question(*message))
    except ValueError:
        return UNREADABLE


class Start(pydantic.BaseModel):
    id: int


class Stop(pydantic.BaseModel):
    id: int


class Level(enum.Enum):
    LOW = "low"
    HIGH = "high"

    def __str__(self):
        return "level"


def same(value):
    return value


def rounded(value):
    return round(value, 1)


def counted(model):
    model.count += 1
    return model


CHECKS = {
    "model after": lambda: pydantic.model_validator(mode="after")(lambda self: self),
    "model before": lambda: pydantic.model_validator(mode="before")(lambda cls, fields: fields),
    "field after": lambda: pydantic.field_validator("field")(lambda cls, value: value),
    "fields before": lambda: pydantic.field_validator("*", mode="before")(lambda cls, value: value),
}
"""Code that changes nothing."""
CHANGES = {
    "round": lambda: pydantic.field_serializer("price")(lambda self, value: rounded(value)),
    "raise count": lambda: pydantic.model_validator(mode="after")(lambda self: counted(self)),
}


def model_with(kind, code=(), config=None, **options):
    hints = {"field": kind, "price": float, "count": int, "note": str | None}
    defaults = {"field": pydantic.Field(None, **options), "price": 1.25, "count": 0, "note": None}
    methods = {name: (CHECKS | CHANGES)[name]() for name in code}
    body = {"__annotations__": hints, "__module__": __name__, "model_config": config or {}}
    return type("Model", (pydantic.BaseModel,), body | defaults | methods)


def filled(model, value, **others):
    return model.model_construct().model_copy(update={"field": value, **others})


def checked_record(kind):
    return dataclasses.make_dataclass("Record", [("inner", kind)], namespace={"__post_init__": same})


class Choices(NamedTuple):
    """The parts of a random value."""

    fields: list[tuple[Any, list[Any]]]
    floats: list[float]
    configs: list[dict[str, Any]]
    options: list[dict[str, str]]


LOSSLESS = Choices(
    fields=[
        (int, [4, 2**70]),
        (float, [0.5]),
        (float | None, [0.5, None]),
        (str, ["", "null"]),
        (bytes, [b"", b"abcd"]),
        (Decimal, [Decimal("0.10")]),
        (timedelta, [timedelta(1)]),
        (date | str, ["today"]),
        (Start | Stop, [Start(id=7)]),
        (list[int] | tuple[int, ...], [[1]]),
        (re.Pattern, [re.compile("a")]),
        (dict[Level, int], [{Level.LOW: 1, Level.HIGH: 2}]),
        (dict[int | str, int], [{"a": 1}]),
        (Any, ["a", [None, 1]]),
    ],
    floats=[0.5],
    configs=[
        {"extra": "forbid"},
        {"extra": "allow"},
        {"populate_by_name": True},
        {"str_strip_whitespace": True},
        {"ser_json_inf_nan": "strings" if hasattr(pydantic, "FailFast") else "constants"},  # both are from 2.8
    ],
    options=[{}, {}, {}, {"serialization_alias": "other"}],
)
ALL = Choices(
    fields=[
        *LOSSLESS.fields,
        (float, [math.inf]),
        (float | None, [math.nan]),
        (bytes, [b"\xff"]),
        (date | str, [DAY, "2026-01-07"]),
        (Start | Stop, [Stop(id=7)]),
        (list[int] | tuple[int, ...], [(1,)]),
        (re.Pattern, [re.compile("a", re.IGNORECASE)]),
        (dict[int | str, int], [{1: 1}, {1: 1, "1": 2}]),
        (Any, [[None, math.inf], {True: 1, "true": 2}, {Level.LOW: 1, "low": 2}]),
    ],
    floats=[*LOSSLESS.floats, math.inf],
    configs=[
        *LOSSLESS.configs,
        {"serialize_by_alias": True},
        {"ser_json_bytes": "base64"},
        {"val_json_bytes": "base64"},
        {"ser_json_temporal": "milliseconds"},
    ],
    options=[*LOSSLESS.options, {"alias": "other"}],
)


def draw_container(rng, kind, value, meant):
    match rng.randrange(6):
        case 0:
            return list[kind], [value], [meant]
        case 1:
            return dict[str, kind], {"key": value}, {"key": meant}
        case 2:
            record = checked_record(kind)
            return record, record(value), record(meant)
    return kind, value, meant


def draw_model(rng, choices, kind, value, meant):
    if rng.random() < 0.2:
        kind = Annotated[kind, pydantic.AfterValidator(same)]
    kind, value, meant = draw_container(rng, kind, value, meant)
    code = rng.sample([*CHECKS, *CHANGES], rng.randrange(3))
    configs = rng.sample(choices.configs, rng.randrange(4))
    config = {name: each for options in configs for name, each in options.items()}
    model = model_with(kind, code, config, **rng.choice(choices.options))
    changes = {"price": 1.2 if "round" in code else 1.25, "count": int("raise count" in code)}
    return model, filled(model, value), filled(model, meant, **changes)


def draw(rng, choices):
    """Return a type, a value, and the value that its program means to arrive."""
    if rng.random() < 0.1:
        fields = [("limit", float, rng.choice(choices.floats)), ("note", str | None, "")]
        options = {name: rng.random() < 0.5 for name in ("omit_defaults", "array_like", "tag")}
        struct = msgspec.defstruct("Struct", fields, rename=rng.choice([None, "upper"]), **options)
        value = struct(rng.choice(choices.floats), rng.choice([None, ""]))
        return draw_container(rng, struct, value, value)
    kind, samples = rng.choice(choices.fields)
    value = rng.choice(samples)
    drawn = kind, value, value
    for _ in range(rng.choice([0, 1, 1, 1, 2])):
        drawn = draw_model(rng, choices, *drawn)
    return draw_container(rng, *drawn)


def seeds():
    first = int(os.environ.get("TEST_SEED", "0"))
    return range(first, first + 4 * int(os.environ.get("SWIM_EXAMPLES", "100")))


def test_a_random_value_arrives_as_meant_or_is_refused():
    outcomes = Counter()
    for seed in seeds():
        kind, value, meant = draw(random.Random(seed), ALL)
        arrived = outcome(kind, value)
        assert arrived in (repr(meant), REFUSED, UNREADABLE), f"TEST_SEED={seed}"
        outcomes["delivered" if arrived == repr(meant) else arrived] += 1
    assert outcomes["delivered"] > outcomes.total() / 3
    assert outcomes[REFUSED] > outcomes.total() / 10


def test_a_random_value_that_no_library_changes_arrives_as_meant():
    for seed in seeds():
        kind, value, meant = draw(random.Random(seed), LOSSLESS)
        assert outcome(kind, value) == repr(meant), f"TEST_SEED={seed}"


@pytest.mark.parametrize("code", [*CHECKS, None])
@pytest.mark.parametrize("config", [{}, {"serialize_by_alias": True}])
def test_a_field_with_an_alias_arrives(code, config):
    model = model_with(int, [code] if code else [], config | {"populate_by_name": True}, alias="other")
    assert outcome(model, filled(model, 4)) == repr(filled(model, 4))


@pytest.mark.parametrize(
    "model",
    [
        model_with(int, config={"extra": "forbid"}),
        model_with(int, config={"populate_by_name": True}, alias="other"),
        model_with(int | Start),
    ],
)
def test_an_ordinary_model_is_sent_with_each_version_of_pydantic(model):
    assert outcome(model, model(field=4)) == repr(model(field=4))


def test_a_secret_in_a_computed_field_is_refused_with_each_version_of_pydantic():
    class Login(pydantic.BaseModel):
        @pydantic.computed_field
        def token(self) -> pydantic.SecretStr:
            return pydantic.SecretStr("a")

    assert outcome(Any, Login()) == REFUSED


@pytest.mark.parametrize("code", [*CHECKS, *CHANGES, None])
@pytest.mark.parametrize(
    ("kind", "value", "config", "options"),
    [
        (list[Start | Stop], [Stop(id=7)], {}, {}),
        (int, 4, {"serialize_by_alias": True}, {"serialization_alias": "out", "validation_alias": "in"}),
        (int, 4, {}, {"alias": "count"}),
        (bytes, b"abc", {"ser_json_bytes": "base64"}, {}),
    ],
)
def test_own_code_does_not_excuse_the_change_of_a_library(code, kind, value, config, options):
    model = model_with(kind, [code] if code else [], config | {"str_strip_whitespace": not code}, **options)
    with pytest.raises(ValueError, match=r"value\.field.* would"):
        swim.Topic("t", model).encode(filled(model, value))


def test_the_code_of_a_record_does_not_excuse_its_replacement_by_a_default():
    record = checked_record(int)
    model = model_with(record, [], {"serialize_by_alias": True}, serialization_alias="out", validation_alias="in")
    assert outcome(model, filled(model, record(4))) == REFUSED


def test_an_alias_in_a_pydantic_dataclass_loses_no_field():
    @pydantic.dataclasses.dataclass
    class Job:
        dry_run: bool = pydantic.Field(False, alias="dryRun")

    @pydantic.dataclasses.dataclass(config={"populate_by_name": True})
    class Tagged:
        tags: list[str] = pydantic.Field(default_factory=list, alias="Tags")

        def __post_init__(self):
            self.tags = [*self.tags, "seen"]

    assert outcome(Job, Job(dryRun=True)) in (REFUSED, repr(Job(dryRun=True)))
    assert outcome(Tagged, Tagged(Tags=["a"])) == repr(Tagged(Tags=["a", "seen"]))


Rounded = Annotated[float, pydantic.PlainSerializer(rounded)]
Upper = Annotated[str, pydantic.AfterValidator(lambda text: text.upper())]


class Prices(TypedDict):
    net: Rounded


@dataclasses.dataclass
class Cost:
    net: float

    @pydantic.field_serializer("net")
    def shorten(self, value):
        return rounded(value)


def written_by(kind, function, **options):
    return Annotated[kind, pydantic.PlainSerializer(lambda value: function(value), **options)]


@pytest.mark.parametrize(
    ("kind", "value", "meant"),
    [
        (Rounded, 1.25, 1.2),
        (list[Rounded | None], [1.25, None], [1.2, None]),
        (Prices, {"net": 1.25}, {"net": 1.2}),
        (Cost, Cost(1.25), Cost(1.2)),
        (dict[Upper, Upper], {"a": "b"}, {"A": "B"}),
        (list[str], [" a "], ["a"]),
        (written_by(str | Path, str), Path("a"), "a"),
        (written_by(str | Path, str, when_used="json"), Path("a"), "a"),
        (written_by(bytes, bytes.hex), b"a", b"61"),
        (written_by(list[Start | Stop], lambda _: []), [Stop(id=7)], []),
        (Annotated[bytes, pydantic.BeforeValidator(lambda _: b"hidden")], b"a", b"hidden"),
        (Annotated[Start | int, pydantic.AfterValidator(lambda start: start.id)], Start(id=7), 7),
    ],
)
def test_a_change_by_own_code_is_obeyed(kind, value, meant):
    model = model_with(kind, ["round"], {"ser_json_bytes": "base64", "str_strip_whitespace": True})
    assert outcome(model, filled(model, value)) == repr(filled(model, meant, price=1.2))


class Limit(msgspec.Struct, omit_defaults=True, rename="upper"):
    note: str | None
    most: float = math.inf


class LimitedStart(Start):
    most: float = math.inf


def test_an_infinity_that_the_type_omits_is_no_loss():
    assert outcome(Limit, Limit(None)) == repr(Limit(None))
    model = model_with(Start | date)
    assert outcome(model, model(field=LimitedStart(id=7))) == repr(model(field=Start(id=7)))


def test_an_infinity_that_is_written_is_refused():
    assert outcome(Limit, Limit(None, -math.inf)) == REFUSED
    model = model_with(Any, ["field after"], {"serialize_by_alias": True}, alias="other")
    for value in (math.inf, {math.inf}, {Level.LOW: math.inf}, {"a b": None, "a-b": math.inf}):
        assert outcome(model, filled(model, value)) == REFUSED
        assert outcome(Any, filled(model, value)) == REFUSED


def test_keys_that_only_print_alike_arrive_with_their_unset_fields():
    model = model_with(int | None)
    topic = swim.Topic("t", dict[Level, model])
    value = {Level.LOW: model(field=1), Level.HIGH: model(count=2)}
    arrived = topic.decode_question(*topic.encode(value))
    assert arrived == value
    assert [each.model_fields_set for each in arrived.values()] == [{"field"}, {"count"}]


@pytest.mark.parametrize("keys", [(1, "1"), (True, "true"), (None, "null"), (Level.LOW, "low"), (DAY, "2026-01-07")])
def test_keys_that_are_written_alike_are_refused(keys):
    with pytest.raises(ValueError, match="two keys of value would arrive as one"):
        swim.Topic("t", Any).encode(dict.fromkeys(keys, 1))
