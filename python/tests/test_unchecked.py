"""`checked=False` skips the comparison, and nothing else."""

from pathlib import Path

import pydantic
import pytest

import swim


class Retry(pydantic.BaseModel):
    model_config = pydantic.ConfigDict(serialize_by_alias=True)
    retry_count: int = pydantic.Field(0, serialization_alias="retryCount")


class RetryAsRead(pydantic.BaseModel):
    retries: int = pydantic.Field(alias="retryCount")


class Blob(pydantic.BaseModel):
    model_config = pydantic.ConfigDict(ser_json_bytes="base64")
    data: bytes


class BlobAsRead(pydantic.BaseModel):
    model_config = pydantic.ConfigDict(val_json_bytes="base64")
    data: bytes


class Source(pydantic.BaseModel):
    path: Path

    @pydantic.field_validator("path")
    @classmethod
    def as_text(cls, path):
        return str(path)


class Payment(pydantic.BaseModel):
    card: str
    note: str = ""
    blob: Blob

    def model_dump(self, **options):
        return {**super().model_dump(**options), "card": "****"}


def carry(value, receiver):
    sent = swim.Topic("t", type(value), checked=False).encode(value)
    return swim.Topic("t", receiver).decode_question(*sent)


@pytest.mark.parametrize(
    ("value", "receiver", "expected"),
    [
        (Retry(retry_count=7), RetryAsRead, {"retries": 7}),
        (Blob(data=b"\xff\x00"), BlobAsRead, {"data": b"\xff\x00"}),
    ],
)
def test_a_value_for_another_type_is_refused_with_the_option_that_sends_it(value, receiver, expected):
    with pytest.raises(ValueError, match="checked=False"):
        swim.Topic("t", type(value)).encode(value)
    assert dict(carry(value, receiver)) == expected


@pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")
def test_a_path_that_a_validator_has_converted_arrives():
    assert carry(Source(path=Path("/a")), Source).path == "/a"


def test_an_own_model_dump_and_unset_fields_still_apply():
    arrived = carry(Payment(card="4111", blob=Blob(data=b"")), Payment)
    assert (arrived.card, arrived.model_fields_set) == ("****", {"card", "blob"})


def test_responses_are_unchecked_too():
    assert swim.Topic("t", None, Retry, checked=False).encode_answer(Retry(retry_count=7))[0]


def test_a_secret_is_still_refused():
    class Login(pydantic.BaseModel):
        password: pydantic.SecretStr

    with pytest.raises(ValueError, match="cannot be sent") as raised:
        swim.Topic("t", Login, checked=False).encode(Login(password="a"))
    assert "checked=False" not in str(raised.value)
