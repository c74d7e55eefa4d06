"""A daemon, autoscalers and their nodes as real processes, in a temporary directory."""

import contextlib
import ctypes
import json
import os
import secrets
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

# Nobody is declared dead, and no lease expires, when a busy machine pauses a process.
PATIENT_MESH = "suspicion_floor=10min"
PATIENT_DAEMON = ["--set", PATIENT_MESH, "--job-lease", "300"]
NO_ANSWER = 3
cleanup = contextlib.ExitStack()


def skip(reason):
    print("SKIPPED:", reason)
    sys.exit(77)


def until(read, holds=bool, pause=0.2):
    """Returns read() once it satisfies the condition."""
    deadline = time.monotonic() + 240
    while True:
        value = read()
        with contextlib.suppress(LookupError):
            if holds(value):
                return value
        assert time.monotonic() < deadline, value
        time.sleep(pause)


def enter_temporary_directory():
    for name in [name for name in os.environ if name.startswith("COVEY_")]:
        del os.environ[name]
    folder = cleanup.enter_context(tempfile.TemporaryDirectory(ignore_cleanup_errors=True))
    os.chdir(folder)
    os.environ.update(XDG_RUNTIME_DIR=folder, COVEY_MEMBERSHIP=PATIENT_MESH)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    ctypes.CDLL(None).prctl(36, 1)  # PR_SET_CHILD_SUBREAPER: nodes stay below this process, where CTest finds them after a timeout


class Process:
    """It is killed at the end, and its output is shown after a failure."""

    address = ""  # of a daemon

    def __init__(self, *argv):
        with tempfile.NamedTemporaryFile(dir=".", delete=False) as output:
            self.path = Path(output.name)
            self.child = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        cleanup.push(self.close)

    def output(self):
        return self.path.read_text(errors="replace")

    def events(self, kind):
        lines = self.output().split("\n")[:-1]
        return [event for event in (json.loads(line) for line in lines if line.startswith("{")) if event["event"] == kind]

    def wait_for(self, kind, count=1):
        until(lambda: len(self.events(kind)) >= count or self.child.poll() is not None, pause=0.02)
        return self.events(kind)[count - 1]

    def kill(self):
        self.child.kill()
        self.child.wait()

    def stop(self):
        self.child.terminate()
        assert self.child.wait(240) == 0

    def close(self, failure, *_):
        self.kill()
        if failure not in (None, SystemExit):
            print("output of", self.child.args, self.output()[-4000:], sep="\n")


class Cluster:
    def __init__(self, peerd):
        self.program = peerd
        self.name = "t" + secrets.token_hex(6)
        self.seen = set()  # the pids of all nodes so far
        self.peerd("keygen", "key")
        os.environ["COVEY_KEY_FILE"] = os.path.abspath("key")
        cleanup.callback(self.kill_nodes)

    def print_state(self):
        for command in (["ps", "--all"], ["why"], ["logs", "burst"]):
            subprocess.run([self.program, *command], timeout=60, check=False)

    def start_daemon(self, name, *options):
        daemon = Process(self.program, "up", "--json", "--bind", "127.0.0.1:0", "--name", name, "--state-dir", name, "--cpus", "1",
                         *PATIENT_DAEMON, *options)
        daemon.address = daemon.wait_for("up")["address"]
        os.environ.setdefault("COVEY_ADDRESS", daemon.address)
        return daemon

    def peerd(self, *arguments, code=0):
        """Returns the output, or the errors of an expected failure."""
        def run():
            return subprocess.run([self.program, *arguments], capture_output=True, text=True, timeout=240, check=False)

        result = until(run, lambda result: result.returncode != NO_ANSWER)
        assert result.returncode == code, result
        return result.stdout if code == 0 else result.stderr

    def job(self, name):
        return {each["job"]: each for each in json.loads(self.peerd("ps", "--all", "--json"))}[name]

    def configure(self, provider, nodes, idle_timeout="1h"):
        Path("cluster.toml").write_text(
            f'name = "{self.name}"\nidle_timeout = "{idle_timeout}"\ntakeover_timeout = "3s"\n'
            f"[provider]\narguments = {json.dumps(PATIENT_DAEMON)}\n{provider}\n{nodes}\n")

    def start_autoscaler(self):
        def attempt():
            autoscaler = Process(self.program, "autoscale", "--json", "cluster.toml")
            until(lambda: autoscaler.output() or autoscaler.child.poll() is not None, pause=0.02)
            return autoscaler if not autoscaler.output().startswith("peerd:") or autoscaler.child.wait() != NO_ANSWER else None

        return until(attempt)

    def nodes(self):
        """Returns the pid of each node's daemon by its name. It asks the kernel, and not the code under test."""
        found = {}
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                words = (process / "cmdline").read_text(errors="replace").split("\0")
                names = [word for word in words if word.startswith(f"--name={self.name}-")]
                parent = (process / "stat").read_text().rsplit(")", 1)[1].split()[1]
                is_fork = Path("/proc", parent, "cmdline").read_text(errors="replace").split("\0") == words
                if names and words[1:3] == ["up", "--worker"] and not is_fork:
                    name = names[0].removeprefix("--name=")
                    assert name not in found, f"{name} runs twice"
                    found[name] = int(process.name)
        self.seen.update(found.values())
        return found

    def kill_nodes(self):
        for pid in self.nodes().values():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
