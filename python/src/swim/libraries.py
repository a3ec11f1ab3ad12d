"""Converts values with pydantic and msgspec. Both are optional, and imported only for a type that needs them."""

import dataclasses
import importlib
import inspect
import json
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import cache, lru_cache
from typing import Any, NamedTuple, get_origin

_MSGSPEC: dict[str, Any] = {"builtin_types": (bytes, bytearray, memoryview), "str_keys": True}


class _Codec(NamedTuple):
    write: Callable[[Any, bool], Any]
    read: Callable[[Any], Any]
    schema: Callable[[], Any] = lambda: None


def check(kind: Any, name: str) -> None:
    """Raise `TypeError` unless a library supports a type."""
    try:
        _codec(kind)
    except TypeError as error:
        raise TypeError(f"values of type {name} cannot be sent: {error}; or pass `write` and `read`") from error


def write(value: Any, round_trip: bool) -> Any:
    """Convert a value to JSON types. Returns it unchanged if no library supports its class."""
    if hasattr(value, "model_dump"):  # which a model may override, with fewer parameters
        return value.model_dump(mode="json", round_trip=True) if round_trip else value.model_dump(mode="json")
    kind: Any = type(value)
    try:
        codec = _codec(kind)
    except TypeError:
        with suppress(ValueError, AttributeError):  # pydantic cannot write it either, or is not installed
            return _installed("pydantic").TypeAdapter(Any).dump_python(value, mode="json")
        return value
    return codec.write(value, round_trip)


def read(value: Any, kind: Any) -> Any:
    """Convert JSON types to a value of this type. Raises `ValueError`."""
    try:
        return _codec(kind).read(value)
    except TypeError as error:
        raise ValueError(f"cannot read {kind}: {error}") from error


def schema_of(kind: Any) -> Any:
    """Return the core schema of a type that pydantic converts, and otherwise `None`."""
    with suppress(TypeError):  # `read` reports it
        return _codec(kind).schema()
    return None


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


def is_model(kind: Any) -> bool:
    """Return whether a class is a `pydantic.BaseModel`."""
    # `pydantic.BaseModel` would import this module, which takes long.
    main = sys.modules.get("pydantic.main")
    return main is not None and isinstance(kind, type) and issubclass(kind, main.BaseModel)


def is_pydantic_dataclass(kind: Any) -> bool:
    """Return whether a class is a dataclass of pydantic, or inherits from one."""
    module = sys.modules.get("pydantic.dataclasses")
    if module is None or not isinstance(kind, type):
        return False
    if not hasattr(module, "is_pydantic_dataclass"):  # the first releases of pydantic 2
        return dataclasses.is_dataclass(kind) and hasattr(kind, "__pydantic_validator__")
    return any(map(module.is_pydantic_dataclass, inspect.getmro(kind)))


@lru_cache(maxsize=1024)
def fields_of(kind: Any) -> dict[str, Any] | None:
    """Return the types of the fields of a model or a struct, without the excluded ones."""
    if is_model(kind):
        return {name: field.annotation for name, field in kind.model_fields.items() if not field.exclude}
    if is_struct(kind):
        return {field.name: field.type for field in sys.modules["msgspec"].structs.fields(kind)}
    return None


def field_info(kind: Any, name: str) -> Any:
    """Return the `FieldInfo` for a field of a model or a pydantic dataclass, or `None` for another class."""
    return (kind.model_fields if is_model(kind) else getattr(kind, "__pydantic_fields__", {})).get(name)


def computed_fields(kind: Any) -> list[str]:
    """Return the names of a model's computed fields. Before pydantic 2.6, only instances have an attribute for them."""
    return list(kind.__pydantic_decorators__.computed_fields) if is_model(kind) else []


@cache
def _installed(name: str) -> Any:
    with suppress(ImportError):
        return importlib.import_module(name)
    return None


@lru_cache(maxsize=1024)
def _codec(kind: Any) -> _Codec:
    if hasattr(kind, "model_validate") and not is_model(kind):
        return _Codec(write, kind.model_validate)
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

    return _Codec(lambda value, _: msgspec.to_builtins(value, **_MSGSPEC), read)


def _pydantic(kind: Any) -> _Codec:
    pydantic = _installed("pydantic")
    try:
        adapter = pydantic.TypeAdapter(kind)
    except pydantic.PydanticUserError as error:
        if error.code == "class-not-fully-defined":
            raise NameError(error.message) from error
        raise TypeError("pydantic does not support it. Use a dataclass or JSON types") from error
    validate = getattr(kind, "model_validate", adapter.validate_python)  # which a model may override
    # Fields are written by name, so they must be read by name. pydantic 2.11 has added that.
    by_name = {"by_name": True} if _accepts(adapter.validate_json, "by_name") else {}
    options = by_name if _accepts(validate, "by_name") else {}

    def read(value: Any) -> Any:
        try:
            return validate(value, **options)
        except pydantic.ValidationError:
            return adapter.validate_json(json.dumps(value), **by_name)  # strict types accept text only from JSON

    def schema() -> Any:
        # Reading an item builds a schema that was deferred.
        return dict(adapter.core_schema)

    return _Codec(
        lambda value, round_trip: adapter.dump_python(value, mode="json", round_trip=round_trip), read, schema
    )


def reads_by_name(model: Any) -> bool:
    """Return whether a model can be read by the names of its fields, although they have aliases."""
    return _accepts(model.model_validate, "by_name")


def _accepts(function: Callable[..., Any], name: str) -> bool:
    parameters = inspect.signature(function).parameters.values()
    return any(each.name == name or each.kind is each.VAR_KEYWORD for each in parameters)
