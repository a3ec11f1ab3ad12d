"""Takes type hints apart."""

import dataclasses
import enum
import inspect
import types
import typing
from collections import abc
from collections.abc import Iterator
from datetime import date, datetime, time
from decimal import Decimal
from functools import lru_cache
from typing import Any, Literal, Never, NewType, NoReturn, TypeVar, Union, get_args, get_origin, get_type_hints
from uuid import UUID

from swim import libraries

NONE = type(None)
JSON = str, int, float, bool, NONE, bytes
BYTES = bytes, bytearray, memoryview
SCALARS = *JSON, UUID, Decimal, date, datetime, time
UNIONS = Union, types.UnionType
CONTAINERS: dict[Any, type] = {
    **{kind: kind for kind in (list, tuple, set, frozenset, dict)},
    **dict.fromkeys((abc.Sequence, abc.MutableSequence, abc.Collection, abc.Iterable, abc.Reversible), list),
    **dict.fromkeys((abc.Mapping, abc.MutableMapping), dict),
    abc.Set: frozenset,
    abc.MutableSet: set,
}


def name_of(kind: Any) -> str:
    """Return a type as written in a program."""
    return kind.__name__ if isinstance(kind, type) and not get_args(kind) else str(kind)


def split(kind: Any) -> tuple[Any, Any, tuple[Any, ...]]:
    """Return the type inside `Annotated`, `NewType`, aliases and qualifiers, with its class and its arguments."""
    if type(kind) is type:
        return kind, kind, ()
    if kind is None or kind is Any:
        return split(NONE if kind is None else object)
    if isinstance(kind, TypeVar):
        return split(_default_of(kind))
    if isinstance(kind, NewType):
        return split(kind.__supertype__)
    if get_origin(kind) in (typing.Annotated, typing.Required, typing.NotRequired, typing.Final):
        return split(get_args(kind)[0])
    if type(kind).__name__ == "TypeAliasType":
        return split(kind.__value__)
    return kind, get_origin(kind) or kind, get_args(kind)


def _default_of(variable: Any) -> Any:
    """Return the type for which a type variable stands without an argument."""
    return variable.__default__ if hasattr(variable, "has_default") and variable.has_default() else Any


@lru_cache(maxsize=4096)
def is_own(made: Any) -> bool:
    """Return whether this module converts the values of a class."""
    if hasattr(made, "model_validate") or libraries.is_pydantic_dataclass(made):
        return False
    if made in (*SCALARS, *CONTAINERS, *UNIONS, Literal, bytearray, memoryview) or isinstance(made, enum.EnumType):
        return True
    # Classes such as `numbers.Real`, of which JSON values are instances.
    return field_names(made) is not None or (isinstance(made, type) and any(issubclass(each, made) for each in JSON))


def is_typed_dict(made: Any) -> bool:
    """Return whether a class is a `TypedDict`, also that of `typing_extensions`, which pydantic asks for."""
    return isinstance(made, type) and issubclass(made, dict) and hasattr(made, "__required_keys__")


def has_extra_items(made: Any) -> bool:
    """Return whether a typed dict, or one of its bases, declares a type for further keys."""
    if not is_typed_dict(made):
        return False
    extra = getattr(made, "__extra_items__", None)
    # The marker for the lack of the option differs between `typing` and the releases of `typing_extensions`.
    if extra not in (None, Never, NoReturn) and "NoExtraItems" not in repr(extra):
        return True
    return any(has_extra_items(get_origin(base) or base) for base in getattr(made, "__orig_bases__", ()))


def field_names(made: Any) -> list[str] | None:
    """Return the names of the fields of a dataclass, a typed dict or a named tuple."""
    if isinstance(made, type) and dataclasses.is_dataclass(made):
        return [field.name for field in dataclasses.fields(made)]
    if is_typed_dict(made):
        return list(made.__annotations__)
    return getattr(made, "_fields", None) if isinstance(made, type) and issubclass(made, tuple) else None


@lru_cache(maxsize=4096)
def _hints(made: Any) -> dict[str, Any] | None:
    """Return the types of the fields of a record. An inherited one has the arguments of its base class."""
    names = field_names(made)
    if names is None:
        return None
    hints = get_type_hints(made)
    # The annotations of a typed dict include the inherited ones.
    own = () if is_typed_dict(made) else inspect.get_annotations(made)
    resolved = dict(hints)
    for base in reversed(vars(made).get("__orig_bases__", made.__bases__)):
        if inherited := fields_of(base):
            declared = get_type_hints(get_origin(base) or base)
            for name, each in inherited.items():
                if name not in own and declared.get(name) == hints.get(name):  # another base may override it
                    resolved[name] = each
    return {name: resolved.get(name, Any) for name in names}


def fields_of(kind: Any) -> dict[str, Any] | None:
    """Return the types of the fields of a record, with its arguments in place of type variables."""
    kind, made, of = split(kind)
    fields = _hints(made)
    if fields and (variables := getattr(made, "__parameters__", ())):
        given: dict[Any, Any] = {}
        for index, variable in enumerate(variables):
            # A default may name an earlier variable.
            is_given = index < len(of) and of[index] is not _default_of(variable)
            given[variable] = of[index] if is_given else _substitute(_default_of(variable), given)
        fields = {name: _substitute(each, given) for name, each in fields.items()}
    return fields


def _substitute(kind: Any, given: dict[Any, Any]) -> Any:
    if isinstance(kind, TypeVar):
        return given.get(kind, kind)
    variables = getattr(kind, "__parameters__", ()) if get_origin(kind) else ()
    return kind[tuple(given.get(each, each) for each in variables)] if variables else kind


def walk(kind: Any, seen: list[Any]) -> Iterator[Any]:
    """Yield a type and those inside it, except inside the types of libraries."""
    kind, made, of = split(kind)
    if kind is not Ellipsis and kind not in seen:
        seen.append(kind)
        yield kind
        if made is not Literal and is_own(made):
            fields = fields_of(kind)
            for each in fields.values() if fields else of:
                yield from walk(each, seen)


def variants(kind: Any) -> list[Any]:
    """Return the types of a union, or else the type itself."""
    kind, made, of = split(kind)
    return [variant for each in of for variant in variants(each)] if made in UNIONS else [kind]
