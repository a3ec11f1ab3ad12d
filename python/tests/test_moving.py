"""A program of Yoton, and the same one after it was moved to swim."""

import json
import socket
import sys
from pathlib import Path

import pytest

HERE = Path(__file__).parent


@pytest.mark.parametrize(
    "program", [HERE / "../../tests/tests/swim/originals/yoton_context.py", HERE / "moved_context.py"]
)
async def test_a_program_does_the_same_before_and_after(program, process):
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{free.getsockname()[1]}"
    async with (
        process(sys.executable, program, "bind", address) as bound,
        process(sys.executable, program, "connect", address) as connected,
    ):
        assert json.loads(bound.address) == json.loads(connected.address) == {"status": "READY"}
        connected.command("call 3 4")
        assert json.loads(await connected.read()) == {"result": 7}
        connected.command("set busy")
        assert json.loads(await bound.read()) == {"state": "busy"}
        connected.command("say hello world")
        assert json.loads(await bound.read()) == {"heard": "hello world"}
