"""Encodes the values of a type, so that each arrives equal or is refused by its sender.

The sender decodes the value as a receiver would, and compares. It skips that for values that are known to be exact.
"""

from typing import Any

from swim import typed, unset, values
from swim.difference import ITERATOR, Comparison
from swim.exact import Check, exact_check
from swim.hints import BYTES, is_own, name_of, split, walk
from swim.libraries import is_struct


class Codec:
    """Encodes and decodes the values of one type."""

    def __init__(self, kind: Any, write: typed.Write | None, read: typed.Read | None) -> None:
        """Raise `TypeError` for an unsupported type. The program's own `write` and `read` are not checked."""
        self._kind = kind
        if write or read:
            self._write, self._read = write or typed.write, read or typed.read
            self._is_exact: Check = lambda _: True
            self._has_models = False
        else:
            self._write, self._read = typed.codec(kind)
            self._is_exact = exact_check(kind)
            self._has_models = _may_have_models(kind)

    def encode(self, value: Any) -> tuple[bool, bytes]:
        """Return whether a value is JSON, and its bytes. Raises `ValueError` if it would not arrive equal."""
        is_json, body = values.encode(value if isinstance(value, BYTES) else self._write(value))
        if self._is_exact([value]):
            return is_json, body
        if problem := self._problem(value, is_json, body, is_repeated=False):
            is_json, body = self._encode_again(value, problem)
        if is_json and self._has_models:
            body += unset.encode(value)
        return is_json, body

    def decode(self, is_json: bool, body: bytes) -> Any:
        """Decode a value. Raises `ValueError`."""
        value = self._read(values.decode(is_json, body), self._kind)
        if is_json and self._has_models:
            unset.restore(value, body)
        return value

    def _encode_again(self, value: Any, problem: str) -> tuple[bool, bytes]:
        """Try pydantic's `round_trip`. It is not the default, because it omits computed fields, which others read."""
        if self._has_models:
            try:
                is_json, body = values.encode(typed.write(value, round_trip=True))
            except (TypeError, ValueError):
                pass
            else:
                remaining = self._problem(value, is_json, body, is_repeated=True)
                if remaining is None:
                    return is_json, body
                if remaining != ITERATOR:  # which says nothing about the value
                    problem = remaining
        raise ValueError(
            f"this value cannot be sent as {name_of(self._kind)}: {problem}; "
            "change the value or its type, or pass `write` and `read` to the topic"
        )

    def _problem(self, value: Any, is_json: bool, body: bytes, *, is_repeated: bool) -> str | None:
        try:
            arrived = self._read(values.decode(is_json, body), self._kind)
        except Exception as error:  # of any kind, because validators run
            return f"the receiver would refuse it ({' '.join(str(error).split()):.300})"
        return Comparison(allows_iterators=not is_repeated).difference(value, arrived, [self._kind], "value")


def _may_have_models(kind: Any) -> bool:
    try:
        classes = [split(each)[1] for each in walk(kind, [])]
    except NameError:  # a class that is defined later
        return True
    return not all(is_own(made) or is_struct(made) for made in classes)
