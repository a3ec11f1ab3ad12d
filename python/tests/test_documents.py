"""Runs the examples of the documents, and checks their types."""

import asyncio
import doctest
import importlib
import json
import os
import re
import socket
import subprocess
import sys

import manual
import pytest

PACKAGE = manual.group("package")


@pytest.mark.parametrize(
    "module", ["swim", "swim.blocking", "swim.cluster", "swim.faults", "swim.stores", "swim.testing", "swim.topics"]
)
def test_examples_in_the_package_run(module):
    results = doctest.testmod(importlib.import_module(module))
    assert results.attempted
    assert not results.failed


async def test_the_program_of_the_tutorial_finds_a_member_in_rust(key, rust_member, process):
    program = manual.CODE["tutorial/watch"]
    async with rust_member("alice") as alice:
        for there, here in (
            ('"orders"', '"tests"'),
            ("cluster.key", str(key)),
            ("bind=7947", "bind=0"),
            ("127.0.0.1:7002", alice.address),
            ("])\n", "], flush=True)\n"),
        ):
            assert there in program
            program = program.replace(there, here)
        async with process(sys.executable, "-c", program) as carol:
            printed = carol.address
            while printed != "['alice', 'carol']":  # on a slow machine, the first attempt to join may fail
                assert printed == "['carol']"
                printed = await carol.read()


async def test_the_service_the_notebook_and_the_script_of_the_package_meet(key, process, tmp_path):
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{free.getsockname()[1]}"

    def here(program):
        program = program.replace('"cluster.key"', repr(str(key))).replace("127.0.0.1:7946", address)
        return re.sub(r"bind=\d+", 'bind="127.0.0.1:0"', program)

    async def prints(*command):
        ended = await asyncio.create_subprocess_exec(*command, stdout=subprocess.PIPE, env=os.environ | NO_HISTORY)
        printed, _ = await ended.communicate()
        assert ended.returncode == 0
        return printed.decode()

    service = here(PACKAGE["A service"]).replace('key="cluster.key"', "")
    service = service.replace(f"{str(key)!r})", f"{str(key)!r}, bind={address!r})")
    async with process(sys.executable, "-c", service) as alice:
        assert "alice" in alice.address  # the first event
        assert await prints(sys.executable, "-c", here(PACKAGE["A script"])) == "3\n"

        # Each statement has a cell of its own.
        cells = [
            {
                "cell_type": "code",
                "execution_count": None,
                "id": f"c{number}",
                "metadata": {},
                "outputs": [],
                "source": line,
            }
            for number, line in enumerate(here(PACKAGE["A notebook"]).splitlines())
        ]
        notebook = tmp_path / "notebook.ipynb"
        notebook.write_text(json.dumps({"cells": cells, "metadata": {}, "nbformat": 4, "nbformat_minor": 5}))
        run = (sys.executable, "-m", "jupyter", "nbconvert", "--execute", "--to", "markdown", "--stdout", notebook)
        assert "\n    3\n" in await prints(*run)


NO_HISTORY = {"IPYTHONDIR": os.devnull, "JUPYTER_PLATFORM_DIRS": "1"}


ACCEPTED = """
from dataclasses import dataclass

import swim
import swim.blocking


@dataclass
class Item:
    name: str


FIND = swim.Topic("shop/find", str, Item)
PRICE: swim.Topic[Item | None, int | None] = swim.Topic("shop/price", Item | None, int | None)
NEWS = swim.Topic("shop/news", Item)
RESET = swim.Topic("shop/reset", None, bool)
CLOSE = swim.Topic("shop/close", None)
TILE = swim.Topic("tile", dict[int, str], bytes)


def price(item: Item | None) -> int | None:
    return None if item is None else len(item.name)


async def use(cluster: swim.Cluster) -> None:
    cluster.serve(PRICE, price)
    number: int | None = await cluster.ask(PRICE, Item("tea"))
    await cluster.ask(PRICE, None)
    await cluster.publish(NEWS, Item("tea"))
    await cluster.send(NEWS, Item("tea"), to="alice")
    is_reset: bool = await cluster.ask(RESET)
    tile: bytes = await cluster.ask(TILE, {1: "a"})
    item: Item = await cluster.ask(FIND, "tea")
    async for message in cluster.subscribe(NEWS):
        print(message.value.name, message.topic, number, is_reset, tile, item)
    async for each in cluster.subscribe(NEWS, losses=True):
        print(each.missed if isinstance(each, swim.Missed) else each.value.name)


def wait(cluster: swim.blocking.Cluster) -> None:
    print(cluster.ask("add", [1, 2]), cluster.submit("add", [1, 2]).result(9))
"""
REFUSED = [
    "cluster.ask(FIND, 3)",
    'cluster.publish(NEWS, "tea")',
    'cluster.send(NEWS, "tea", to="alice")',
    "cluster.serve(FIND, price)",
    '(await cluster.ask(FIND, "tea")).price',
    '(await cluster.ask(TILE, {1: "a"})).name',
    'cluster.ask(TILE, {"a": "a"})',
    "(await anext(cluster.subscribe(NEWS, losses=True))).value",
    'swim.member("shop")',
]


@pytest.mark.parametrize("checker", [["mypy", "--strict"], ["pyright"]])
def test_type_checkers_accept_the_examples_and_topics_of_all_types_and_refuse_mistakes(checker, tmp_path):
    # One run for all, because a checker spends its time on the libraries.
    # A notebook awaits outside of a function.
    examples = [code for name, code in (PACKAGE | manual.group("pytest")).items() if name != "A notebook"]
    for number, program in enumerate(examples):
        (tmp_path / f"example_{number}.py").write_text(program)
    mistakes = [f"async def mistake_{n}(cluster: swim.Cluster) -> None:\n    {line}" for n, line in enumerate(REFUSED)]
    (tmp_path / "accepted.py").write_text(ACCEPTED)
    (tmp_path / "refused.py").write_text("\n\n".join([ACCEPTED, *mistakes]))
    checked = subprocess.run(
        [sys.executable, "-m", *checker, "."], cwd=tmp_path, capture_output=True, text=True, check=False
    )
    told = [line for line in checked.stdout.splitlines() if "error" in line and re.search(r"\.pyi?:", line)]
    assert not [line for line in told if "refused.py:" not in line]
    lines = (tmp_path / "refused.py").read_text().splitlines()
    found = {lines[int(re.search(r"refused\.py:(\d+)", line)[1]) - 1].strip() for line in told}
    assert found == set(REFUSED)


def test_the_page_on_tests_has_a_test_that_passes(tmp_path):
    for name, program in manual.group("pytest").items():
        (tmp_path / name).write_text(program)
    ran = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "."], cwd=tmp_path, capture_output=True, text=True, check=False
    )
    assert "1 passed" in ran.stdout, ran.stdout
