"""Each example of the manual runs as a short program beside a cluster, and has its effect on the other member."""

import ast
import asyncio
import re
import sys
from asyncio.subprocess import PIPE

import manual
import pytest

import swim
import swim.testing

EXAMPLES = manual.group("package") | manual.group("recipe")
CHECKS = {}

# Tests have no screen.
WINDOW = """
from unittest.mock import Mock

later = []
Tk = Mock(**{"return_value.after": lambda _, function: later.append(function)})
Tk.return_value.mainloop = lambda: [function() for function in later]
Label = Mock()
Label.return_value.cget = lambda _: Label.return_value.config.call_args.kwargs["text"]
"""


class Example:
    """An example, with a seed and a free port in place of its own."""

    def __init__(self, title, seed, folder):
        self.seed, self.folder = seed, folder
        self.program = EXAMPLES[title]
        self.process = None

    async def start(self):
        def place(call):
            arguments = re.sub(r', (bind=\d+|bind="[^"]*"|join="[^"]*")', "", call[0])
            join = "" if "join=" in arguments else f", join={self.seed.address!r}"
            return f'{arguments[:-1]}, bind="127.0.0.1:0"{join})'

        file = self.folder / "example.py"
        file.write_text(re.sub(r"\.member\([^()]*\)", place, self.program))
        (self.folder / "tkinter.py").write_text(WINDOW)
        self.process = await asyncio.create_subprocess_exec(
            sys.executable, file, cwd=self.folder, stdout=PIPE, stderr=PIPE
        )

    async def output(self, status=0):
        printed, warned = await self.process.communicate()
        assert (self.process.returncode, warned.decode()) == (status, "")
        return printed.decode()

    async def run(self):
        await self.start()
        return await self.output()

    async def has_left(self, name):
        async for event in self.seed.events():
            assert event.kind not in ("failed", "exited"), event
            if (event.kind, event.member) == ("left", name):
                return


def check(title, seed="alice"):
    def register(function):
        CHECKS[title] = seed, function
        return function

    return register


@check("A service", seed="seed")
async def service(seed, example):
    await example.start()
    assert await seed.ask("math/add", [1, 2], timeout=100, keep_trying=True) == 3
    async for members in seed.watch():
        if any(member.registers == {"role": "primary"} for member in members):
            break
    example.process.terminate()
    await example.output(status=143)
    await example.has_left("alice")


@check("A notebook")
async def notebook(alice, example):
    alice.serve("math/add", sum)
    cells = "".join(f"    {line}\n" for line in example.program.splitlines())
    example.program = f"import asyncio\nasync def main():\n{cells}    await cluster.leave()\nasyncio.run(main())"
    assert await example.run() == "3\n"
    await example.has_left("bob")


@check("A script")
async def script(alice, example):
    alice.serve("math/add", sum)
    news = alice.subscribe("news")
    assert await example.run() == "3\n"
    assert await anext(news) == ("carol has added", "carol", 0)
    await example.has_left("carol")


@check("Joining and leaving")
async def backup(alice, example):
    news, backups = alice.subscribe("news"), alice.subscribe("backup")
    assert await example.run() == ""
    assert await anext(news) == ("a backup begins", "frank", 0)
    assert await anext(backups) == (bytes(2_000_000), "frank", 0)
    await example.has_left("frank")

    backups.close()
    await example.start()
    _, warned = await example.process.communicate()
    assert (example.process.returncode, warned.splitlines()[-1]) == (1, b"no member subscribes to backups")


@check("Key-values")
async def key_values(alice, example):
    alice.store()["task:0"] = b"done"
    tasks = {"task:1": b"running", "task:2": b"waiting", "task:3": b"paused"}
    printed = await example.run()
    assert ast.literal_eval(printed.splitlines()[0]) == {"alice": {"task:0": b"done"}, "erin": tasks}
    assert alice.store_of("erin") == tasks | {"host": b"db-1"}
    await example.has_left("erin")


@check("Web workers that find each other")
async def workers(alice, example):
    assert await example.run() == f"{[(f'web-{number}', 'price of tea') for number in range(3)]}\n"
    # Only now, because the example counts the subscribers.
    assert (await anext(alice.subscribe("cache/", replay=True))).value == "price of tea"


def alone(title, output):
    """Register an example that only calls itself. The other member must not disturb it, or declare it dead."""

    @check(title, seed="seed")
    async def run(seed, example):
        assert await example.run() == output
        assert seed.failed() == []


alone("Types", "1.98\n")
alone("A job queue with retries", "b failed: out of luck\nb failed: out of luck\n['A', 'B', 'C']\n")
alone("Arrays of numpy", "True 32000000\n")
alone("A window with its own loop", "3\n")


async def test_the_retries_of_the_job_queue_do_not_let_one_job_crash_all_workers():
    recipe = {}
    exec(EXAMPLES["A job queue with retries"].replace("asyncio.run(main())", ""), recipe)
    async with swim.testing.Network() as network:
        caller, *workers = await network.start("caller", "a", "b", "c", "d")
        for worker in workers:
            worker.serve("job", lambda _, worker=worker: worker._member.crash())
        await caller.serving("job", 4)
        with pytest.raises(swim.Unanswered, match="may have crashed"):
            await recipe["submit"](caller, "poison")


@pytest.mark.parametrize("title", EXAMPLES)
async def test_an_example_has_its_effect_on_a_cluster(title, key, tmp_path):
    name, check = CHECKS[title]
    async with swim.member("shop", name, key=key, bind="127.0.0.1:0") as seed:
        example = Example(title, seed, tmp_path)
        try:
            await check(seed, example)
        finally:
            if example.process is not None and example.process.returncode is None:
                example.process.kill()
                await example.process.wait()
