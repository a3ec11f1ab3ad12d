"""The program of "Deploy your program" leaves at SIGTERM, and keeps flags in its file."""

import asyncio
import os
import re
import sys
from asyncio.subprocess import PIPE
from contextlib import asynccontextmanager

import manual

import swim

PROGRAM = manual.CODE["production/python"]


@asynccontextmanager
async def running(folder, key, seed):
    """Run the program in a folder until it has joined the seed, and stop it with SIGTERM at the end of the block."""
    program = re.sub(r"10\.0\.0\.\d:7946", seed.address, PROGRAM).replace("join=", 'bind="127.0.0.1:0", join=')
    program = program.replace('"cluster.key"', repr(str(key)))
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-c", program, cwd=folder, stdout=PIPE, env=os.environ | {"MEMBER_NAME": "alice"}
    )
    try:
        assert await process.stdout.readline() == b"alice is running\n"
        await seed.joined(2)
        yield
    finally:
        process.terminate()
        await process.communicate()
    assert process.returncode == 143


async def test_its_state_file_brings_a_flag_back_after_all_members_have_stopped(key, tmp_path):
    async with swim.member("shop", "bob", key=key, bind="127.0.0.1:0") as bob, running(tmp_path, key, bob):
        bob.set_state("mode", "drain")
        await bob.flush(timeout=60)
    async with swim.member("shop", "bob", key=key, bind="127.0.0.1:0") as bob, running(tmp_path, key, bob):
        assert await anext(bob.watch_state("mode")) == "drain"
