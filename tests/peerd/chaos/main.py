"""Tries peerd's features together under faults, and checks the history against a model.

main.py options      every option is drawn or excused
main.py SEED         one run
main.py FIRST-LAST   several at a time, and the share of the pairs of options that they have drawn
"""

import collections
import os
import random
import shutil
import signal
import subprocess
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from chaos.errands import run_errands
from chaos.faults import Faults
from chaos.history import History, now
from chaos.hosts import CPUS, LONG_S, NAMES, Cluster, Person
from chaos.options import COMMANDS, Table
from chaos.plans import APP, JOB, make_files
from chaos.witness import Witness
from chaos.workload import Workload
from harness import PEERD, cleanup, run_case, skip

HELLO = os.environ.get("COVEY_TEST_HELLO", str(Path(PEERD).with_name("hello")))
PROGRAM = Path(__file__).resolve().with_name("program.py")
MAX_SEED_S = 1200


def read_tables(peerd):
    return {command: Table(peerd, command, APP if command == "deploy" else JOB) for command in COMMANDS}


class Run:
    def __init__(self, seed, history):
        self.seed, self.history = seed, history
        self.random = random.Random(seed)
        self.restores = self.random.random() < 0.2
        self.restarts_in_turn = self.random.random() < 0.2
        self.pairs: set[str] = set()
        make_files()
        Path("program").mkdir()
        self.program, self.hello = shutil.copy(PROGRAM, "./program/program"), shutil.copy(HELLO, "./hello")
        self.cluster = Cluster(history, PEERD)
        if limits := self.cluster.admin.insist("state", "--json").json()[0]["limits"]:
            skip(limits[0])
        self.tables = read_tables(self.cluster.peerd)
        self.witness = Witness(history)
        self.faults = Faults(self.cluster, self.random)
        people = [self.cluster.admin, self.cluster.invite("alice"), self.cluster.invite("bob")]
        self.workloads = [Workload(self, each, random.Random(f"{seed} {each.name}"), 8001 + i) for i, each in enumerate(people)]
        self.removed: list[tuple[Person, float]] = []

    def for_each_person(self, action):
        with ThreadPoolExecutor() as threads:
            list(threads.map(action, self.workloads))

    def work_during(self, action):
        """The people work until the action has ended, and do at least a few things."""
        with ThreadPoolExecutor() as threads:
            other = threads.submit(action)

            def work(workload):
                for count in range(25):
                    if count >= 5 and other.done():
                        break
                    workload.step()

            self.for_each_person(work)
            other.result()

    def remove_somebody(self, guest):
        self.cluster.admin.insist("quota", "set", "everyone", "--cpus", str(self.random.choice([CPUS, 3 * CPUS])))
        self.cluster.admin.insist("remove", guest.name)
        self.removed.append((guest, now()))

    def restore(self, guest):
        backup_begin = now()
        self.faults.back_up()
        self.remove_somebody(self.cluster.invite("dave"))  # whom the backup does not know
        self.work_during(lambda: self.remove_somebody(guest))
        with self.faults.during("restore"):
            for host in self.cluster.hosts:
                host.power_off()
            for each in self.workloads:
                each.note_restore(backup_begin, now())
            self.faults.restore([each.name for each, _ in self.removed])
        time.sleep(3)
        self.for_each_person(Workload.release)

    def play(self):
        guest = self.cluster.invite("carol")
        self.work_during(lambda: time.sleep(5))
        if self.restarts_in_turn:
            self.work_during(self.faults.restart_in_turn)
        self.work_during(self.faults.cause_one)
        if self.restores:
            self.restore(guest)
        else:
            self.remove_somebody(guest)
        if self.seed % 3 == 0:
            user = self.cluster.invite("erin")  # whose quota is unused
            self.work_during(lambda: self.faults.lose_each_in_turn(lambda absent: run_errands(user, absent, self.random)))
            return
        for _ in range(self.random.randint(1, 2)):
            self.work_during(self.faults.cause_one)

    def settle(self):
        self.history.note("SETTLING")
        self.for_each_person(Workload.stop_endless_jobs)
        self.for_each_person(Workload.finish_services)
        self.for_each_person(Workload.finish_jobs)
        for guest, _ in self.removed:
            for host in self.cluster.hosts:
                result = guest("submit", "-d", "--address", host.address, "true")
                self.history.expect(result.code != 0, "removed person", f"{guest.name} can submit through {host.name}")
        # Nothing is still reserved, and the cluster takes new work.
        for name in NAMES:
            result = self.cluster.admin("submit", "--where", f"name={name}", "--cpus", CPUS, "--gpus", 3, "--resource", "slot=4", "true", limit=LONG_S)
            self.history.expect(result.code == 0, "unsettled", f"{name} takes no job that needs all of it: {result.err}")
        self.for_each_person(Workload.check_runs)
        last = self.random.choice(self.workloads)
        last.deploy(is_last=True)
        for host in last.gateways:
            self.history.expect(last.ask(host, limit=LONG_S)[0] == 200, "lost app", f"{host.name} does not serve a new app")

    def check_daemons(self):
        for host in self.cluster.hosts:
            self.history.expect(host.is_up(), "crash", f"{host.name} has ended")
            for output in (each.output() for each in host.daemons):
                reports = [output.find(word) for word in ("Sanitizer", "runtime error:", "covey: assertion") if word in output]
                self.history.expect(not reports, "crash", f"{host.name}: {output[min(reports, default=0):][:6000]}")


def report_failure(seed, history, run):
    print(history.text())
    for host in run.cluster.hosts if run else ():
        print(f"---- {host.name}\n" + "".join(each.output()[-4000:] for each in host.daemons))
    for kind, texts in history.findings.items():
        print(f"FINDING {kind}: {texts[0]} ({len(texts)} times)")
    print(f"seed {seed} has failed", flush=True)


def one_seed(seed):
    del os.environ["COVEY_MEMBERSHIP"]
    history, run = History(), None

    def give_up(*_):
        """The people's threads may be waiting, so it does not join them."""
        history.expect(False, "run", "it was ended, or has taken too long")
        report_failure(seed, history, run)
        cleanup.close()
        os._exit(1)

    for number in (signal.SIGALRM, signal.SIGTERM):
        signal.signal(number, give_up)
    signal.alarm(MAX_SEED_S)
    try:
        run = Run(seed, history)
        run.play()
        run.settle()
    except Exception:  # noqa: BLE001 (the history explains it)
        history.expect(False, "run", traceback.format_exc())
    if run:
        run.check_daemons()
    print("PAIRS", *sorted(run.pairs if run else ()), sep=",")
    if history.findings:
        report_failure(seed, history, run)
        sys.exit(1)
    print(f"seed {seed} has passed, with {', '.join(each.what for each in history.faults)}")


def many_seeds(first, last):
    def run(seed):
        result = subprocess.run([sys.executable, "-B", __file__, str(seed)], capture_output=True, text=True, errors="replace", check=False)
        print(result.stdout.splitlines()[-1] if result.returncode == 0 else result.stdout + result.stderr, flush=True)
        return result

    with ThreadPoolExecutor(int(os.environ.get("COVEY_TEST_AT_ONCE", 3 * len(os.sched_getaffinity(0))))) as threads:
        results = list(threads.map(run, range(first, last + 1)))
    lines = [line for each in results for line in each.stdout.splitlines()]
    drawn = {pair for line in lines if line.startswith("PAIRS,") for pair in line.split(",")[1:]}
    total = sum(len(each.pairs) for each in read_tables(PEERD).values())
    kinds = collections.Counter(line.split(":")[0].removeprefix("FINDING ") for line in lines if line.startswith("FINDING "))
    failed = [first + i for i, each in enumerate(results) if each.returncode != 0]
    print(f"{len(drawn)} of {total} pairs of options; failed seeds: {failed}; findings: {dict(kinds)}")
    sys.exit(bool(failed))


def check_options():
    unknown = {command: table.unknown for command, table in read_tables(PEERD).items() if table.unknown}
    assert not unknown, f"draw these in plans.py, or excuse them in options.py: {unknown}"


def enter_namespaces():
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    trial = ["unshare", "-nm", "sh", "-c", "ip link add switch type bridge && ip link add type veth && mount -t tmpfs none /tmp"]
    if not os.access("/usr/bin/python3", os.X_OK):
        skip("its jobs need /usr/bin/python3")
    if not all(map(shutil.which, ("ip", "unshare", "nsenter"))) or subprocess.run(trial, capture_output=True, check=False).returncode != 0:
        skip("it needs iproute2, util-linux and root's right to make network and mount namespaces")
    os.execvp("unshare", ["unshare", "-nm", sys.executable, "-B", *sys.argv, "inside"])


if sys.argv[1] == "options":
    check_options()
elif "-" in sys.argv[1]:
    many_seeds(*map(int, sys.argv[1].split("-")))
elif sys.argv[2:] == ["inside"]:
    run_case(lambda: one_seed(int(sys.argv[1])))
else:
    enter_namespaces()
