"""A member on a host. `build` writes the functions of docs/guides/keys.md to the module `keys`."""

import asyncio
from os.path import exists

import swim
import work
from keys import read_keys, reload_keys_at_sighup


async def main():
    async with swim.member(
        "shop",
        "python",
        key=read_keys(),
        bind=7002,
        join=["10.0.0.1", "10.0.0.2"],
        lock_voters=["db-1", "db-2", "db-3"],
        identity="python.id" if exists("python.id") else None,
        require_identities=exists("required"),
    ) as cluster:
        reload_keys_at_sighup(cluster)
        await work.run(cluster)


asyncio.run(main())
