"""Recognises values of which no library loses a part, without decoding them. Any other value is decoded and compared.

A check takes all values of one place, such as one field of all records of a list, so that its loops run in C.
"""

import dataclasses
import enum
import inspect
import math
from collections.abc import Callable
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from itertools import chain
from operator import attrgetter, itemgetter, methodcaller
from typing import Any, Literal
from uuid import UUID

from swim import libraries, own_code
from swim.exact_models import doubtful_defaults, is_exact_scalar, is_plain
from swim.hints import BYTES, JSON, NONE, SCALARS, UNIONS, fields_of, is_own, is_typed_dict, split, variants

Check = Callable[[list[Any]], bool]

_JSON = set(JSON)
_TEXTS = {*JSON, date, datetime, time, Decimal, UUID} - {float}
"""Classes whose values have one form in JSON."""
_FLOAT_EXACT = 1 << 53
"""Up to here, a `float` holds every integer."""
_MINUTE = timedelta(minutes=1)
_offset = methodcaller("utcoffset")


def exact_check(kind: Any) -> Check:
    """Return a function that tells whether all values of a list are known to arrive equal as this type."""
    try:
        return _compile(kind, ())
    except NameError:  # a class that is defined later
        return _unknown


def _compile(kind: Any, outer: tuple[Any, ...]) -> Check:
    kind, made, of = split(kind)
    if made is object:
        return _has_no_loss
    if libraries.is_model(made):
        return _model(made, _model_fields(made, outer))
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


def _always(_: list[Any]) -> bool:
    return True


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
    return not any(offset % _MINUTE for offset in set(map(_offset, values)) if offset)


def _has_no_loss(values: list[Any]) -> bool:
    """Return whether values in the place of `Any`, which arrive as JSON types, have nothing that JSON would lose."""
    while classes := set(map(type, values)) - _TEXTS:
        inside: list[Any] = []
        for made in classes:
            same: list[Any] = [each for each in values if type(each) is made]
            if made is float:
                if not all(map(math.isfinite, same)):
                    return False
            elif made is dict:
                keys = list(chain.from_iterable(same))
                if not _are(keys, str) and not _are(keys, int):
                    return False
                inside += chain.from_iterable(map(dict.values, same))
            elif made in (list, tuple, set, frozenset):
                inside += chain.from_iterable(same)
            elif dataclasses.is_dataclass(made):
                for field in dataclasses.fields(made):
                    inside += map(attrgetter(field.name), same)
            elif not (isinstance(made, enum.EnumType) and _has_plain_values(made)):
                return False
        values = inside
    return True


def _validated(kind: Any, outer: tuple[Any, ...]) -> Check:
    """Return the check for a field of a model. Only few types there need a look at their values."""
    kind, made, of = split(kind)
    if made is object:
        return _has_no_loss
    if libraries.is_model(made):
        fields = _model_fields(made, outer)
        return _always if fields == {} else _model(made, fields)
    if made in (datetime, time):
        return _compile(kind, outer)
    # pydantic turns an infinity into `None` if a serializer returns it.
    has_numbers = made is float or (made in UNIONS and float in variants(kind))
    if has_numbers and any(libraries.is_model(each) and own_code.has_serializer(each) for each in outer):
        return _has_no_loss if set(variants(kind)) <= _JSON - {bytes} else _unknown
    if is_exact_scalar(made) or (made is Literal and _are(list(of), *JSON)):
        return _always
    if isinstance(made, enum.EnumType):
        return _always if _has_plain_values(made) else _unknown
    if kind in outer:
        return _unknown
    outer = (*outer, kind)
    if made in UNIONS:
        kinds = [each for each in variants(kind) if each is not NONE]
        if len(kinds) > 1:
            return _always if all(each in (str, int, float, bool) for each in kinds) else _unknown
        inner = _validated(kinds[0], outer)
        return inner if inner is _always else lambda values: inner([each for each in values if each is not None])
    if made is dict and (not of or split(of[0])[0] in (str, int)):
        if not of:
            return _has_no_loss
        items = _validated(of[1], outer)
        if items is _always:
            return _always
        return lambda values: _are(values, dict) and items(list(chain.from_iterable(map(dict.values, values))))
    if made in (list, set, frozenset) or (made is tuple and of and of[-1] is Ellipsis):
        items = _validated(of[0] if of else Any, outer)
        if items is _always:
            return _always
        return lambda values: _are(values, made) and items(list(chain.from_iterable(values)))
    return _unknown


def _model_fields(made: Any, outer: tuple[Any, ...]) -> dict[str, Check] | None:
    """Return the checks that the fields of a model need, or `None` if the model must be decoded."""
    if made in outer or not is_plain(made):
        return None
    checks = {name: _validated(kind, (*outer, made)) for name, kind in (libraries.fields_of(made) or {}).items()}
    if doubtful := doubtful_defaults(made):
        checks["model_fields_set"] = lambda values: all(map(doubtful.issubset, values))
    return {name: check for name, check in checks.items() if check is not _always}


def _model(made: Any, fields: dict[str, Check] | None) -> Check:
    return _unknown if fields is None else _objects(made, fields)


def _objects(made: Any, fields: dict[str, Check]) -> Check:
    getters = [(attrgetter(name), check) for name, check in fields.items()]

    def check_objects(values: list[Any]) -> bool:
        if not _are(values, made):
            return False
        for get, check in getters:  # noqa: SIM110 - a generator takes longer than a check of one value
            if not check(list(map(get, values))):
                return False
        return True

    return check_objects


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

    if is_typed_dict(made):
        return check_dicts
    if issubclass(made, tuple):
        # A subclass of a named tuple may have its own `__new__`.
        return _tuple(made, list(fields.values())) if made.__bases__ == (tuple,) else _unknown
    # What a constructor of the program makes of its arguments is intended.
    takes_fields = inspect.signature(made).parameters.keys() == fields.keys()
    return _objects(made, fields) if takes_fields else _unknown
