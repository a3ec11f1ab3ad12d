"""Sends which fields of pydantic models are unset, for `model_fields_set` and `exclude_unset` at the receiver.

The JSON must keep all fields, and cannot get further ones: programs in other languages read it. So the names
follow it as whitespace, which every reader of JSON ignores: `_MARK`, four characters for each byte, and a line feed.
The bytes are a compressed tree in JSON, with a list for each sequence, and an object for each record, mapping and set.
They add about 200 bytes to a value.
"""

import dataclasses
import json
import zlib
from collections import abc
from functools import lru_cache
from typing import Any, get_args, get_origin

from swim import libraries
from swim.hints import BYTES, CONTAINERS, SCALARS, UNIONS

_MARK = b"\r\t\r\t\n\r\r\t"
_DIGITS = " \t\n\r"
_FROM_HEX = {ord(f"{digit:x}"): _DIGITS[digit // 4] + _DIGITS[digit % 4] for digit in range(16)}
_TO_BASE_4 = bytes.maketrans(_DIGITS.encode(), b"0123")
_UNSET = ""
"""Key of the names of a model's unset fields. No field has that name."""
_LEAVES = {*SCALARS, *BYTES}
_write = json.JSONEncoder(check_circular=False, separators=(",", ":")).encode
_CACHED_MAX = 16_384
"""Maximum length of a message whose suffix is kept."""
_GROWTH_MAX = 64
"""Limit for the length of the tree, as a multiple of the message. Its names are in the message, too."""


def encode(value: Any, length: int) -> bytes:
    """Return the suffix for the JSON of a value, which has this length. It is empty if all fields are set."""
    tree = _tree(value)
    if not tree:
        return b""
    # Most programs send few different trees. One of a long value is not kept.
    return _suffix(tree) if length <= _CACHED_MAX else _suffix.__wrapped__(tree)


@lru_cache(maxsize=256)
def _suffix(tree: Any) -> bytes:
    # The smallest window and table take a tenth of the time to set up, and the tree repeats itself closely.
    compressor = zlib.compressobj(wbits=9, memLevel=1)
    data = compressor.compress(_write(_as_json(tree)).encode()) + compressor.flush()
    return _MARK + data.hex().translate(_FROM_HEX).encode() + b"\n"


def _as_json(tree: Any) -> Any:
    if not tree:
        return 0
    if tree[0] is None:
        return [_as_json(inner) for inner in tree[1:]]
    unset, *children = tree
    return {key: _as_json(inner) for key, inner in children} | ({_UNSET: sorted(unset)} if unset else {})


def restore(value: Any, body: bytes) -> None:
    """Mark the fields of a decoded value as unset that its message names. Raises `ValueError`."""
    if not body.endswith((b"\n", b"\n ")):  # a request has a further space
        return
    digits = body[len(body.rstrip()) : body.rindex(b"\n")].partition(_MARK)[2]
    if digits:
        try:
            data = int(digits.translate(_TO_BASE_4), 4).to_bytes(len(digits) // 4)
            _apply(value, json.loads(zlib.decompressobj().decompress(data, _GROWTH_MAX * len(body))))
        except (ValueError, TypeError, OverflowError, RecursionError, zlib.error) as error:
            raise ValueError(f"invalid list of unset fields: {error}") from error


def _tree(value: Any) -> Any:
    """Return the unset fields inside a value in a form that can be hashed, or something false.

    A sequence is `None` and the trees of its items. Any other value is its own unset fields, and pairs of key and tree.
    """
    fields, _, nested = _layout(type(value))  # type: ignore[arg-type]
    unset = fields and fields.difference(value.model_fields_set)
    if nested == ():
        return unset and (unset,)
    if nested is None and (type(value) is list or isinstance(value, abc.Sequence)):
        trees = [] if isinstance(value, str) else [type(each) not in _LEAVES and _tree(each) for each in value]
        return any(trees) and (None, *trees)
    tree: list[Any] = [unset]
    for key, child in _children(value, nested):
        if type(child) not in _LEAVES and (inner := _tree(child)):
            tree.append((key, inner))
    return (unset or len(tree) > 1) and tuple(tree)


def _apply(value: Any, tree: Any) -> None:
    """Apply a tree where it fits: the sender may have another version of a class."""
    fields, names, _ = _layout(type(value))  # type: ignore[arg-type]
    if isinstance(tree, list) and isinstance(value, abc.Sequence):
        for child, inner in zip(value, tree, strict=False):
            if inner:
                _apply(child, inner)
    elif isinstance(tree, dict):
        if fields:
            value.model_fields_set.difference_update(tree.pop(_UNSET, ()))
        for key, child in _children(value, names) if tree else ():
            if key in tree:
                _apply(child, tree[key])


def _children(value: Any, names: tuple[str, ...] | None) -> list[tuple[str, Any]]:
    """Return the parts of a record, a mapping or a set, each with a key that is the same at the receiver."""
    if names is not None:
        return [(name, getattr(value, name, None)) for name in names]
    if isinstance(value, abc.Mapping):
        keys = list(map(str, value))
        if len(set(keys)) < len(keys):  # members of an enum can print alike
            keys = list(map(repr, value))
        return list(zip(keys, value.values(), strict=True))
    if isinstance(value, abc.Set):
        return [(repr(each), each) for each in value if type(each) not in _LEAVES]
    return []


@lru_cache(maxsize=1024)
def _layout(made: Any) -> tuple[frozenset[str], tuple[str, ...] | None, tuple[str, ...] | None]:
    """Return the fields of a class that can be unset, all fields of a record, and those that may contain a model."""
    if libraries.is_model(made):
        fields = libraries.fields_of(made) or {}
        return frozenset(fields), tuple(fields), tuple(name for name, kind in fields.items() if not _is_flat(kind))
    names = tuple(field.name for field in dataclasses.fields(made)) if dataclasses.is_dataclass(made) else None
    return frozenset(), names, names


def _is_flat(kind: Any) -> bool:
    """Return whether a type consists of scalars and containers of them."""
    is_container = get_origin(kind) in (*CONTAINERS, *UNIONS) and bool(get_args(kind))
    return all(map(_is_flat, get_args(kind))) if is_container else kind in SCALARS
