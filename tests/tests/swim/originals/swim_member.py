"""An unchanged member of swim-protocol. It prints events as lines of JSON, and reads values from its input.

usage: swim_member.py SECRET NAME PEER [--version=VERSION]; input: KEY VALUE
"""

import asyncio
import json
import sys

from swimprotocol.members import Members
from swimprotocol.transport import load_transport
from swimprotocol.worker import Worker


async def main(secret, name, peer, version="--version=0.6.3"):
    transport_type = load_transport()
    config = transport_type.config_type(
        secret=secret, local_name=name, peers=[peer], local_metadata={"from": name.encode()}
    )
    config.signatures.version = version.removeprefix("--version=").encode()
    members = Members(config)
    worker = Worker(config, members)

    def tell(member):
        metadata = {key: value.decode() for key, value in member.metadata.items()}
        print(json.dumps({"name": member.name, "status": member.status.name, "metadata": metadata}), flush=True)

    def read():
        line = sys.stdin.readline()
        if not line:
            sys.exit()
        key, value = line.split()
        members.update(members.local, new_metadata={**members.local.metadata, key: value.encode()})

    asyncio.get_running_loop().add_reader(sys.stdin, read)
    async with transport_type(config, worker), worker, members.listener.on_notify(async_(tell)):
        print(json.dumps({"name": name, "status": "READY", "metadata": {}}), flush=True)
        await asyncio.Event().wait()


def async_(function):
    async def call(*arguments):
        function(*arguments)

    return call


asyncio.run(main(*sys.argv[1:]))
