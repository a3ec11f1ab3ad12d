"""What the program's own code changes is sent, and what a library would lose is refused."""

import dataclasses
import enum
import json
import os
from collections import Counter
from collections.abc import Iterable
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from typing import Annotated, Any
from unittest import mock

import pydantic
import pytest
import typing_extensions
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

import swim
from swim import libraries

MASK = b"**********"
drawn = settings(
    derandomize=True,
    database=None,
    deadline=None,
    suppress_health_check=list(HealthCheck),
    max_examples=4 * int(os.environ.get("SWIM_EXAMPLES", "100")),
)


class Colour(enum.Enum):
    RED = "red"


def changed(value):
    """Change a value as programs do: round it, mask it, or normalise it."""
    match value:
        case float():
            return round(value, 1)
        case Decimal():
            return round(value)
        case datetime():
            return value.replace(microsecond=0)
        case str():
            return "*" + value[-2:]
        case list():
            return value[:1]
        case pydantic.SecretStr():
            return value.get_secret_value()
    return value


def stamped(model):
    model.stamp += 1
    return model


texts = st.text("ab1", max_size=4)
LOSSLESS = [
    (float, st.floats(-9, 9)),
    (Decimal, st.decimals(-9, 9, places=2)),
    (datetime, st.datetimes(timezones=st.sampled_from([None, UTC]))),
    (str, texts),
    (str | None, texts | st.none()),
    (int | str, st.integers() | texts),
    (bytes, texts.map(str.encode)),
    (timedelta, st.timedeltas(timedelta(0), timedelta(9))),
    (list[int], st.lists(st.integers(), max_size=3)),
    (Any, st.dates() | texts),
    (dict[str, Any], st.fixed_dictionaries({"key": texts})),
]
LOSSY = [
    (Colour, st.just(Colour.RED)),  # `changed` makes its text invalid
    (date | str, st.dates() | texts),
    (Any, st.just(b"a") | st.just(pydantic.SecretStr("a"))),
    (dict[str, Any], st.just({"key": pydantic.SecretStr("a")})),
    (pydantic.SecretStr, st.just(pydantic.SecretStr("a"))),
    (pydantic.SecretStr | None, st.none() | st.just(pydantic.SecretStr("a"))),
]
MARKS = [
    "a remark",
    pydantic.PlainSerializer(changed),
    pydantic.PlainSerializer(changed, when_used="json"),
    pydantic.WrapSerializer(lambda each, write: write(each)),
    pydantic.AfterValidator(lambda each: each if isinstance(each, pydantic.SecretStr) else changed(each)),
]
METHODS = {
    "write_b": lambda: pydantic.field_serializer("b")(lambda self, value: changed(value)),
    "write_all": lambda: pydantic.model_serializer(mode="wrap")(lambda self, write: write(self) | {"stamp": 7}),
    "check_all": lambda: pydantic.model_validator(mode="after")(lambda self: stamped(self)),
    "__eq__": lambda: lambda self, other: type(self) is type(other),
}


@st.composite
def values(draw, fields):
    """Draw a model with own code, and put it alone or into another type."""
    (one, ones), (other, others) = draw(st.sampled_from(fields)), draw(st.sampled_from(fields))
    hints = {"a": Annotated[one, draw(st.sampled_from(MARKS))], "b": other, "stamp": int, "colour": Colour}
    methods = {name: METHODS[name]() for name in draw(st.sets(st.sampled_from(sorted(METHODS)), max_size=3))}
    config = {"model_config": {"use_enum_values": True} if draw(st.booleans()) else {}}
    defaults = {"stamp": 0, "colour": Colour.RED}
    model = type("Model", (pydantic.BaseModel,), {"__annotations__": hints, **defaults, **config, **methods})
    value = model(a=draw(ones), b=draw(others))
    outer = pydantic.create_model("Outer", inner=(model | None, ...))
    record = dataclasses.make_dataclass("Record", [("inner", model)])
    places = [(model, value), (list[model], [value]), (outer, outer(inner=value)), (record, record(value))]
    return draw(st.sampled_from([*places, (dict[str, Any], value.model_dump()), (model, value.model_dump())]))


@pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")
def test_no_secret_is_sent_masked():
    outcomes = Counter()

    @drawn
    @given(values(LOSSLESS + LOSSY))
    def check(pair):
        kind, value = pair
        try:
            _, body = swim.Topic("t", kind).encode(value)
        except ValueError:
            outcomes["refused"] += 1
        else:
            assert MASK not in body
            outcomes["sent"] += 1

    check()
    assert min(outcomes["refused"], outcomes["sent"]) > 10


@pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")
@drawn
@given(values(LOSSLESS))
def test_a_model_with_own_code_is_sent_as_pydantic_writes_it(pair):
    kind, value = pair
    is_json, body = swim.Topic("t", kind).encode(value)
    assert is_json
    if isinstance(value, pydantic.BaseModel):
        assert json.loads(body) == value.model_dump(mode="json")


class Priced(pydantic.BaseModel, use_enum_values=True):
    price: float
    card: str = "4111 1111"
    colour: Colour = Colour.RED
    revision: int = 0

    @pydantic.field_serializer("price", "card")
    def shorten(self, value):
        return round(value, 2) if isinstance(value, float) else "*" * 10

    @pydantic.model_validator(mode="after")
    def count(self):
        self.revision += 1
        return self


@dataclasses.dataclass
class Doubled:
    count: int

    def __post_init__(self):
        self.count *= 2


@pytest.mark.parametrize("other", [int, date | str], ids=["known to arrive", "compared"])
def test_serializers_validators_and_constructors_are_intended(other):
    value = Priced(price=1.239), Doubled(1), 1 if other is int else "a"
    topic = swim.Topic("t", tuple[Priced, Doubled, other])
    priced, doubled, _ = topic.decode_question(*topic.encode(value))
    assert priced.model_dump() == {"price": 1.24, "card": "*" * 10, "colour": "red", "revision": 2}
    assert doubled.count == 4


class Account(pydantic.BaseModel):
    id: int
    data: Any = None
    when: date | str = ""

    def __eq__(self, other):
        return self.id == other.id

    __hash__ = None


class Checked(pydantic.BaseModel):
    when: date | str

    @pydantic.model_validator(mode="after")
    def check(self):
        return self


def test_bytes_with_the_text_of_a_secret_do_not_pass_for_the_revealed_secret():
    class Login(pydantic.BaseModel):
        salt: bytes
        password: pydantic.SecretStr

    with pytest.raises(ValueError, match=r"value\.password would be masked"):
        swim.Topic("t", Login, checked=False).encode(Login(salt=b"a", password="a"))


@pytest.mark.skipif(not hasattr(pydantic, "Secret"), reason="needs pydantic 2.7")
def test_a_secret_with_its_own_mask_is_refused():
    class Salary(pydantic.Secret[int]):
        def _display(self):
            return "a lot"

    with pytest.raises(ValueError, match=r"value\[0\] would be masked"):
        swim.Topic("t", Any).encode([Salary(1)])


class Login(pydantic.BaseModel):
    password: pydantic.SecretStr


class Nested(pydantic.BaseModel):
    login: Login

    @pydantic.field_serializer("login")
    def as_text(self, login):
        return login.model_dump_json()


def model_of(kind, value):
    model = pydantic.create_model("Model", field=(kind, ...))
    return model, model(field=value)


@pytest.mark.parametrize(
    ("kind", "value", "reason"),
    [
        (Account, Account(id=1, data=[pydantic.SecretBytes(b"a")]), r"value.data\[0\] would be masked|unknown type"),
        (Account, {"id": 1, "data": pydantic.SecretStr("a")}, r"value\['data'\] would be masked"),
        (Account, Account(id=1, data={"a": float("inf")}), r"value.data\['a'\] is inf"),
        (Nested, Nested(login={"password": "a"}), "value.login.password would be masked"),
        (*model_of(Iterable[pydantic.SecretStr], ["a"]), "value.field would be masked"),
        (*model_of(Annotated[float | None, pydantic.PlainSerializer(changed)], float("nan")), "is nan"),
        (*model_of(float, float("inf")), "value.field is inf"),
        (*model_of(bytes, b"\xff"), "base64"),
        (Checked, Checked(when=date(2026, 1, 7)), "value.when would be decoded as another type"),
    ],
)
def test_own_code_hides_no_loss_of_a_library(kind, value, reason):
    with pytest.raises(ValueError, match=reason):
        swim.Topic("t", kind).encode(value)


class User(pydantic.BaseModel):
    name: str


class StoredUser(User):
    hashed_password: pydantic.SecretStr


def test_a_secret_in_a_field_that_the_receiver_omits_is_no_loss():
    topic = swim.Topic("t", list[User])
    assert topic.decode_question(*topic.encode([StoredUser(name="a", hashed_password="b")])) == [User(name="a")]


def test_a_serializer_may_turn_a_nan_into_none():
    kind, value = model_of(
        Annotated[float | None, pydantic.PlainSerializer(lambda _: None, when_used="json")], float("nan")
    )
    topic = swim.Topic("t", kind)
    assert topic.decode_question(*topic.encode(value)).field is None


def test_the_typed_dict_that_pydantic_asks_for_is_a_type_of_a_topic():
    topic = swim.Topic("t", typing_extensions.TypedDict("Fields", {"day": date}))
    assert topic.decode_question(*topic.encode({"day": date(2026, 1, 7)})) == {"day": date(2026, 1, 7)}


class Line(pydantic.BaseModel, alias_generator=str.upper, populate_by_name=True):
    name: str = pydantic.Field(min_length=1)
    price: Decimal
    note: str | None = None


class Order(pydantic.BaseModel):
    at: datetime
    lines: list[Line]
    priced: Priced
    extra: dict[str, Any] = {}


@dataclasses.dataclass
class Row:
    data: Any


@pytest.mark.skipif(not libraries.reads_by_name(Line), reason="needs pydantic 2.11")
def test_an_ordinary_model_and_dates_in_any_are_not_decoded_by_their_sender():
    lines = [Line(name="tea", price=Decimal(1))] * 3
    order = Order(at=datetime.now(UTC), lines=lines, priced=Priced(price=1), extra={"day": date(2026, 1, 7)})
    topic = swim.Topic("t", tuple[Order, list[Row]])
    with mock.patch("swim.values.decode", side_effect=AssertionError) as decode:
        _, body = topic.encode((order, [Row({"day": date(2026, 1, 7)}), Row(Row((1.5, Colour.RED)))]))
    assert not decode.called
    assert json.loads(body)[0] == order.model_dump(mode="json")
