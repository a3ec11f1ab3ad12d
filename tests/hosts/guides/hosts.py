"""Hosts with systemd in namespaces, and the manual from which their operator takes commands."""

import json
import os
import re
import signal
import subprocess
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent
DISKS = Path("/run/hosts")
# All hosts see this folder as /srv.
SHARED = DISKS / "shared"
PATH = "/usr/sbin:/usr/bin:/sbin:/bin"


def block(name: str) -> str:
    """Returns the code with this name in the manual, as `build` has extracted it; of a session, only the commands."""
    code = (HERE.parents[2] / "target/ci/guides/blocks" / name).read_text()
    return "\n".join(re.findall(r"^\$ (.*)", code, re.MULTILINE)) or code


def span(name: str) -> str:
    return block(name).removesuffix("\n")


def sh(script):
    subprocess.run(["sh", "-euc", script], check=True)


def soon(attempt, seconds=120):
    """Repeats a function until its assertions hold."""
    end = time.monotonic() + seconds
    while True:
        try:
            return attempt()
        except AssertionError:
            if time.monotonic() > end:
                raise
            time.sleep(1)


def create_switch():
    assert os.getpid() == 1, "this needs its own namespaces"
    # Without its own hardware address, a bridge changes it as ports come and go.
    sh("mount -t tmpfs hosts /run && ip link add switch address 02:00:00:00:00:01 type bridge && ip link set switch up")


def plug_in(name, address):
    port = "port" + address.split(".")[-1]
    sh(f"""ip netns add {name} && ip link add {port} type veth peer name eth0 netns {name}
           ip link set {port} master switch up && ip -n {name} link set lo up && ip -n {name} link set eth0 up
           ip -n {name} addr add {address}/24 dev eth0""")


class Host:
    def __init__(self, name, number):
        self.name, self.address = name, f"10.0.0.{number}"
        self.port = f"port{number}"
        self.boots = 0
        plug_in(name, self.address)
        self.boot()

    def boot(self):
        self.boots += 1
        group = Path(os.environ["HOSTS_CGROUP"]) / f"{self.name}.{self.boots}"
        group.mkdir()
        sh(f"ip link set {self.port} up")
        self.parent = subprocess.Popen(["sh", "-euc", f"""echo $$ >{group}/cgroup.procs
            exec nsenter --net=/run/netns/{self.name} unshare --mount --uts --ipc --cgroup --pid --fork --kill-child \
                {HERE}/boot {self.name} {DISKS / self.name}"""], stdin=subprocess.DEVNULL)

        def find_systemd():
            # Before that program runs, a command would still see the files of the real host.
            found = subprocess.run(["pgrep", "-xP", str(self.parent.pid), "systemd"], capture_output=True)
            assert found.stdout, f"{self.name} does not boot"
            return int(found.stdout)

        self.systemd = soon(find_systemd, 60)
        self.soon("sudo systemctl is-active multi-user.target")

    def switch_off(self):
        sh(f"ip link set {self.port} down")
        os.kill(self.systemd, signal.SIGKILL)
        self.parent.wait(60)

    def run(self, script, shows="", code=0, input=""):
        """Runs commands in the operator's home. They must print the pattern `shows`, and exit with `code` unless that is None."""
        done = subprocess.run(
            ["nsenter", "--all", "--target", str(self.systemd), "setpriv", "--reuid=admin", "--regid=users", "--init-groups",
             "bash", "-ec", f"cd\n{script}"],
            env={"PATH": PATH, "HOME": "/home/admin"}, input=input, text=True, timeout=300,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        assert code in (None, done.returncode) and re.search(shows, done.stdout, re.MULTILINE), (
            f"{self.name}: {script}\nexpected {code} and {shows!r}, got {done.returncode} and:\n{done.stdout}")
        return done.stdout

    def soon(self, *arguments, **options):
        return soon(lambda: self.run(*arguments, **options))

    def ask(self, commands, *arguments, **options):
        """Runs commands for the node as the user of its service, and as root if they need a file in the operator's home."""
        sudo = "sudo" if re.search(r"\.(key|ban|toml)\b", commands) else "sudo -u swim"
        return self.run(re.sub(r"(?m)^swim ", f"{sudo} swim ", commands), *arguments, **options)

    def sees(self, command, shows, code=None):
        return soon(lambda: self.ask(command, shows, code))

    def write(self, file, text):
        self.run(f"sudo tee {file}", input=text)

    def copy(self, file, hosts):
        text = self.run(f"cat {file}")
        for host in hosts:
            host.run(f"umask 077; cat >{file}", input=text)

    def set(self, line):
        """Puts a plain setting above the tables, in place of its earlier value."""
        others = self.run(f"sudo grep -v '^{line.split()[0]} =' /etc/swim/swim.toml")
        self.write("/etc/swim/swim.toml", f"{line.strip()}\n{others}")

    def append(self, settings):
        self.run("sudo tee -a /etc/swim/swim.toml", input=settings)

    def holders(self):
        """Returns the holder and the token of each lock."""
        listed = json.loads(self.run("curl -fsS localhost:7980/locks"))["locks"] or []
        return {lock["name"]: (lock["holder"], lock["token"]) for lock in listed}
