"""Transfers values that are longer than a message, and the names of topics, between members in Python.

A member stores a long value and sends a reference to it. The receiver then requests the value in pieces.
"""

import json
import time
from contextlib import suppress
from functools import lru_cache
from io import BytesIO
from itertools import count, islice
from typing import TYPE_CHECKING, Any

from swim import _swim
from swim.faults import Fault, Refused, TimedOut
from swim.values import REFERENCE, Body, Packed, pack_bytes, size_of, whole

if TYPE_CHECKING:
    from swim.cluster import Cluster

TOPIC = "swim/python"
READS_ALL = b" "
"""Suffix of a JSON request whose caller supports this module. Other programs ignore the space."""

KEPT = "swim/kept"
"""Key in the context of a refusal that refers to a stored response."""

MESSAGE_MAX = (16 << 20) - 1024
"""Maximum length of the body of a message, in bytes."""

ANSWER_MAX = 1 << 20
"""Maximum length of a response that is sent directly. At most 4 MiB are queued for a member."""

PIECE = 4 << 20
"""Length of a piece in bytes: as much as can be queued for a member."""

KEPT_FOR = 60
"""Seconds after the last request until a stored value is dropped."""


class Bulk:
    """Stores values for other members, and fetches theirs."""

    def __init__(self, cluster: "Cluster") -> None:
        """Start without values. The first one starts the service."""
        self._cluster = cluster
        self._values = dict[int, tuple[float, list[memoryview]]]()
        self._numbers = count(1)
        self._names = dict[int, str]()
        self._found = dict[tuple[int, str | None], str]()
        self._is_served = False

    def message(self, is_json: bool, body: Body) -> tuple[bool, bytes, bytes | None]:
        """Return whether the message is JSON, its body, and the reference if the value is stored."""
        if size_of(body) > MESSAGE_MAX:
            reference = self.keep(is_json, body)
            return True, reference, reference
        return is_json, whole(body), None

    def answer(self, is_json: bool, body: Body, request: bytes | None) -> bytes:
        """Return the body of a response. `request` is the body of the request, or `None` if that was not JSON.

        Raises `Refused` with a reference if the caller has to fetch the response.
        """
        size = size_of(body)
        reads_all = request is not None and request.endswith(READS_ALL)
        if reads_all and size > ANSWER_MAX:
            return self.keep(is_json, body)
        if not isinstance(body, Packed) and is_json == (request is not None) and size <= MESSAGE_MAX:
            return bytes(body)
        if reads_all:
            return (body if isinstance(body, Packed) else pack_bytes(body)).join()
        why = "the response is longer than a message" if size > MESSAGE_MAX else "request and response differ in format"
        reference = self.keep(is_json, body).removeprefix(REFERENCE).decode()
        raise Refused(f"{why}: only members in Python, since version 0.4, can read it", **{KEPT: reference})

    def keep(self, is_json: bool, body: Body) -> bytes:
        """Store a value. Returns a reference to it."""
        parts = [body.head, *body.parts] if isinstance(body, Packed) else [body]
        sizes = json.dumps([is_json, isinstance(body, Packed), *map(len, parts)]).encode()
        pieces = [memoryview(sizes)]
        pieces += [memoryview(part)[at : at + PIECE] for part in parts for at in range(0, len(part), PIECE)]
        number, now = next(self._numbers), time.monotonic()
        for old in [old for old, (asked, _) in list(self._values.items()) if asked + KEPT_FOR < now]:
            self.drop(old)
        self._values[number] = now, pieces
        self._serve()
        self._cluster._loop.call_soon_threadsafe(self._cluster._loop.call_later, KEPT_FOR, self._expire, number)
        return REFERENCE + json.dumps([self._cluster.name, number]).encode()

    def drop(self, number: int) -> None:
        """Drop a value."""
        self._values.pop(number, None)

    def drop_reference(self, reference: bytes) -> None:
        """Drop the value of a reference."""
        self.drop(_parse(reference)[1])

    def _expire(self, number: int) -> None:
        asked = self._values.get(number, (0.0, []))[0]
        left = asked + KEPT_FOR - time.monotonic()
        if left > 0:
            self._cluster._loop.call_later(left, self._expire, number)
        else:
            self.drop(number)

    async def fetch(
        self, reference: bytes, ends: float | None = None, *, is_last: bool = True
    ) -> tuple[bool, bytes | Packed]:
        """Fetch the value of a reference. Returns whether it is JSON, and its bytes.

        With `is_last`, the owner then drops it, because no other member fetches it.
        """
        owner, number = _parse(reference)

        async def piece(index: int) -> bytes:
            left = 30 if ends is None else ends - time.monotonic()
            if left <= 0:
                raise TimedOut.received("the response is too long to be received in time", True, ())
            return await self._ask(owner, f"{number} {index}".encode(), left)

        is_json, is_packed, *sizes = json.loads(await piece(0))
        parts, index = [], 1
        for size in sizes:
            part = BytesIO()  # `getvalue` does not copy
            for _ in range(0, size, PIECE):
                part.write(await piece(index))
                index += 1
            parts.append(part.getvalue())
        if is_last:
            await piece(-1)
        return is_json, Packed(parts[0], parts[1:]) if is_packed else parts[0]

    async def _ask(self, owner: str, request: bytes, timeout: float) -> bytes:
        pause, ends = 0.01, time.monotonic() + timeout
        while True:
            try:
                return await self._cluster._call(TOPIC, False, request, [owner], None, timeout, True)
            except Refused as refused:
                if "reason" not in refused.context or time.monotonic() + pause > ends:
                    raise
            await self._cluster._sleep(pause)  # the queue for this member is full, because it fetches other values, too
            pause *= 2

    def remember(self, topic: str) -> None:
        """Store the name of a topic, for `name_of` of its receivers."""
        if "/" in topic:
            for key in _keys(topic):
                self._names[key] = topic
            _forget_oldest(self._names)
            if not self._is_served:
                with suppress(RuntimeError, ValueError):  # this member has left, or has reached the limit for topics
                    self._serve()

    async def name_of(self, key: int, sender: str | None) -> str | None:
        """Request the name of a topic from its sender. Returns `None` if it does not support that."""
        name = self._names.get(key) or self._found.get((key, sender))
        if name is None and sender is not None:
            try:
                name = (await self._ask(sender, f"name {key}".encode(), 2)).decode()
            except (Fault, ValueError):
                name = ""
            self._found[key, sender] = name
            _forget_oldest(self._found)
        return name or None

    def _answer(self, request: bytes) -> bytes | memoryview:
        first, second = request.decode().split()
        if first == "name":
            return self._names[int(second)].encode()
        number, index = int(first), int(second)
        if index < 0:
            self.drop(number)
            return b""
        if number not in self._values:
            raise Refused("the value was dropped, because it was not requested for a minute")
        _, pieces = self._values[number]
        self._values[number] = time.monotonic(), pieces
        return pieces[index]

    def _serve(self) -> None:
        if not self._is_served:

            async def answer(request: bytes) -> bytes | memoryview:
                return self._answer(request)

            self._cluster.serve(TOPIC, answer, at_once=256)
            self._is_served = True


_keys = lru_cache(maxsize=4096)(_swim.topic_keys)


def _forget_oldest(known: dict[Any, str], most: int = 20_000) -> None:
    if len(known) > most:
        for key in list(islice(known, most // 2)):
            del known[key]


def _parse(reference: bytes) -> tuple[str, int]:
    owner, number = json.loads(reference.removeprefix(REFERENCE))
    return str(owner), int(number)
