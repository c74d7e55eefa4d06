"""Seeded histories of jobs, an app, a function, uploads, restores, prunes and kills on two volumes and real daemons: histories.py seeds

Each volume has a database with a log, and a file for each writer, which that changes in both volumes at once. The function is an app that
mounts the latest versions, and gets the orders that Python's `commit` and `reload` send. The checks:

- Every start and every version has a database and a log that existed together, and a start finds a writer's two files at one moment.
- What each start has last written is in a version, is kept, or was on a disk that is lost.
- No job takes a write from the app, and the app gets all that an exclusive job has written.

COVEY_TEST_SEEDS sets the number of seeds, and COVEY_TEST_FIRST_SEED the first.
"""

import ast
import collections
import contextlib
import os
import random
import shutil
import socket
import subprocess
import sys
import urllib.parse
from pathlib import Path

from harness import PEERD, Process, client, control, peerd, run_case, until
from storage.disk import PYTHON
from storage.manage import HERE, listing, start, write_tree
from storage.programs.state_writer import MAGIC

STEPS = 24
WEIGHTS = {"use_job": 6, "use_app": 6, "use_function": 2, "migrate": 1, "roll": 1, "upload": 1, "restore": 1, "prune": 1, "kill": 1}
APPS = ("app", "function")


def database_of(files):
    return files.get("db"), files.get("db-wal")


def parts_of(files):
    """Returns what must be found whole."""
    return {("db", database_of(files))} | {(name, text) for name, text in files.items() if name.startswith("own-")}


def read_folder(folder):
    files = {each.name: each.read_text() for each in Path(folder).iterdir()}
    shutil.rmtree(folder)
    return files


def request(address, path):
    """Returns nothing without an answer."""
    with contextlib.suppress(FileNotFoundError, ConnectionError), socket.socket(socket.AF_UNIX if isinstance(address, str) else socket.AF_INET) as link:
        link.settimeout(240)
        link.connect(address)
        link.sendall(f"GET /{path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n".encode())
        head, _, body = b"".join(iter(lambda: link.recv(65536), b"")).partition(b"\r\n\r\n")
        if head.startswith(b"HTTP/1.1 200"):
            return ast.literal_eval(body.decode())
    return None


class Cluster:
    def __init__(self):
        start("a", "--no-jobs")
        self.worker = start("b", "--worker", "--cpus", "8")
        self.address = self.worker.address
        self.client = client()
        self.seen: collections.Counter[str] = collections.Counter()
        shutil.copy(HERE / "programs/state_writer.py", ".")

    def restart_worker(self, loses_files):
        self.worker.kill()
        for each in ("mounted", "programs/workspaces") if loses_files else ():
            shutil.rmtree(Path("b", each), ignore_errors=True)
        argv = [self.address if each == "127.0.0.1:0" else each for each in self.worker.child.args]
        self.worker = Process(*argv)
        self.worker.expect("(up at)")


class History:
    def __init__(self, cluster, seed):
        self.cluster, self.seed, self.dice = cluster, seed, random.Random(seed)
        self.names = {each: f"{each}{seed}" for each in "vw"}
        self.serial = 0
        self.existed: dict[str, set[object]] = {each: set() for each in "vw"}
        self.parents = {}  # of each database that a program has written
        self.versions: dict[str, dict[int, dict[str, str]]] = {each: {} for each in "vw"}  # those with changes, also pruned ones
        self.present: dict[str, list[int]] = {each: [] for each in "vw"}
        self.starts = {}  # by identity: its files
        self.owed = {}  # by identity, volume and file: the part that it has last written
        self.addresses, self.jobs = {}, {}
        self.app_has = {}  # by volume: a database from which the app's must descend
        self.function_has = set()  # the volumes in which its next commit may replace the app's database, with a warning
        self.is_one_moment = True
        self.builds = 0

    def note(self, *words):
        print(self.seed, *words, flush=True)
        self.cluster.seen[words[0]] += 1

    def fresh_text(self):
        self.serial += 1
        return str(self.serial)

    def options(self, mounts, suffix=""):
        return ["--commit-every", "1h", "--where", "node=b", "--no-libraries", "--files", "state_writer.py",
                *(word for each in "vw" for word in ("--volume", f"{self.names[each]}{mounts.get(each, '')}={each}{suffix}")),
                "--", PYTHON, "-IS", "state_writer.py"]

    def descends(self, database, ancestor):
        while database not in (ancestor, None):
            database = self.parents.get(database)
        return database == ancestor

    # ---- Programs

    def look(self, who):
        identity, files = until(lambda: request(self.addresses[who], "look"), pause=0.05)
        if identity not in self.starts:
            self.note("start", who, files)
            for each in "vw":
                assert parts_of(files[each]) <= self.existed[each], (each, files)
            for name in {*files["v"], *files["w"]} if self.is_one_moment and who != "app" else ():
                assert not name.startswith("own-") or files["v"].get(name) == files["w"].get(name), files
        for each, database in self.app_has.items() if who == "app" else ():
            assert self.descends(database_of(files[each]), database), (each, files, database)
        self.starts[identity] = files
        return files

    def write(self, who):
        before = self.look(who)
        verb, volume = self.dice.choice(["log", "log", "checkpoint", "progress"]), self.dice.choice("vw")
        self.note("write", who, verb, volume)
        identity, files = request(self.addresses[who], f"{verb}/{volume}/{self.fresh_text()}")
        self.starts[identity] = files
        for each in "vw" if verb == "progress" else volume:
            [part] = parts_of(files[each]) - parts_of(before[each])
            self.existed[each].add(part)
            self.owed[identity, each, part[0]] = part
        if verb != "progress":
            self.parents[database_of(files[volume])] = database_of(before[volume])
            if who == "function":
                self.function_has.add(volume)
                self.app_has.pop(volume, None)
            elif who == "app" and volume not in self.function_has:
                self.app_has[volume] = database_of(files[volume])

    def deploy(self, who, mounts):
        self.note("deploy", who, mounts)
        name = f"{who}{self.seed}"
        peerd("deploy", "--name", name, "--health", "none", "--ready-limit", "4m", *self.options(mounts), who)
        [url] = [urllib.parse.urlsplit(each["url"]) for each in listing("app", "list") if each["name"] == name]
        self.addresses[who] = (url.hostname, url.port)
        self.builds += who == "app"

    def submit(self, who, suffix=""):
        self.note("submit" + suffix, who)
        job = self.jobs[who] = f"{who}-{self.seed}-{self.fresh_text()}"
        self.addresses[who] = os.path.abspath(job)
        peerd("submit", "-d", "--id", job, "--requeues", "0", *self.options({}, suffix), who, self.addresses[who])
        return self.look(who)

    def end(self, who):
        request(self.addresses.pop(who), "end")
        outcome = self.cluster.client.wait_for_job(self.jobs.pop(who), "ended", 240)
        self.note("end", who, outcome)
        for each in outcome.losses:
            self.cluster.seen[each.kind] += 1
            self.cluster.seen["refused for the app"] += ":exclusive" in each.cause
        return outcome

    # ---- Steps

    def use_job(self):
        who = self.dice.choice(["one", "two"])
        if who not in self.jobs:
            self.submit(who)
        self.write(who)
        if self.dice.random() < 0.5:
            self.end(who)

    def use_app(self):
        self.write("app")

    def use_function(self):
        self.write("function")
        order = self.dice.choice([None, "app.commit", "app.refresh", "app.reload"])
        if order:
            self.note(order)
            with contextlib.suppress(control("_control_errors").CommitError):
                self.cluster.client.commit(order, f"function{self.seed}")
                self.function_has.clear()

    def migrate(self):
        before = self.submit("migration", ":exclusive")
        assert all(self.descends(database_of(before[each]), database) for each, database in self.app_has.items()), before
        self.function_has.clear()
        self.write("migration")
        files = self.look("migration")
        outcome = self.end("migration")
        assert outcome.exit_code == 0, outcome
        warnings = {f"job {job} was already running with the volume {name}" for job in self.jobs.values() for name in self.names.values()}
        assert {each.cause.split(",")[0] for each in outcome.losses} == warnings, outcome
        self.app_has.clear()
        seen = self.look("app")
        assert all(seen[each] == files[each] for each in "vw" if files[each] != before[each]), (files, seen)

    def roll(self):
        self.read_versions()
        choice = self.dice.random()
        if choice < 0.3 and self.builds > 1:
            self.note("rollback")
            peerd("app", "rollback", f"app{self.seed}")
            self.app_has.clear()
        elif choice < 0.6:
            named = {each: self.dice.choice(self.present[each]) for each in "vw"}
            self.app_has.clear()
            self.is_one_moment = False
            self.deploy("app", {each: f"@{number}" for each, number in named.items()})
            assert self.look("app") == {each: self.versions[each][number] for each, number in named.items()}
        else:
            self.deploy("app", {})

    def upload(self, volume=None, files=None):
        volume = volume or self.dice.choice("vw")
        files = files or self.dice.choice([{"db": MAGIC + self.fresh_text()}, {"model": self.fresh_text()}])
        self.note("put", volume, files)
        write_tree("source", {name: text.encode() for name, text in files.items()})
        peerd("volume", "put", self.names[volume], "source")
        shutil.rmtree("source")
        if "db" in files:
            self.existed[volume].add(("db", database_of(files)))
            self.app_has.pop(volume, None)

    def restore(self):
        volume = self.dice.choice("vw")
        self.read_versions()
        number = self.dice.choice(self.present[volume])
        self.note("restore", volume, number)
        peerd("volume", "restore", f"{self.names[volume]}@{number}")
        self.is_one_moment = False
        self.app_has.pop(volume, None)
        assert self.look("app")[volume] == self.versions[volume][number]

    def prune(self):
        volume, keep = self.dice.choice("vw"), self.dice.randint(1, 3)
        self.read_versions()
        wanted = self.present[volume][:keep]
        self.note("prune", volume, keep)
        peerd("volume", "prune", self.names[volume], "--keep", str(keep))
        for number in wanted:
            assert self.fetch(volume, number) == self.versions[volume][number]

    def kill(self):
        loses_files = self.dice.random() < 0.3
        self.note("lose the disk" if loses_files else "kill")
        if loses_files:
            self.find_owed()
            self.owed.clear()
        self.cluster.restart_worker(loses_files)
        for who in list(self.jobs):
            self.cluster.client.wait_for_job(self.jobs.pop(who), "ended", 240)
        self.app_has.clear()
        self.look("app")

    # ---- Checks

    def fetch(self, volume, number):
        self.cluster.client.get_files(f"{self.names[volume]}@{number}", "/", "fetched")
        return read_folder("fetched")

    def read_versions(self):
        for volume in "vw":
            history = listing("volume", "history", self.names[volume], "--limit", "1000")
            self.present[volume] = [each["version"] for each in history if each["changes"]]
            for number in set(self.present[volume]) - set(self.versions[volume]):
                files = self.versions[volume][number] = self.fetch(volume, number)
                assert parts_of(files) <= self.existed[volume], (volume, number, files)

    def find_owed(self):
        """Leaves only what is in no version, and is not kept."""
        self.read_versions()
        found = {(volume, part) for volume in "vw" for files in self.versions[volume].values() for part in parts_of(files)}
        volumes = {name: volume for volume, name in self.names.items()}
        for each in listing("volume", "kept"):
            peerd("volume", "kept", each["id"], "kept")
            peerd("volume", "kept", each["id"], "--remove")
            found |= {(volumes[each["volume"]], part) for part in parts_of(read_folder("kept"))}
            self.cluster.seen["kept folder"] += 1
        self.owed = {key: part for key, part in self.owed.items() if (key[1], part) not in found}
        return self.owed

    def run(self):
        for each in "vw":
            self.upload(each, {"db": MAGIC + self.fresh_text()} | ({"model": "0"} if self.dice.random() < 0.5 else {}))
        self.deploy("app", {})
        self.deploy("function", dict.fromkeys("vw", "@latest"))
        for step in self.dice.choices(list(WEIGHTS), list(WEIGHTS.values()), k=STEPS):
            getattr(self, step)()
        for who in list(self.jobs):
            self.end(who)
        self.look("app")
        for who in APPS:
            subprocess.run([PEERD, "app", "remove", f"{who}{self.seed}"], check=False, timeout=240)
        until(self.find_owed, lambda owed: not owed)


def seeds():
    cluster = Cluster()
    first, count = int(os.environ.get("COVEY_TEST_FIRST_SEED", "0")), int(os.environ.get("COVEY_TEST_SEEDS", "2"))
    for seed in range(first, first + count):
        History(cluster, seed).run()
    print(dict(cluster.seen))
    wanted = ("submit:exclusive", "rollback", "restore", "prune", "kill", "lose the disk", "kept folder", "replaced_file", "refused for the app")
    assert count < 20 or all(cluster.seen[each] for each in wanted)


if __name__ == "__main__":
    run_case(globals()[sys.argv[1]])
