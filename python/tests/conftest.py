"""Fixtures: async tests, a key, and members in other processes."""

import asyncio
import inspect
import os
import secrets
import subprocess
import sys
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any

import pytest

import swim
import swim.cluster

FAR_AWAY = 120  # seconds; no test waits for it


def pytest_pyfunc_call(pyfuncitem):
    """Run tests that are coroutines, with a timeout."""
    if inspect.iscoroutinefunction(pyfuncitem.obj):
        arguments = {name: pyfuncitem.funcargs[name] for name in pyfuncitem._fixtureinfo.argnames}
        asyncio.run(asyncio.wait_for(pyfuncitem.obj(**arguments), FAR_AWAY))
        return True
    return None


@pytest.fixture
def key(tmp_path):
    """Return the file with the key of a cluster."""
    file = tmp_path / "cluster.key"
    file.touch(0o600)
    file.write_text(secrets.token_hex(32) + "\n")
    return file


@pytest.fixture
def sign(tmp_path):
    """Write an `identity` or a `ban` for a member, as the program `swim` does: `peer/src/bin/operator.rs`."""
    program = Path(os.environ["SWIM_PEER"]).with_name("operator")

    def write(document, name, *, time=1_000, operator=1):
        file = tmp_path / f"{name}-{operator}.{document}"
        file.touch(0o600)
        command = [program, str(operator), document, name, str(time)]
        file.write_bytes(subprocess.run(command, stdout=subprocess.PIPE, timeout=FAR_AWAY, check=True).stdout)
        return file

    return write


class Tolerant(swim.cluster.Start):
    """A block that may end with a loss, because tests kill and pause members. `leave()` has the result."""

    async def __aexit__(self, *error: Any) -> None:
        with suppress(swim.Unanswered):
            await super().__aexit__(*error)


@pytest.fixture
def member(key):
    """Start a member of the cluster of the test."""

    def start(name, *others, **options):
        join = [other.address for other in others]
        options = {"bind": "127.0.0.1:0", "join": join, "preset": "local"} | options
        return Tolerant(swim.member("tests", name, key=key, **options)._start)

    return start


@pytest.fixture
def run_python():
    """Run a program in another process, and return its output."""

    def run(program, *arguments, status=0):
        ended = subprocess.run(
            # Python 3.12 and later warn of every fork in a process with threads.
            [sys.executable, "-W", "ignore::DeprecationWarning", "-c", program, *map(str, arguments)],
            capture_output=True,
            text=True,
            timeout=FAR_AWAY,
            check=False,
        )
        assert ended.returncode == status, ended.stderr
        return ended.stdout + ended.stderr

    return run


@pytest.fixture
def run_program():
    """Run a file with a program, and return its output."""

    def run(file, *arguments):
        command = [sys.executable, file, *arguments]
        ended = subprocess.run(command, capture_output=True, text=True, timeout=FAR_AWAY, check=False, cwd=file.parent)
        assert ended.returncode == 0, ended.stderr
        return ended.stdout

    return run


class Peer:
    """A member in another process, which reads commands and prints lines."""

    def __init__(self, process, address):
        self.process = process
        self.address = address

    async def read(self):
        line = await self.process.stdout.readline()
        return line.decode().rstrip("\n")

    def command(self, line):
        self.process.stdin.write(f"{line}\n".encode())


@pytest.fixture(name="process", scope="session")
def _process():
    """Start a program that prints and reads lines."""
    return process


@asynccontextmanager
async def process(*command):
    """Run a member in another process for a block. Its first line is its address."""
    pipe = asyncio.subprocess.PIPE
    started = await asyncio.create_subprocess_exec(*map(str, command), stdin=pipe, stdout=pipe)
    peer = Peer(started, None)
    try:
        peer.address = await peer.read()
        yield peer
    finally:
        if started.returncode is None:
            started.kill()
        await started.wait()


@pytest.fixture
def rust_member(key):
    """Start a member in Rust: `peer/src/main.rs`."""
    program = Path(os.environ["SWIM_PEER"])

    def start(name, *others):
        return process(program, key, name, *(other.address for other in others))

    return start


@pytest.fixture
def python_member(key):
    """Start a member in another interpreter. `body` is the body of its main function."""

    def start(name, body, *others):
        program = f"""
import asyncio, swim, sys
async def main():
    key, name, *join = sys.argv[1:]
    async with swim.member("tests", name, key=key, bind="127.0.0.1:0", join=join, preset="local") as cluster:
        print(cluster.address, flush=True)
{body}
asyncio.run(main())
"""
        return process(sys.executable, "-c", program, key, name, *(other.address for other in others))

    return start
