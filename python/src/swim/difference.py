"""Compares a value with the one that would arrive.

Besides an equal value, the conversions of the manual pass: `Any` to JSON types, a subclass or a value of another type
to the declared type, and the omission of excluded fields. So does what the program's own code changes, on request:
that is any change which does not also occur without that code (`bare`).
"""

import dataclasses
import inspect
from collections import abc
from collections.abc import Iterable
from contextlib import suppress
from datetime import datetime
from decimal import Decimal
from typing import Any, Literal

from swim import bare, libraries, own_code, typed
from swim.hints import BYTES, JSON, fields_of, has_extra_items, is_own, is_typed_dict, split, variants

ITERATOR = "an iterator cannot be written twice"

_Part = tuple[Any, Any, list[Any], str]
"""A part of the sent value, that of the arrived one, the types that it may have, and its path."""


@dataclasses.dataclass
class Comparison:
    """Finds the first difference between two values."""

    allows_iterators: bool
    """Whether iterators pass. They cannot be compared, and are empty when they are written again."""
    trusts_own_code: bool = False
    """Whether the changes of the program's validators, serializers and constructors pass."""
    is_in_own_code: bool = False
    """Set inside a class that has such code. Only a change to another type of a union counts there."""
    round_trip: bool = False
    """Whether the value was written with this option of pydantic."""
    model: Any = None
    """Class of the innermost model around the values. Its options also apply to the dataclasses inside it."""

    def difference(self, sent: Any, arrived: Any, kinds: list[Any], path: str) -> str | None:
        """Describe the first difference. `kinds` are the declared types: several inside a union."""
        if _is_equal(sent, arrived):
            return None
        if isinstance(sent, abc.Iterator):
            return None if self.allows_iterators else ITERATOR
        kinds = [variant for kind in kinds for variant in variants(kind)]
        # Any JSON type will do, but text stays as it is.
        if object in kinds and not isinstance(sent, str):
            return None
        declared = [kind for kind in kinds if _is_instance(sent, kind)]
        is_union = len(kinds) > 1 and not (self.is_in_own_code and (sent is None or arrived is None))
        if is_union and not all(_is_instance(arrived, kind) for kind in declared):
            return f"{path} would be decoded as another type of its union, {arrived!r:.80}"
        made: Any = type(arrived)
        sent_class: Any = type(sent)
        inner = self
        if self.trusts_own_code:
            if libraries.is_model(made):
                inner = dataclasses.replace(inner, model=made)
            # Inside own code, the outer record has been checked with all its parts.
            if not self.is_in_own_code and (problem := inner.change_by_library(sent, arrived, kinds, path)):
                return problem
            if own_code.in_class(made) or own_code.in_class(sent_class):
                inner = dataclasses.replace(inner, is_in_own_code=True)
        if (parts := _parts(sent, arrived, kinds, path)) is not None:
            names = own_code.in_fields(made) | own_code.in_fields(sent_class) if self.trusts_own_code else ()
            trusted = {f"{path}.{name}" for name in names}
            return next(filter(None, (inner.difference(*part) for part in parts if part[3] not in trusted)), None)
        if inner.is_in_own_code or (not declared and type(sent) is not made and self._is_converted(sent, arrived)):
            return None
        if repr(sent) == repr(arrived):
            return f"{path} would lose what {type(sent).__name__} does not write"
        return f"{path} would arrive as {arrived!r:.80}, not as {sent!r:.80}"

    def change_by_library(self, sent: Any, arrived: Any, kinds: list[Any], path: str) -> str | None:
        """Describe a change of a field that own code could have made, but that also occurs without that code."""
        made: Any = type(arrived)
        classes: set[Any] = {made, type(sent)}
        fields = {name: each for name, each in (_fields(arrived, kinds) or {}).items() if hasattr(sent, name)}
        changed = []
        for name in fields:
            has_code = any(own_code.in_class(each) or name in own_code.in_fields(each) for each in classes)
            # The code of the field's own class must not excuse that.
            is_default = libraries.is_model(made) and name not in arrived.model_fields_set
            if (has_code or is_default) and not _is_equal(getattr(sent, name), getattr(arrived, name, None)):
                changed.append(name)
        if not changed or _fields(sent, []) is None:
            return None
        given = {name: getattr(sent, name) for name in fields}
        declared = {name: each[0] for name, each in fields.items()}
        converted = bare.convert(made, given, declared, self.model, self.round_trip)
        for name in changed:
            if name not in converted:
                continue
            if converted[name] is not bare.MISSING:
                problem = self.difference(given[name], converted[name], fields[name], f"{path}.{name}")
            else:
                problem = f"{path}.{name} would arrive as its default, because it is written and read by other names"
            if problem and not _is_converted_by_program(sent, arrived, name, converted[name]):
                return problem
        return None

    def _is_converted(self, sent: Any, arrived: Any) -> bool:
        """Return whether a value arrives as another type without a loss."""
        if type(sent) is int and type(arrived) is float:
            return False
        if isinstance(sent, (*JSON, abc.Collection)) or _fields(sent, []) is not None:
            return True  # the program has passed another type than it has declared, such as a dict for a dataclass
        try:
            restored = typed.read(typed.write(arrived), type(sent))
        except Exception:  # of any kind, because validators run
            return False
        return type(restored) is type(sent) and not self.difference(sent, restored, [type(sent)], "")


def _is_converted_by_program(sent: Any, arrived: Any, name: str, by_library: Any) -> bool:
    """Return whether own code has replaced the conversion of a field, which a library turns into `by_library`."""
    made: Any = type(sent)
    field = getattr(arrived, name, None)
    if by_library is bare.MISSING:
        if libraries.is_model(type(arrived)):
            return name in arrived.model_fields_set
        info = libraries.field_info(type(arrived), name)
        with suppress(TypeError, ValueError):  # a factory that needs the other fields
            return info is None or not _is_equal(info.get_default(call_default_factory=True), field)
        return True
    is_same_model = libraries.is_model(made) and made is type(arrived)
    if not _is_equal(by_library, field):
        # A validator that runs afterwards only gets what the library has left of the value.
        return not is_same_model or own_code.may_convert(made, name)
    if not is_same_model or not (modes := own_code.serializer_modes(made, name)):
        return False
    # A serializer may ask for the same change, such as text for `str | Path`. Only the mode `python` shows that.
    if any(mode.startswith("json") for mode in modes):
        return True
    written = sent.model_dump(mode="python")
    if not isinstance(written, dict):
        return _is_equal(written, field)
    return _is_equal(written.get(name, written.get(made.model_fields[name].serialization_alias)), field)


def _is_equal(sent: Any, arrived: Any) -> bool:
    with suppress(Exception):  # an array has no truth value, and a signalling NaN raises
        if sent == arrived:
            return True
    if isinstance(sent, BYTES) and isinstance(arrived, BYTES):
        return bytes(sent) == bytes(arrived)
    if type(sent) is not type(arrived):
        return False
    if isinstance(sent, float | Decimal):
        return str(sent) == str(arrived)  # NaN
    if isinstance(sent, datetime):
        return sent.isoformat() == str(arrived.isoformat())  # in a repeated hour, `==` is false between time zones
    return hasattr(sent, "equals") and sent.equals(arrived) is True  # tables of pandas and others


def _is_instance(value: Any, kind: Any) -> bool:
    """Return whether a value has the class of a type. A hint that is not understood counts as a match."""
    _, made, of = split(kind)
    if made is Literal:
        return value in of
    try:
        return isinstance(value, dict if is_typed_dict(made) else made)
    except TypeError:
        return True


def _parts(sent: Any, arrived: Any, kinds: list[Any], path: str) -> Iterable[_Part] | None:
    """Pair the parts of two values. Returns `None` if they have none, or different ones."""
    if isinstance(sent, (*JSON, *BYTES)) or isinstance(arrived, (*JSON, *BYTES)):
        return None
    if (fields := _fields(arrived, kinds)) is not None:
        return None if _fields(sent, []) is None else _record_parts(sent, arrived, fields, path)
    if isinstance(sent, abc.Mapping) or isinstance(arrived, abc.Mapping):
        is_both = isinstance(sent, abc.Mapping) and isinstance(arrived, abc.Mapping)
        return _mapping_parts(sent, arrived, kinds, path) if is_both else None
    if type(sent) is type(arrived) and hasattr(sent, "tolist"):  # arrays
        return [(sent.tolist(), arrived.tolist(), [type(sent.tolist())], path)]
    if isinstance(sent, abc.Collection) and isinstance(arrived, abc.Sequence | abc.Set):
        return _item_parts(sent, arrived, kinds, path)
    has_equality = inspect.getattr_static(sent, "__eq__") is not object.__eq__
    if type(sent) is type(arrived) and not has_equality and sent.__getstate__() is not None:
        return [(sent.__getstate__(), arrived.__getstate__(), [type(sent.__getstate__())], path)]
    return None


def _fields(value: Any, kinds: list[Any]) -> dict[str, list[Any]] | None:
    """Return the types of the compared fields of a dataclass, a model or a struct."""
    made: Any = type(value)
    if (fields := libraries.fields_of(made)) is not None:
        return {name: [kind] for name, kind in fields.items()}
    if not dataclasses.is_dataclass(made):
        return None
    hints = [_hints(kind) for kind in kinds if split(kind)[1] is made] or [_hints(made)]
    names = [field.name for field in dataclasses.fields(made) if field.compare]
    return {name: [each.get(name, Any) for each in hints] for name in names}


def _hints(kind: Any) -> dict[str, Any]:
    try:
        return fields_of(kind) or {}
    except NameError:  # pydantic finds classes in more places
        return {}


def _record_parts(sent: Any, arrived: Any, fields: dict[str, list[Any]], path: str) -> Iterable[_Part]:
    for name, kinds in fields.items():
        if hasattr(sent, name):
            yield getattr(sent, name), getattr(arrived, name, None), kinds, f"{path}.{name}"
    if libraries.is_model(type(sent)) and type(sent) is type(arrived):
        yield sent.model_extra or {}, arrived.model_extra or {}, [dict], f"{path}.model_extra"


def _mapping_parts(sent: Any, arrived: Any, kinds: list[Any], path: str) -> Iterable[_Part] | None:
    kinds = [kind for kind in kinds if kind is object or _is_instance(arrived, kind)]
    records = [_hints(kind) for kind in kinds if is_typed_dict(split(kind)[1])]
    others = [split(kind)[2] for kind in kinds if not is_typed_dict(split(kind)[1])]
    # Further keys are like the fields of a subclass, unless the type declares them.
    if len(records) == 1 and not others and not has_extra_items(_class_of(kinds[0])):
        sent = {key: each for key, each in sent.items() if key in records[0] or key in arrived}
    if len(sent) != len(arrived):
        return None
    keys = [of[0] if of else Any for of in others] or [str]
    items = [of[1] if len(of) == 2 else Any for of in others]
    parts: list[_Part] = []
    for key, other in zip(sent, sent if sent.keys() == arrived.keys() else arrived, strict=True):
        if not (object in map(_class_of, keys) and isinstance(key, JSON) and isinstance(other, str)):  # JSON has text
            parts.append((key, other, keys, f"a key of {path}"))
        kinds = items + [record[key] for record in records if key in record]
        parts.append((sent[key], arrived[other], kinds, f"{path}[{key!r:.40}]"))
    return parts


def _class_of(kind: Any) -> Any:
    return split(kind)[1]


def _item_parts(sent: Any, arrived: Any, kinds: list[Any], path: str) -> Iterable[_Part] | None:
    if len(sent) != len(arrived):
        return None
    kinds = [kind for kind in kinds if _is_instance(arrived, kind)]
    if isinstance(arrived, abc.Set):
        # Items that differ only by a conversion have the same JSON.
        sent, arrived = (sorted(each, key=lambda item: repr(typed.write(item))) for each in (sent, arrived))
    pairs = enumerate(zip(sent, arrived, strict=True))
    return ((one, other, [_item(kind, at) for kind in kinds], f"{path}[{at}]") for at, (one, other) in pairs)


def _item(kind: Any, index: int) -> Any:
    """Return the type of an item of a collection."""
    _, made, of = split(kind)
    if is_own(made) and (fields := _hints(kind)):  # a named tuple
        of = tuple(fields.values())
    elif made is not tuple or Ellipsis in of:
        index = 0
    return of[index] if index < len(of) else Any
