"""Key-values of members."""

from collections.abc import ItemsView, Iterable, Iterator, KeysView, Mapping, MutableMapping, ValuesView
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple, TypeVar, overload

from swim import _swim
from swim.values import encode_register

if TYPE_CHECKING:
    from _typeshed import SupportsKeysAndGetItem

T = TypeVar("T")
_NO_DEFAULT = object()


class Store(MutableMapping[str, bytes]):
    """The key-values of this member. Only it can change them.

    Strings are stored as UTF-8. A value has at most 1 MiB, and all values of a member have 16 MiB. Other members see
    the changes of one call together.

    >>> import asyncio, swim
    >>> async def main():
    ...     async with swim.member("docs", "alice", key=bytes(32), bind="127.0.0.1:0") as cluster:
    ...         store = cluster.store()
    ...         store["task:1"] = b"running"
    ...         store.update({"task:2": "waiting", "host": "db-1"})
    ...         store.write(set={"task:2": "running"}, remove=["task:1"])
    ...         return cluster.store_of("alice", "task:")
    >>> asyncio.run(main())
    {'task:2': b'running'}
    """

    def __init__(self, store: _swim.Store, member: str) -> None:
        """Wrap an open store. Use `Cluster.store` instead."""
        self._store = store
        self._member = member
        self._listed: dict[str, tuple[str, bytes]] = {}

    def __getitem__(self, key: str) -> bytes:
        """Return the value of a key."""
        listed = self._listed.pop(key, None)
        value = self._store.get(self._member, key)
        if value is not None:
            return value
        # `dict(store)` looks up each key object of `keys()` once, and the value may have expired in between.
        if listed is not None and listed[0] is key:
            return listed[1]
        raise KeyError(key)

    def __contains__(self, key: object) -> bool:
        """Return whether a key has a value."""
        return isinstance(key, str) and self._store.get(self._member, key) is not None

    def __setitem__(self, key: str, value: str | bytes) -> None:
        """Set a key."""
        self.set(key, value)

    def __delitem__(self, key: str) -> None:
        """Remove a key."""
        if key not in self:
            raise KeyError(key)
        self.write(remove=key)

    def __iter__(self) -> Iterator[str]:
        """Iterate over the keys in order. The store can be changed meanwhile."""
        return iter(self._store.keys(self._member))

    def __len__(self) -> int:
        """Return the number of keys."""
        return self._store.len(self._member)

    def keys(self) -> KeysView[str]:
        """Return a snapshot of the keys."""
        snapshot = self._store.read(self._member, "")
        self._listed = {key: (key, value) for key, value in snapshot.items()}
        return snapshot.keys()

    def values(self) -> ValuesView[bytes]:
        """Return a snapshot of the values."""
        return self._store.read(self._member, "").values()

    def items(self) -> ItemsView[str, bytes]:
        """Return a snapshot of the keys with their values."""
        return self._store.read(self._member, "").items()

    def set(self, key: str, value: str | bytes, *, seconds: float | None = None) -> None:
        """Set a key, and remove it after `seconds`, unless it is set again before."""
        self._store.write([(key, _encode(value))], [], seconds)

    def update(
        self,
        values: "SupportsKeysAndGetItem[str, str | bytes] | Iterable[tuple[str, str | bytes]]" = (),
        /,
        **more: str | bytes,
    ) -> None:
        """Set several keys."""
        self.write(set=dict(values, **more))

    @overload
    def pop(self, key: str) -> bytes: ...
    @overload
    def pop(self, key: str, default: T) -> bytes | T: ...
    def pop(self, key: str, default: object = _NO_DEFAULT) -> object:
        """Remove a key and return its value, or `default` if it has none."""
        value = self._store.get(self._member, key)
        if value is not None:
            self.write(remove=key)
            return value
        if default is _NO_DEFAULT:
            raise KeyError(key)
        # Others may have the key from an earlier run, so a flush must see the removal. It fails after the leave.
        with suppress(RuntimeError):
            self.write(remove=key)
        return default

    def clear(self) -> None:
        """Remove all keys."""
        # Others may have keys from an earlier run, so a flush must see a removal even if this store is empty.
        self.write(remove=list(self) or [""])

    def write(
        self,
        *,
        set: Mapping[str, str | bytes] | None = None,  # noqa: A002
        remove: str | Iterable[str] = (),
    ) -> None:
        """Remove keys, then set others. If a key or value is not accepted, nothing is changed."""
        self._listed = {}
        values = [(key, _encode(value)) for key, value in (set or {}).items()]
        self._store.write(values, [remove] if isinstance(remove, str) else list(remove), None)


class StoreChange(NamedTuple):
    """Changes of one member's key-values that belong together."""

    member: str
    """Name of the member."""
    replaces: bool
    """Whether these are all values of the member: at first, after it restarted, and for a reader that is far behind."""
    changes: dict[str, bytes | None]
    """The new values by key, and `None` for removed keys."""


def _encode(value: str | bytes) -> bytes:
    if not isinstance(value, str | bytes | bytearray):
        raise TypeError(f"a value is a string or bytes, not {type(value).__name__}: encode it, for example as JSON")
    return encode_register(value)
