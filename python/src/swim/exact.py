"""Recognises values that arrive equal, without decoding them. Any other value is decoded and compared.

A check takes all values of one place, such as one field of all records of a list, so that its loops run in C.
"""

import dataclasses
import enum
import inspect
import typing
from collections.abc import Callable
from datetime import datetime, time, timedelta
from itertools import chain
from operator import attrgetter, itemgetter
from types import MemberDescriptorType
from typing import Any, Literal

from swim.hints import BYTES, JSON, NONE, SCALARS, UNIONS, fields_of, is_own, split, variants

Check = Callable[[list[Any]], bool]

_JSON = set(JSON)
_FLOAT_EXACT = 1 << 53
"""Up to here, a `float` holds every integer."""
_MINUTE = timedelta(minutes=1)


def exact_check(kind: Any) -> Check:
    """Return a function that tells whether all values of a list are known to arrive equal as this type."""
    try:
        return _compile(kind, ())
    except NameError:  # a class that is defined later
        return _unknown


def _compile(kind: Any, outer: tuple[Any, ...]) -> Check:
    kind, made, of = split(kind)
    if made is object:
        return _is_json
    if kind in outer or not is_own(made):
        return _unknown
    outer = (*outer, kind)
    if made in UNIONS:
        return _union(variants(kind), outer)
    if made is float:
        return _are_floats
    if made in (datetime, time):
        return lambda values: _are(values, made) and _have_whole_minutes(values)
    if made is bytes:
        return lambda values: _are(values, *BYTES)
    if made in SCALARS:
        return lambda values: _are(values, made)
    if made is Literal and set(map(type, of)) <= _JSON:
        listed = {(type(each), each) for each in of}
        return lambda values: _are(values, *JSON) and listed.issuperset(zip(map(type, values), values, strict=True))
    if isinstance(made, enum.EnumType) and _has_plain_values(made):
        return lambda values: _are(values, made)
    if (fields := fields_of(kind)) is not None:
        return _record(made, {name: _compile(each, outer) for name, each in fields.items()})
    if made is dict:
        key, item = of or (str, Any)
        return _dict(key, item, outer)
    if made is tuple and of and of[-1] is not Ellipsis:
        return _tuple(made, [_compile(each, outer) for each in of])
    if made in (list, tuple, set, frozenset):
        items = _compile(of[0] if of else Any, outer)
        return lambda values: _are(values, made) and items(list(chain.from_iterable(values)))
    return _unknown


def _unknown(values: list[Any]) -> bool:
    return not values


def _are(values: list[Any], *classes: Any) -> bool:
    """Return whether all values have exactly one of these classes: `True` is not an `int` for a receiver."""
    return set(map(type, values)).issubset(classes)


def _has_plain_values(made: Any) -> bool:
    return _are([each.value for each in made.__members__.values()], int, str)


def _are_floats(values: list[Any]) -> bool:
    if _are(values, float):
        return True
    return _are(values, float, int) and all(abs(each) <= _FLOAT_EXACT for each in values)


def _have_whole_minutes(values: list[Any]) -> bool:
    """Return whether the offsets from UTC have no seconds, which msgspec rounds."""
    return not any(offset % _MINUTE for offset in {each.utcoffset() for each in values} if offset)


def _is_json(values: list[Any]) -> bool:
    while classes := set(map(type, values)) - _JSON:
        if not classes <= {list, dict}:
            return False
        dicts = [each for each in values if type(each) is dict]
        if not _are(list(chain.from_iterable(dicts)), str):
            return False
        lists = [each for each in values if type(each) is list]
        values = list(chain(*lists, *map(dict.values, dicts)))
    return True


def _union(kinds: list[Any], outer: tuple[Any, ...]) -> Check:
    if all(kind in JSON for kind in kinds):
        return lambda values: _are(values, *kinds)
    if len(kinds) == 2 and NONE in kinds:
        other = _compile(kinds[1 - kinds.index(NONE)], outer)
        return lambda values: other([each for each in values if each is not None])
    return _unknown


def _dict(key: Any, item: Any, outer: tuple[Any, ...]) -> Check:
    key, items = split(key)[0], _compile(item, outer)
    if key not in (str, int):
        return _unknown

    def check(values: list[Any]) -> bool:
        if not _are(values, dict) or not _are(list(chain.from_iterable(values)), key):
            return False
        return items(list(chain.from_iterable(map(dict.values, values))))

    return check


def _tuple(made: Any, items: list[Check]) -> Check:
    def check(values: list[Any]) -> bool:
        if not _are(values, made) or not set(map(len, values)) <= {len(items)}:
            return False
        return all(item(list(map(itemgetter(index), values))) for index, item in enumerate(items))

    return check


def _record(made: Any, fields: dict[str, Check]) -> Check:
    def check_dicts(values: list[Any]) -> bool:
        if not _are(values, dict) or not all(made.__required_keys__ <= each.keys() <= fields.keys() for each in values):
            return False
        return all(field([each[name] for each in values if name in each]) for name, field in fields.items())

    def check_objects(values: list[Any]) -> bool:
        return _are(values, made) and all(field(list(map(attrgetter(name), values))) for name, field in fields.items())

    if typing.is_typeddict(made):
        return check_dicts
    if issubclass(made, tuple):
        # A subclass of a named tuple may have its own `__new__`.
        return _tuple(made, list(fields.values())) if made.__bases__ == (tuple,) else _unknown
    return check_objects if _only_stores(made) else _unknown


def _only_stores(made: Any) -> bool:
    """Return whether creating a dataclass runs no code of the program, which could change a value."""
    has_metaclass = type(made) is not type
    if has_metaclass or hasattr(made, "__post_init__") or made.__new__ is not object.__new__:
        return False
    if not _is_generated(made.__init__):
        return False
    if made.__setattr__ is not object.__setattr__ and not _is_generated(made.__setattr__):
        return False
    fields = dataclasses.fields(made)
    for field in fields:
        attribute = inspect.getattr_static(made, field.name, None)
        if hasattr(attribute, "__set__") and not isinstance(attribute, MemberDescriptorType):  # a slot only stores
            return False
    return inspect.signature(made).parameters.keys() == {field.name for field in fields}


def _is_generated(function: Any) -> bool:
    """Return whether `dataclass` has written a method: it has no file, and got its name after it was compiled."""
    if not inspect.isfunction(function):
        return False
    return function.__code__.co_filename == "<string>" and function.__code__.co_qualname != function.__qualname__
