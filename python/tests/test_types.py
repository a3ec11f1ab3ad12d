"""Values of drawn types arrive equal, with each library and with none, and have a fixed JSON."""

import dataclasses
import enum
import json
import os
import re
import sys
from collections import Counter, OrderedDict, deque
from collections.abc import Iterable, Mapping, Sequence
from contextlib import contextmanager
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from ipaddress import IPv4Address
from pathlib import PurePosixPath
from typing import Annotated, Any, Generic, Literal, NamedTuple, TypedDict, TypeVar, Union
from unittest import mock
from uuid import UUID, uuid4

import msgspec
import numpy as np
import pydantic
import pytest
from hypothesis import HealthCheck, given, reject, settings
from hypothesis import strategies as st

import swim
from swim import libraries

LIBRARIES = [(), ("msgspec",), ("pydantic",), ("msgspec", "pydantic")]
# For more random types and values: SWIM_EXAMPLES=2000 .ci/run python
drawn = settings(
    derandomize=True,
    database=None,
    deadline=None,
    suppress_health_check=list(HealthCheck),
    max_examples=int(os.environ.get("SWIM_EXAMPLES", "100")),
)
T = TypeVar("T")


@contextmanager
def installed(names):
    """Hide the other libraries."""
    libraries._codec.cache_clear()
    with mock.patch.object(libraries, "_installed", lambda name: sys.modules[name] if name in names else None):
        yield
    libraries._codec.cache_clear()


class Colour(enum.Enum):
    RED = "red"
    PAIR = (1, 2)


class Size(enum.IntEnum):
    SMALL = 1


class Rights(enum.Flag):
    READ = 1
    WRITE = 2


@dataclasses.dataclass
class Page(Generic[T]):
    items: list[T]
    first: T | None = None


@dataclasses.dataclass
class Counted:
    count: int = dataclasses.field(init=False, default=0)


def counted(count):
    made = Counted()
    made.count = count
    return made


class Job(pydantic.BaseModel):
    dry_run: bool = pydantic.Field(False, alias="dryRun")


class Strict(pydantic.BaseModel, strict=True, extra="forbid"):
    day: date

    @pydantic.computed_field
    def year(self) -> int:
        return self.day.year


class Either(pydantic.BaseModel):
    when: date | str


class Login(pydantic.BaseModel):
    password: pydantic.SecretStr


@pydantic.dataclasses.dataclass
class Aliased:
    dry_run: bool = pydantic.Field(False, alias="dryRun")


class Renamed(msgspec.Struct, rename="camel"):
    took_so_long: timedelta


# Pairs of a type and a strategy for its values.
zones = st.sampled_from([None, UTC, timezone(timedelta(hours=-3, minutes=-30))])
texts = st.text(max_size=3) | st.sampled_from(["1", "null", "red", "2026-01-07"])
spans = st.timedeltas(timedelta(days=-9), timedelta(days=9))
KEYS = [
    (int, st.integers()),
    (str, texts),
    (bool, st.booleans()),
    (float, st.floats(allow_nan=False, allow_infinity=False)),
    (date, st.dates()),
    (datetime, st.datetimes(timezones=zones)),
    (time, st.times()),
    (UUID, st.uuids()),
    (Decimal, st.decimals(-9, 9, places=2)),
    (Size, st.just(Size.SMALL)),
    (Literal[1, "a"], st.sampled_from([1, "a"])),
    (Annotated[int, "seconds"], st.integers()),
]
PLAIN = [
    *KEYS,
    (type(None), st.none()),
    (bytes, st.binary(max_size=3)),
    (Colour, st.sampled_from(Colour)),
    (Rights, st.just(Rights.READ | Rights.WRITE)),
    (Counted, st.integers().map(counted)),
    # Values that type checkers accept for another type.
    (float, st.integers(-9, 9)),
    (int, st.just(Size.SMALL)),
]
OTHERS = [
    (timedelta, spans),
    (PurePosixPath, st.just(PurePosixPath("/a"))),
    (IPv4Address, st.ip_addresses(v=4)),
    (deque[date], st.lists(st.dates(), max_size=2).map(deque)),
    (OrderedDict[str, UUID], st.dictionaries(texts, st.uuids(), max_size=2).map(OrderedDict)),
    (Job, st.builds(Job, dryRun=st.booleans())),
    (Strict, st.builds(Strict, day=st.dates())),
    (Either, st.builds(Either, when=st.dates() | texts)),
    (Aliased, st.builds(Aliased, dryRun=st.booleans())),
    (Login, st.just(Login(password="a"))),
    (pydantic.SecretStr, st.just(pydantic.SecretStr("a"))),
    (Renamed, st.builds(Renamed, spans)),
]


@st.composite
def composed(draw, inner):
    (one, ones), (other, others), (key, keys) = draw(inner), draw(inner), draw(st.sampled_from(KEYS))
    lists, dicts = st.lists(ones, max_size=2), st.dictionaries(keys, ones, max_size=2)
    match draw(st.integers(0, 12)):
        case 0:
            return list[one], lists
        case 1:
            return Sequence[one], lists
        case 2:
            return tuple[one, ...], lists.map(tuple)
        case 3:
            return tuple[one, other], st.tuples(ones, others)
        case 4:
            return frozenset[key], st.frozensets(keys, max_size=2)
        case 5:
            return draw(st.sampled_from([dict, Mapping]))[key, one], dicts
        case 6:
            return Page[one], st.builds(Page, lists, ones)
        case 7:
            record = NamedTuple("Pair", [("a", one), ("b", other)])  # noqa: UP014
            return record, st.builds(record, ones, others)
        case 8:
            return TypedDict("Fields", {"a": one, "b": other}), st.fixed_dictionaries({"a": ones, "b": others})
        case 9 | 10:
            record = dataclasses.make_dataclass("Record", [("a", one), ("b", other)])
            return record, st.builds(record, ones, others)
    return Union[one, other], ones | others  # noqa: UP007


def typed_values(leaves):
    kinds = st.recursive(st.sampled_from(leaves), composed, max_leaves=6)
    return kinds.flatmap(lambda pair: st.tuples(st.just(pair[0]), pair[1]))


@pytest.mark.parametrize("names", LIBRARIES, ids=str)
def test_a_value_arrives_equal_or_is_refused_by_its_sender(names):
    equal = []

    @drawn
    @given(typed_values(PLAIN + OTHERS))
    def check(pair):
        kind, value = pair
        try:
            topic = swim.Topic("t", kind)
            message = topic.encode(value)
        except TypeError as error:
            assert "cannot be sent" in str(error) or "cannot be distinguished" in str(error)  # noqa: PT017
        except ValueError as error:
            assert "another type" in str(error) or "secret" in str(error)  # noqa: PT017
        else:
            assert topic.decode_question(*message) == value
            equal.append(value)

    with installed(names):
        check()
    print(f"{len(equal)} of {drawn.max_examples} equal")
    assert len(equal) > 30


class Span(NamedTuple):
    days: int
    since: date


PLAIN_JSON = [
    (int, 2**70, 1180591620717411303424),
    (float, 0.5, 0.5),
    (bool, True, True),
    (str, "é", "é"),
    (type(None), None, None),
    (date, date(2026, 1, 7), "2026-01-07"),
    (datetime, datetime(2026, 1, 7, 12, 0, 0, 5), "2026-01-07T12:00:00.000005"),
    (datetime, datetime(2026, 1, 7, tzinfo=timezone(timedelta(hours=-3.5))), "2026-01-07T00:00:00-03:30"),
    (time, time(12, 30), "12:30:00"),
    (UUID, UUID(int=1), "00000000-0000-0000-0000-000000000001"),
    (Decimal, Decimal("0.10"), "0.10"),
    (Size, Size.SMALL, 1),
    (Colour, Colour.RED, "red"),
    (Colour, Colour.PAIR, [1, 2]),
    (Rights, Rights.READ | Rights.WRITE, 3),
    (Literal[1, "a"], "a", "a"),
    (Counted, counted(3), {"count": 3}),
    (Sequence[int], [1], [1]),
    (tuple[int, str], (1, "a"), [1, "a"]),
    (frozenset[int], frozenset({1}), [1]),
    (dict[int, str], {1: "a"}, {"1": "a"}),
    (dict[bool, int], {True: 1}, {"true": 1}),
    (Mapping[date, float], {date(2026, 1, 7): 0.5}, {"2026-01-07": 0.5}),
    (Page[int], Page([1]), {"items": [1], "first": None}),
    (Span, Span(1, date(2026, 1, 7)), [1, "2026-01-07"]),
    (TypedDict("Fields", {"a": int}), {"a": 1}, {"a": 1}),
    (int | date, date(2026, 1, 7), "2026-01-07"),
]
LIBRARY_JSON = [
    (timedelta, timedelta(days=1, seconds=5), "P1DT5S"),
    (PurePosixPath, PurePosixPath("/a"), "/a"),
    (IPv4Address, IPv4Address("10.0.0.1"), "10.0.0.1"),
    (deque[date], deque([date(2026, 1, 7)]), ["2026-01-07"]),
    (OrderedDict[str, int], OrderedDict(a=1), {"a": 1}),
    (Job, Job(dryRun=True), {"dry_run": True}),
    (Strict, Strict(day=date(2026, 1, 7)), {"day": "2026-01-07"}),
    (Aliased, Aliased(dryRun=True), {"dry_run": True}),
    (Renamed, Renamed(timedelta(seconds=5)), {"tookSoLong": "PT5S"}),
]


def assert_json(kind, value, expected):
    topic = swim.Topic("t", kind)
    is_json, body = topic.encode(value)
    assert (is_json, json.loads(body)) == (True, expected)
    assert topic.decode_question(True, json.dumps(expected).encode()) == value


@pytest.mark.parametrize("names", LIBRARIES, ids=str)
@pytest.mark.parametrize(("kind", "value", "expected"), PLAIN_JSON)
def test_a_plain_value_has_the_same_json_with_each_library(names, kind, value, expected):
    with installed(names):
        assert_json(kind, value, expected)


@pytest.mark.parametrize(("kind", "value", "expected"), LIBRARY_JSON)
def test_a_value_that_needs_a_library_has_a_fixed_json(kind, value, expected):
    assert_json(kind, value, expected)


@dataclasses.dataclass
class Order:
    id: int | str
    price: float


@dataclasses.dataclass
class Urgent(Order):
    pass


@pytest.mark.parametrize("order", [Order(1, 3), Order(Size.SMALL, 3.0), Urgent("a", 3.0)])
@pytest.mark.parametrize("kind", [Order, Order | Counted])
def test_a_value_beside_a_union_may_have_a_compatible_type(kind, order):
    topic = swim.Topic("t", kind)
    assert topic.decode_question(*topic.encode(order)) == Order(order.id, 3.0)


@dataclasses.dataclass
class Seeded:
    seed: dataclasses.InitVar[int]


class Crossed(pydantic.BaseModel):
    id: int = pydantic.Field(alias="_id")
    user: int = pydantic.Field(alias="id")


@pytest.mark.parametrize("kind", [dict[tuple[int, int], str], Seeded])
def test_a_type_that_has_no_value_that_arrives_is_refused_with_the_reason(kind):
    with pytest.raises(TypeError, match=r"cannot be sent: .*(keys|__init__)"):
        swim.Topic("t", kind)


def model_of(kind, value, **config):
    model = pydantic.create_model("Model", __config__=config, field=kind)
    return model, model(field=value)


class Early(pydantic.BaseModel):
    login: "Late"


class Late(Login, Job):
    pass


@pytest.mark.parametrize(
    ("kind", "value", "reason"),
    [
        (Login, Login(password="a"), "value.password .* secret"),
        (Early, Early(login={"password": "a"}), "value.login.password .* secret"),
        (list[pydantic.SecretBytes], [pydantic.SecretBytes(b"a")], r"value\[0\] .* secret"),
        (dict[str, Any], {"a": pydantic.SecretStr("a")}, r"value\['a'\] would be masked"),
        (*model_of(pydantic.SecretStr, "a", defer_build=True), "secret"),
        (Crossed, Crossed(_id=1, id=2), "value.user would arrive as 1"),
        (*model_of(Any, float("inf")), "value.field is inf"),
        (*model_of(re.Pattern, re.compile("a", re.IGNORECASE)), "value.field would arrive as"),
        (*model_of(list[bytes], [b"a"], ser_json_bytes="base64"), "would arrive as"),
        (*model_of(bytes, b"z", val_json_bytes="hex"), "the receiver would refuse it"),
        (*model_of(timedelta, timedelta(1), ser_json_temporal="milliseconds"), "would arrive as"),
        (*model_of(dict[tuple[int, int], int], {(1, 2): 3}), "the receiver would refuse it"),
        (Any, {1: "a", "1": "b"}, "would arrive as one"),
        (float, 2**53 + 1, "would arrive as"),
        (datetime, datetime(1900, 1, 1, tzinfo=timezone(timedelta(seconds=20))), "would arrive as"),
        (int, True, "the receiver would refuse it"),
        (list[Order], [Order(True, 1.0)], "the receiver would refuse it"),
        (date, datetime(2026, 1, 7, 12), "the receiver would refuse it"),
        (int, b"1", "the receiver would refuse it"),
        (Iterable[Job], iter([1]), "the receiver would refuse it"),
    ],
)
def test_a_value_that_would_not_arrive_equal_is_refused_with_the_place(kind, value, reason):
    with pytest.raises(ValueError, match=f"cannot be sent as .*{reason}"):
        swim.Topic("t", kind).encode(value)


def arrived(kind, value):
    topic = swim.Topic("t", kind)
    return topic.decode_question(*topic.encode(value))


class Deferred(Job, defer_build=True):
    pass


class Filled(pydantic.BaseModel):
    name: str
    upper: str = pydantic.Field(exclude=True)

    @pydantic.model_validator(mode="before")
    @classmethod
    def fill(cls, fields):
        return fields | {"upper": fields["name"].upper()}


@dataclasses.dataclass
class Derived:
    name: str
    key: object = dataclasses.field(init=False)
    length: int = dataclasses.field(init=False, default=None)

    def __post_init__(self):
        self.key = (self.name, date(2026, 1, 7))


@dataclasses.dataclass
class Titled(Page[date], Generic[T]):
    title: T | None = None


@dataclasses.dataclass
class Nested(Titled[list[T]]):
    pass


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (Deferred, Deferred(dryRun=True)),
        (Filled, Filled(name="a")),
        (Derived, Derived("a")),
        (Titled[UUID], Titled([date(2026, 1, 7)], None, UUID(int=1))),
        (Nested[UUID], Nested([date(2026, 1, 7)], None, [UUID(int=1)])),
        model_of(pydantic.Json[Any], '"1"'),
    ],
)
def test_a_value_that_its_class_restores_arrives(kind, value):
    assert arrived(kind, value) == value


class Hidden(pydantic.BaseModel):
    name: str
    password: pydantic.SecretStr | None = pydantic.Field(None, exclude=True)


@pytest.mark.parametrize(
    ("kind", "value", "converted"),
    [
        (Hidden, Hidden(name="a", password="b"), Hidden(name="a")),
        (Any, {1: (date(2026, 1, 7), Colour.RED, {2})}, {"1": ["2026-01-07", "red", [2]]}),
        (dict[str, Any], {"a": Order(1, 2.0)}, {"a": {"id": 1, "price": 2.0}}),
        (list[Any], [Job(dryRun=True)], [{"dry_run": True}]),
        (Order, {"id": 1, "price": 2.0}, Order(1, 2.0)),
        (Sequence[UUID], (str(UUID(int=1)),), [UUID(int=1)]),
        (Iterable[int], iter([1]), [1]),
        (TypedDict("Fields", {"a": int}), {"a": 1, "b": 2}, {"a": 1}),
    ],
)
def test_the_conversions_of_the_manual_are_not_refused(kind, value, converted):
    assert arrived(kind, value) == converted


class Point:
    def __init__(self, x):
        self.x = x


@pytest.mark.parametrize(
    ("made", "build", "dump", "value"),
    [(np.ndarray, np.array, np.ndarray.tolist, [1, 2]), (Point, Point, lambda point: point.x, 1)],
)
def test_a_field_without_a_usable_equality_is_compared_by_its_content(made, build, dump, value):
    validator = pydantic.BeforeValidator(lambda each: each if isinstance(each, made) else build(each))
    kind = Annotated[made, validator, pydantic.PlainSerializer(lambda each: dump(each))]
    assert dump(arrived(*model_of(kind, value, arbitrary_types_allowed=True)).field) == value


def test_plain_values_are_not_decoded_by_their_sender():
    record = dataclasses.make_dataclass("Record", [("a", dict[str, Any]), ("b", set[date] | None), ("c", Size)])
    topic = swim.Topic("t", tuple[list[record], Order, Page[datetime]])
    value = [record({"a": [1, {"b": None}]}, {date(2026, 1, 7)}, Size.SMALL)], Order("a", 1), Page([datetime.now(UTC)])
    with mock.patch("swim.values.decode", side_effect=AssertionError):
        assert topic.encode(value)[0]


class Patch(pydantic.BaseModel):
    name: str = ""
    id: UUID = pydantic.Field(default_factory=uuid4)
    jobs: dict[int, list[Job]] = {}


async def test_unset_fields_arrive_unset_and_readers_without_types_get_all_fields(member):
    patch = Patch(jobs={1: [Job(), Job(dryRun=False)]})
    kind = tuple[bytes, Patch]
    async with member("alice") as alice:
        alice.serve(swim.Topic("echo", kind, kind), lambda asked: asked)
        _, echoed = await alice.ask(swim.Topic("echo", kind, kind), (b"\n", patch))
    assert echoed == patch
    assert echoed.model_dump(exclude_unset=True) == {"jobs": {1: [{}, {"dry_run": False}]}}
    message = swim.Topic("t", Patch).encode(patch)
    assert json.loads(message[1]) == patch.model_dump(mode="json")
    assert json.loads(swim.Topic("t", Job).encode(Job())[1]) == {"dry_run": False}


def test_a_damaged_list_of_unset_fields_is_an_error():
    topic = swim.Topic("t", Job)
    is_json, body = topic.encode(Job())
    with pytest.raises(ValueError, match="invalid list of unset fields"):
        topic.decode_question(is_json, body[:-41] + b"\n")


def test_a_field_that_prefers_its_own_name_arrives_although_its_alias_names_another():
    class Record(pydantic.BaseModel, populate_by_name=True):
        a: Any = pydantic.Field(validation_alias=pydantic.AliasChoices("a", "b"))
        b: Any

    topic = swim.Topic("t", Record)
    assert topic.decode_question(*topic.encode(Record(a=iter([1, 2]), b=3))).a == [1, 2]


def test_a_field_that_keeps_the_raw_input_of_another_arrives_unchecked():
    record = pydantic.create_model("Record", raw=(Any, pydantic.Field(validation_alias="ids")), ids=(list[int], ...))
    topic = swim.Topic("t", record, checked=False)
    assert topic.decode_question(*topic.encode(record(ids=(1, 2)))).raw == [1, 2]


def test_fields_that_are_written_and_read_under_each_others_name_arrive_with_their_conversions():
    class Swapped(pydantic.BaseModel, serialize_by_alias=True):
        a: Any = pydantic.Field(alias="b")
        b: Any = pydantic.Field(alias="a")

    topic = swim.Topic("t", Swapped)
    received = topic.decode_question(*topic.encode(Swapped(b=date(2026, 1, 7), a=(1, b"x"))))
    assert (received.a, received.b) == ("2026-01-07", [1, "x"])


# Without those that ask for a change, which `test_own_code.py` has.
CONFIGS = {
    "alias_generator": [str.upper],
    "defer_build": [True],
    "extra": ["allow", "forbid"],
    "frozen": [True],
    "populate_by_name": [True],
    "revalidate_instances": ["always"],
    "ser_json_bytes": ["base64", "hex"],
    "ser_json_inf_nan": ["constants", "strings"],
    "ser_json_temporal": ["seconds", "milliseconds"],
    "ser_json_timedelta": ["float"],
    "serialize_by_alias": [True],
    "strict": [True],
    "val_json_bytes": ["base64", "hex"],
    "val_temporal_unit": ["seconds", "milliseconds"],
    "validate_default": [True],
    "allow_inf_nan": [False],
    "arbitrary_types_allowed": [True],
    "cache_strings": [False],
    "from_attributes": [True],
    "polymorphic_serialization": [True],
    "str_max_length": [4],
    "str_min_length": [1],
    "url_preserve_empty_path": [True],
    "validate_assignment": [True],
    "validate_by_name": [True],
}
FIELD_OPTIONS = [
    pydantic.Field(),
    *(pydantic.Field(**{option: name}) for option in ("alias", "validation_alias") for name in ("b", "other")),
    pydantic.Field(serialization_alias="b"),
    pydantic.Field(validation_alias=pydantic.AliasPath("b", 0)),
    pydantic.Field(validation_alias=pydantic.AliasChoices("other", "b")),
    *(pydantic.Field(**{option: True}) for option in ("frozen", "validate_default")),
    pydantic.Field(alias="other", alias_priority=1),
    pydantic.SerializeAsAny(),
    pydantic.SkipValidation(),
]
STRUCT_OPTIONS = {
    **{name: [True] for name in ("array_like", "forbid_unknown_fields", "frozen", "kw_only", "omit_defaults", "tag")},
    **{name: [True] for name in ("dict", "order", "repr_omit_defaults", "weakref")},
    "tag_field": ["kind"],
    "rename": ["upper", "pascal", {"a": "b", "b": "a"}],
}
floats = st.floats(allow_nan=False)
FIELDS = [
    *KEYS,
    (float, floats),
    (bytes, st.binary(max_size=3)),
    (timedelta, spans),
    (Any, floats | texts | st.lists(floats | st.none(), max_size=2)),
    (list[int | str], st.lists(st.integers() | texts, max_size=2)),
    (dict[int, float], st.dictionaries(st.integers(), floats, max_size=2)),
]
MODEL_FIELDS = [
    *FIELDS,
    (date | str, st.dates() | texts),
    (re.Pattern, st.builds(re.compile, st.just("a"), st.sampled_from([0, re.IGNORECASE]))),
    (pydantic.SecretStr, st.builds(pydantic.SecretStr, texts)),
    (pydantic.AnyUrl, st.sampled_from(["http://a.example", "http://a.example/b?c"]).map(pydantic.AnyUrl)),
    (list[Job], st.lists(st.builds(Job) | st.builds(Job, dryRun=st.booleans()), max_size=2)),
]


def options(choices):
    pairs = [(name, each) for name, values in choices.items() for each in values]
    return st.lists(st.sampled_from(pairs), max_size=3).map(dict)


@st.composite
def models(draw):
    (one, ones), (other, others) = draw(st.sampled_from(MODEL_FIELDS)), draw(st.sampled_from(MODEL_FIELDS))
    fields = {"a": (Annotated[one, draw(st.sampled_from(FIELD_OPTIONS))], draw(ones)), "b": (other, draw(others))}
    model = pydantic.create_model("Model", __config__=draw(options(CONFIGS)), **fields)
    given = draw(st.fixed_dictionaries({}, optional={"a": ones, "b": others}))
    field = model.model_fields["a"]
    # With different read and write aliases, a field arrives "as its default", which is equal but unset.
    has_two_names = model.model_config.get("serialize_by_alias") and field.serialization_alias != field.validation_alias
    if has_two_names and "a" in given and given["a"] == field.default:
        reject()
    try:
        return model, model.model_validate(given, by_alias=False, by_name=True)
    except pydantic.ValidationError:
        reject()


@st.composite
def structs(draw):
    (one, ones), (other, others) = draw(st.sampled_from(FIELDS)), draw(st.sampled_from(FIELDS))
    struct = msgspec.defstruct("Struct", [("a", one), ("b", other | None, None)], **draw(options(STRUCT_OPTIONS)))
    return struct, struct(a=draw(ones), b=draw(others | st.none()))


def is_restored_by_its_library(value):
    try:
        if isinstance(value, msgspec.Struct):
            return msgspec.json.decode(msgspec.json.encode(value), type=type(value)) == value
        text = json.dumps(value.model_dump(mode="json"), allow_nan=False)
        return value.model_validate(json.loads(text), by_name=True) == value
    except ValueError:
        return False


@pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")
@pytest.mark.parametrize("pairs", [models(), structs()], ids=["pydantic", "msgspec"])
def test_with_any_options_of_its_library_a_value_arrives_equal_or_is_refused(pairs):
    outcomes = Counter()

    @drawn
    @given(pairs)
    def check(pair):
        kind, value = pair
        topic = swim.Topic("t", kind)
        try:
            message = topic.encode(value)
        except ValueError as error:
            is_misread = "`Any`" in str(error)
            # Secrets and misread `Any` fields are refused even if their alias would restore them from an equal field.
            assert "SecretStr" in repr(value) or is_misread or not is_restored_by_its_library(value)
            outcomes["refused"] += 1
            return
        received = topic.decode_question(*message)
        assert received == value
        if isinstance(value, pydantic.BaseModel):
            assert received.model_fields_set <= value.model_fields_set
            assert received.model_dump(exclude_unset=True) == value.model_dump(exclude_unset=True)
        outcomes["equal"] += 1

    check()
    print(outcomes)
    assert outcomes["equal"] > outcomes.total() / 3


class Revealed(Login):
    @pydantic.field_serializer("password")
    def reveal(self, password):
        return password.get_secret_value()


def test_a_secret_is_sent_if_its_model_reveals_it():
    topic = swim.Topic("t", Revealed)
    assert topic.decode_question(*topic.encode(Revealed(password="a"))) == Revealed(password="a")


def test_a_model_keeps_the_names_of_its_fields_in_json():
    assert json.loads(swim.Topic("t", Job).encode(Job(dryRun=True))[1]) == {"dry_run": True}


def test_no_library_is_imported_before_a_type_needs_it(run_python):
    assert run_python("import swim, sys; print({'msgspec', 'pydantic'} & set(sys.modules))") == "set()\n"


@pytest.mark.parametrize(
    ("kind", "config"),
    [
        (bytes, {"ser_json_bytes": "hex", "val_json_bytes": "hex"}),
        (
            Annotated[bytes, pydantic.BeforeValidator(lambda each: bytes.fromhex(each) if type(each) is str else each)],
            {"ser_json_bytes": "hex"},
        ),
    ],
)
def test_a_model_that_decodes_its_bytes_is_sent(kind, config):
    model = pydantic.create_model("Model", __config__=config, field=kind)
    topic = swim.Topic("t", model)
    assert topic.decode_question(*topic.encode(model(field=b"\xff"))).field == b"\xff"


def test_keys_of_bytes_need_msgspec():
    topic = swim.Topic("t", dict[bytes, int])
    assert topic.decode_question(*topic.encode({b"\xff": 1})) == {b"\xff": 1}
    with installed(["pydantic"]), pytest.raises(TypeError, match="keys"):
        swim.Topic("t", dict[bytes, int])
