"""Encodes values as JSON, as bytes, or as JSON with bytes inside."""

import json
import re
from collections.abc import Callable
from typing import Any

_write = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode
_read = json.JSONDecoder().decode
_CONVERTED_KEY = re.compile(rb'"(?:-?[0-9][-+.e0-9]*|true|false|null)":')
"""What JSON makes of a key that is not text. Only a value with such a key needs a closer look."""

PACKED = b"\xffswim\x01"
"""Prefix of JSON with bytes inside. UTF-8 never contains 0xFF, so programs that read only JSON reject it."""


def encode(value: Any) -> tuple[bool, bytes]:
    """Encode a value. Returns whether it is JSON, and its bytes."""
    if isinstance(value, bytes):
        return False, value
    if isinstance(value, bytearray | memoryview):
        return False, bytes(value)  # also a read-only view, whose buffer may change
    try:
        return True, _write(value).encode()
    except (TypeError, ValueError, RecursionError) as error:
        packed = _pack(value) if isinstance(error, TypeError) else None
        if packed is not None:
            return True, packed
        kind = TypeError if isinstance(error, TypeError) else ValueError
        raise kind(f"{error}: send bytes or JSON types, such as dict, list, str and int") from error


def encode_untyped(value: Any) -> tuple[bool, bytes]:
    """Like `encode`, but raises `ValueError` for a key that is not text, which only a type could restore."""
    is_json, body = encode(value)
    pending = [value] if is_json and (body.startswith(PACKED) or _CONVERTED_KEY.search(body)) else []
    while pending:
        part = pending.pop()
        if isinstance(part, dict):
            for key in part:
                if not isinstance(key, str):
                    raise ValueError(
                        f"the key {key!r:.40} would arrive as text: use `str(key)`, or a `swim.Topic` with a type such "
                        "as `dict[int, str]`"
                    )
            pending += part.values()
        elif isinstance(part, list | tuple):
            pending += part
    return is_json, body


def _pack(value: Any) -> bytes | None:
    """Encode a value with bytes inside. Returns `None` if it has other types that JSON does not support."""
    for attempt in range(100):
        parts: list[bytes] = []
        key = f"\0{attempt}"
        try:
            text = json.dumps(value, ensure_ascii=False, allow_nan=False, default=_taker(parts, key))
        except (TypeError, ValueError, RecursionError):
            return None
        if text.count(json.dumps(key)) == len(parts):  # the value does not contain the placeholder
            body = text.encode()
            sizes = json.dumps([key, len(body), *map(len, parts)]).encode()
            return b"".join((PACKED, len(sizes).to_bytes(4), sizes, body, *parts))
    return None


def _taker(parts: list[bytes], key: str) -> Callable[[Any], dict[str, int]]:
    def take(value: Any) -> dict[str, int]:
        if not isinstance(value, bytes | bytearray | memoryview):
            raise TypeError
        parts.append(bytes(value))
        return {key: len(parts) - 1}

    return take


def pack_bytes(value: bytes) -> bytes:
    """Encode bytes for a receiver that expects JSON."""
    body = b'{"\\u00000":0}'
    sizes = json.dumps(["\x000", len(body), len(value)]).encode()
    return PACKED + len(sizes).to_bytes(4) + sizes + body + value


def _unpack(body: bytes) -> Any:
    """Decode the result of `_pack`. Raises `ValueError`."""
    begin = len(PACKED) + 4
    end = begin + int.from_bytes(body[len(PACKED) : begin])
    try:
        key, length, *sizes = _read(body[begin:end].decode())
        text = body[end : end + length].decode()
        parts, at = [], end + length
        for size in sizes:
            parts.append(body[at : at + size])
            at += size
        if [len(part) for part in parts] != sizes:
            raise ValueError("a part is missing")

        def restore(fields: dict[str, Any]) -> Any:
            return parts[fields[key]] if key in fields else fields

        return json.loads(text, object_hook=restore)
    except (ValueError, TypeError, LookupError, OverflowError, RecursionError) as error:
        raise ValueError(f"invalid value: {error}") from error


def decode(is_json: bool, body: bytes) -> Any:
    """Decode a value. Raises `ValueError`."""
    if not is_json:
        return body
    if body.startswith(PACKED):
        return _unpack(body)
    try:
        return _read(body.decode())
    except RecursionError:
        raise ValueError("the value is nested too deeply") from None


def clean(text: str) -> str:
    """Replace characters that UTF-8 cannot encode, such as an unpaired surrogate."""
    return text.encode(errors="replace").decode()


def encode_register(value: str | bytes) -> bytes:
    """Encode the value of a register."""
    return value.encode(errors="surrogateescape") if isinstance(value, str) else value


def decode_register(value: bytes) -> str:
    """Decode the value of a register. Invalid UTF-8 is preserved, as in file names."""
    return value.decode(errors="surrogateescape")
