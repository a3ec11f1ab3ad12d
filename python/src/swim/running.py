"""Functions of a running member that do not wait, for any thread."""

import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Literal, TypeVar, cast

from swim import _swim, streams
from swim.faults import Expired, Unanswered
from swim.keys import warn_if_readable
from swim.stores import Store
from swim.streams import Member
from swim.topics import Topic, topic_of
from swim.values import decode_register, encode_register

Names = str | Iterable[str]
Key = str | os.PathLike[str] | bytes
Contact = Literal["joining", "presumed_first", "first", "in_contact", "cut_off", "last", "ended"]
Q = TypeVar("Q")
T = TypeVar("T")

COPIES_MAX = 4
"""Seconds for which a read waits for the first copies of key-values, as long as for the join."""


class Running:
    """A running member. Its own registers, small values that all members can read, are available as items.

    A read of the cluster, such as `members` or `state`, is true or raises `swim.Unanswered`. It blocks until the join,
    and raises while that has failed. A member that cannot know the cluster, see `contact`, returns what it has learned,
    and raises in place of an empty result.
    """

    _max_value: int
    _has_copies = False
    """Set once the key-values have arrived that existed when the store was opened."""

    def __init__(self, name: str, started: _swim.Member) -> None:
        """Wrap a running member. Use `swim.member` instead."""
        self.name = name
        self.address = started.address()
        """Address on which the member listens."""
        self._member = started
        self._messages = started.messages

    def __repr__(self) -> str:
        """Return the name and the address."""
        return f"<swim.Cluster {self.name!r} at {self.address}>"

    def __getitem__(self, key: str) -> str:
        """Return a register of this member."""
        value = self._member.get(self.name, key)
        if value is None:
            raise KeyError(key)
        return decode_register(value)

    def __setitem__(self, key: str, value: str | bytes) -> None:
        """Set a register of this member, which all others can read."""
        self._member.set(key, encode_register(value))

    def __delitem__(self, key: str) -> None:
        """Remove a register of this member."""
        self._member.remove(key)

    def __contains__(self, key: str) -> bool:
        """Return whether this member has the register."""
        return self._member.get(self.name, key) is not None

    def __iter__(self) -> Iterator[str]:
        """Iterate over the names of the registers of this member."""
        return (key for member in self._known_members() if member.name == self.name for key in member.registers)

    def members(self) -> list[Member]:
        """Return the live members with their registers, including this one."""
        return self._read(self._known_members)

    def _known_members(self) -> list[Member]:
        return streams.members(self._member.members())

    def _read(self, read: Callable[[], T]) -> T:
        """Return an answer about the cluster, or raise `swim.Unanswered` if this member cannot give it."""
        self._member.wait_for_join()
        knows_cluster = self._member.knows_cluster()  # before the read, which may precede the first contact
        answer = read()
        if not knows_cluster and (answer is None or answer == [] or answer == {}):
            causes = {"ended": "has left the cluster", "presumed_first": "has not reached its seeds or former peers"}
            cause = causes.get(self.contact(), "is cut off from the others")
            raise Unanswered.received(f"this member {cause}, so it cannot tell what does not exist", False, ())
        return answer

    def failed(self) -> list[str]:
        """Return the names of the members that were declared dead, until they return or are forgotten."""
        self._member.wait_for_join()  # the list is its own record, so it is true also when it is empty
        return sorted(self._member.failed())

    def contact(self) -> Contact:
        """Return whether this member reaches others, and if not, whether any may be running.

        With "in_contact", "first" or "last", a missing value or member does not exist. With "joining",
        "presumed_first" or "cut_off", this member cannot know. It is "ended" once this member has left or stopped.
        """
        return cast(Contact, self._member.contact())

    def dismiss(self, member: str) -> None:
        """Record that a silent member has ended, so that this one can become the "last". Others are not informed."""
        self._member.dismiss(member)

    def packet_loss(self) -> float | None:
        """Return the share of this member's pings that were lost in the last two minutes, from 0 to 1.

        It is `None` until two other members have answered.
        """
        return self._member.packet_loss()

    def lossy_members(self) -> list[str]:
        """Return the names of the live members that report lasting packet loss, which may include this one.

        If they are the majority, the fault is in the network.
        """
        self._member.wait_for_join()
        return self._member.lossy_members()

    def metrics(self) -> str:
        """Return the counters of this member, in the text format of Prometheus."""
        return self._member.metrics()

    def join(self, members: Names) -> None:
        """Begin to join members, each by its address or host name with the port."""
        self._member.join(names_of(members))

    def set_keys(self, keys: Sequence[Key]) -> None:
        """Seal messages with the first of these keys, and accept only these.

        To change the key without a stop, complete each step on all members before the next one: `[old, new]`,
        `[new, old]`, `[new]`. Restarts with these lists as `key` work, too.
        """
        listed = keys_of(keys)
        self._member.set_keys(listed)
        warn_if_readable("key", listed)

    def set_state(self, channel: str, value: str | bytes) -> None:
        """Set a state channel: a small value that any member may set, and of which all see the latest.

        It lasts until the next write, also after this member is gone. Raises `ValueError` beyond a limit: 58 bytes for
        the name, 512 for the value, and 1024 channels in a cluster.
        """
        self._member.set_state(channel, encode_register(value))

    def remove_state(self, channel: str) -> None:
        """Remove a state channel, also if this member does not know it yet."""
        self._member.remove_state(channel)

    def states(self, prefix: str = "") -> dict[str, str]:
        """Return the state channels whose names start with `prefix`, sorted by name."""
        states = self._read(lambda: self._member.states(prefix))
        return {channel: decode_register(value) for channel, value in states}

    def state(self, channel: str) -> str | None:
        """Return the value of a state channel, or `None` if it has none. Raises `swim.Unanswered` if unknown."""
        value = self._read(lambda: self._member.state(channel))
        return None if value is None else decode_register(value)

    def store(
        self,
        *,
        max_bytes: int | None = None,
        max_total_bytes: int | None = None,
        max_departed_bytes: int | None = None,
        keep_departed: float | None = None,
    ) -> Store:
        """Return the key-values of this member, for more and larger values than registers.

        The arguments change the limits: for the values of one member (16 MiB), for all copies (256 MiB), for those of
        members that have left or failed (64 MiB), and the seconds for which these stay (until they are forgotten).
        """
        store = self._member.store()
        limits = (max_bytes, max_total_bytes, max_departed_bytes, keep_departed)
        if any(limit is not None for limit in limits):  # each change requests the refused stores again
            store.configure(*limits)
        return Store(store, self.name)

    def stores(self, prefix: str = "") -> dict[str, dict[str, bytes]]:
        """Return the key-values whose keys start with `prefix`, of each member that has some. See `store_of`."""
        store = self._member.store()

        def read() -> dict[str, dict[str, bytes]]:
            live = [member.name for member in self._known_members()]
            self._wait_for_copies(store, live)
            owners = sorted({*live, *store.owners()})
            return {owner: values for owner in owners if (values := self._copy(store, owner, prefix))}

        return self._read(read)

    def store_status(self, member: str) -> str:
        """Return how current the copy of a member's key-values is.

        For a live member: "current", "behind", "refused" if they exceed a limit, or "none". For one that has left or
        failed: "departed", or "gone" without a copy. Otherwise "unknown".
        """
        store = self._member.store()
        return self._read(lambda: store.status(member))

    def store_of(self, member: str, prefix: str = "") -> dict[str, bytes]:
        """Return the key-values of a member whose keys start with `prefix`.

        This member copies the others' values from its first call of `store`, `store_of` or `watch_store`. A read blocks
        for up to 4 s until the first copy has arrived, and then raises `swim.Expired`; `stores_ready` waits longer. It
        raises `ValueError` if the values exceed a limit. Those of a failed member stay.
        """
        store = self._member.store()

        def read() -> dict[str, bytes]:
            if store.status(member) not in ("current", "none"):
                self._wait_for_copies(store, [member])
            return self._copy(store, member, prefix)

        return read() if member == self.name else self._read(read)

    def _wait_for_copies(self, store: _swim.Store, owners: list[str]) -> None:
        """Block until there is a copy of the values of these members. It need not have their latest changes."""
        if not self._has_copies or any(store.status(owner) == "behind" and not store.len(owner) for owner in owners):
            if not store.wait_until_ready(COPIES_MAX):
                text = f"the key-values have not arrived after {COPIES_MAX} s: wait for them with `stores_ready`"
                raise Expired.received(text, False, ())
            self._has_copies = True

    def _copy(self, store: _swim.Store, owner: str, prefix: str) -> dict[str, bytes]:
        if store.status(owner) == "refused":
            raise ValueError(f"the key-values of {owner!r} exceed a limit of this member: raise it with `store`")
        return store.read(owner, prefix)

    def owners(self, topic: str | Topic[Any, Any], key: str | bytes, count: int = 1) -> list[str]:
        """Return the owner of a key among the members that serve a topic, followed by those that would own it next.

        All members return the same names, also in Rust. Replicas of a value should be stored on these members.
        """
        name, encoded = topic_of(topic).name, key_of(key)
        return self._read(lambda: self._messages.owners(name, encoded, count))

    def ban(self, file: str | os.PathLike[str]) -> None:
        """Ban a member, with a file written by `swim ban NAME --signed-by OPERATOR-KEY FILE`.

        After about a second, no member accepts its messages. Where identities are not required, an attacker can still
        pose as a member without one: the register `swim/identity` of such members is not `"required"`.

        Raises `ValueError` if the ban is not accepted, or `OSError` if the file cannot be read.
        """
        self._member.ban(file)

    def tell(self, topic: str | Topic[Q, Any], value: Q | None = None, *, to: Names) -> int:
        """Send a message to members by name. Returns how many of them are known to subscribe to its topic.

        Each gets it even if it is not known to subscribe yet, and a flush fails if it does not. Before the join none is
        known, and the message waits for it. Afterwards a name that is not a live member raises `swim.Unanswered`, and
        no member gets the message.

        Raises `swim.Full` while a receiver's inbox or the send queue to it is full. No member gets the message then.
        `send` waits instead, so use it for many messages in a row. A value over 1 MiB first blocks this thread for up
        to a minute, also if it runs an event loop. So does the full send queue to one of several members that is not
        known to subscribe.
        """
        topic, names = topic_of(topic), names_of(to)
        return self._messages.tell(topic.name, *self._encode(topic, value), names)

    def broadcast(self, topic: str | Topic[Q, Any], value: Q | None = None) -> None:
        """Send at most 64 KiB to all subscribers, also to partitioned ones that return within ten minutes."""
        topic = topic_of(topic)
        is_json, body = topic.encode(value)
        self._messages.broadcast(topic.name, is_json, body)

    def _encode(self, topic: Topic[Any, Any], value: Any) -> tuple[bool, bytes]:
        """Return whether a message or a request is JSON, and its body."""
        is_json, body = topic.encode(value)
        self._check_length(len(body))
        return is_json, body

    def _check_length(self, length: int) -> None:
        if length > self._max_value:
            raise ValueError(
                f"the value has {length} bytes, and the limit is {self._max_value}: send less at a time, or start the "
                "members with a larger max_value"
            )


def as_list(names: Any) -> list[Any]:
    """Return one name or several as a list."""
    # A member can be iterated, too, and would yield its fields or its registers.
    is_one = isinstance(names, str | Member | Running) or not isinstance(names, Iterable)
    return [names] if is_one else list(names)


def names_of(names: Names) -> list[str]:
    """Return a list of names or addresses."""
    found = as_list(names)
    for name in found:
        if not isinstance(name, str):
            raise TypeError(f"{name!r:.80} is not a string: use `member.name`, or `member.address` to join it")
    return found


def keys_of(keys: Key | Sequence[Key]) -> list[Key]:
    """Return a list of keys."""
    found = [keys] if isinstance(keys, str | bytes | os.PathLike) else list(keys)
    if not found:
        raise ValueError("the list of keys is empty: pass at least one")
    return found


def some_of(names: Names | None) -> list[str] | None:
    """Return a list of names, or `None`."""
    return None if names is None else names_of(names)


def key_of(key: str | bytes) -> bytes:
    """Encode a key that a member owns."""
    if not isinstance(key, str | bytes):
        raise TypeError(f"the key {key!r:.80} is not a string or bytes: use `str(key)`")
    return key.encode() if isinstance(key, str) else key


def check_timeout(timeout: float) -> None:
    """Raise `TypeError` unless the timeout of a call is a number."""
    if not hasattr(timeout, "__float__"):
        raise TypeError(f"timeout is {timeout!r}: use a number of seconds, because this wait always has a limit")
