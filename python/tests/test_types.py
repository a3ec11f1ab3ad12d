"""Values of drawn types arrive equal, with each library and with none, and as in earlier releases."""

import dataclasses
import enum
import json
import subprocess
import sys
from collections import OrderedDict, deque
from collections.abc import Mapping, Sequence
from contextlib import contextmanager
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from ipaddress import IPv4Address
from pathlib import Path, PurePosixPath
from types import ModuleType
from typing import Annotated, Generic, Literal, NamedTuple, TypedDict, TypeVar, Union
from unittest import mock
from uuid import UUID

import msgspec
import pydantic
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

import swim
from swim import libraries

RELEASES = {"0.3.0": "e95c3cb8", "0.4.0": "9a035194"}
LIBRARIES = [(), ("msgspec",), ("pydantic",), ("msgspec", "pydantic")]
drawn = settings(derandomize=True, database=None, deadline=None, suppress_health_check=list(HealthCheck))
T = TypeVar("T")


@contextmanager
def installed(names):
    """Hide the other libraries."""
    libraries._codec.cache_clear()
    with mock.patch.object(libraries, "_installed", lambda name: sys.modules[name] if name in names else None):
        yield
    libraries._codec.cache_clear()


def topic_of_release(commit, names):
    """Return the class `Topic` of a release, from its source."""
    hidden = dict.fromkeys({"msgspec", "pydantic"} - set(names))
    with mock.patch.dict(sys.modules, hidden):
        for name in ("values", "typed", "topics"):
            command = ["git", "show", f"{commit}:python/src/swim/{name}.py"]
            shown = subprocess.run(command, cwd=Path(__file__).parent, capture_output=True, text=True, check=False)
            assert shown.returncode == 0 or name == "typed", shown.stderr
            module = sys.modules[f"swim.{name}"] = ModuleType(f"swim.{name}")
            exec(shown.stdout, module.__dict__)
    return module.Topic


def sent(topic, value):
    is_json, body = topic.encode(value)
    return is_json, body.join() if hasattr(body, "parts") else body  # as in 0.4.0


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
    arrived = []

    @drawn
    @given(typed_values(PLAIN + OTHERS))
    def check(pair):
        kind, value = pair
        try:
            topic = swim.Topic("t", kind)
            message = sent(topic, value)
        except TypeError as error:
            assert "cannot be sent" in str(error) or "cannot be distinguished" in str(error)  # noqa: PT017
        except ValueError as error:
            assert "would be decoded as another type" in str(error)  # noqa: PT017
        else:
            assert topic.decode_question(*message) == value
            arrived.append(value)

    with installed(names):
        check()
    assert len(arrived) > 30


@pytest.mark.parametrize("names", [(), ("msgspec", "pydantic")], ids=str)
@pytest.mark.parametrize("release", RELEASES)
def test_a_value_that_arrived_in_a_release_arrives_between_it_and_this_one(release, names):
    old_topic, latest = (topic_of_release(RELEASES[each], names) for each in (release, "0.4.0"))
    compared = []

    @settings(drawn, max_examples=200)
    @given(typed_values(PLAIN + OTHERS if names else PLAIN))
    def check(pair):
        kind, value = pair
        try:
            old = old_topic("t", kind, int)
            message = sent(old, value)
            if old.decode_question(*message) != value:
                return
        except Exception:
            return
        try:
            new = swim.Topic("t", kind)
            ours = sent(new, value)
        except (TypeError, ValueError) as error:
            # Types whose other values arrive changed, and a variant that only 0.3.0 prefers to a later one.
            is_lossy = "secret" in str(error) or "cannot be distinguished" in str(error)
            assert is_lossy or latest("t", kind).decode_question(*message) != value
            return
        assert new.decode_question(*message) == value
        assert old.decode_question(*ours) == value
        compared.append(value)

    with installed(names):
        check()
    assert len(compared) > 50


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
    assert topic.decode_question(*sent(topic, order)) == Order(order.id, 3.0)


@dataclasses.dataclass
class Seeded:
    seed: dataclasses.InitVar[int]


class Crossed(pydantic.BaseModel):
    id: int = pydantic.Field(alias="_id")
    user: int = pydantic.Field(alias="id")


@pytest.mark.parametrize("kind", [Login, list[pydantic.SecretBytes], dict[tuple[int, int], str], Seeded, Crossed])
def test_a_type_whose_values_would_change_is_refused_with_the_reason(kind):
    with pytest.raises(TypeError, match=r"cannot be sent: .*(secret|keys|__init__|alias)"):
        swim.Topic("t", kind)


class Revealed(Login):
    @pydantic.field_serializer("password")
    def reveal(self, password):
        return password.get_secret_value()


def test_a_secret_is_sent_if_its_model_reveals_it():
    topic = swim.Topic("t", Revealed)
    assert topic.decode_question(*sent(topic, Revealed(password="a"))) == Revealed(password="a")


def test_a_model_keeps_the_names_of_its_fields_in_json():
    assert json.loads(sent(swim.Topic("t", Job), Job(dryRun=True))[1]) == {"dry_run": True}


def test_no_library_is_imported_before_a_type_needs_it(run_python):
    assert run_python("import swim, sys; print({'msgspec', 'pydantic'} & set(sys.modules))") == "set()\n"


@pytest.mark.parametrize(
    ("kind", "config"),
    [
        (list[bytes], {"ser_json_bytes": "base64"}),
        (bytes, {"val_json_bytes": "hex"}),
        (timedelta, {"ser_json_temporal": "milliseconds"}),
        (dict[tuple[int, int], int], {}),
    ],
)
def test_a_model_that_cannot_read_what_it_writes_is_refused(kind, config):
    with pytest.raises(TypeError, match="cannot be sent"):
        swim.Topic("t", pydantic.create_model("Model", __config__=config, field=kind))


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
    assert topic.decode_question(*sent(topic, model(field=b"\xff"))).field == b"\xff"


def test_keys_of_bytes_need_msgspec():
    topic = swim.Topic("t", dict[bytes, int])
    assert topic.decode_question(*sent(topic, {b"\xff": 1})) == {b"\xff": 1}
    with installed(["pydantic"]), pytest.raises(TypeError, match="keys"):
        swim.Topic("t", dict[bytes, int])
