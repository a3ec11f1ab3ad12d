"""Converts values between Python's types and JSON.

Records, containers and `hints.SCALARS` are converted here, so that they need no library and have the same JSON in every
installation. That list is closed: pydantic or msgspec converts every other type, or its topic is refused.
"""

from __future__ import annotations

import dataclasses
import enum
import inspect
import json
from collections import abc
from collections.abc import Callable
from contextlib import suppress
from datetime import date, datetime, time
from decimal import Decimal
from functools import lru_cache
from typing import Any, Literal, TypeVar, get_origin
from uuid import UUID

from swim import libraries
from swim.hints import (
    CONTAINERS,
    JSON,
    NONE,
    SCALARS,
    UNIONS,
    field_names,
    fields_of,
    has_extra_items,
    is_own,
    is_typed_dict,
    name_of,
    split,
    walk,
)

Write = Callable[[Any], Any]
Read = Callable[[Any, Any], Any]


def codec(kind: Any) -> tuple[Write, Read]:
    """Return the functions that write and read values of this type. Raises `TypeError`."""
    try:
        inside = list(walk(kind, []))
        is_ambiguous = any([_check(each) for each in inside])  # noqa: C419 - all types are checked
    except NameError:  # a class that is defined later
        return write, read
    is_fast = not is_ambiguous and kind not in (object, NONE, None) and all(map(_is_fast, inside))
    # msgspec ignores the default of a type variable.
    is_generic = isinstance(kind, TypeVar) or any(getattr(each, "__parameters__", ()) for each in inside)
    if is_fast and not is_generic and (fast := libraries.accelerated(kind, write, read)):
        return fast
    if any(bytes in _keys(each) for each in inside):  # which only msgspec writes
        raise TypeError(f"values of type {name_of(kind)} cannot be sent: the keys must be text or numbers")
    return write, read


def write(value: Any, round_trip: bool = False) -> Any:
    """Convert a value to JSON types. Supports dataclasses, pydantic models, dates, enums, UUIDs and decimal numbers.

    `round_trip` is the option of pydantic.
    """
    if type(value) in JSON:
        return value
    if hasattr(value, "model_dump"):
        return libraries.write(value, round_trip)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {field.name: write(getattr(value, field.name), round_trip) for field in dataclasses.fields(value)}
    match value:
        case enum.Enum():
            return write(value.value)
        case date() | time():
            return value.isoformat()
        case UUID() | Decimal():
            return str(value)
        case abc.Mapping():
            return {_write_key(key): write(each, round_trip) for key, each in value.items()}
        case list() | tuple() | set() | frozenset():
            return [write(each, round_trip) for each in value]
    return value if isinstance(value, (*JSON, bytearray, memoryview)) else libraries.write(value, round_trip)


def _write_key(key: Any) -> Any:
    key = write(key)
    return str(key) if isinstance(key, int | float) and not isinstance(key, bool) else key


def read(value: Any, kind: Any) -> Any:
    """Convert the result of `write` back to a value of this type. Raises `ValueError`."""
    kind, made, of = split(kind)
    if made is object:
        return value
    if made in UNIONS:
        return _read_union(value, kind, of)
    is_enum = isinstance(made, enum.EnumType)
    if is_enum or get_origin(kind) is Literal:
        for each in of or made.__members__.values():
            if type(written := write(each)) is type(value) and written == value:
                return each
        return _make(made, value) if is_enum else _expect(value, (), kind)
    if not is_own(made):
        return libraries.read(value, kind)
    if (fields := fields_of(kind)) is not None:
        return _read_record(value, made, fields)
    if CONTAINERS.get(made) is dict:
        key, each = of or (Any, Any)
        return {_read_key(name, key): read(item, each) for name, item in _expect(value, dict, kind).items()}
    if made is tuple and of and of[-1] is not Ellipsis:
        return tuple(read(*each) for each in zip(_expect(value, list, kind), of, strict=True))
    if made in CONTAINERS and (made is CONTAINERS[made] or not isinstance(value, str | bytes | dict)):
        return CONTAINERS[made](read(each, of[0] if of else Any) for each in _expect(value, list, kind))
    if made in (datetime, date, time):
        return made.fromisoformat(_expect(value, str, kind))
    if made in (UUID, Decimal) or (made is float and type(value) is int):
        return _make(made, value)
    return made(_expect(value, bytes, kind)) if made in (bytearray, memoryview) else _expect(value, made, kind)


def _read_union(value: Any, kind: Any, of: tuple[Any, ...]) -> Any:
    """Read a value of a union: of the type that would be written in this form."""
    of = tuple(split(each)[0] for each in of)
    if type(value) in of and type(value) is not str:
        return value
    found: list[Any] = []
    # Every text is a valid `str`, so try that type last.
    for each in sorted(of, key=lambda kind: kind is str):
        with suppress(ValueError, TypeError):
            found.append(read(value, each))
            if write(found[-1]) == value:
                return found[-1]
    return found[0] if found else _expect(value, (), kind)


def _read_record(value: Any, made: Any, fields: dict[str, Any]) -> Any:
    if issubclass(made, tuple):
        given = _expect(value, list, made)
        return _make(made, *map(read, given, fields.values()), *given[len(fields) :])
    given = _expect(value, dict, made)
    derived = _derived_fields(made)
    values = {name: read(each, fields[name]) for name, each in given.items() if name in fields and name not in derived}
    if is_typed_dict(made):
        if missing := made.__required_keys__ - values.keys():
            raise ValueError(f"{made.__name__}: missing {', '.join(sorted(missing))}")
        return values
    record = _make(made, **values)
    for name, field in derived.items():
        # The value that the class has computed is kept if it is the same: JSON may not restore its type.
        if name not in given or (hasattr(record, name) and write(getattr(record, name)) == given[name]):
            continue
        try:
            object.__setattr__(record, name, read(given[name], fields[name]))  # also if it is frozen
        except ValueError:
            if field.compare:
                raise
    return record


@lru_cache(maxsize=4096)
def _derived_fields(made: Any) -> dict[str, dataclasses.Field[Any]]:
    """Return the fields of a dataclass that are not arguments of `__init__`."""
    fields = dataclasses.fields(made) if dataclasses.is_dataclass(made) else ()
    return {field.name: field for field in fields if not field.init}


def _read_key(key: Any, kind: Any) -> Any:
    """Read the key of a `dict`. JSON has turned numbers, booleans and `None` into text."""
    if split(kind)[1] not in (str, object):
        with suppress(ValueError, TypeError):
            found = read(float(key) if key in ("inf", "-inf") else json.loads(key), kind)
            if not isinstance(write(found), str):
                return found
    return read(key, kind)


def _make(kind: Any, /, *values: Any, **fields: Any) -> Any:
    try:
        return kind(*values, **fields)
    except (TypeError, ArithmeticError, AttributeError) as error:
        raise ValueError(f"{kind.__name__}: {error}") from error


def _expect(value: Any, form: Any, kind: Any) -> Any:
    if not isinstance(value, form) or (isinstance(value, bool) and form is not bool):
        raise ValueError(f"{value!r:.80} is not of type {name_of(kind)}")
    return value


def _check(kind: Any) -> bool:
    """Raise `TypeError` if values of a type cannot arrive. Returns whether one may arrive as another variant."""
    kind, made, of = split(kind)
    if not is_own(made):
        libraries.check(kind, name_of(kind))
        return False
    if field_names(made) is not None and not issubclass(made, tuple | dict):  # a dataclass
        needed = [each for each in inspect.signature(made).parameters.values() if each.default is each.empty]
        if any(each.name not in (field_names(made) or ()) and not str(each).startswith("*") for each in needed):
            raise TypeError(f"values of type {name_of(kind)} cannot be sent: an argument of __init__ is not a field")
    if has_extra_items(made):
        raise TypeError(
            f"values of type {name_of(kind)} cannot be sent: put its `extra_items` into a field with a dict"
        )
    if keys := _keys(kind):
        if any(key in CONTAINERS or field_names(key) or hasattr(key, "model_dump") for key in keys):
            raise TypeError(f"values of type {name_of(kind)} cannot be sent: the keys must be text or numbers")
        return keys[0] in UNIONS
    records = [fields for each in of if made in UNIONS and (fields := fields_of(each)) is not None]
    if any(records.count(each) > 1 for each in records):
        raise TypeError(f"{name_of(kind)}: two types have the same fields, so they cannot be distinguished")
    return made in UNIONS and len(of) - (NONE in of) > 1


def _keys(kind: Any) -> list[Any]:
    """Return the classes inside the keys of a mapping."""
    _, made, of = split(kind)
    return [split(each)[1] for each in walk(of[0], [])] if of and CONTAINERS.get(made) is dict else []


def _is_fast(kind: Any) -> bool:
    """Return whether msgspec converts a type in the same way."""
    kind, made, _ = split(kind)
    if is_own(made) and dataclasses.is_dataclass(made):
        is_generic = hasattr(made, "__parameters__")  # also if only its base is
        is_usual = all(field.init and not field.name.startswith("_") for field in dataclasses.fields(made))
        return is_usual and not is_generic
    return made in (*SCALARS, *UNIONS, object) or CONTAINERS.get(made) is made or libraries.is_struct(made)
