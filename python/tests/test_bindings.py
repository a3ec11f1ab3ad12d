"""One table of cases for asyncio and for `swim.blocking`, with the same rows as that of the Rust adapters.

The member under test runs in its own process, `subject.py`. A cell either passes, or shows a limit that the manual
states. `bindings.txt` has the result, and `UPDATE=1` rewrites it.
"""

import asyncio
import os
import signal
import sys
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from itertools import product
from pathlib import Path
from typing import NamedTuple

import pytest

import swim

HERE = Path(__file__).parent
PATIENCE = 60
AT_ONCE = 12
"""Cells that run at a time. They mostly wait."""

BINDINGS = ["asyncio", "blocking"]
ENDINGS = ["leave", "drop", "main", "cancel", "sigterm", "panic"]
LOADS = ["messages", "late-seed", "handler", "stream", "lock"]
HISTORIES = ["helper", "second-runtime", "abandoned-leave", "unfinished-leave", "invalid-leave", "loss", "atexit"]
WRITES = ["set", "update", "write", "pop", "clear"]
HANDLERS = ["async-function", "function", "async-generator", "generator", "methods"]
ANSWERS = ["nested-error", "panic", "cancellation", "second-serve"]
STREAMS = ["ask_many", "subscribe", "events", "watch", "watch_store", "watch_state", "watch_states"]
READS = ["end", "reports-drops", "two-waiters"]
SECTIONS = {
    "ending": (ENDINGS, LOADS),
    "history": (HISTORIES, ["busy-peer"]),
    "serving": (HANDLERS, ANSWERS),
    "store": (WRITES, ["flush", "leave"]),
    "stream": (STREAMS, READS),
}
ONLY_ASYNCIO = ["second-runtime", "abandoned-leave", "unfinished-leave"]


class Cell(NamedTuple):
    section: str
    row: str
    case: str
    binding: str


CELLS = [
    Cell(section, row, case, binding)
    for section, (rows, cases) in SECTIONS.items()
    for row in rows
    for case in cases
    for binding in BINDINGS
    if binding == "asyncio" or row not in ONLY_ASYNCIO
]


def limit_of(cell):
    """Return the sentence of `docs/python.md` that states the limit of a cell. The cell then checks that behaviour."""
    match cell:
        case Cell("ending", "leave", "lock", "blocking"):
            return "A lock that a thread holds during the leave stays taken until its lease expires."
        case Cell("serving", "function", "cancellation"):
            return "Cancelling a call's task cancels its handler, but a function in a thread runs to its end."
        case Cell("stream", _, "two-waiters"):
            return "A stream has one reader at a time, and a second one gets `RuntimeError`."
        case Cell("stream", row, "reports-drops") if row.startswith("watch"):
            return "A watch skips to the latest value."
    return None


# The member that receives messages is paused, so it needs its own process, too.
RECEIVER = """
import asyncio, swim, sys
async def main():
    async with swim.member("tests", "observer", key=sys.argv[1], bind="127.0.0.1:0", preset="local") as cluster:
        inbox = cluster.subscribe("data")
        print(cluster.address, flush=True)
        async for event in cluster.events():
            if event.member == "subject" and event.kind in ("left", "failed", "exited"):
                break
        print(event.kind, flush=True)
    print([message.value[0] async for message in inbox if message.value == message.value[:1] * 200_000], flush=True)
asyncio.run(main())
"""


class Play:
    """Runs a cell, with a cluster of its own."""

    def __init__(self, cell, key, process):
        self.cell = cell
        self.key = key
        self.process = process

    @asynccontextmanager
    async def observer(self, name="observer", **options):
        start = swim.member("tests", name, key=self.key, bind="127.0.0.1:0", preset="local", **options)
        async with start as observer:
            try:
                yield observer
            finally:
                observer._member.crash()  # a leave would wait for the subject, which was killed
                await observer.leave()

    def subject(self, *seeds):
        _, row, case, binding = self.cell
        return self.process(sys.executable, HERE / "subject.py", binding, row, case, self.key, *seeds)

    async def run(self):
        match self.cell:
            case Cell("ending", _, "messages" | "late-seed"):
                await self.end_with_messages()
            case Cell("ending"):
                await self.end_with_work()
            case Cell("history"):
                await self.end_after_history()
            case Cell("serving"):
                await self.serve()
            case Cell("store"):
                await self.write()
            case Cell("stream"):
                await self.read()

    async def check_exit(self, subject):
        """Check the status, and that the program has printed no warning."""
        output = (await subject.process.stdout.read()).decode()
        match self.cell.row, self.cell.binding:
            case "panic", _:
                status, last_lines = 1, ["RuntimeError: a bug"]
            case "cancel", "blocking":
                status, last_lines = -signal.SIGINT, ["KeyboardInterrupt"]
            case "drop", _ if self.cell.case == "stream":
                assert "swim.faults.Unanswered: left before its handlers had ended: 1;" in output
                status, last_lines = 1, output.splitlines()[-1:]
            case row, _:
                status, last_lines = 143 if row == "sigterm" else 0, []
        lines = output.splitlines()
        if self.cell.case == "stream":
            # The leave reports the endless handler, unless the event loop has cancelled it before.
            lines = [line for line in lines if not line.startswith("left before its handlers had ended: 1;")]
        assert (await subject.process.wait(), lines[-1:]) == (status, last_lines), output

    async def end_with_messages(self):
        async with self.process(sys.executable, "-c", RECEIVER, self.key) as receiver:
            if self.cell.case == "late-seed":
                receiver.process.send_signal(signal.SIGSTOP)
            async with self.subject(receiver.address) as subject:
                if self.cell.case == "messages":
                    await expect(subject, "ready")
                    receiver.process.send_signal(signal.SIGSTOP)
                    subject.command("end")
                await expect(subject, "ending")
                await asyncio.sleep(0.5)  # a program that does not wait has exited by then
                receiver.process.send_signal(signal.SIGCONT)
                await self.check_exit(subject)
            await expect(receiver, "left")
            await expect(receiver, str(list(range(10))))

    async def end_with_work(self):
        case = self.cell.case
        options = {"lock_voters": "observer", "lock_lease": 5} if case == "lock" else {}
        async with self.observer(**options) as observer, self.subject(observer.address) as subject:
            await expect(subject, "ready")
            if case == "handler":
                await observer.serving("work")
                answers = observer.ask_many("work", timeout=PATIENCE)
                await expect(subject, "started")
            if case == "stream":
                await observer.serving("rows")
                answers = observer.ask_many("rows", timeout=PATIENCE)
                assert await anext(answers) == ("subject", "row", None)
            subject.command("end")
            await expect(subject, "ending")
            await self.check_exit(subject)
            if case == "lock":
                # A try fails unless the lock was released, because the lease lasts for seconds.
                async with observer.lock("job", timeout=PATIENCE if limit_of(self.cell) else 0):
                    pass
            else:
                [last] = [answer async for answer in answers]
                if case == "handler":
                    assert last == ("subject", "done", None)
                else:
                    assert isinstance(last.error, swim.Refused | swim.Unanswered)
                    assert last.error.may_have_run
            await expect_leave(observer)

    async def end_after_history(self):
        async with AsyncExitStack() as stack:
            receiver = await stack.enter_async_context(self.process(sys.executable, "-c", RECEIVER, self.key))
            receiver.process.send_signal(signal.SIGSTOP)
            subject = await stack.enter_async_context(self.subject(receiver.address))
            receiver.process.send_signal(signal.SIGCONT)
            # It sees the leave even if the receiver stays paused.
            witness = await stack.enter_async_context(self.observer("witness", join=[receiver.address]))
            await witness.joined(3)
            await skip_warnings(subject, "ready")
            receiver.process.send_signal(signal.SIGSTOP)
            subject.command("end")
            assert await skip_warnings(subject, "ending", "refused") == "ending"
            await asyncio.sleep(0.5)  # a program that does not wait has exited by then
            receiver.process.send_signal(signal.SIGCONT)
            output = (await subject.process.stdout.read()).decode()
            assert await subject.process.wait() == 0, output
            await expect_leave(witness)
            await expect(receiver, "left")
            await expect(receiver, str(list(range(10))))

    async def write(self):
        async with self.observer() as observer:
            observer.store()
            async with self.subject(observer.address) as subject:
                await self.check_exit(subject)
            assert observer.store_of("subject") == ({"key": b"later"} if self.cell.row in ("set", "update") else {})

    async def serve(self):
        _, row, case, _ = self.cell

        async def ask(request):
            return [answer async for answer in observer.ask_many("test/job", request, to="subject", timeout=PATIENCE)]

        async with self.observer() as observer, self.subject(observer.address) as subject:
            await observer.serving("test/job", 2 if case == "nested-error" else 1)
            match case:
                case "nested-error":
                    with pytest.raises(swim.Refused, match="no member serves this topic") as refused:
                        await observer.ask("test/job", case, timeout=PATIENCE, idempotent=True)
                    assert refused.value.may_have_run
                    subject.process.kill()
                    assert (await subject.process.stdout.read()).decode().splitlines().count("started") == 1
                    await subject.process.wait()
                    return
                case "panic":
                    *rows, last = await ask(case)
                    assert [each.value for each in rows] == (["row"] if "generator" in row else [])
                    assert (type(last.error), str(last.error)) == (swim.Refused, "RuntimeError: a bug")
                    assert last.error.may_have_run
                case "cancellation":
                    answers = observer.ask_many("test/job", case, timeout=10 * PATIENCE)
                    await expect(subject, "started")
                    answers.close()
                    if limit_of(self.cell):
                        await observer.flush(timeout=PATIENCE)
                        subject.command("finish")
                    await expect(subject, "finished" if limit_of(self.cell) else "cancelled")
                case "second-serve":
                    subject.command("replace")
                    can_cancel = await subject.read() == "replaced"
                    assert await ask(case) == [("subject", 2, None)]
                    if can_cancel:  # the blocking `serve_methods` returns nothing
                        subject.command("cancel")
                        while (answers := await ask(case)) == [("subject", 2, None)]:
                            await asyncio.sleep(0.01)
                        assert answers[0].error is not None, "the replaced handler has returned"
                        while await observer.serving("test/job", 0):
                            await asyncio.sleep(0.01)
                    return
            assert await ask("the service continues") == [("subject", 1, None)]

    async def read(self):
        async def rows(count):
            for _ in range(count):
                yield bytes(100_000)

        async with self.observer() as observer:
            observer.serve("rows", rows)
            # Without a peer, the other streams have only the items that the program causes.
            async with self.subject(*[observer.address] if self.cell.row == "ask_many" else []) as subject:
                lines = (await subject.process.stdout.read()).decode().splitlines()
                assert (await subject.process.wait(), "passed" in lines) == (0, True), "\n".join(lines)


async def expect(peer, line):
    if (printed := await peer.read()) != line:
        with suppress(TimeoutError):
            printed += "\n" + (await asyncio.wait_for(peer.process.stdout.read(), 1)).decode()
        raise AssertionError(f"expected {line!r}, but the program has printed: {printed}")


async def skip_warnings(peer, *expected):
    """Return the next line that is one of these."""
    skipped = []
    while (line := await peer.read()) not in expected:
        skipped.append(line)
        assert line or not peer.process.stdout.at_eof(), "\n".join(skipped)
    return line


async def expect_leave(observer):
    async for event in observer.events():
        if event.member == "subject" and event.kind in ("left", "failed", "exited"):
            assert event.kind == "left"
            break


@pytest.fixture(scope="module")
def errors(request, tmp_path_factory, process):
    """Run the selected cells concurrently, and return the exception of each, or `None`."""
    key = tmp_path_factory.mktemp("bindings") / "cluster.key"
    key.touch(0o600)
    key.write_text(os.urandom(32).hex())
    cells = [item.callspec.params["cell"] for item in request.session.items if "errors" in item.fixturenames]

    async def play(cell, free):
        async with free, asyncio.timeout(PATIENCE):
            await Play(cell, key, process).run()

    async def play_all():
        free = asyncio.Semaphore(AT_ONCE)
        return await asyncio.gather(*(play(cell, free) for cell in cells), return_exceptions=True)

    return dict(zip(cells, asyncio.run(play_all()), strict=True))


@pytest.mark.parametrize("cell", CELLS, ids=".".join)
def test_a_cell_passes_or_has_its_stated_limit(errors, cell):
    if errors[cell] is not None:
        raise errors[cell]


def limits():
    return list(dict.fromkeys(filter(None, map(limit_of, CELLS))))


def test_the_manual_states_each_limit():
    manual = " ".join((HERE.parents[1] / "docs/python.md").read_text().split())
    assert [limit for limit in limits() if limit not in manual] == []


HEADER = """\
The cases of the bindings, in Python. Generated by `UPDATE=1 pytest tests/test_bindings.py`.
`drop` is the end of a `with` block, `main` a member without one, and `panic` an uncaught exception.
`cancel` is a cancelled task after which `main` returns, and Ctrl-C in a blocking program.
After a `history`, `main` returns. A `store` row changes a key from before a restart. `subject.py` has the details.
"""


def test_the_file_has_the_table():
    def result(cell):
        if cell not in CELLS:
            return "-"
        return f"limit {limits().index(limit) + 1}" if (limit := limit_of(cell)) else "yes"

    lines = [HEADER]
    for section, (rows, cases) in SECTIONS.items():
        lines += [f"| {section} | case | {' | '.join(BINDINGS)} |", "|---|---|---|---|"]
        for row, case in product(rows, cases):
            results = [result(Cell(section, row, case, binding)) for binding in BINDINGS]
            lines.append(f"| {row} | {case} | {' | '.join(results)} |")
        lines.append("")
    lines += [f'Limit {number}: "{limit}"' for number, limit in enumerate(limits(), 1)]
    file, text = HERE / "bindings.txt", "\n".join(lines) + "\n"
    if os.environ.get("UPDATE"):
        file.write_text(text)
    assert file.read_text() == text
