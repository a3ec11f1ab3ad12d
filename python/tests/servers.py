"""Follows the guide to Python's servers with the real programs.

`.ci/run platforms python-servers` installs them, and runs this.

Files and commands come from the page. Only its ports and hosts are replaced, by free ones on loopback.
"""

import os
import re
import signal
import socket
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress

import manual
import pytest

import swim.blocking

SPANS = {name: code.strip() for name, code in manual.group("python-servers", "span").items()}
FAR_AWAY = 90  # seconds
REPORT = "tea costs 250\n" * 500_000
WEB_SERVERS = ["uvicorn", "gunicorn api", "gunicorn web"]


def until(condition):
    deadline = time.monotonic() + FAR_AWAY
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.1)


class Reader:
    """A folder with the files of the page, the programs that run there, and a member that watches them."""

    def __init__(self, folder, ending):
        self.folder, self.ending = folder, ending
        with ExitStack() as sockets:
            ports = {
                port: str(sockets.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1])
                for port in ("7946", "8000", "6379")
            }

        def here(code):
            return re.sub("|".join(ports), lambda port: ports[port[0]], code).replace("10.0.0.", "127.0.0.")

        self.commands = here("".join(manual.group("python-servers", "sh").values())).splitlines()
        self.session = here("".join(manual.group("python-servers", "console").values()))
        for name, code in manual.group("python-servers").items():
            (folder / name).write_text(here(code))
        # gunicorn creates a socket in one of these folders.
        self.variables = os.environ | {"HOME": str(folder), "XDG_RUNTIME_DIR": str(folder), "no_proxy": "*"}
        # On a busy machine, a worker needs more than the 5 s after which uvicorn gives up its restart.
        self.variables["UVICORN_TIMEOUT_WORKER_HEALTHCHECK"] = str(FAR_AWAY)
        self.run(self.command("openssl"))
        self.watcher = ending.enter_context(
            swim.blocking.member(
                "shop", "watcher", key=folder / "cluster.key", bind="127.0.0.1:0", join=f"127.0.0.1:{ports['7946']}"
            )
        )

    def command(self, start):
        [line] = [line for line in self.commands if line.startswith(start)]
        return line

    def edit(self, name, old, new):
        code = (self.folder / name).read_text()
        assert old in code
        (self.folder / name).write_text(code.replace(old, new))

    def run(self, command):
        return subprocess.run(
            command,
            shell=True,
            cwd=self.folder,
            env=self.variables,
            stdout=subprocess.PIPE,
            text=True,
            timeout=FAR_AWAY,
        ).stdout.strip()

    def shown(self, start):
        """Return the commands that begin with these words, each with its output on the page."""
        found = re.findall(rf"^\$ ({start}.*)\n([^$]*)\n", self.session, re.MULTILINE)
        assert found
        return found

    def responds(self):
        return all(self.run(command) == output for command, output in self.shown("curl"))

    def start(self, command, host=None):
        """Start a program; with the number of a host, as in production."""
        export = ":" if host is None else self.command("export").replace("127.0.0.3", f"127.0.0.{host}")
        process = subprocess.Popen(
            f"{export}; exec {command} >>log 2>&1",
            shell=True,
            cwd=self.folder,
            env=self.variables,
            start_new_session=True,
        )

        @self.ending.callback
        def kill():
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()

        return process

    def start_seed(self, host=None):
        name = f"prices-{host or 1}"
        process = self.start(self.command("python prices").replace("prices-1", name), host)
        until(lambda: name in self.watcher.owners("shop/price", "", 2))
        return process

    def stop_seed(self, process, name="prices-1"):
        process.terminate()
        assert process.wait(FAR_AWAY) == 143
        until(lambda: name not in self.watcher.owners("shop/price", "", 2))

    def start_celery(self, options, tasks):
        self.start(self.command("redis-server"))
        self.start_seed()
        until(lambda: "Ready to accept" in self.log())
        for _ in range(tasks):
            assert self.run(self.command("celery -A tasks call"))
        return self.start(f"{self.command('celery -A tasks worker')} {options}")

    def log(self):
        file = self.folder / "log"
        return file.read_text() if file.exists() else ""

    def workers(self):
        return {member.name for member in self.watcher.members()} - {"watcher", "prices-1", "prices-2"}

    def failures(self):
        """Wait until all workers are gone, and return the members that were reported as failed."""
        until(lambda: not self.workers())
        failed = set(self.watcher.failed())
        with suppress(TimeoutError):
            while event := self.watcher.events().next(0.1):
                if event.kind in ("failed", "exited"):
                    failed.add(event.member)
        return failed


@pytest.fixture
def reader(tmp_path):
    with ExitStack() as ending:
        reader = Reader(tmp_path, ending)
        yield reader
        print(reader.log())


@pytest.mark.parametrize("server", WEB_SERVERS)
def test_workers_are_replaced_without_a_failure_and_no_request_fails_while_seeds_restart(reader, server):
    def serve_until(condition):
        def step():
            assert reader.responds()
            return condition()

        until(step)

    def serve_during(work, *arguments):
        with ThreadPoolExecutor() as threads:
            result = threads.submit(work, *arguments)
            serve_until(result.done)
        return result.result()

    first, second = reader.start_seed(1), reader.start_seed(2)
    web = reader.start(reader.command(server), host=3)
    reader.session = reader.session.replace('"prices-1: we', '"prices-2: we')
    reader.stop_seed(first)
    until(reader.responds)
    serve_until(lambda: len(reader.workers()) == 2)

    # The new workers join while a seed is down.
    old = reader.workers()
    web.send_signal(signal.SIGHUP)
    until(lambda: not reader.workers() & old)
    serve_until(lambda: len(reader.workers()) == 2)

    # Either seed may refuse the coffee from here on.
    reader.session = re.sub(r"\$ curl .*coffee\n.*\n", "", reader.session)
    serve_during(reader.start_seed, 1)
    serve_during(reader.stop_seed, second, "prices-2")
    serve_during(reader.start_seed, 2)

    os.killpg(web.pid, signal.SIGTERM)  # as systemd does
    web.wait(FAR_AWAY)
    assert not reader.failures()
    assert "Traceback" not in reader.log()


@pytest.mark.parametrize("server", WEB_SERVERS)
def test_a_server_responds_as_shown_and_completes_its_call_at_sigterm(reader, server):
    seed = reader.start_seed()
    web = reader.start(reader.command(server))
    until(reader.responds)

    def terminate_and_respond(_):
        web.terminate()
        time.sleep(2)  # longer than a leave takes
        return 250

    [(command, output)] = reader.shown("curl .*tea")
    until(lambda: reader.responds() and len(reader.workers()) == 2)
    reader.watcher.serve("shop/price", terminate_and_respond)
    reader.stop_seed(seed)
    assert reader.run(command) == output
    web.wait(FAR_AWAY)
    assert not reader.failures()


@pytest.mark.parametrize("server", WEB_SERVERS)
def test_an_exception_of_the_service_is_a_500_without_its_text(reader, server):
    reader.edit("prices.py", "    return 250", '    raise OSError("wrong password")')
    reader.start_seed()
    reader.start(reader.command(server))
    [(coffee, refusal)] = reader.shown("curl .*coffee")
    until(lambda: reader.run(coffee) == refusal)
    [(tea, _)] = reader.shown("curl .*tea")
    response = reader.run(f"{tea} --write-out %{{http_code}}")
    assert response.endswith("500")
    assert "password" not in response


def test_a_flag_outlasts_all_members_and_the_first_request_of_a_worker_reads_it(reader):
    seed = reader.start_seed()
    reader.stop_seed(seed)
    seed = reader.start_seed()  # which finds the watcher again
    reader.watcher.set_state("mode", "drain")
    assert reader.watcher.leave()
    seed.terminate()
    seed.wait(FAR_AWAY)

    reader.start(reader.command("python prices"))
    reader.edit("web.py", "    try:", f"    return 'mode ' + str({SPANS['read']})\n    try:")
    reader.start(reader.command("gunicorn web"))
    [(command, _)] = reader.shown("curl .*tea")

    def reads_flag():
        response = reader.run(command)
        assert response != "mode None"
        return response == "mode drain"

    until(reads_flag)


@pytest.mark.parametrize(
    ("options", "kill"),
    [("", os.kill), ("", os.killpg), ("--max-tasks-per-child 1", os.kill), ("--pool threads", os.kill)],
)
def test_each_report_of_celery_arrives_and_each_member_leaves(reader, options, kill):
    reports = reader.watcher.subscribe("shop/report")
    celery = reader.start_celery(options, tasks=3)
    until(lambda: len(re.findall(r"succeeded in .*: 250", reader.log())) == 3)
    kill(celery.pid, signal.SIGTERM)
    celery.wait(FAR_AWAY)
    assert not reader.failures()
    assert [reports.next(FAR_AWAY).value == REPORT for _ in range(3)] == [True] * 3


def test_without_the_signal_a_process_of_celery_fails_but_what_it_has_flushed_arrives(reader):
    reader.edit("tasks.py", "worker_process_shutdown.connect(leave)", "")
    reader.edit("tasks.py", "return cents", SPANS["flush"])
    reports = reader.watcher.subscribe("shop/report")
    reader.start_celery("--max-tasks-per-child 1", tasks=1)
    assert len(reports.next(FAR_AWAY).value) == len(REPORT)
    until(reader.watcher.failed)


def test_a_member_from_before_the_fork_is_refused(reader):
    reader.edit("web.py", "app = ", "cluster()\napp = ")
    reader.start(reader.command("gunicorn web"))
    symptom = SPANS["fork-error"]
    until(lambda: not reader.responds() and symptom in reader.log())


@pytest.mark.parametrize("preload", ["--preload", ""])
def test_gevent_is_refused_in_gunicorn(reader, preload):
    reader.start(reader.command("gunicorn web").replace("--threads 4 --preload", f"--worker-class gevent {preload}"))
    symptom = SPANS["gevent-error"]
    until(lambda: not reader.responds() and symptom in reader.log())


def test_gevent_is_refused_in_celery(reader):
    reader.start_celery("--pool gevent", tasks=1)
    until(lambda: SPANS["gevent-error"] in reader.log())


def test_a_request_over_three_members_is_one_trace(reader):
    [(command, output)] = reader.shown("python checkout")
    assert reader.run(command) == output
    reader.edit("checkout.py", '"tea", trace=current_trace()', '"tea"')
    assert reader.run(command) == "traces: 2\nprice is a part of order"
