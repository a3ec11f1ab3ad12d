"""What the package has for the tests of programs."""

import asyncio

import pytest

import swim
import swim.testing


async def test_a_network_splits_and_heals():
    async with swim.testing.Network() as network:
        alice, bob, carol = await network.start("alice", "bob", "carol")
        for member in (alice, bob, carol):
            member.serve("who", lambda _, name=member.name: name)
        for member in (alice, bob, carol):
            await member.serving("who", 3, timeout=100)
        assert await alice.ask("who", to="carol") == "carol"

        network.split("carol")
        with pytest.raises(swim.CallError):
            await alice.ask("who", to="carol", timeout=0.5)
        assert await alice.ask("who", to="bob") == "bob"
        async with asyncio.timeout(100):
            while len(alice.members()) > 2 or len(carol.members()) > 1:
                await asyncio.sleep(0.05)

        network.heal()
        for member in (alice, bob, carol):
            await member.joined(3, timeout=100)
        assert await alice.ask("who", to="carol", timeout=100) == "carol"


async def test_a_member_knows_that_it_is_the_last_one():
    async with swim.testing.Network() as network:
        alice, bob = await network.start("alice", "bob")
        assert alice.contact() == "in_contact"
        await bob.leave()
        assert bob.contact() == "ended"
        async with asyncio.timeout(60):
            while alice.contact() != "last":
                await asyncio.sleep(0.05)


async def test_a_member_is_the_last_one_once_its_silent_peer_is_dismissed():
    async with swim.testing.Network() as network:
        alice, _ = await network.start("alice", "bob")
        network.split("bob")
        async with asyncio.timeout(100):
            while not alice.failed():
                await asyncio.sleep(0.05)
        assert alice.contact() == "cut_off"
        alice.dismiss("bob")
        assert alice.contact() == "last"


async def test_a_member_on_a_healthy_network_measures_no_loss_and_none_is_lossy():
    async with swim.testing.Network() as network:
        (alice,) = await network.start("alice")
        assert alice.packet_loss() is None
        await network.start("bob", "carol")
        async with asyncio.timeout(60):
            while alice.packet_loss() != 0:
                await asyncio.sleep(0.05)
        assert alice.lossy_members() == []


async def test_members_start_after_others_have_left_or_crashed():
    async with swim.testing.Network() as network:
        alice, bob, _ = await network.start("alice", "bob", "carol")
        await bob.leave()
        await network.crash("carol")
        await network.start("dave", "bob")
        while alice.failed() != ["carol"]:
            await asyncio.sleep(0.05)
        with pytest.raises(ValueError, match="no member 'erin'"):
            network.split("erin")


async def test_a_member_that_starts_during_a_split_is_on_its_side():
    async with swim.testing.Network() as network:
        alice, bob, _ = await network.start("alice", "bob", "carol")
        network.split("bob", "carol")
        await network.crash("carol")
        carol, dave = await network.start("carol", "dave")
        for member in (alice, bob):
            member.serve("who", lambda _, name=member.name: name)
        for member, near, far in ((carol, "bob", "alice"), (dave, "alice", "bob")):
            assert await member.ask("who", to=near, timeout=100, keep_trying=True) == near
            with pytest.raises(swim.CallError):
                await member.ask("who", to=far, timeout=0.3)
