"""Converts values between Python's types and JSON.

Records, containers and the scalars of `_SCALARS` are converted here, so that they need no library and have the same
JSON in every release. That list is closed: pydantic or msgspec converts every other type, or its topic is refused.
"""

from __future__ import annotations

import dataclasses
import enum
import inspect
import json
import types
import typing
from collections import Counter, abc
from collections.abc import Callable, Iterator
from contextlib import suppress
from datetime import date, datetime, time
from decimal import Decimal
from functools import lru_cache
from typing import Any, Literal, NewType, TypeVar, Union, get_args, get_origin, get_type_hints
from uuid import UUID

from swim import libraries

Write = Callable[[Any], Any]
Read = Callable[[Any, Any], Any]

_NONE = type(None)
_JSON = str, int, float, bool, _NONE, bytes
_SCALARS = *_JSON, UUID, Decimal, date, datetime, time
_UNIONS = Union, types.UnionType
_CONTAINERS: dict[Any, type] = {
    **{kind: kind for kind in (list, tuple, set, frozenset, dict)},
    **dict.fromkeys((abc.Sequence, abc.MutableSequence, abc.Collection, abc.Iterable, abc.Reversible), list),
    **dict.fromkeys((abc.Mapping, abc.MutableMapping), dict),
    abc.Set: frozenset,
    abc.MutableSet: set,
}


def codec(kind: Any) -> tuple[Write, Read]:
    """Return the functions that write and read values of this type. Raises `TypeError`."""
    try:
        inside = list(_walk(kind, []))
        is_ambiguous = any([_check(each) for each in inside])  # noqa: C419 - all types are checked
    except NameError:  # a class that is defined later
        return write, read

    def checked(value: Any) -> Any:
        written = write(value)
        try:
            arrived = read(written, kind)
        except ValueError:
            return written  # not of this type, which the receiver reports
        if Counter(_variants(value, kind)) - Counter(_variants(arrived, kind)) and arrived != value:
            raise ValueError(f"{value!r:.80} would be decoded as another type of {name_of(kind)}")
        return written

    is_fast = not is_ambiguous and kind not in (object, _NONE, None) and all(map(_is_fast, inside))
    if is_fast and (fast := libraries.accelerated(kind, write, read)):
        return fast
    if any(bytes in _keys(each) for each in inside):  # which only msgspec writes
        raise TypeError(f"values of type {name_of(kind)} cannot be sent: the keys must be text or numbers")
    return checked if is_ambiguous else write, read


def write(value: Any) -> Any:
    """Convert a value to JSON types. Supports dataclasses, pydantic models, dates, enums, UUIDs and decimal numbers."""
    if type(value) in _JSON:
        return value
    if hasattr(value, "model_dump"):
        return libraries.write(value)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {field.name: write(getattr(value, field.name)) for field in dataclasses.fields(value)}
    match value:
        case enum.Enum():
            return write(value.value)
        case date() | time():
            return value.isoformat()
        case UUID() | Decimal():
            return str(value)
        case abc.Mapping():
            return {_write_key(key): write(each) for key, each in value.items()}
        case list() | tuple() | set() | frozenset():
            return [write(each) for each in value]
    return value if isinstance(value, (*_JSON, bytearray, memoryview)) else libraries.write(value)


def _write_key(key: Any) -> Any:
    key = write(key)
    return str(key) if isinstance(key, int | float) and not isinstance(key, bool) else key


def read(value: Any, kind: Any) -> Any:
    """Convert the result of `write` back to a value of this type. Raises `ValueError`."""
    kind, made, of = _split(kind)
    if made is object:
        return value
    if made in _UNIONS:
        return _read_union(value, kind, of)
    is_enum = isinstance(made, enum.EnumType)
    if is_enum or get_origin(kind) is Literal:
        for each in of or made.__members__.values():
            if type(written := write(each)) is type(value) and written == value:
                return each
        return _make(made, value) if is_enum else _expect(value, (), kind)
    if not _is_own(made):
        return libraries.read(value, kind)
    if (fields := _fields(kind)) is not None:
        return _read_record(value, made, fields)
    if _CONTAINERS.get(made) is dict:
        key, each = of or (Any, Any)
        return {_read_key(name, key): read(item, each) for name, item in _expect(value, dict, kind).items()}
    if made is tuple and of and of[-1] is not Ellipsis:
        return tuple(read(*each) for each in zip(_expect(value, list, kind), of, strict=True))
    if made in _CONTAINERS and (made is _CONTAINERS[made] or not isinstance(value, str | bytes | dict)):
        return _CONTAINERS[made](read(each, of[0] if of else Any) for each in _expect(value, list, kind))
    if made in (datetime, date, time):
        return made.fromisoformat(_expect(value, str, kind))
    if made in (UUID, Decimal) or (made is float and type(value) is int):
        return _make(made, value)
    return made(_expect(value, bytes, kind)) if made in (bytearray, memoryview) else _expect(value, made, kind)


def _read_union(value: Any, kind: Any, of: tuple[Any, ...]) -> Any:
    """Read a value of a union: of the type that would be written in this form."""
    of = tuple(_split(each)[0] for each in of)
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
    values = {name: read(each, fields[name]) for name, each in _expect(value, dict, made).items() if name in fields}
    if typing.is_typeddict(made):
        if missing := made.__required_keys__ - values.keys():
            raise ValueError(f"{made.__name__}: missing {', '.join(sorted(missing))}")
        return values
    later = {name: values.pop(name) for name in list(values) if not made.__dataclass_fields__[name].init}
    record = _make(made, **values)
    for name, each in later.items():
        object.__setattr__(record, name, each)  # also if it is frozen
    return record


def _read_key(key: Any, kind: Any) -> Any:
    """Read the key of a `dict`. JSON has turned numbers, booleans and `None` into text."""
    if _split(kind)[1] not in (str, object):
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


def name_of(kind: Any) -> str:
    """Return a type as written in a program."""
    return kind.__name__ if isinstance(kind, type) and not get_args(kind) else str(kind)


def _split(kind: Any) -> tuple[Any, Any, tuple[Any, ...]]:
    """Return the type inside `Annotated`, `NewType`, aliases and qualifiers, with its class and its arguments."""
    if type(kind) is type:
        return kind, kind, ()
    if kind is None or kind is Any or isinstance(kind, TypeVar):
        return _split(_NONE if kind is None else object)
    if isinstance(kind, NewType):
        return _split(kind.__supertype__)
    if get_origin(kind) in (typing.Annotated, typing.Required, typing.NotRequired, typing.Final):
        return _split(get_args(kind)[0])
    if type(kind).__name__ == "TypeAliasType":
        return _split(kind.__value__)
    return kind, get_origin(kind) or kind, get_args(kind)


@lru_cache(maxsize=4096)
def _is_own(made: Any) -> bool:
    """Return whether this module converts the values of a class."""
    if hasattr(made, "model_validate") or hasattr(made, "__pydantic_validator__"):
        return False
    if made in (*_SCALARS, *_CONTAINERS, *_UNIONS, Literal, bytearray, memoryview) or isinstance(made, enum.EnumType):
        return True
    # Classes such as `numbers.Real`, of which JSON values are instances.
    return _names(made) is not None or (isinstance(made, type) and any(issubclass(each, made) for each in _JSON))


def _names(made: Any) -> list[str] | None:
    """Return the names of the fields of a dataclass, a typed dict or a named tuple."""
    if isinstance(made, type) and dataclasses.is_dataclass(made):
        return [field.name for field in dataclasses.fields(made)]
    if typing.is_typeddict(made):
        return list(made.__annotations__)
    return getattr(made, "_fields", None) if isinstance(made, type) and issubclass(made, tuple) else None


@lru_cache(maxsize=4096)
def _hints(made: Any) -> dict[str, Any] | None:
    names = _names(made)
    hints = {} if names is None else get_type_hints(made)
    return None if names is None else {name: hints.get(name, Any) for name in names}


def _fields(kind: Any) -> dict[str, Any] | None:
    """Return the types of the fields of a record, with its arguments in place of type variables."""
    kind, made, _ = _split(kind)
    fields = _hints(made)
    if fields and hasattr(made, "__parameters__"):
        for generic in (*getattr(made, "__orig_bases__", ()), kind):
            given = dict(zip(getattr(get_origin(generic), "__parameters__", ()), get_args(generic), strict=False))
            fields = {name: _substitute(each, given) for name, each in fields.items()}
    return fields


def _substitute(kind: Any, given: dict[Any, Any]) -> Any:
    if isinstance(kind, TypeVar):
        return given.get(kind, kind)
    variables = getattr(kind, "__parameters__", ()) if get_origin(kind) else ()
    return kind[tuple(given.get(each, each) for each in variables)] if variables else kind


def _walk(kind: Any, seen: list[Any]) -> Iterator[Any]:
    """Yield a type and those inside it, except inside the types of libraries."""
    kind, made, of = _split(kind)
    if kind is not Ellipsis and kind not in seen:
        seen.append(kind)
        yield kind
        if made is not Literal and _is_own(made):
            fields = _fields(kind)
            for each in fields.values() if fields else of:
                yield from _walk(each, seen)


def _check(kind: Any) -> bool:
    """Raise `TypeError` if values of a type cannot arrive. Returns whether one may arrive as another variant."""
    kind, made, of = _split(kind)
    if not _is_own(made):
        return libraries.check(kind, name_of(kind))
    if hasattr(made, "__dataclass_fields__"):
        needed = [each for each in inspect.signature(made).parameters.values() if each.default is each.empty]
        if any(each.name not in (_hints(made) or ()) and not str(each).startswith("*") for each in needed):
            raise TypeError(f"values of type {name_of(kind)} cannot be sent: an argument of __init__ is not a field")
    if keys := _keys(kind):
        if any(key in _CONTAINERS or _names(key) or hasattr(key, "model_dump") for key in keys):
            raise TypeError(f"values of type {name_of(kind)} cannot be sent: the keys must be text or numbers")
        return keys[0] in _UNIONS
    records = [fields for each in of if made in _UNIONS and (fields := _fields(each)) is not None]
    if any(records.count(each) > 1 for each in records):
        raise TypeError(f"{name_of(kind)}: two types have the same fields, so they cannot be distinguished")
    return made in _UNIONS and len(of) - (_NONE in of) > 1


def _keys(kind: Any) -> list[Any]:
    """Return the classes inside the keys of a mapping."""
    _, made, of = _split(kind)
    return [_split(each)[1] for each in _walk(of[0], [])] if of and _CONTAINERS.get(made) is dict else []


def _is_fast(kind: Any) -> bool:
    """Return whether msgspec converts a type in the same way."""
    kind, made, _ = _split(kind)
    if _is_own(made) and dataclasses.is_dataclass(made):
        is_usual = all(field.init and not field.name.startswith("_") for field in dataclasses.fields(made))
        return is_usual and kind is made
    return made in (*_SCALARS, *_UNIONS, object) or _CONTAINERS.get(made) is made or libraries.is_struct(made)


def _items(value: Any, kind: Any) -> list[tuple[Any, Any]]:
    """Return the values inside a value, each with its declared type."""
    kind, made, of = _split(kind)
    fields = _fields(kind) or {name: each.annotation for name, each in getattr(made, "model_fields", {}).items()}
    if fields:
        is_dict = isinstance(value, dict)
        return [(value.get(name) if is_dict else getattr(value, name, None), each) for name, each in fields.items()]
    if isinstance(value, abc.Mapping) and len(of) == 2:
        return [item for pair in value.items() for item in zip(pair, of, strict=True)]
    if not of or not isinstance(value, abc.Collection) or isinstance(value, str | bytes):
        return []
    is_fixed = made is tuple and of[-1] is not Ellipsis
    return list(zip(value, of if is_fixed else of[:1] * len(value), strict=False))


def _is_instance(value: Any, kind: Any) -> bool:
    kind, made, of = _split(kind)
    if made in _UNIONS:
        return any(_is_instance(value, each) for each in of)
    if made is Literal:
        return value in of
    if typing.is_typeddict(made):
        made = dict
    elif made not in _CONTAINERS:
        return not isinstance(made, type) or isinstance(value, made)
    return isinstance(value, made) and all(_is_instance(*item) for item in _items(value, kind))


def _variants(value: Any, kind: Any) -> Iterator[str]:
    """Yield the variants that a value, and the values inside it, have in their unions."""
    kind, made, of = _split(kind)
    for each in of if made in _UNIONS else ():
        if _is_instance(value, each):
            yield repr(each)
            yield from _variants(value, each)
    for item in () if made in _UNIONS else _items(value, kind):
        yield from _variants(*item)
