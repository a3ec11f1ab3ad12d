"""An answer about the cluster is true, or raises."""

import asyncio
import os
import signal
import socket
from collections.abc import Callable
from typing import Any

import pytest

import swim
import swim.blocking
import swim.running
import swim.testing

READS: dict[str, tuple[Callable[[Any], Any], Any]] = {
    "state": (lambda cluster: cluster.state("mode"), "drain"),
    "missing state": (lambda cluster: cluster.state("other"), None),
    "states": (lambda cluster: cluster.states(), {"mode": "drain"}),
    "members": (lambda cluster: sorted(member.name for member in cluster.members()), ["alice", "bob"]),
    "failed": (lambda cluster: cluster.failed(), []),
    "lossy_members": (lambda cluster: cluster.lossy_members(), []),
    "owners": (lambda cluster: cluster.owners("abs", "key"), ["alice"]),
    "store_of": (lambda cluster: cluster.store_of("alice"), {"key": b"value"}),
    "store_of nobody": (lambda cluster: cluster.store_of("nobody"), {}),
    "stores": (lambda cluster: cluster.stores(), {"alice": {"key": b"value"}}),
    "store_status": (lambda cluster: cluster.store_status("alice") in ("current", "behind"), True),
}


@pytest.fixture(autouse=True)
def _patience(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(swim.running, "COPIES_MAX", 100)


def fill(alice: Any) -> None:
    alice.set_state("mode", "drain")
    alice.store()["key"] = "value"
    alice.serve("abs", abs)


@pytest.mark.parametrize("name", READS)
async def test_the_first_read_of_a_member_has_the_answer_of_the_cluster(member, name):
    read, expected = READS[name]
    async with member("alice") as alice:
        fill(alice)
        async with member("bob", alice) as bob:
            assert read(bob) == expected


def test_the_first_reads_of_a_script_have_the_answers_of_the_cluster(key):
    options = {"key": key, "bind": "127.0.0.1:0", "preset": "local"}
    with swim.blocking.member("tests", "alice", **options) as alice:
        fill(alice)
        with swim.blocking.member("tests", "bob", join=alice.address, **options) as bob:
            assert [read(bob) for read, _ in READS.values()] == [expected for _, expected in READS.values()]


async def test_a_watch_and_a_count_of_members_begin_after_the_join(member):
    async with member("alice") as alice:
        async with member("bob", alice) as bob:
            assert "alice" in [each.name for each in await anext(bob.watch())]
        async with member("carol", alice) as carol:
            assert "alice" in [each.name for each in await carol.joined(1, timeout=100)]


async def test_while_no_seed_responds_each_read_raises_and_the_member_goes_on_trying(member):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        seed = f"127.0.0.1:{silent.getsockname()[1]}"
        async with member("bob", join=seed) as bob, member("alice") as alice:
            fill(alice)
            modes = bob.watch_state("mode")
            for read, _ in READS.values():
                with pytest.raises(swim.Unanswered, match=f"cannot join through {seed}"):
                    read(bob)
            with pytest.raises(swim.Unanswered, match=f"cannot join through {seed}"):
                await bob.serving("abs", 0)
            bob["role"] = "db"
            assert (list(bob), bob.store_of("bob")) == (["role"], {})
            bob.join(alice.address)
            await bob.joined(2, timeout=100)
            assert (bob.state("mode"), await anext(modes)) == ("drain", "drain")


async def test_a_member_that_is_cut_off_returns_what_it_has_and_does_not_deny_the_rest():
    async with swim.testing.Network() as network:
        [alice] = await network.start("alice")
        alice.set_state("mode", "")
        [bob] = await network.start("bob")
        assert bob.state("other") is None
        network.split("bob")
        while bob.contact() != "cut_off":
            await asyncio.sleep(0.05)
        assert bob.state("mode") == ""
        with pytest.raises(swim.Unanswered, match="is cut off"):
            bob.state("other")
        await network.crash("alice", "bob")


async def test_the_first_member_knows_that_nothing_exists_until_it_has_left(member):
    async with member("alice") as alice:
        assert (alice.state("mode"), alice.states(), alice.stores(), alice.failed()) == (None, {}, {}, [])
    with pytest.raises(swim.Unanswered, match="has left"):
        alice.members()


async def test_key_values_that_exceed_a_limit_are_not_taken_for_none(member):
    async with member("bob") as bob:
        bob.store(max_bytes=1000)
        async with member("alice", bob) as alice:
            alice.store()["model"] = bytes(5000)
            while bob.store_status("alice") != "refused":
                await asyncio.sleep(0.01)
            for read in (bob.stores, lambda: bob.store_of("alice")):
                with pytest.raises(ValueError, match="'alice' exceed a limit"):
                    read()
            assert bob.store_of("bob") == {}


async def test_key_values_that_do_not_arrive_are_not_taken_for_none(member, python_member, monkeypatch):
    body = '        cluster.store()["key"] = "value"\n        print(flush=True)\n        await asyncio.Event().wait()'
    async with python_member("alice", body) as alice:
        await alice.read()
        async with member("bob", alice, tolerated_pause=100) as bob:
            await bob.joined(2, timeout=100)
            alice.process.send_signal(signal.SIGSTOP)
            await asyncio.to_thread(os.waitid, os.P_PID, alice.process.pid, os.WSTOPPED | os.WNOWAIT)
            monkeypatch.setattr(swim.running, "COPIES_MAX", 0.1)
            with pytest.raises(swim.Expired, match="stores_ready"):
                bob.store_of("alice")
            alice.process.send_signal(signal.SIGCONT)
            await bob.stores_ready(timeout=100)
            assert bob.store_of("alice") == {"key": b"value"}
