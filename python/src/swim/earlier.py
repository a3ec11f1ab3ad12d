"""Translates for members in Python of earlier releases. No other module knows of them.

| from | a member can                          | known by                 | otherwise                      |
|------|---------------------------------------|--------------------------|--------------------------------|
| 0.4  | read a reference, and fetch its value | a space after a request  | it is refused, like Rust       |
| 0.5  | receive a value of any length         | its limit, in a register | it gets a reference            |
| 0.5  | read a response in the other format   | a mark of its request    | it gets JSON with bytes inside |
| 0.5  | send the name of a topic              | the name is there        | it is asked for the name       |

While a member of 0.4 receives a topic, values over 16 MiB are fetched from their sender, which keeps up to `max_value`
bytes of them for a minute.
"""

import json
import secrets
import time
from contextlib import suppress
from itertools import islice
from typing import TYPE_CHECKING, Any

from swim import _swim
from swim.faults import CallError, Refused, Unanswered
from swim.topics import topic_of
from swim.values import pack_bytes

if TYPE_CHECKING:
    from swim.cluster import Cluster

TOPIC = "swim/python"
REFERENCE = b"\xffswim\x02"
"""Prefix of a reference to a value that the sender stores."""
READS_ALL = b" "
"""Suffix of a JSON request whose caller reads references. Other programs ignore the space."""
KEPT = "swim/kept"
"""Key in the context of a refusal that refers to a stored response."""
MESSAGE_MAX = (16 << 20) - 1024
"""Maximum length of a message that all releases accept, in bytes."""
PIECE = 4 << 20
KEPT_FOR = 60
"""Minimum of seconds after its last request until a stored value is dropped."""


def as_request(is_json: bool, body: bytes) -> bytes:
    """Return the body of a request, with the sign that its caller reads references."""
    return body + READS_ALL if is_json else body


def is_reference(is_json: bool, body: bytes) -> bool:
    """Return whether a body only refers to its value, which `Earlier.fetch` returns."""
    return is_json and body.startswith(REFERENCE)


def reference_in(error: Exception | None) -> bytes | None:
    """Return the reference to a response that a refusal stands for."""
    if isinstance(error, Refused) and KEPT in error.context:
        return REFERENCE + error.context[KEPT].encode()
    return None


class Earlier:
    """Stores values for earlier members, and fetches theirs."""

    def __init__(self, cluster: "Cluster") -> None:
        """Start without values. The first one starts the service."""
        self._cluster = cluster
        self._values = dict[int, tuple[bool, bytes, bool]]()
        self._requested = set[int]()
        """Values that were requested since their expiry was scheduled."""
        self._topics = dict[str, None]()
        """Names whose ids were not needed yet."""
        self._names = dict[int, str]()
        self._found = dict[tuple[int, str | None], str]()
        self._is_served = False

    def message(
        self, topic: str, is_json: bool, body: bytes, to: list[str] | None, *, is_shared: bool
    ) -> tuple[bool, bytes]:
        """Return a message or a request as it is, or a reference if it is too long for one of its receivers."""
        if len(body) > MESSAGE_MAX and self._cluster._messages.has_earlier_receiver(topic, to):
            return True, self.keep(is_json, body, is_shared=is_shared)
        return is_json, body

    def answer(self, is_json: bool, body: bytes, request: bytes | None, *, is_part: bool) -> bytes:
        """Return a response for a caller in Rust or of an earlier release. `request` is `None` unless it is JSON."""
        reads_all = request is not None and request.endswith(READS_ALL)
        if reads_all:
            sent = body if is_json else pack_bytes(body)
            return sent if len(sent) <= MESSAGE_MAX else self.keep(is_json, body)
        is_text = is_json and not body.startswith(b"\xff")
        if len(body) <= MESSAGE_MAX and (is_text if request is not None else not is_json):
            return body
        why = "the response is too long" if len(body) > MESSAGE_MAX else "request and response differ in format"
        # A refusal ends the call, so it cannot stand for one of several responses.
        kept = {} if is_part else {KEPT: self.keep(is_json, body).removeprefix(REFERENCE).decode()}
        raise Refused(f"{why}: only members in Python, since version 0.{5 if is_part else 4}, can read it", **kept)

    def keep(self, is_json: bool, body: bytes, *, is_shared: bool = False) -> bytes:
        """Store a value. Returns a reference that no other member can guess, and that no restart repeats.

        Earlier values are dropped while they exceed `max_value` together.
        """
        while sum(len(kept[1]) for kept in list(self._values.values())) > self._cluster._max_value:
            self._values.pop(next(iter(self._values)), None)
        number, loop = secrets.randbits(128), self._cluster._loop
        self._values[number] = is_json, body, is_shared
        self._serve()
        loop.call_soon_threadsafe(loop.call_later, KEPT_FOR, self._expire, number)
        return REFERENCE + json.dumps([self._cluster.name, number]).encode()

    def _expire(self, number: int) -> None:
        if number in self._requested:
            self._requested.remove(number)
            self._cluster._loop.call_later(KEPT_FOR, self._expire, number)
        else:
            self._values.pop(number, None)

    async def fetch(self, reference: bytes, ends: float | None = None, *, is_last: bool = True) -> tuple[bool, bytes]:
        """Return whether the value of a reference is JSON, and its bytes. With `is_last`, the owner then drops it."""
        owner, number = json.loads(reference.removeprefix(REFERENCE))
        try:
            is_json, _, *sizes = json.loads(await self._ask(owner, f"{number} 0", ends))
            self._cluster._check_length(sum(map(abs, sizes)))
            count = sum(-(-size // PIECE) for size in sizes)
            pieces = [await self._ask(owner, f"{number} {index + 1}", ends) for index in range(count)]
        except CallError as fault:
            fault.may_have_run = True  # this concerns the call that the value belongs to
            raise
        if is_last:
            with suppress(CallError):
                await self._ask(owner, f"{number} -1", ends)
        if sum(map(len, pieces)) != sum(sizes):
            raise Unanswered(f"{owner!r} has sent another length than it announced")
        return is_json, b"".join(pieces)

    async def _ask(self, owner: str, request: str, ends: float | None) -> bytes:
        left = 30 if ends is None else max(ends - time.monotonic(), 0)
        call = self._cluster._messages.ask(TOPIC, False, request.encode(), [owner], None, left, True, False, None)
        return (await call)[1]

    def remember(self, topic: str) -> None:
        """Store the name of a topic, for `name_of` of its receivers."""
        if "/" in topic:
            self._topics[topic] = None
            _forget_oldest(self._topics)
            if not self._is_served:
                with suppress(RuntimeError, ValueError):  # this member has left, or has reached the limit for topics
                    self._serve()

    async def name_of(self, key: int, sender: str | None) -> str | None:
        """Request the name of a topic from its sender. Returns `None` if it does not support that."""
        if (key, sender) not in self._found and sender is not None:
            name = ""
            with suppress(CallError, ValueError):
                name = (await self._ask(sender, f"name {key}", time.monotonic() + 2)).decode()
            _forget_oldest(self._found)
            self._found[key, sender] = name
        return self._found.get((key, sender)) or None

    async def _answer(self, request: bytes) -> bytes:
        first, second = request.decode().split()
        if first == "name":
            while self._topics:
                topic, _ = self._topics.popitem()
                self._names.update(dict.fromkeys(_swim.topic_keys(topic), topic))
            name = self._names.get(int(second), "")
            _forget_oldest(self._names, 40_000)
            return name.encode()
        number, index = int(first), int(second)
        if number not in self._values:
            raise Refused("the value was dropped, because it was not requested in time")
        is_json, body, is_shared = self._values[number]
        self._requested.add(number)
        if index < 0 and not is_shared:
            del self._values[number]
        if index <= 0:
            return json.dumps([is_json, False, len(body)]).encode()
        return body[(index - 1) * PIECE : index * PIECE]

    def _serve(self) -> None:
        if not self._is_served:
            # Without waiting for the event loop, which may be waiting for this thread.
            self._cluster._start_service(topic_of(TOPIC), self._answer, at_once=256, published=False)
            self._is_served = True


def _forget_oldest(known: dict[Any, Any], most: int = 20_000) -> None:
    if len(known) > most:
        for key in list(islice(known, most // 2)):
            known.pop(key, None)
