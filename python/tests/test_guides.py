"""The program of each guide runs as it is printed, and prints what its page shows."""

import asyncio
import os
import re
import sys
from asyncio.subprocess import PIPE
from pathlib import Path

import manual
import pytest

import swim

GUIDES = [name.removesuffix("/python") for name in manual.CODE if name.endswith("/python")]
OWN_TESTS = ("containers", "keys", "production")


def without_tokens(text):
    """Fencing tokens begin with the date."""
    return re.sub(r"\d{16}", "TOKEN", text)


@pytest.mark.parametrize("name", [name for name in GUIDES if name not in OWN_TESTS])
async def test_the_program_of_a_guide_prints_what_its_page_shows(name):
    program = manual.CODE[f"{name}/python"]
    # Without an output of its own, it prints the same as the Rust program.
    output = manual.OUTPUT.get(f"{name}/python") or manual.OUTPUT[f"{name}/rust"]
    # The node that the guide to scripts starts first.
    async with swim.member("swim", "db-1", key=None, bind="127.0.0.1:0") as node:
        program = program.replace("127.0.0.1:7001", node.address)
        process = await asyncio.create_subprocess_exec(sys.executable, "-c", program, stdout=PIPE, stderr=PIPE)
        printed, warned = await process.communicate()
    # The guide to leaders announces this warning.
    assert (process.returncode, re.sub(r".*give each voter a file\n", "", warned.decode())) == (0, "")
    assert without_tokens(printed.decode()) == without_tokens(output)


async def test_the_program_for_containers_joins_with_the_variables_of_its_manifest_and_leaves_at_sigterm(key):
    program = manual.CODE["containers/python"]
    manifest = (Path(__file__).parents[2] / "packaging/kubernetes-app/member.yaml").read_text()
    variables = dict(re.findall(r'name: (MEMBER_\w+), value: "?([^" ]+)', manifest))
    async with swim.member("swim", "swim-0", key=key, bind="127.0.0.1:0") as seed:
        variables |= {"MEMBER_NAME": "worker-x2k4p", "MEMBER_KEY_FILE": str(key), "MEMBER_JOIN": seed.address}
        program = program.replace("leave_within=", 'bind="127.0.0.1:0", leave_within=')
        events = seed.events()
        pod = await asyncio.create_subprocess_exec(
            sys.executable, "-c", program, stdout=PIPE, env=os.environ | variables
        )
        try:
            assert await pod.stdout.readline() == b"running\n"
            await seed.joined(2)
        finally:
            pod.terminate()
        assert await pod.wait() == 143
        async for event in events:
            assert event.kind not in ("failed", "exited"), event
            if event.kind == "left":
                break
