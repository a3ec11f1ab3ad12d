"""Encodes the values of a type: as the program's own type writes them, unless a library would lose a part unasked.

Most values have only parts that are known to arrive (`exact`). The sender decodes any other one as a receiver would,
and compares (`difference`), except for the changes of the program's own code (`own_code`, `bare`). `losses` finds what
a comparison cannot show.

Decoding takes several times as long, and runs the validators on the sender. It is needed for unions of non-JSON types,
recursive types, msgspec structs, and models with `bytes`, dataclasses or unusual options.
"""

from contextlib import suppress
from functools import cached_property
from typing import Any

from swim import aliases, losses, typed, unset, values
from swim.difference import ITERATOR, Comparison
from swim.exact import Check, exact_check
from swim.hints import BYTES, is_own, name_of, split, walk
from swim.libraries import is_struct

_BINARY = 'pydantic writes bytes as text; set ser_json_bytes and val_json_bytes of their model to "base64"'


class Codec:
    """Encodes and decodes the values of one type."""

    def __init__(self, kind: Any, write: typed.Write | None, read: typed.Read | None, checked: bool = True) -> None:
        """Raise `TypeError` for an unsupported type. What the program's own `write` returns is not checked."""
        self._kind = kind
        self._has_own_write = write is not None
        self._compares = checked
        if write or read:
            self._write, self._read = write or typed.write, read or typed.read
            self._is_exact: Check = lambda _: True
            self._has_models = False
        else:
            self._write, self._read = typed.codec(kind)
            self._is_exact = exact_check(kind)
            self._has_models = _may_have_models(kind)

    def encode(self, value: Any) -> tuple[bool, bytes]:
        """Return whether a value is JSON, and its bytes. Raises `ValueError` if a library would lose a part of it."""
        try:
            is_json, body = values.encode(value if isinstance(value, BYTES) else self._write(value))
        except ValueError as error:
            if not self._has_own_write:
                with suppress(RecursionError):  # which may be the cause of the error
                    self._refuse_if(_BINARY if isinstance(error, UnicodeDecodeError) else losses.find_number(value))
            raise
        if is_json and not self._has_own_write and losses.may_have_secret(body):
            self._refuse_if(losses.find_secret(value, body, lambda written: self._read(written, self._kind)))
        if self._compares and self._has_models and self._misread_field:
            raise self._difference(self._misread_field)
        if not self._is_exact([value]):
            self._refuse_if(losses.find(value, is_json, body, lambda written: self._read(written, self._kind)))
            if self._compares:
                is_json, body = self._checked(value, is_json, body)
        if is_json and self._has_models:
            body += unset.encode(value, len(body))
        return is_json, body

    def decode(self, is_json: bool, body: bytes) -> Any:
        """Decode a value. Raises `ValueError`."""
        value = self._read(values.decode(is_json, body), self._kind)
        if is_json and self._has_models:
            unset.restore(value, body)
        return value

    @cached_property
    def _misread_field(self) -> str | None:
        """Not before the first value, when all classes are defined."""
        with suppress(NameError):
            return aliases.find_misread(self._kind)
        return None

    def _checked(self, value: Any, is_json: bool, body: bytes) -> tuple[bool, bytes]:
        """Return an encoding of a value that arrives equal, or else with only the changes that the program makes."""
        arrived = self._arrived(is_json, body)
        problem = self._problem(value, arrived, Comparison(allows_iterators=True))
        if problem is None:
            return is_json, body
        candidates = [(is_json, body, arrived, False)]
        if (again := self._with_round_trip(value)) is not None:
            arrived = self._arrived(*again)
            remaining = self._problem(value, arrived, Comparison(allows_iterators=False))
            if remaining is None:
                return again
            if remaining != ITERATOR:  # which says nothing about the value
                problem = remaining
                candidates.append((*again, arrived, True))
        readable = [each for each in candidates if not isinstance(each[2], _Unreadable)]
        for is_json, body, arrived, round_trip in readable:
            lenient = Comparison(allows_iterators=True, trusts_own_code=True, round_trip=round_trip)
            if (problem := self._problem(value, arrived, lenient)) is None:
                return is_json, body
        raise self._difference(problem)

    def _with_round_trip(self, value: Any) -> tuple[bool, bytes] | None:
        """Use pydantic's `round_trip`. It is not the default, because it omits computed fields, which others read."""
        try:
            return values.encode(typed.write(value, round_trip=True)) if self._has_models else None
        except (TypeError, ValueError):
            return None

    def _arrived(self, is_json: bool, body: bytes) -> Any:
        try:
            return self._read(values.decode(is_json, body), self._kind)
        except Exception as error:  # of any kind, because validators run
            return _Unreadable(f"the receiver would refuse it ({' '.join(str(error).split()):.300})")

    def _problem(self, value: Any, arrived: Any, comparison: Comparison) -> str | None:
        if isinstance(arrived, _Unreadable):
            return str(arrived)
        return comparison.difference(value, arrived, [self._kind], "value")

    def _refuse_if(self, problem: str | None) -> None:
        if problem is not None:
            raise self._refusal(problem)

    def _difference(self, problem: str) -> ValueError:
        return ValueError(f"{self._refusal(problem)}; `checked=False` on the topic sends it anyway")

    def _refusal(self, problem: str) -> ValueError:
        return ValueError(
            f"this value cannot be sent as {name_of(self._kind)}: {problem}; "
            "change the value or its type, or pass `write` and `read` to the topic"
        )


class _Unreadable(str):
    """Why the receiver would refuse a value, in place of that value."""


def _may_have_models(kind: Any) -> bool:
    try:
        classes = [split(each)[1] for each in walk(kind, [])]
    except NameError:  # a class that is defined later
        return True
    return not all(is_own(made) or is_struct(made) for made in classes)
