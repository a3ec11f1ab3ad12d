"""Runs several members in one process, with a network that can be partitioned, to test programs.

A test that needs no cluster can call a handler directly, and create the items of streams with
`swim.Message(value, "bob", 0)` and `swim.Event`.
"""

import asyncio
import secrets
from contextlib import AsyncExitStack
from typing import Any, Self

import swim


class Network:
    """A separate cluster. Its members leave at the end of the block.

    >>> import asyncio, swim.testing
    >>> async def main():
    ...     async with swim.testing.Network() as network:
    ...         alice, bob = await network.start("alice", "bob")
    ...         alice.serve("math/add", sum)
    ...         await bob.serving("math/add")
    ...         return await bob.ask("math/add", [1, 2])
    >>> asyncio.run(main())
    3
    """

    def __init__(self, **options: Any) -> None:
        """Create a cluster without members. Each one will get these options of `swim.member`, such as `lock_voters`."""
        self._options: dict[str, Any] = {"preset": "local"} | options
        self._members = dict[str, swim.Cluster]()
        self._separated = set[str]()
        self._key = secrets.token_bytes(32)
        self._running = AsyncExitStack()

    async def __aenter__(self) -> Self:
        """Enter the block."""
        return self

    async def __aexit__(self, *_: object) -> None:
        """Make all members leave."""
        self.heal()
        await asyncio.gather(*(member.leave() for member in self._members.values()))
        await self._running.aclose()

    async def start(self, *names: str, **options: Any) -> list[swim.Cluster]:
        """Start members, and wait until all have joined. One that has left or crashed can start again.

        `options` are for `swim.member`, and replace those of the network. It sets `key` and `bind` itself.
        During a partition, a member joins only its side: the separated one if `split` has named it.
        """
        for name in names:
            if name in self._live():
                raise ValueError(f"{name!r} already runs: use another name")
            seeds = self._side_of(name)
            start = swim.member("test", name, key=self._key, bind="127.0.0.1:0", **(self._options | options))
            self._members[name] = await self._running.enter_async_context(start)
            self._cut_off()  # before the join, from which it learns the addresses of the other side
            self._members[name].join(seeds)
        for name, member in self._live().items():
            addresses = self._side_of(name)
            async for known in member.watch():
                if addresses <= {each.address for each in known}:
                    break
        return [self._members[name] for name in names]

    async def crash(self, *names: str) -> None:
        """End members without notice. The others declare them dead at once, or after five seconds in a new cluster."""
        self._check(names)
        for name in names:
            self._members[name]._member.crash()
            await self._members[name].leave()  # which only ends its tasks now

    def split(self, *names: str) -> None:
        """Separate these members from all others. After about five seconds, each side declares the other dead."""
        self._check(names)
        self._separated = set(names)
        self._cut_off()

    def heal(self) -> None:
        """End the partition. The cluster is complete again after up to half a minute."""
        self.split()

    def _cut_off(self) -> None:
        for name, member in self._members.items():
            others = [each.address for each in self._members.values() if self._is_between(name, each.name)]
            member._member.cut_off(others)

    def _is_between(self, one: str, other: str) -> bool:
        """Return whether the partition is between two members."""
        return (one in self._separated) != (other in self._separated)

    def _side_of(self, name: str) -> set[str]:
        """Return the addresses of the live members that a member can reach."""
        return {each.address for each in self._live().values() if not self._is_between(name, each.name)}

    def _live(self) -> dict[str, swim.Cluster]:
        return {name: member for name, member in self._members.items() if member._leaving is None}

    def _check(self, names: tuple[str, ...]) -> None:
        if unknown := [name for name in names if name not in self._members]:
            raise ValueError(f"no member {unknown[0]!r} was started: use one of {list(self._members)}")
