"""Cluster membership, and messages between processes without a broker.

`swim.member` starts a member:

>>> import asyncio, swim
>>> async def main():
...     async with swim.member("docs", "alice", key=bytes(32), bind="127.0.0.1:0") as cluster:
...         cluster["role"] = "primary"
...         return [(member.name, member.registers) for member in cluster.members()]
>>> asyncio.run(main())
[('alice', {'role': 'primary'})]

Values are encoded as JSON, which programs in other languages can read. `bytes` are sent unchanged.
"""

from swim._swim import __version__
from swim.cluster import Cluster, member
from swim.faults import CallError, Expired, Full, LockLost, Refused, TimedOut, Unanswered
from swim.locks import Lease, LockInfo
from swim.serving import Caller, Request, caller, request
from swim.stores import Store, StoreChange
from swim.streams import Answer, Event, Member, Message, Missed, Stream
from swim.topics import Topic

__all__ = [
    "Answer",
    "CallError",
    "Caller",
    "Cluster",
    "Event",
    "Expired",
    "Full",
    "Lease",
    "LockInfo",
    "LockLost",
    "Member",
    "Message",
    "Missed",
    "Refused",
    "Request",
    "Store",
    "StoreChange",
    "Stream",
    "TimedOut",
    "Topic",
    "Unanswered",
    "__version__",
    "caller",
    "member",
    "request",
]
