"""Identities and bans."""

import asyncio
import copy
import pickle
import time

import pytest

import swim


@pytest.fixture
def known(member, sign):
    """Start a member with an identity that ignores members without one."""

    def start(name, *others, **options):
        return member(name, *others, identity=sign("identity", name), require_identities=True, **options)

    return start


async def first(cluster, send):
    """Send repeatedly, and return the first message that is received."""
    messages = cluster.subscribe("topic")
    arrives = asyncio.create_task(anext(messages))
    while not arrives.done():
        await send()
        await asyncio.wait([arrives], timeout=0.05)
    return await arrives


async def test_a_message_is_proven_where_both_members_have_an_identity(known):
    async with known("alice") as alice, known("bob", alice) as bob:
        message = await first(alice, lambda: bob.publish("topic", "sent directly"))
        value, sender, missed = message
        assert (value, sender, missed, message.is_proven) == ("sent directly", "bob", 0, True)


async def test_a_handler_knows_whether_its_caller_is_certain(known):
    async def who(_):
        return swim.caller()

    async with known("alice") as alice, known("bob", alice) as bob:
        alice.serve("who", who)
        assert await bob.ask("who") == ["bob", True]


async def test_a_forwarded_message_is_not_proven(known):
    async def broadcast():
        bob.broadcast("topic")

    async with known("alice") as alice, known("bob", alice) as bob:
        assert not (await first(alice, broadcast)).is_proven


async def test_a_message_of_a_member_without_an_identity_is_not_proven(member, sign):
    async with member("alice", identity=sign("identity", "alice")) as alice, member("bob", alice) as bob:
        assert not (await first(alice, lambda: bob.publish("topic"))).is_proven


def test_a_copy_of_a_message_stays_proven():
    message = swim.Message("value", "alice", 0, is_proven=True)
    assert copy.copy(message).is_proven
    assert pickle.loads(pickle.dumps(message)).is_proven
    assert not swim.Message("value", "alice", 0).is_proven


async def test_a_banned_member_is_shut_out_everywhere(known, sign):
    async with known("alice") as alice, known("bob", alice) as bob, known("carol", alice) as carol:
        for cluster in (alice, bob, carol):
            async for members in cluster.watch():
                if len(members) == 3:
                    break
        alice.ban(sign("ban", "carol"))
        alice.ban(str(sign("ban", "carol")))  # once more does no harm
        for cluster in (alice, bob):
            async for event in cluster.events():
                if event.kind == "banned":
                    assert event.member == "carol"
                    break
            assert [member.name for member in cluster.members()] == ["alice", "bob"]


async def test_the_error_for_a_rejected_ban_has_the_reason_and_a_remedy(known, sign):
    async with known("alice") as alice:
        for ban, advice in [
            (sign("ban", "alice", time=999), "issued after this ban: sign a new one with: swim ban"),
            (sign("ban", "bob", operator=2), "not signed by the operator who signed the identities"),
            (sign("identity", "bob"), "this is the identity of a member"),
            (sign("ban", "bob").read_text(), "not its path"),
        ]:
            with pytest.raises(ValueError, match=advice):
                alice.ban(ban)
        with pytest.raises(FileNotFoundError, match=r"bob\.ba\b.*swim ban NAME"):
            alice.ban("/nonexistent/bob.ba")
    with pytest.raises(RuntimeError, match="has left the cluster"):
        alice.ban(sign("ban", "bob"))


async def test_the_error_for_a_ban_reports_that_the_clock_of_the_operator_was_ahead(member, sign):
    now = int(time.time() * 1000)
    identity = sign("identity", "alice", time=now + 3_600_000)
    async with member("alice", identity=identity) as alice:
        with pytest.raises(ValueError, match=r"clock was ahead: set that clock ahead by more than 3\d\d\d seconds"):
            alice.ban(sign("ban", "alice", time=now))


async def test_the_error_of_a_member_without_an_identity_says_who_can_ban(member, sign):
    async with member("alice") as alice:
        with pytest.raises(ValueError, match=r"start it with identity=.* or ban from a member that has one"):
            alice.ban(sign("ban", "bob"))


async def test_the_error_for_an_invalid_identity_has_a_remedy(member, sign):
    bobs, alices = sign("identity", "bob"), sign("identity", "alice")
    for options, error, advice in [
        ({"identity": "/nonexistent/alice.id"}, FileNotFoundError, "swim keygen --member"),
        ({"identity": bobs}, ValueError, 'belongs to "bob".*swim keygen --member'),
        ({"identity": alices.read_text()}, ValueError, "not its path"),
        ({"identity": sign("ban", "alice")}, ValueError, "this is a ban"),
        ({"require_identities": True}, ValueError, "pass it with identity="),
    ]:
        with pytest.raises(error, match=advice):
            async with member("alice", **options):
                pass
    with pytest.raises(ValueError, match="pass it with key="):
        async with swim.member("tests", "alice", key=None, identity=alices, bind="127.0.0.1:0"):
            pass


@pytest.mark.parametrize(("mode", "count"), [(0o644, 1), (0o640, 1), (0o600, 0), (0o400, 0)])
async def test_a_key_or_an_identity_that_other_users_can_read_is_logged(member, key, sign, caplog, mode, count):
    identity = sign("identity", "alice")
    for file in (key, identity):
        file.chmod(mode)
    async with member("alice", identity=identity) as alice:
        for what, file in (("key", key), ("identity", identity)):
            warning = f"other users can read the {what} in {file}. To prevent this: chmod 600 {file}"
            assert caplog.messages.count(warning) == count
        caplog.clear()
        alice.set_keys([key, bytes(32)])
        assert caplog.text.count("other users can read") == count
