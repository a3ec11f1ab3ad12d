"""Sends which fields of pydantic models are unset, for `model_fields_set` and `exclude_unset` at the receiver.

The JSON must keep all fields, and cannot get further ones: other languages and earlier releases read it. So the names
follow it as whitespace, which every reader of JSON ignores: `_MARK`, four characters for each byte, and a line feed.
The bytes are a compressed tree in JSON, with a list for each sequence, and an object for each record, mapping and set.
"""

import dataclasses
import json
import zlib
from collections import abc
from functools import lru_cache
from typing import Any

from swim import libraries
from swim.hints import BYTES, SCALARS

_MARK = b"\r\t\r\t\n\r\r\t"
_DIGITS = " \t\n\r"
_FROM_HEX = {ord(f"{digit:x}"): _DIGITS[digit // 4] + _DIGITS[digit % 4] for digit in range(16)}
_TO_BASE_4 = bytes.maketrans(_DIGITS.encode(), b"0123")
_UNSET = ""
"""Key of the names of a model's unset fields. No field has that name."""
_LEAVES = {*SCALARS, *BYTES}
_GROWTH_MAX = 64
"""Limit for the length of the tree, as a multiple of the message. Its names are in the message, too."""


def encode(value: Any) -> bytes:
    """Return the suffix for the JSON of a value. It is empty if all fields are set."""
    tree = _tree(value)
    if not tree:
        return b""
    # The smallest window and table take a tenth of the time to set up, and the tree repeats itself closely.
    compressor = zlib.compressobj(wbits=9, memLevel=1)
    data = compressor.compress(json.dumps(tree).encode()) + compressor.flush()
    return _MARK + data.hex().translate(_FROM_HEX).encode() + b"\n"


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
    """Return the unset fields inside a value, or something false."""
    if isinstance(value, str):
        return 0
    is_model, names = _layout(type(value))  # type: ignore[arg-type]
    if names is None and isinstance(value, abc.Sequence):
        trees = [type(each) not in _LEAVES and _tree(each) for each in value]
        return any(trees) and trees
    tree = {}
    for key, child in _children(value, names):
        if type(child) not in _LEAVES and (inner := _tree(child)):
            tree[key] = inner
    if is_model and names:
        given = value.model_fields_set
        if unset := [name for name in names if name not in given]:
            tree[_UNSET] = unset
    return tree


def _apply(value: Any, tree: Any) -> None:
    """Apply a tree where it fits: the sender may have another version of a class."""
    is_model, names = _layout(type(value))  # type: ignore[arg-type]
    if isinstance(tree, list) and isinstance(value, abc.Sequence):
        for child, inner in zip(value, tree, strict=False):
            if inner:
                _apply(child, inner)
    elif isinstance(tree, dict):
        if is_model:
            value.model_fields_set.difference_update(tree.pop(_UNSET, ()))
        for key, child in _children(value, names) if tree else ():
            if key in tree:
                _apply(child, tree[key])


def _children(value: Any, names: tuple[str, ...] | None) -> list[tuple[str, Any]]:
    """Return the parts of a record, a mapping or a set, each with a key that is the same at the receiver."""
    if names is not None:
        return [(name, getattr(value, name, None)) for name in names]
    if isinstance(value, abc.Mapping):
        return [(str(key), each) for key, each in value.items()]
    if isinstance(value, abc.Set):
        return [(repr(each), each) for each in value if type(each) not in _LEAVES]
    return []


@lru_cache(maxsize=1024)
def _layout(made: Any) -> tuple[bool, tuple[str, ...] | None]:
    """Return whether a class is a model, and the names of the fields of a model or a dataclass."""
    if libraries.is_model(made):
        return True, tuple(libraries.fields_of(made) or ())
    return False, tuple(field.name for field in dataclasses.fields(made)) if dataclasses.is_dataclass(made) else None
