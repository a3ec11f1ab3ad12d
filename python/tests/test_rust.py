"""Members in Python and in Rust in one cluster."""

import asyncio

import pydantic
import pytest

import swim


async def test_python_calls_rust_with_json_and_with_bytes(member, rust_member):
    async with member("alice") as alice, rust_member("rust", alice):
        assert await asked(alice, "rust/add", [1, 2, 3]) == 6
        assert await asked(alice, "rust/reverse", b"abc") == b"cba"


async def test_rust_reads_a_model_with_unset_fields(member, rust_member):
    class Numbers(pydantic.RootModel[list[int]]):
        root: list[int] = [1, 2]

    add = swim.Topic("rust/add", Numbers, int)
    assert add.encode(Numbers())[1].startswith(b"[1,2]\r")
    async with member("alice") as alice, rust_member("rust", alice):
        assert await asked(alice, add, Numbers()) == 3


async def test_a_topic_in_another_format_is_named_with_the_cure(member, rust_member):
    async with member("alice") as alice, rust_member("rust", alice):
        await asked(alice, "rust/add", [])
        with pytest.raises(ConnectionError, match=r'"rust" serves "rust/plain" in a format .* `Json` there'):
            await alice.ask("rust/plain", 1)
        with pytest.raises(ConnectionError, match='"rust" serves "rust/reverse" with bytes'):
            await alice.ask("rust/reverse", "abc")
        with pytest.raises(ConnectionError, match='"rust" serves "rust/add" with JSON'):
            await alice.ask("rust/add", b"[]")


async def test_python_and_rust_choose_the_same_owner_of_a_key(member, rust_member):
    async with member("alice") as alice, rust_member("rust", alice) as rust:
        alice.serve("rust/add", sum)
        await alice.serving("rust/add", 2, timeout=100)
        rust.command("owners")
        names = (await rust.read()).split()
        assert names == [alice.owners("rust/add", str(key))[0] for key in range(20)]
        assert set(names) == {"alice", "rust"}


async def test_rust_calls_python_with_json_and_with_bytes(member, rust_member):
    async with member("alice") as alice, rust_member("rust", alice) as rust:
        alice.serve("python/add", sum)
        alice.serve("python/reverse", lambda value: value[::-1])
        rust.command("add")
        assert await rust.read() == "Ok(3)"
        rust.command("reverse")
        assert await rust.read() == 'Ok(b"cba")'


@pytest.mark.parametrize(
    ("command", "response", "reason"),
    [
        ("add", b"3", "differ in format"),
        ("add", [b"3"], "differ in format"),
        ("reverse", "cba", "differ in format"),
        ("reverse", bytes(17 << 20), "longer than the caller accepts"),
    ],
    ids=["bytes for JSON", "bytes in JSON", "JSON for bytes", "too long"],
)
async def test_a_response_that_rust_cannot_read_is_refused(member, rust_member, command, response, reason):
    async with member("alice") as alice, rust_member("rust", alice) as rust:
        alice.serve(f"python/{command}", lambda _: response)
        rust.command(command)
        result = await rust.read()
        assert "Refused" in result
        assert reason in result


async def test_a_trace_and_a_deadline_pass_through_a_member_in_rust(member, rust_member):
    sent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
    async with member("alice") as alice, rust_member("rust", alice):
        alice.serve("python/request", lambda _: [swim.request().trace, swim.request().time_left()])
        await alice.serving("rust/relay")
        trace, time_left = await alice.ask("rust/relay", timeout=40, trace=sent)
        assert trace == sent
        assert 0 < time_left <= 40


async def test_cancelling_a_task_cancels_a_handler_in_rust(member, rust_member):
    async with member("alice") as alice, rust_member("rust", alice) as rust:
        await asked(alice, "rust/add", [])
        call = asyncio.create_task(alice.ask("rust/wait", timeout=100))
        assert await rust.read() == "waiting"
        call.cancel()
        assert await rust.read() == "cancelled"


async def test_a_call_to_a_member_in_rust_that_is_killed_ends_as_lost(member, rust_member):
    async with member("alice") as alice, rust_member("rust", alice) as rust:
        await asked(alice, "rust/add", [])
        call = asyncio.create_task(alice.ask("rust/wait", timeout=100))
        assert await rust.read() == "waiting"
        rust.process.kill()
        with pytest.raises(ConnectionError, match="before the response arrived") as lost:
            await call
        assert lost.value.may_have_run
        assert lost.value.member == "rust"


async def test_a_call_of_rust_to_a_python_that_is_killed_ends_as_lost(member, rust_member, python_member):
    body = """
        async def wait(_):
            print("waiting", flush=True)
            await asyncio.Event().wait()
        await cluster.serve("python/wait", wait)
"""
    async with (
        member("alice") as alice,
        rust_member("rust", alice) as rust,
        python_member("bob", body, alice) as bob,
    ):
        rust.command("wait")
        assert await bob.read() == "waiting"
        bob.process.kill()
        assert await rust.read() == "Err(Lost)"


async def asked(cluster, topic, value):
    """Ask as soon as a member is known that serves the topic."""
    while True:
        try:
            return await cluster.ask(topic, value, timeout=100)
        except ConnectionError as error:
            if error.may_have_run:
                raise
