"""A value that an earlier release delivered as meant still arrives, and no value arrives changed by a library.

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
from typing import Annotated, Any

import msgspec
import pydantic
import pytest
from typing_extensions import TypedDict

import swim

pytestmark = pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")

DAY = date(2026, 1, 7)
REFUSED, UNREADABLE = "refused by the sender", "refused by the receiver"


def outcome(kind, value, sender=swim.Topic, receiver=None):
    """Return the `repr` of the value that arrives, which shows its classes and equates NaNs, or who refuses it."""
    try:
        message = sender("t", kind).encode(value)
    except Exception as error:
        if sender is swim.Topic and not isinstance(error, ValueError):
            raise
        return REFUSED
    try:
        return repr((receiver or sender)("t", kind).decode_question(*message))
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


FIELDS = [
    (int, [4, 2**70]),
    (float, [0.5, math.inf]),
    (float | None, [0.5, None, math.nan]),
    (str, ["", "null"]),
    (bytes, [b"", b"abcd", b"\xff"]),
    (Decimal, [Decimal("0.10")]),
    (timedelta, [timedelta(1)]),
    (date | str, [DAY, "today", "2026-01-07"]),
    (Start | Stop, [Start(id=7), Stop(id=7)]),
    (list[int] | tuple[int, ...], [[1], (1,)]),
    (re.Pattern, [re.compile("a"), re.compile("a", re.IGNORECASE)]),
    (dict[Level, int], [{Level.LOW: 1, Level.HIGH: 2}]),
    (dict[int | str, int], [{"a": 1}, {1: 1}, {1: 1, "1": 2}]),
    (Any, ["a", [None, 1], [None, math.inf], {True: 1, "true": 2}, {Level.LOW: 1, "low": 2}]),
]
CONFIGS = [
    {"extra": "forbid"},
    {"extra": "allow"},
    {"populate_by_name": True},
    {"serialize_by_alias": True},
    {"str_strip_whitespace": True},
    {"ser_json_bytes": "base64"},
    {"val_json_bytes": "base64"},
    {"ser_json_inf_nan": "strings" if hasattr(pydantic, "FailFast") else "constants"},  # both are from 2.8
    {"ser_json_temporal": "milliseconds"},
]
OPTIONS = [{}, {}, {}, {"alias": "other"}, {"serialization_alias": "other"}]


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


def draw_model(rng, kind, value, meant):
    if rng.random() < 0.2:
        kind = Annotated[kind, pydantic.AfterValidator(same)]
    kind, value, meant = draw_container(rng, kind, value, meant)
    code = rng.sample([*CHECKS, *CHANGES], rng.randrange(3))
    config = {name: each for options in rng.sample(CONFIGS, rng.randrange(4)) for name, each in options.items()}
    model = model_with(kind, code, config, **rng.choice(OPTIONS))
    changes = {"price": 1.2 if "round" in code else 1.25, "count": int("raise count" in code)}
    return model, filled(model, value), filled(model, meant, **changes)


def draw(rng):
    """Return a type, a value, and the value that its program means to arrive."""
    if rng.random() < 0.1:
        fields = [("limit", float, rng.choice([0.5, math.inf])), ("note", str | None, "")]
        options = {name: rng.random() < 0.5 for name in ("omit_defaults", "array_like", "tag")}
        struct = msgspec.defstruct("Struct", fields, rename=rng.choice([None, "upper"]), **options)
        value = struct(rng.choice([0.5, math.inf]), rng.choice([None, ""]))
        return draw_container(rng, struct, value, value)
    kind, samples = rng.choice(FIELDS)
    value = rng.choice(samples)
    drawn = kind, value, value
    for _ in range(rng.choice([0, 1, 1, 1, 2])):
        drawn = draw_model(rng, *drawn)
    return draw_container(rng, *drawn)


def test_no_drawn_value_fares_worse_than_with_an_earlier_release(releases):
    first = int(os.environ.get("TEST_SEED", "0"))
    outcomes, failures = Counter(), []
    for seed in range(first, first + 4 * int(os.environ.get("SWIM_EXAMPLES", "100"))):
        kind, value, meant = draw(random.Random(seed))
        now = outcome(kind, value)
        for version in ("0.6.0", "0.7.0", "0.8.0", "0.9.0"):
            release = releases[version]
            before = outcome(kind, value, release)
            if before == repr(meant):
                mixed = outcome(kind, value, release, swim.Topic), outcome(kind, value, swim.Topic, release)
                is_worse = {now, *mixed} != {before}
                outcomes[version, "delivered"] += 1
            else:
                is_worse = now not in (repr(meant), REFUSED, UNREADABLE, before)
                outcomes[version, "not delivered"] += 1
            if is_worse:
                failures.append(f"TEST_SEED={seed}: {value!r} is {now}; with {version} {before}")
    assert not failures, "\n".join(failures)
    assert len(outcomes) == 8
    assert min(outcomes.values()) > outcomes.total() / 30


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
