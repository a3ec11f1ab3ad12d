"""Converts values with pydantic and msgspec. Both are optional, and imported only for a type that needs them."""

import importlib
import json
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import cache, lru_cache
from typing import Any, NamedTuple, get_origin

_MSGSPEC: dict[str, Any] = {"builtin_types": (bytes, bytearray, memoryview), "str_keys": True}


class _Codec(NamedTuple):
    write: Callable[[Any], Any]
    read: Callable[[Any], Any]
    has_union: bool = False


def check(kind: Any, name: str) -> bool:
    """Raise `TypeError` unless a library restores the values of a type. Returns whether it contains a union."""
    try:
        return _codec(kind).has_union
    except TypeError as error:
        raise TypeError(f"values of type {name} cannot be sent: {error}; or pass `write` and `read`") from error


def write(value: Any) -> Any:
    """Convert a value to JSON types. Returns it unchanged if no library supports its class."""
    kind: Any = type(value)
    try:
        codec = _codec(kind)
    except TypeError:
        if hasattr(value, "model_dump"):
            return value.model_dump(mode="json")
        with suppress(ValueError, AttributeError):  # pydantic cannot write it either, or is not installed
            return _installed("pydantic").TypeAdapter(Any).dump_python(value, mode="json")
        return value
    return codec.write(value)


def read(value: Any, kind: Any) -> Any:
    """Convert JSON types to a value of this type. Raises `ValueError`."""
    try:
        return _codec(kind).read(value)
    except TypeError as error:
        raise ValueError(f"cannot read {kind}: {error}") from error


def accelerated(kind: Any, write: Callable[..., Any], read: Callable[..., Any]) -> tuple[Any, Any] | None:
    """Return faster functions if msgspec is installed. They use the given ones for values that it rejects."""
    msgspec = _installed("msgspec")

    def fast_write(value: Any) -> Any:
        with suppress(TypeError, ValueError, RecursionError):
            return msgspec.to_builtins(value, **_MSGSPEC)
        return write(value)

    def fast_read(value: Any, _: Any) -> Any:
        with suppress(msgspec.MsgspecError, TypeError, ValueError, RecursionError):
            return msgspec.convert(value, kind, **_MSGSPEC)
        return read(value, kind)

    return (fast_write, fast_read) if msgspec else None


def is_struct(kind: Any) -> bool:
    """Return whether a class is a `msgspec.Struct`."""
    msgspec = sys.modules.get("msgspec")
    return msgspec is not None and isinstance(kind, type) and issubclass(kind, msgspec.Struct)


@cache
def _installed(name: str) -> Any:
    with suppress(ImportError):
        return importlib.import_module(name)
    return None


@lru_cache(maxsize=1024)
def _codec(kind: Any) -> _Codec:
    if hasattr(kind, "model_validate") and not hasattr(kind, "__pydantic_validator__"):
        return _Codec(lambda value: value.model_dump(mode="json"), kind.model_validate)
    if not is_struct(get_origin(kind) or kind) and _installed("pydantic"):
        return _pydantic(kind)
    msgspec = _installed("msgspec")
    if msgspec is None:
        raise TypeError("install pydantic, use a dataclass or JSON types")
    try:
        msgspec.json.schema(kind)
    except TypeError as error:
        raise TypeError("msgspec does not support it. Use a dataclass or JSON types") from error

    def read(value: Any) -> Any:
        try:
            return msgspec.convert(value, kind, **_MSGSPEC)
        except msgspec.ValidationError as error:
            raise ValueError(str(error)) from error

    return _Codec(lambda value: msgspec.to_builtins(value, **_MSGSPEC), read)


def _pydantic(kind: Any) -> _Codec:
    pydantic = _installed("pydantic")
    try:
        adapter = pydantic.TypeAdapter(kind)
        schemas = list(_schemas(adapter.core_schema))
    except pydantic.PydanticUserError as error:
        if error.code == "class-not-fully-defined":
            raise NameError(error.message) from error
        raise TypeError("pydantic does not support it. Use a dataclass or JSON types") from error
    kinds = {schema["type"] for schema in schemas}
    # Fields are written by name, as in every release, so they must be read by name.
    reading = {"by_name": True} if "by_name" in adapter.validate_python.__code__.co_varnames else {}
    # A serializer of the program decides how the types inside are written.
    for schema in _schemas(adapter.core_schema, stop=_has_serializer):
        if loss := _loss(schema, has_names=bool(reading)):
            raise TypeError(loss)
    # It omits computed fields, so it is set only where the value could not be read otherwise.
    round_trip = "json" in kinds or any(each.get("config", {}).get("extra_fields_behavior") for each in schemas)

    def write(value: Any) -> Any:
        if hasattr(value, "model_dump"):  # which a model may override
            return value.model_dump(mode="json", **({"round_trip": True} if round_trip else {}))
        return adapter.dump_python(value, mode="json", round_trip=round_trip)

    def read(value: Any) -> Any:
        try:
            return getattr(kind, "model_validate", adapter.validate_python)(value, **reading if has_alias else {})
        except pydantic.ValidationError:
            return adapter.validate_json(json.dumps(value), **reading)  # strict types accept text only from JSON

    has_alias = any("validation_alias" in schema for schema in schemas)
    return _Codec(write, read, "union" in kinds)


def _schemas(part: Any, stop: Callable[[Any], bool] = lambda _: False) -> Iterator[dict[str, Any]]:
    """Yield the parts of a core schema of pydantic."""
    if isinstance(part, dict):
        if isinstance(part.get("type"), str):
            if stop(part):
                return
            yield part
            part = {key: each for key, each in part.items() if key not in ("metadata", "default", "serialization")}
        part = list(part.values())
    for each in part if isinstance(part, list | tuple) else ():
        yield from _schemas(each, stop)


def _has_serializer(schema: dict[str, Any]) -> bool:
    serializer = schema.get("serialization", {})
    return serializer.get("type") == "function-plain" and not _is_secret(schema)


def _has_own_rules(schema: dict[str, Any]) -> bool:
    """Return whether a part of a model has another configuration, or a validator or a serializer."""
    return schema["type"] == "model" or schema["type"].startswith("function") or "serialization" in schema


def _is_secret(schema: dict[str, Any]) -> bool:
    function = schema.get("serialization", {}).get("function")
    return getattr(function, "__module__", "") == "pydantic.types" and "secret" in function.__qualname__.lower()


def _loss(schema: dict[str, Any], *, has_names: bool) -> str | None:
    """Return what pydantic would lose of the values of a core schema, and the remedy."""
    if _is_secret(schema):
        return "pydantic replaces a secret by asterisks. Use str or bytes"
    if schema["type"] != "model":
        return None
    config, fields = schema["cls"].model_config, schema["cls"].model_fields
    for part in _schemas(schema["schema"], stop=_has_own_rules):
        if part["type"] == "bytes" and config.get("ser_json_bytes", "utf8") != config.get("val_json_bytes", "utf8"):
            return "bytes are written and read in different encodings. Set val_json_bytes like ser_json_bytes"
        if part["type"] == "timedelta" and config.get("ser_json_temporal") == "milliseconds":
            return "a timedelta is written in milliseconds, and read in seconds. Change ser_json_temporal"
        if part.get("keys_schema", {}).get("type") == "tuple":
            return "pydantic cannot read the keys of a dict. Use text or numbers"
    for name, field in fields.items():
        alias = field.validation_alias or name
        written = field.serialization_alias or name if config.get("serialize_by_alias") else name
        if field.exclude and field.is_required():
            return f"the field {name} is excluded, and has no default. Include it"
        if written not in (name, alias) or (written != alias and isinstance(alias, str) and alias in fields):
            return f"the field {name} is written and read under different names. Change its alias"
        if written != alias and not has_names and not config.get("populate_by_name"):
            return f"the field {name} has an alias. Install pydantic 2.11 or later"
    return None
