"""processes.py CASE PEERD_RUN HELLO: how the descendants of runs, jobs and apps end, and that peerd-run agrees with peerd run."""

import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
from pathlib import Path

from harness import PEERD, Process, peerd, run_case, skip, until

FAMILY = str(Path(__file__).resolve().parent / "family.sh")
PEERD_RUN, HELLO = sys.argv[2:]
LAUNCHERS = ([PEERD, "run"], [PEERD_RUN])


def text_of(path):
    try:
        return Path(path).read_text(errors="replace")
    except OSError:
        return ""


def state_of(pid):
    """Returns the letter that ps shows, or nothing for a process that is gone."""
    return text_of(f"/proc/{pid}/stat").rpartition(") ")[2][:1]


def children_of(pid):
    return [int(each.name) for each in Path("/proc").glob("[0-9]*") if f"\nPPid:\t{pid}\n" in text_of(each / "status")]


class Family:
    """The children of one start of family.sh."""

    def __init__(self, name):
        self.name = name
        self.pids = {kind: int(until(lambda kind=kind: text_of(f"{name}.{kind}.pid"), pause=0.02))
                     for kind in ("plain", "stopped", "session", "deaf")}
        os.kill(self.pids["stopped"], signal.SIGSTOP)
        until(lambda: state_of(self.pids["stopped"]) == "T", pause=0.02)

    def running(self):
        return [kind for kind, pid in self.pids.items() if state_of(pid) not in ("", "Z")]

    def exit(self):
        # The kernel sends SIGHUP to a group that loses its leader while a member is stopped.
        os.kill(self.pids["stopped"], signal.SIGCONT)
        Path(f"{self.name}.exit").touch()

    def check_saved(self):
        assert not self.running(), (self.name, self.running())
        assert {path.name.split(".")[1] for path in Path().glob(f"{self.name}.*.saved")} == {"plain", "stopped", "session"}, self.name

    def wait(self):
        """Fails before the children end by themselves."""
        until(self.running, lambda left: not left)


def start_daemon(name, *in_front):
    if not Path("key").exists():
        peerd("keygen", "key")
    os.environ["COVEY_KEY_FILE"] = os.path.abspath("key")
    daemon = Process(*in_front, PEERD, "up", "--bind", "127.0.0.1:0", "--state-dir", name)
    os.environ["COVEY_ADDRESS"] = daemon.expect(r"up at (\S+),")
    return daemon


def runs():
    bystander = Process(PEERD_RUN, FAMILY, os.path.abspath("bystander"))
    spared = Family("bystander")
    for number, launcher in enumerate(LAUNCHERS):
        for how, code in (("terminate", 143), ("exit", 7), ("kill", -signal.SIGKILL)):
            name = f"{how}{number}"
            job = Process(*launcher, "-n", "2", FAMILY, os.path.abspath(name))
            families = [Family(name), Family(f"{name}-worker")]
            assert len(children_of(job.child.pid)) == 2
            getattr(families[0] if how == "exit" else job.child, how)()
            assert job.child.wait(240) == code
            for each in families:
                each.wait() if how == "kill" else each.check_saved()
            assert job.output().count("[1] saved\n") == (0 if how == "kill" else 3)
    assert len(spared.running()) == 4
    bystander.kill()
    spared.wait()

    start_daemon("daemon")
    leaves_child = ["sh", "-c", "sleep 300 & until grep -q sleep /proc/$!/comm; do :; done"]
    on_daemon = [PEERD, "run", "--address", os.environ.pop("COVEY_ADDRESS"), "--ranks", "1"]
    for launcher in (*LAUNCHERS, [PEERD_RUN, "--ranks", "2"], on_daemon):
        job = Process(*launcher, *leaves_child)
        assert job.child.wait(240) == 1 and job.output().count("still ran (sleep)") == 1 and "--helpers" in job.output(), job.output()
        job = Process(*launcher, "--helpers", *leaves_child)
        assert job.child.wait(240) == 0 and "still ran" not in job.output(), job.output()

    # A process that drops its mark and its group outlives the job.
    escape = "ulimit -x unlimited; setsid sh -c 'echo $$ > escaped; exec sleep 300' & until [ -s escaped ]; do sleep 0.02; done"
    assert Process(PEERD_RUN, "bash", "-c", escape).child.wait(240) == 0
    escaped = int(text_of("escaped"))
    assert state_of(escaped) in ("R", "S", "D")
    os.kill(escaped, signal.SIGKILL)


def jobs():
    def submit(name):
        peerd("submit", "-d", "--id", name, "--requeues", "0", FAMILY, os.path.abspath(name))
        return Family(name)

    daemon = start_daemon("first")
    family = submit("stop")
    peerd("stop", "stop")
    until(lambda: peerd("logs", "stop").count("saved\n") == 3)
    family.wait()
    family.check_saved()

    family = submit("exit")
    family.exit()
    peerd("wait", "exit", code=7)
    family.check_saved()

    slow_child = '(trap "sleep 4; echo saved; exit" TERM; touch "$0"; sleep 99 & wait) & until test -e "$0"; do sleep 0.1; done'
    for name, options in (("alone", []), ("rank", ["--ranks", "1"])):
        assert "saved" in peerd("submit", "--stop-grace", "1min", "--helpers", *options, "bash", "-c", slow_child, os.path.abspath(name))

    family = submit("shutdown")
    assert daemon.stop() == 0
    family.check_saved()

    daemon = start_daemon("second")
    family = submit("kill")
    daemon.kill()
    family.wait()


def apps():
    def deploy(name):
        peerd("deploy", "--name", "web", "--idle", "0", "--env", f"PYTHON={sys.executable}", FAMILY, os.path.abspath(name))
        return Family(name)

    daemon = start_daemon("first")
    old = deploy("old")
    new = deploy("new")
    old.wait()
    old.check_saved()
    assert len(new.running()) == 4
    peerd("app", "remove", "web")
    new.wait()
    new.check_saved()

    family = deploy("exit")
    family.exit()
    family.wait()
    family.check_saved()

    family = deploy("shutdown")
    assert daemon.stop() == 0
    family.check_saved()

    daemon = start_daemon("second")
    family = deploy("kill")
    daemon.kill()
    family.wait()


def init():
    container = ["unshare", "--map-root-user", "--pid", "--fork", "--mount-proc", "--kill-child"]
    if not shutil.which("unshare") or subprocess.run([*container, "true"], check=False).returncode != 0:
        skip("it needs unshare, and user and pid namespaces")
    # The orphans have all exited when cat ends.
    script = "(true & true & setsid true &) | cat; echo orphaned $$; exec sleep 300"

    def check_reaped(process):
        first = children_of(process.child.pid)[0]
        until(lambda: [state_of(each) for each in children_of(first)], lambda states: states == ["S"])
        os.kill(first, signal.SIGTERM)
        return process.child.wait(240)

    for launcher in LAUNCHERS:
        job = Process(*container, *launcher, "--ready-limit", "1h", "sh", "-c", script)
        job.expect(r"orphaned (\d+)")
        assert check_reaped(job) == 143
    daemon = start_daemon("state", *container)
    peerd("submit", "sh", "-c", "sleep 300 & exit 5", code=5)
    peerd("submit", "-d", "--id", "orphans", "sh", "-c", script)
    until(lambda: "orphaned" in peerd("logs", "orphans"))
    assert check_reaped(daemon) == 0


def options():
    def run(launcher, *arguments, **variables):
        variables |= {name: os.environ[name] for name in ("PATH", "XDG_RUNTIME_DIR", "COVEY_MEMBERSHIP")}
        return subprocess.run([*launcher, *arguments], env=variables, capture_output=True, text=True, timeout=240, check=False)

    def outcome(launcher, arguments, variables):
        result = run(launcher, *arguments.split(), **variables)
        return result.returncode, sorted(re.sub(r"run-\w+|/proc/\d+/fd/\d+|_FD=\d+|process \d+|covey-tmp-\d+/\w+", "", result.stdout).splitlines())

    lines = {"env": 0, "-n3 env": 0, "--peers=2 --threads 3 -- env": 0, "--isolate env": 0, "--isolate=false -n 1 env": 0,
             "--key-file=a --ready-limit 1m --max-restarts 0 env": 0, "echo -n 3 --help --": 0, f"-n 3 {HELLO}": 0, "false": 1,
             "--ready-limit 0.2s sleep 60": 1, "/nonexistent": 127, "/": 126, "": 2, "-n": 2, "-n 0 env": 2, "-n 1025 env": 2,
             "-n -1 env": 2, "-n 2x env": 2, "-n 1 -n 2 env": 2, "--isolate -n 1 env": 2, "--isolate=perhaps env": 2,
             "--ready-limit 2h env": 2, "--ready-limit soon env": 2, "--thread 1 env": 2,
             "--max-restarts 1 --max-restarts 1 env": 2}
    cases = [("env", {"COVEY_ISOLATE": "on"}, 0), ("env", {"COVEY_ISOLATE": ""}, 0), ("env", {"COVEY_MAX_RESTARTS": "x"}, 2),
             ("--max-restarts 1 env", {"COVEY_MAX_RESTARTS": "x"}, 0), *((line, {}, code) for line, code in lines.items())]
    for line, variables, code in cases:
        whole, small = (outcome(launcher, line, variables) for launcher in LAUNCHERS)
        assert whole == small and small[0] == code, (line, variables, whole, small)

    known, own = ({*re.findall(r"^  (?:-\w,)?(--[\w-]+)", run(each, "--help").stdout, re.MULTILINE)} - {"--help"} for each in LAUNCHERS)
    assert "--peers" in own and own < known
    for flag in known - own:
        result = run([PEERD_RUN], flag, "value", "true")
        assert result.returncode == 2 and "use `peerd run --address`" in result.stderr, result

    # peerd finds the job, whatever characters its listing holds.
    job = Process(PEERD_RUN, "--key-file", 'a"\\\n\u00e9\udcff', "bash", "-c", "echo unused >&$COVEY_READY_FD; exec sleep 300")
    listing = until(lambda: list(Path(os.environ["XDG_RUNTIME_DIR"]).glob("covey/run-*.json")))[0]
    assert json.loads(listing.read_text())["key_file"] == os.path.abspath('a"\\\n\u00e9\ufffd')
    assert f"the job of process {job.child.pid}" in peerd("stack", code=1)


def closed_output():
    for launcher in LAUNCHERS:
        for count in ("1", "2"):
            line = ["bash", "-c", '"$@" | head -n 1; exit ${PIPESTATUS[0]}', "bash", *launcher, "--ranks", count, "yes"]
            result = subprocess.run(line, capture_output=True, text=True, timeout=240, check=False)
            assert result.returncode == 128 + signal.SIGPIPE, result
            assert "restart" not in result.stderr


def unreachable():
    """A daemon that advertises a port on which nothing listens is a member through the links that it opens."""
    start_daemon("open")
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        hidden = Process(PEERD, "up", "--deploy", "--name", "hidden", "--bind", "127.0.0.1:0", "--join", os.environ["COVEY_ADDRESS"],
                         "--advertise", f"127.0.0.1:{closed.getsockname()[1]}")
        hidden.expect("(up at)")
        until(lambda: peerd("members"), lambda text: "hidden" in text)
        job = Process(PEERD, "run", "--address", os.environ["COVEY_ADDRESS"], "-n", "3", HELLO)
        assert job.child.wait(240) == 0, job.output()
        assert "leaving out hidden" in job.output()
        assert "1 here, 2 on" in job.output()


run_case({"closed_output": closed_output, "unreachable": unreachable, "runs": runs, "jobs": jobs, "apps": apps, "init": init, "options": options}[sys.argv[1]])
