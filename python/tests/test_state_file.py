"""A member with a state file continues after a restart."""

import os
import signal
import sys

import pytest


async def test_a_member_finds_its_peers_again_without_a_seed_and_serves_nothing_of_its_last_run(member, tmp_path):
    async with member("alice") as alice:
        async with member("bob", alice, state_file=tmp_path / "state") as bob:
            bob["role"] = "db"
            bob.serve("abs", abs)
            await alice.serving("abs")
            await bob.joined(2)
        async with member("bob", state_file=tmp_path / "state") as bob:
            await bob.joined(2)
            assert bob["role"] == "db"
            assert bob.owners("abs", "key") == []


async def test_a_tilde_is_the_home_folder(member, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    async with member("bob", state_file=tmp_path / "home" / "state") as bob:
        bob["role"] = "db"
    async with member("bob", state_file="~/state") as bob:
        assert bob["role"] == "db"
    assert not (tmp_path / "~").exists()


ENDINGS = {
    "blocking": 'swim.blocking.member("tests", "bob", **options).set_state("mode", "drain")',
    "without a block": """
async def main():
    global cluster
    cluster = await swim.member("tests", "bob", **options)
    cluster.set_state("mode", "drain")
asyncio.run(main())
""",
}
START = """
import asyncio, os, signal, sys, swim.blocking
options = dict(key=sys.argv[1], state_file=sys.argv[2], bind="127.0.0.1:0")
"""


@pytest.mark.parametrize("ending", ENDINGS)
async def test_the_last_write_of_a_program_outlasts_all_members(member, key, run_python, tmp_path, ending):
    assert run_python(START + ENDINGS[ending], key, tmp_path / "state") == ""
    async with member("bob", state_file=tmp_path / "state") as bob:
        assert bob.state("mode") == "drain"


async def test_another_file_is_not_overwritten(member, key):
    content = key.read_text()
    with pytest.raises(OSError, match="not a swim state file"):
        await member("bob", state_file=key)
    assert key.read_text() == content


FORKS = """
cluster = swim.blocking.member("tests", "bob", **options)
if os.fork() == 0:
    print(os.getpid(), flush=True)
signal.pause()
"""


async def test_the_file_is_locked_by_its_member_and_not_by_a_child_that_outlives_it(member, key, process, tmp_path):
    async with process(sys.executable, "-c", START + FORKS, key, tmp_path / "state") as parent:
        child = int(parent.address)  # the first line
        try:
            with pytest.raises(OSError, match=rf"in use by bob \(process {parent.process.pid}\)"):
                await member("bob", state_file=tmp_path / "state")
            parent.process.kill()
            async with member("bob", state_file=tmp_path / "state"):
                pass
        finally:
            os.kill(child, signal.SIGKILL)
        await parent.process.communicate()  # the child had its pipes
