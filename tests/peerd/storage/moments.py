"""Each version of a volume is a state that a disk could have after a power cut: moments.py CASE

COVEY_TEST_COMMITS sets the least number of commits with new rows that the cases `programs` and `programs_unprivileged` check, and COVEY_TEST_FIRST_SEED their seed.
"""

import collections
import itertools
import json
import os
import random
import re
import shutil
import signal
import socket
import struct
import subprocess
import sys
from pathlib import Path

from harness import PEERD, Process, peerd, run_case, skip, until
from shared_cluster import Cluster
from storage.disk import PYTHON, start_unprivileged
from storage.manage import HERE, fetch, gate, listing, log_of, put, shell, start

WRITERS = str(HERE / "programs/writers.py")


def latest_version(name="v"):
    return listing("volume", "history", name, "--limit", "1")[0]["version"]


def volumes_of(job):
    return until(lambda: listing("ps", job)[0].get("volumes"))


def wait_for_commits(job, count):
    """Also for those that find nothing to commit."""
    ages = [0.0]

    def count_drops():
        ages.append(volumes_of(job)["commit_age_s"])
        return sum(after < before for before, after in itertools.pairwise(ages))

    until(count_drops, lambda drops: drops >= count)


class Trial:
    """One daemon has the records and the storage, and two run the app."""

    def __init__(self, start_worker):
        with socket.create_server(("127.0.0.1", 0)) as free:
            os.environ["COVEY_ADDRESS"] = f"127.0.0.1:{free.getsockname()[1]}"
        peerd("keygen", "key")
        os.environ["COVEY_KEY_FILE"] = os.path.abspath("key")
        self.starters = {"a": self.start_first, "b": lambda: start_worker("b"), "c": lambda: start_worker("c")}
        self.daemons = {name: each() for name, each in self.starters.items()}
        Path("receipts").touch()
        os.chmod("receipts", 0o666)
        self.kills = []  # how many starts there had been at each

    @staticmethod
    def start_first():
        daemon = Process(PEERD, "up", "--bind", os.environ["COVEY_ADDRESS"], "--name", "a", "--state-dir", "a", "--no-jobs")
        daemon.expect("(up at)")
        return daemon

    @staticmethod
    def receipts():
        """Returns for each store and start the count that it has found, and the last that it has acknowledged."""
        found: dict[str, dict[str, list[int]]] = collections.defaultdict(dict)
        for line in Path("receipts").read_text().split("\n")[:-1]:
            store, begun, number = line.split()
            found[store].setdefault(begun, [int(number), 0])[1] = int(number)
        return found

    def starts(self):
        return sorted({each for starts in self.receipts().values() for each in starts})

    @staticmethod
    def deploy():
        receipts = os.path.abspath("receipts")  # it grows, so sending it could be refused
        Path("build").write_text(os.urandom(8).hex())  # a rollback needs two builds that differ
        peerd("deploy", "--name", "app", "--min", "1", "--cpus", "1", "--health", "none", "--ready-limit", "4m", "--volume", "v=v",
              "--commit-every", "1", "--files", "build", "--exclude", receipts, PYTHON, WRITERS, "write", "v", receipts)

    def kill_host(self):
        [replica] = until(lambda: listing("app", "list")[0]["replicas"], lambda found: [each["state"] for each in found] == ["running"])
        before = self.starts()
        self.restart(replica["machine"])
        self.kills.append(before[-1])
        until(self.starts, lambda now: len(now) > len(before))

    def restart(self, name):
        self.daemons[name].kill()
        self.daemons[name] = self.starters[name]()

    def check_handovers(self):
        for store, starts in self.receipts().items():
            for before, after in itertools.pairwise(sorted(starts)):
                assert before in self.kills or starts[after][0] >= starts[before][1], (store, before, starts)

    def check_version(self, version):
        """Returns the last row of each store."""
        shutil.rmtree("fetched", ignore_errors=True)
        peerd("volume", "get", f"v@{version}", "/", "fetched")
        result = subprocess.run([PYTHON, WRITERS, "check", "fetched"], capture_output=True, text=True, check=False)
        assert result.returncode == 0, (version, result.stderr)
        stores, receipts = json.loads(result.stdout), self.receipts()
        for store, rows in stores.items():
            assert [number for number, _ in rows] == list(range(1, len(rows) + 1)), (version, store)
            # One row may be durable before its receipt.
            assert all(receipts[store][begun][0] < number <= receipts[store][begun][1] + 1 for number, begun in rows), (version, store)
        return {store: tuple(rows[-1]) for store, rows in stores.items() if rows}


def run_programs(start_worker):
    if not shutil.which("git") or subprocess.run([PYTHON, "-c", "import lmdb"], check=False).returncode != 0:
        skip("it needs git and python3-lmdb")
    os.environ.pop("PYTHONPATH", None)
    wanted = int(os.environ.get("COVEY_TEST_COMMITS", "1"))
    dice = random.Random(int(os.environ.get("COVEY_TEST_FIRST_SEED", "0")))
    trial = Trial(start_worker)
    trial.deploy()
    events = {"deploy": trial.deploy, "kill host": trial.kill_host, "rollback": lambda: peerd("app", "rollback", "app"),
              "kill storage": lambda: trial.restart("a")}
    done: collections.Counter[str] = collections.Counter()
    while done.total() < len(events) or latest_version() - 2 * done.total() < wanted:  # a start adds versions without new rows
        goal = latest_version() + (1 if done.total() < len(events) else dice.randint(1, 20))
        until(latest_version, lambda version, goal=goal: version >= goal, pause=0.5 + dice.random())
        event = list(events)[done.total()] if done.total() < len(events) else dice.choice(list(events))
        events[event]()
        done[event] += 1
        trial.check_handovers()
    until(lambda: [each["state"] for each in listing("app", "list")[0]["replicas"]], lambda found: found == ["running"])
    peerd("app", "remove", "app")
    acknowledged = {store: starts[max(starts)][1] for store, starts in trial.receipts().items()}
    until(lambda: trial.check_version(latest_version()), lambda last: all(last[store][0] >= acknowledged[store] for store in acknowledged))
    trial.check_handovers()
    states = collections.defaultdict(set)
    for version in range(1, latest_version() + 1):
        for store, row in trial.check_version(version).items():
            states[store].add(row)
    assert len(states) == 5 and min(map(len, states.values())) >= wanted, states
    print(latest_version(), "versions;", dict(done), {store: len(each) for store, each in states.items()})


def programs():
    run_programs(lambda name: start(name, "--worker"))


def programs_unprivileged():
    run_programs(lambda name: start_unprivileged(name, "--job-lease", "5min"))  # a slow machine must not cut a replica off


MAPPER = """import ctypes, mmap, os, signal, sys, time
signal.signal(signal.SIGCONT, lambda *_: print("continued", flush=True))
kept_open, file = open("v/open", "r+b"), os.open("v/mapped", os.O_RDWR)
libc = ctypes.CDLL(None)
libc.mmap.restype = ctypes.c_void_p
address = libc.mmap(None, ctypes.c_size_t(4 << 20), mmap.PROT_READ | mmap.PROT_WRITE, mmap.MAP_SHARED, file, ctypes.c_long(0))
os.close(file)
numbers = (ctypes.c_int64 * (1 << 19)).from_address(address)
print("ready", numbers[0] + numbers[-1], flush=True)
while not os.path.exists(sys.argv[1]):
    time.sleep(0.05)
while not os.path.exists(sys.argv[2]):
    for _ in range(200):
        numbers[0] += 1
        numbers[-1] += 1
    time.sleep(0.0002)
print("last", numbers[0], flush=True)
"""


def mappings():
    """A job that only holds files is never paused, and its writes to memory, which change no time, are committed as of one moment."""
    start("a", "--no-jobs")
    start("b", "--worker")
    start_unprivileged("c", "--job-lease", "5min")
    Path("mapper.py").write_text(MAPPER)
    for node in "bc":
        put(node, {"open": b"1", "mapped": bytes(4 << 20)})
        gates = [os.path.abspath(node + each) for each in ("-write", "-end")]
        peerd("submit", "-d", "--id", node, "--where", "node=" + node, "--volume", node + "=v", "--commit-every", "1", PYTHON, "mapper.py", *gates)
    for node in "bc":
        until(lambda node=node: "ready" in peerd("logs", node))
        wait_for_commits(node, 2)
        assert volumes_of(node)["pauses"] == 0 and "continued" not in peerd("logs", node) and latest_version(node) == 1
        Path(node + "-write").touch()
    for node in "bc":
        until(lambda node=node: latest_version(node) >= 4)
        assert volumes_of(node)["pauses"] >= 3
        Path(node + "-end").touch()
        peerd("wait", node)
        for version in range(2, latest_version(node) + 1):
            data = fetch(f"{node}@{version}")["mapped"]
            first, last = struct.unpack("qq", data[:8] + data[-8:])
            assert first - last in (0, 1), (node, version, first, last)
        assert f"last {first}" in peerd("logs", node)


FAMILY = """import mmap, os, sys, time
def fork(work):
    if (child := os.fork()) == 0:
        work()
    return child
def write():
    os.setsid()
    with open("v/file", "w+b") as file:
        file.truncate(4096)
        memory = mmap.mmap(file.fileno(), 4096)
    while True:
        memory[:8] = os.urandom(8)
        time.sleep(0.001)
writer = fork(write)
print("sleeper", fork(lambda: time.sleep(3600)), flush=True)
print("the parent has seen", os.waitpid(writer, os.WUNTRACED), flush=True)
"""


def signals():
    """A pause wakes no process that somebody has stopped, and no parent notices it."""
    start("a")
    Path("family.py").write_text(FAMILY)
    peerd("submit", "-d", "--id", "job", "--volume", "v=v", "--commit-every", "1", PYTHON, "family.py")
    sleeper = int(until(lambda: re.search(r"sleeper (\d+)", peerd("logs", "job")))[1])

    def is_stopped():
        return ") T " in Path(f"/proc/{sleeper}/stat").read_text()

    def stays_stopped():
        os.kill(sleeper, signal.SIGSTOP)
        pauses = volumes_of("job")["pauses"]
        until(lambda: volumes_of("job")["pauses"] >= pauses + 2)
        return is_stopped()

    # A pause can cancel a signal that comes within microseconds of its own.
    assert stays_stopped() or stays_stopped()
    assert "has seen" not in peerd("logs", "job") and latest_version() > 1
    peerd("stop", "job")
    peerd("wait", "job", code=143)


def confined():
    """A user's job is another user's process in a sandbox, with a home of its own."""
    alice = Cluster().add("alice")
    script = "touch ~/.cache/beside; cd ~/.cache/v; exec 3>> rows; i=0; while :; do i=$((i + 1)); echo $i >&3; echo $i > next; mv next progress; done"
    alice("submit", "-d", "--id", "job", "--volume", "v=~/.cache/v", "--commit-every", "1", "sh", "-ec", script)
    until(lambda: alice.json("ps", "job")[0], lambda job: job["state"] == "failed" or job["volumes"]["pauses"] >= 3)
    alice("stop", "job")
    alice("wait", "job", code=143)
    versions = [each["version"] for each in alice.json("volume history", "v") if each["changes"] >= 2]
    for version in versions:
        rows, progress = (alice("volume", "get", f"v@{version}", name, "-").split() for name in ("rows", "progress"))
        assert len(rows) - int(progress[0]) in (0, 1), version
    assert len(versions) >= 2


def paused_ranks():
    """A pause is no exit. The output keeps the daemon looking at the process."""
    start("a")
    script = f"exec 3>> v/rows; until [ -e '{os.path.abspath('end')}' ]; do echo row >&3; echo . >&2; sleep 0.002; done"
    shell(script, "-d", "--id", "job", "--ranks", "1", "--requeues", "0", "--volume", "v=v", "--commit-every", "1")
    until(lambda: volumes_of("job"), lambda volumes: volumes["pauses"] >= 4)
    Path("end").touch()
    peerd("wait", "job")


def failures():
    """The log and ps show the age of the last commit, and the files outlast a last commit that fails."""
    start("a")
    put("v", {"old/same": b"same", "gone": b"1", "changed": b"1"})
    shell(f"echo ready; {gate('write')}; cd v; rm gone; mv old new; echo 2 >> changed; ln -s changed link; {gate('end')}",
          "-d", "--id", "job", "--volume", "v=v", "--commit-every", "1")
    until(lambda: "ready" in peerd("logs", "job"))
    os.rename("a/storage/volumes/v/chunks", "chunks")
    Path("a/storage/volumes/v/chunks").touch()
    Path("write").touch()
    until(lambda: peerd("ps", "job"), lambda text: re.search(r"running; last commit \d+ s ago: cannot commit the volume v", text))
    until(lambda: log_of("job"), lambda text: re.search(r"warning: cannot commit the volume v.*the last commit was \d+ s ago", text))
    Path("end").touch()
    kept = re.findall(r"peerd volume kept (\w+)", peerd("wait", "job", code=1))[0]
    assert [(each["id"], each["job"], each["volume"]) for each in listing("volume", "kept")] == [(kept, "job", "v")]
    peerd("volume", "kept", kept)
    files = {str(each.relative_to("v")): each.read_bytes() for each in Path("v").rglob("*") if each.is_file()}
    assert files == {"new/same": b"same", "changed": b"12\n", "link": b"12\n"} and Path("v/link").is_symlink()
    assert "has files already" in peerd("volume", "kept", kept, code=1) and "no running daemon" in peerd("volume", "kept", "../a", code=1)
    peerd("volume", "kept", kept, "--remove")
    assert listing("volume", "kept") == []

    # The frozen sample of a folder's description.
    shutil.copytree(HERE / "samples/kept-1", "a/programs/kept/0123456789abcdef")
    assert [(each["job"], each["volume"]) for each in listing("volume", "kept")] == [("train", "run 1")]
    peerd("volume", "kept", "0123456789abcdef")
    assert Path("run 1/result").read_text() == "done\n"


if __name__ == "__main__":
    run_case(globals()[sys.argv[1]])
