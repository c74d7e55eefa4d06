"""Seeded histories of writers that append to one file, on real daemons that are killed and cut off: histories.py seeds|unprivileged

Under a lock, each write adds a line with its position and a word. The invariant: the file of each version begins with that of the one
before, has its lines at their positions, and has the word of every job that has succeeded and of every request that was committed.

COVEY_TEST_SEEDS sets the number of seeds, and COVEY_TEST_FIRST_SEED the first.
"""

import contextlib
import itertools
import os
import random
import signal
import subprocess
import sys
import time
from pathlib import Path

from harness import PEERD, Process, client, control, peerd, run_case, until
from storage.disk import PYTHON, start_unprivileged
from storage.handover import OPENER, url_of_app
from storage.manage import listing, put, start

STEPS = 12
WEIGHTS = {"job": 6, "request": 4, "exclusive": 1, "upload": 1, "roll": 1, "kill": 1, "cut_off": 0.5}
APPEND = """exec 3>> v/log; flock 3; echo "$(wc -l < v/log) $0" >&3; exec 3>&-"""
SERVER = f"""import http.server, os, subprocess
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        subprocess.run(["sh", "-ec", {APPEND!r}, self.path[1:]], check=True)
        self.send_response(200)
        self.end_headers()
http.server.HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
"""


class History:
    def __init__(self, workers, seed):
        self.workers, self.dice, self.volume = workers, random.Random(seed), f"v{seed}"
        self.words = (f"s{seed}-{each}" for each in itertools.count())
        self.jobs, self.owed, self.uploads = [], [], []

    def job(self, option=""):
        self.jobs.append(next(self.words))
        where = ["--where", "node=" + self.dice.choice("bc")] * (self.dice.random() < 0.3)
        script = f"{APPEND}; sleep {self.dice.choice([0, 0.3, 1.5])}; {APPEND}"
        peerd("submit", "-d", "--id", self.jobs[-1], "--volume", f"{self.volume}=v{option}", "--commit-every", "1", *where, "sh", "-ec", script, self.jobs[-1])

    def exclusive(self):
        self.job(":exclusive")

    def request(self):
        """Its write is owed if the replica that has answered confirms a commit."""
        word = next(self.words)
        with contextlib.suppress(OSError, control("_exceptions").Error):
            OPENER.open(f"{url_of_app()}/{word}", timeout=20).close()
            if not client().commit("app.commit", "web", 3600).losses:
                self.owed.append(word)

    def upload(self):
        word = next(self.words)
        Path(word).touch()
        self.uploads.append((word, Process(PEERD, "volume", "put", self.volume, word)))

    def roll(self):
        options = ["--max", str(self.dice.choice([1, 2])), "--env", "BUILD=" + next(self.words), "--commit-every", "1", "--health", "none"]
        subprocess.run([PEERD, "deploy", "--name", "web", "--volume", self.volume + "=v", *options, PYTHON, "server.py"], capture_output=True, timeout=240, check=False)

    def kill(self):
        name = self.dice.choice("bc")
        old = self.workers[name]
        old.kill()
        self.workers[name] = Process(*old.child.args)
        self.workers[name].expect("(up at)")

    def cut_off(self):
        """A stopped daemon is given up while its writers go on."""
        paused = self.workers[self.dice.choice("bc")]
        paused.child.send_signal(signal.SIGSTOP)
        self.job()
        time.sleep(self.dice.choice([2, 12]))  # shorter or longer than its lease
        paused.child.send_signal(signal.SIGCONT)

    def run(self):
        put(self.volume, {"log": b""})
        self.roll()
        for step in self.dice.choices(list(WEIGHTS), list(WEIGHTS.values()), k=STEPS):
            print(self.volume, step, flush=True)
            getattr(self, step)()
        for each in self.jobs:
            peerd("wait", each)
        uploaded = {word for word, command in self.uploads if command.child.wait(240) == 0}
        peerd("app", "remove", "web")
        until(lambda: not listing("ps"))
        self.check(uploaded)

    def check(self, uploaded):
        versions = sorted(each["version"] for each in listing("volume", "history", self.volume, "--limit", "1000"))
        texts = [peerd("volume", "get", f"{self.volume}@{each}", "log", "-") for each in versions]
        assert all(later.startswith(earlier) for earlier, later in itertools.pairwise(texts)), texts
        lines = [each.split() for each in texts[-1].splitlines()]
        assert [int(each[0]) for each in lines] == list(range(len(lines))), lines
        words = [each[1] for each in lines]
        assert all(words.count(each) >= 2 for each in self.jobs) and set(self.owed) <= set(words), (self.jobs, self.owed, words)
        assert uploaded <= set(peerd("volume", "list", self.volume).split())


def seeds(start_worker=lambda name: start(name, "--worker", "--cpus", "4", lease="5")):
    start("a", "--no-jobs")
    workers = {name: start_worker(name) for name in "bc"}
    Path("server.py").write_text(SERVER)
    first = int(os.environ.get("COVEY_TEST_FIRST_SEED", "1"))
    for seed in range(first, first + int(os.environ.get("COVEY_TEST_SEEDS", "2"))):
        History(workers, seed).run()


def unprivileged():
    seeds(lambda name: start_unprivileged(name, "--cpus", "4", "--job-lease", "5"))


if __name__ == "__main__":
    run_case(globals()[sys.argv[1]])
