"""Finds what a library has lost of a value unasked: a masked secret, a number that became `null`, or one of two keys.

It looks at the value itself, because a comparison would rely on the `__eq__` of the program.

An infinity or a NaN passes only if its type omits it, or its serializer writes what the type reads back. An option such
as `ser_json_inf_nan` is not enough.
"""

import dataclasses
import enum
import json
import math
import re
import sys
from collections import abc
from collections.abc import Callable, Iterator
from datetime import datetime
from functools import cache
from typing import Any

from swim import libraries, own_code, values
from swim.hints import BYTES

_MASK = "*" * 10
_NUMBER = "{} is {}, for which JSON has no number; use None or text"

_Children = list[tuple[Any, str]]
"""The values inside a value, each with the step of its path."""


def may_have_secret(body: bytes) -> bool:
    """Return whether a secret may be masked in an encoded value. A subclass can have its own mask."""
    return _MASK.encode() in body or any(map(type.__subclasses__, _secret_classes()))


def find_secret(value: Any, body: bytes, read: Callable[[Any], Any]) -> str | None:
    """Describe a secret whose mask would arrive. `read` converts JSON types as the receiver does."""
    classes: Any = _secret_classes()
    # The items of an iterator are gone once it is written.
    suspects = [part for part in _parts(value, _all_fields) if isinstance(part[0], (*classes, abc.Iterator))]
    if not suspects or not classes:
        return None
    written = values.decode(True, body)
    try:
        arrived = list(_parts(read(values.decode(True, body)), _arrived_fields))
    except Exception:  # of any kind, because validators run
        arrived = list(_parts(written, _children))
    hidden = [_revealed(part) for part, _ in arrived if isinstance(part, classes)]
    arrived_texts = hidden + [_text(part) for part, _ in arrived if isinstance(part, str | bytes)]
    written_texts = [part for part, _ in _parts(written, _fields_and_items) if isinstance(part, str)]
    places = {_place(path) for _, path in arrived}
    for part, path in suspects:
        if isinstance(part, abc.Iterator):
            is_masked = _MASK in hidden
        else:
            mask = _MASK if _MASK in str(part) else str(part)
            # The receiver omits the further fields of a subclass, and a validator may change a mask.
            texts = written_texts if _place(path) in places else arrived_texts
            # A serializer may have put the JSON of another model into a text.
            has_mask = bool(mask) and any(text == mask or f'"{mask}"' in text for text in texts)
            is_masked = has_mask and not _is_revealed(value, part, written_texts)
        if is_masked:
            return f"{path} would be masked, because it is a secret; exclude its field, or reveal it in a serializer"
    return None


def _place(path: str) -> str:
    """Return a path in the same form for the fields of a record and the keys of a dict."""
    return " ".join(re.findall(r"\w+", path))


def _is_revealed(value: Any, secret: Any, written: list[str]) -> bool:
    """Return whether a serializer has written a secret, so that a mask in the same value is not its own."""
    parts = [part for part, _ in _parts(value, _fields_and_items)]
    # Other parts may have the same text. pydantic writes bytes as text, too.
    texts = [_text(part) for part in parts if isinstance(part, str | bytes)]
    texts += [_revealed(part) for part in parts if isinstance(part, _secret_classes())]
    return written.count(_revealed(secret)) >= max(texts.count(_revealed(secret)), 1)


def find_number(value: Any) -> str | None:
    """Describe an infinity or a NaN in a value that could not be encoded."""
    return next(
        (_NUMBER.format(path, part) for part, path in _parts(value, _written_fields) if _is_special(part)), None
    )


def find(value: Any, is_json: bool, body: bytes, read: Callable[[Any], Any]) -> str | None:
    """Describe a lost number or key. `read` converts JSON types as the receiver does."""
    has_null = b"null" in body
    suspects = [
        (part, path)
        for part, path in _parts(value, _written_fields)
        if (has_null and _is_special(part)) or _has_equal_keys(part, str) or _has_equal_keys(part, _key_text)
    ]
    if not suspects:
        return None
    sent = _by_place(value, _written_fields)
    written = _by_place(values.decode(is_json, body), _children)
    try:
        arrived = _by_place(read(values.decode(is_json, body)), _children)
    except Exception:  # of any kind, because validators run
        arrived = written
    # A part that is not at its place was omitted or renamed. A renamed number leaves a `None` at another place.
    writes_none = _has_further_none(written, sent)
    reads_none = _has_further_none(arrived, sent)
    for part, path in suspects:
        place = _place(path)
        if isinstance(part, float):
            is_null = _count(written[place], None) > 0 if place in written else writes_none
            is_changed = _count(arrived[place], part) < _count(sent[place], part) if place in arrived else reads_none
            if is_null and is_changed:
                return _NUMBER.format(path, part)
        else:
            found = written.get(place) or arrived.get(place, [])
            lengths = [len(each) for each in found if isinstance(each, abc.Mapping)]
            is_merged = min(lengths) < len(part) if lengths else _has_equal_keys(part, _key_text)
            if is_merged:
                return f"two keys of {path} would arrive as one, because JSON has only text for keys"
    return None


def _is_special(value: Any) -> bool:
    """Return whether a value is an infinity or a NaN."""
    return isinstance(value, float) and not math.isfinite(value)


def _has_equal_keys(value: Any, as_text: Callable[[Any], str]) -> bool:
    return isinstance(value, abc.Mapping) and len(set(map(as_text, value))) < len(value)


def _key_text(key: Any) -> str:
    """Return the usual form of a key in JSON."""
    match key:
        case enum.Enum():
            return _key_text(key.value)
        case bool() | None:
            return json.dumps(key)
        case datetime():
            return key.isoformat()
    return _text(key)


def _by_place(value: Any, children: Callable[[Any], _Children]) -> dict[str, list[Any]]:
    """Return the parts of a value. A key shares its place with its item, and with keys that look alike."""
    places: dict[str, list[Any]] = {}
    for part, path in _parts(value, children):
        places.setdefault(_place(path), []).append(part)
    return places


def _count(parts: list[Any], value: float | None) -> int:
    """Count the parts that equal a value, also if it is a NaN."""
    return sum(isinstance(part, float | None) and str(part) == str(value) for part in parts)


def _has_further_none(places: dict[str, list[Any]], sent: dict[str, list[Any]]) -> bool:
    return any(_count(parts, None) > _count(sent.get(place, []), None) for place, parts in places.items())


def _parts(value: Any, children: Callable[[Any], _Children], path: str = "value") -> Iterator[tuple[Any, str]]:
    """Yield a value and all those inside it, with their paths."""
    yield value, path
    for child, step in children(value):
        yield from _parts(child, children, path + step)


def _children(value: Any) -> _Children:
    """Return the parts that a library writes."""
    made: Any = type(value)
    if isinstance(value, (str, *BYTES)):
        return []
    if (fields := libraries.fields_of(made)) is not None:
        names = [*fields, *(getattr(value, "model_extra", None) or ()), *libraries.computed_fields(made)]
        return [(getattr(value, name, None), f".{name}") for name in names]
    if dataclasses.is_dataclass(made):
        return [(getattr(value, field.name, None), f".{field.name}") for field in dataclasses.fields(made)]
    if isinstance(value, abc.Mapping):
        return [(each, f"[{key!r:.40}]") for key, item in value.items() for each in (key, item)]
    if isinstance(value, abc.Sequence | abc.Set):
        return [(each, f"[{at}]") for at, each in enumerate(value)]
    return []


def _fields_and_items(value: Any) -> _Children:
    """Return the parts without the keys."""
    return _children(list(value.values()) if isinstance(value, abc.Mapping) else value)


def _arrived_fields(value: Any) -> _Children:
    """Return the parts that a receiver has read, which computed fields are not."""
    computed = {f".{name}" for name in libraries.computed_fields(type(value))}
    children = _children(list(value) if isinstance(value, abc.Iterator) else value)
    return [child for child in children if child[1] not in computed]


def _has_serializer(value: Any) -> bool:
    made: Any = type(value)
    return libraries.is_model(made) and own_code.has_serializer(made)


def _all_fields(value: Any) -> _Children:
    """Also return what a serializer makes of the fields. In the mode `python`, pydantic leaves secrets as they are."""
    return _children(value) + ([(value.model_dump(mode="python"), "")] if _has_serializer(value) else [])


def _written_fields(value: Any) -> _Children:
    """Return what the serializers make of the fields. Those that run only for JSON do not show that."""
    made: Any = type(value)
    if not _has_serializer(value):
        return _children(value)
    return [] if own_code.has_serializer_for_json(made) else [(value.model_dump(mode="python"), "")]


def _revealed(secret: Any) -> str:
    return _text(secret.get_secret_value())


def _text(value: Any) -> str:
    return value.decode(errors="replace") if isinstance(value, bytes) else str(value)


def _secret_classes() -> tuple[type, ...]:
    return _secrets_in(sys.modules.get("pydantic.types"))


@cache
def _secrets_in(types: Any) -> tuple[type, ...]:
    return tuple(getattr(types, name) for name in ("SecretStr", "SecretBytes", "Secret") if hasattr(types, name))
