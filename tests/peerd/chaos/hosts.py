"""Three hosts, each with its own network and disk, and the people's commands."""

import contextlib
import json
import os
import shutil
import signal
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

from apps.hosts import ip
from chaos.history import now
from harness import PEERD, Process, cleanup
from shared_cluster import share_own_libraries

NAMES = ("one", "two", "three")
LAPTOP = "10.77.0.100"
LEASE_S = 8
CPUS, GPUS = 6, 3
UNREAD = "input for a job that gets none"
LONG_S = 240  # for what must happen, however busy the machine is


def name_at(address):
    return "laptop" if address == LAPTOP else NAMES[int(address.rsplit(".", 1)[1]) - 1]


def eventually(holds):
    deadline = now() + LONG_S
    while not (value := holds()) and now() < deadline:
        time.sleep(0.5)
    return value


@dataclass
class Result:
    code: int | None  # None if it was killed at its time limit
    out: str  # or bytes, as the next
    err: str
    begin: float
    end: float

    def json(self):
        return json.loads(self.out) if self.code == 0 else None

    def lines(self):
        return [json.loads(line) for line in self.out.splitlines() if line.startswith("{")]


class Person:
    """Unlike the person of other tests, it never repeats a command, and writes each one into the history."""

    def __init__(self, cluster, name):
        self.cluster, self.name = cluster, name
        self.home = Path(f"home-{name}").absolute()
        self.home.mkdir()
        self.variables = {key: value for key, value in os.environ.items() if not key.endswith(("_HOME", "PYTHONPATH"))}
        self.variables["HOME"] = str(self.home)
        self.variables["COVEY_RECONNECT_TIMEOUT"] = "5"  # a client that is killed while its daemon is paused counts as asleep

    def __call__(self, *arguments, limit=25, stdin=None, is_quiet=False):
        begin = now()
        with subprocess.Popen(
            [self.cluster.peerd, *map(str, arguments)],
            stdin=subprocess.DEVNULL if stdin is None else subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            errors="replace",
            env=self.variables,
        ) as child:
            try:
                out, err = child.communicate(stdin, timeout=limit)
                code = child.returncode
            except subprocess.TimeoutExpired:
                child.kill()
                out, err = child.communicate()
                code = None
        result = Result(code, out, err, begin, now())
        command = f"{self.name}$ peerd {' '.join(str(each)[:60] for each in arguments)}"
        history = self.cluster.history
        if not is_quiet:
            history.note(f"{command}  -> {code} at {result.end:.2f}  {' '.join(err.split())[-400:]}", begin)
        history.expect(code != 2 or stdin == UNREAD, "refused", f"{command}: {err}")
        history.expect(code is None or code >= 0 and "Sanitizer" not in err, "crash", f"{command}: {code} {err[-3000:]}")
        return result

    def insist(self, *arguments, stdin=None):
        """Repeats a command that must succeed now."""
        deadline = now() + LONG_S
        while (result := self(*arguments, stdin=stdin, limit=60)).code != 0:
            assert now() < deadline, result
            time.sleep(0.5)
        return result


class Host:
    def __init__(self, cluster, name):
        self.cluster, self.name = cluster, name
        self.ip = f"10.77.0.{NAMES.index(name) + 1}"
        self.address = self.ip + ":7400"
        self.keeper = Process("unshare", "-n", "sh", "-c", "echo made; exec sleep infinity")
        self.keeper.expect("(made)")
        self.network = os.open(f"/proc/{self.keeper.child.pid}/ns/net", os.O_RDONLY)  # while it is open, no other gets its number
        self.enter = ["nsenter", "-t", str(self.keeper.child.pid), "-n"]
        ip(f"link add {name} type veth peer name eth0 netns {self.keeper.child.pid}; link set {name} master switch up")
        ip(f"link set lo up; link set eth0 up; address add {self.ip}/24 dev eth0", self.enter)
        self.disk = Path(name).absolute()
        self.disk.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1g,mode=755", name, self.disk], check=True)
        cleanup.callback(subprocess.run, ["umount", "-l", self.disk], check=False)
        cleanup.callback(self.signal_all, signal.SIGKILL)
        self.state = self.disk / "state"
        self.daemons: list[Process] = []

    def launch(self, command, *options, wrapper=()):
        """Returns true if the daemon has come up."""
        if command != "up":
            options += ("--name", self.name, "--bind", self.address, "--label", f"name={self.name}", "--cpus", str(CPUS), "--gpus", str(GPUS))
            options += ("--resource", "slot=4", "--job-lease", str(LEASE_S), "--replace-after", "10", "--drain-timeout", "3")
            options += ("--share-path", os.path.dirname(PEERD), *share_own_libraries())  # for the jobs that submit jobs
        home = self.cluster.admin.home
        variables = ["env", "-u", "XDG_CONFIG_HOME", "-u", "XDG_STATE_HOME", "-u", "XDG_CACHE_HOME", f"HOME={home}", "COVEY_RECONNECT_TIMEOUT=60"]
        daemon = Process(*self.enter, *wrapper, *variables, self.cluster.peerd, command, *options, "--json", "--state-dir", str(self.state))
        self.daemons.append(daemon)
        eventually(lambda: daemon.events("up") or not self.is_up())
        self.cluster.history.note(f"{self.name}: peerd {command} " + ("is up" if self.is_up() else f"has ended: {daemon.output()[-300:]}"))
        return bool(daemon.events("up"))

    def start(self, *options, wrapper=()):
        assert self.launch("up", *options, wrapper=wrapper), self.daemons[-1].output()

    def is_up(self):
        return self.daemons[-1].child.poll() is None

    def processes(self):
        """All of them descend from its daemons."""
        network = os.readlink(f"/proc/self/fd/{self.network}")
        found = []
        for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
            with contextlib.suppress(OSError):
                if pid != self.keeper.child.pid and os.readlink(f"/proc/{pid}/ns/net") == network:
                    found.append(pid)
        return found

    def signal_all(self, number):
        for pid in self.processes():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)

    def route(self, verb, others):
        ip("; ".join(f"route {verb} blackhole {each.ip}/32" for each in others), self.enter)

    def power_off(self):
        """The other hosts do not see its connections close."""
        others = [each for each in self.cluster.hosts if each is not self]
        self.route("add", others)
        assert eventually(lambda: self.signal_all(signal.SIGKILL) or not self.processes())
        self.daemons[-1].child.wait()
        self.route("del", others)

    def wipe(self):
        shutil.rmtree(self.state)


class Cluster:
    def __init__(self, history, peerd):
        self.history, self.peerd = history, peerd
        ip(f"link set lo up; link add switch type bridge; address add {LAPTOP}/24 dev switch; link set switch up")
        self.storage = Path("storage").absolute()
        self.admin = Person(self, "admin")
        self.hosts = [Host(self, name) for name in NAMES]
        first = self.hosts[0]
        assert first.launch("init", "--storage", str(self.storage), "--machines", "2")
        for host, each in zip(self.hosts[1:], first.daemons[0].events("invitation"), strict=True):
            assert host.launch("join", each["invitation"])
        self.keys = shutil.copytree(first.state / "cluster", Path("keys").absolute())
        assert self.wait_until_whole()

    def state(self, host):
        return self.admin("state", "--json", "--address", host.address, is_quiet=True)

    def wait_until_whole(self):
        """Three daemons vote for one store, and none has a fault."""
        seen: list[dict] = []

        def is_whole():
            seen[:] = self.state(self.hosts[0]).json() or []
            ids = sorted(each["daemon"] for each in seen)
            is_right = all(sorted(each["voters"]) == ids and not each["fault"] for each in seen)
            return is_right and sorted(each["role"] for each in seen) == ["leader", "voter", "voter"]

        return self.history.expect(eventually(is_whole), "unsettled", f"the daemons are not three healthy voters: {seen}")

    def invite(self, name):
        person = Person(self, name)
        person.insist("login", self.admin.insist("invite", "--json", name).lines()[0]["invitation"])
        return person
