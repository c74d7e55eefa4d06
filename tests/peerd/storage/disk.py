"""A volume against a plain folder, under the same random operations: disk.py directory|s3

COVEY_TEST_SEEDS sets the number of seeds, and COVEY_TEST_FIRST_SEED the first.
"""

import collections
import contextlib
import hashlib
import os
import random
import shutil
import signal
import stat
import subprocess
import sys
import time
from pathlib import Path

from harness import PEERD, Process, peerd, run_case, until
from storage.manage import listing, shell, start, use_s3
from storage.programs import operations

PYTHON = "/usr/bin/python3" if Path("/usr/bin/python3").exists() else sys.executable
NOBODY = ["setpriv", "--reuid=54321", "--regid=54321", "--clear-groups"]


def describe(root):
    """Returns all that a volume keeps of a folder."""
    found = {}
    for path in operations.entries(root):
        status = os.lstat(path)
        value = os.readlink(path) if stat.S_ISLNK(status.st_mode) else stat.S_ISREG(status.st_mode) and hashlib.sha1(Path(path).read_bytes()).hexdigest()
        found[os.path.relpath(path, root)] = (oct(status.st_mode), status.st_mtime_ns, value)
    return found


def stored(name):
    shutil.rmtree("fetched", ignore_errors=True)
    peerd("volume", "get", name, "/", "fetched")
    return describe("fetched")


def start_unprivileged(name, *options):
    """Starts a worker without storage, which is not root if this user is and others can run this build."""
    Path(name).mkdir(exist_ok=True)
    shutil.copy("key", f"{name}/key")
    user = NOBODY if os.getuid() == 0 and subprocess.run([*NOBODY, "test", "-x", PEERD], check=False).returncode == 0 else []
    if user:
        os.chmod(".", 0o777)
        for each in (name, f"{name}/key"):
            os.chown(each, 54321, 54321)
    daemon = Process(*user, PEERD, "up", "--bind", "127.0.0.1:0", "--name", name, "--state-dir", f"{name}/state", "--label", f"node={name}",
                     "--key-file", f"{name}/key", "--worker", "--join", os.environ["COVEY_ADDRESS"], *options)
    daemon.expect(r"(up at)")
    return daemon


class Trial:
    def __init__(self, storage):
        start("a", "--storage", storage, "--no-jobs")
        self.starters = {"b": lambda: start("b", "--storage", storage, "--worker"), "c": lambda: start_unprivileged("c")}
        self.daemons = {name: each() for name, each in self.starters.items()}
        until(lambda: listing("state"), lambda daemons: len(daemons) == 3)
        self.seen: collections.Counter[str] = collections.Counter()
        self.name, self.dice = "", random.Random()

    def check(self, *states):
        found = stored(self.name)
        assert found in states, (self.name, sorted(set(found.items()) ^ set(states[-1].items()))[:6])
        return found

    def step(self):
        """Applies operations to the plain folder, and returns their seed."""
        seed = self.dice.randrange(10**9)
        operations.apply("plain", seed)
        return str(seed)

    def gate(self):
        return os.path.abspath(f"gate-{self.dice.random()}")

    def submit(self, node, every, *steps):
        path = self.dice.choice(["v", "some/v"])
        return Process(PEERD, "submit", "--where", f"node={node}", "--requeues", "0", "--volume", f"{self.name}={path}", "--commit-every", every,
                       PYTHON, "-IS", operations.__file__, path, *steps)

    def kill(self, node, job):
        self.daemons[node].kill()
        self.daemons[node] = self.starters[node]()
        job.child.wait(240)
        until(lambda: stored(self.name), lambda found: found == describe("plain"), pause=0.5)  # the daemon commits what was left
        until(lambda: not listing("volume", "kept"), pause=0.2)
        # Until the new daemon has reported, the leader gives jobs to the old one, which fails those without requeues.
        shell("true", "--where", f"node={node}")

    def upload(self):
        folder, before = f"up{self.dice.randrange(10**9)}", describe("plain")
        Path("plain", folder).mkdir()
        operations.apply(f"plain/{folder}", self.dice.randrange(10**9))
        if self.dice.random() < 0.1:  # with that many files, a daemon that is not root may use an overlay too
            for i in range(1000):
                Path("plain", folder, f"small-{i}").write_text(str(i))
        put = ["volume", "put", self.name, f"plain/{folder}", folder]
        with subprocess.Popen([PEERD, *put], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as interrupted:
            time.sleep(self.dice.random() * 0.08)
            interrupted.kill()
        self.check(before, describe("plain"))
        peerd(*put)

    def finished_job(self, node):
        job = self.submit(node, "0", self.step())
        assert job.child.wait(240) == 0 and "warning" not in job.output(), job.output()

    def committing_job(self, node):
        """It goes on after a commit, and is killed or finishes."""
        first, committed = self.step(), describe("plain")
        gates, is_killed = [self.gate(), self.gate()], self.dice.random() < 0.3
        job = self.submit(node, "1", first, gates[0], self.step(), *gates[1:1 + is_killed])
        until(Path(gates[0] + ".reached").exists, pause=0.02)
        until(lambda: stored(self.name), lambda found: found == committed, pause=0.5)
        if is_killed:
            self.daemons[node].child.send_signal(signal.SIGSTOP)
        Path(gates[0]).touch()
        if is_killed:
            until(Path(gates[1] + ".reached").exists, pause=0.02)
            self.kill(node, job)
        assert is_killed or job.child.wait(240) == 0, job.output()

    def killed_commit(self, node):
        gate = self.gate()
        job = self.submit(node, "0", self.step(), gate)
        until(Path(gate + ".reached").exists, pause=0.02)
        Path(gate).touch()
        time.sleep(self.dice.random() * 0.06)
        self.kill(node, job)

    def run(self, seed):
        self.name, self.dice = f"seed-{seed}", random.Random(seed)
        shutil.rmtree("plain", ignore_errors=True)
        Path("plain").mkdir()
        self.step()
        peerd("volume", "put", self.name, "plain")
        first, version = describe("plain"), listing("volume", "history", self.name)[0]["version"]
        has_pruned = False
        for turn in range(3):
            kinds = [self.finished_job, self.upload, self.committing_job, self.killed_commit]
            kind = kinds[(seed + turn) % 4] if seed < 4 else self.dice.choices(kinds, [80, 13, 5, 2])[0]
            with contextlib.ExitStack() as beside:
                if self.dice.random() < 0.3:
                    prune = beside.enter_context(subprocess.Popen([PEERD, "volume", "prune", self.name], stdout=subprocess.DEVNULL))
                    beside.callback(lambda prune=prune: prune.wait(240) == 0 or sys.exit("the prune has failed"))
                    has_pruned = True
                kind() if kind == self.upload else kind(self.dice.choice("bc"))
            self.seen[kind.__name__] += 1
            self.check(describe("plain"))
        assert has_pruned or stored(f"{self.name}@{version}") == first
        peerd("volume", "prune", self.name)
        self.check(describe("plain"))
        if seed % 8 != 0:
            peerd("volume", "remove", self.name)


def compare():
    os.environ.pop("PYTHONPATH", None)
    trial = Trial(use_s3() if sys.argv[1] == "s3" else os.path.abspath("shared"))
    first = int(os.environ.get("COVEY_TEST_FIRST_SEED", "0"))
    for seed in range(first, first + int(os.environ.get("COVEY_TEST_SEEDS", "12"))):
        trial.run(seed)
    print(dict(trial.seen))


if __name__ == "__main__":
    run_case(compare)
