"""A daemon, autoscalers and their nodes as real processes, in a temporary directory."""

import contextlib
import ctypes
import json
import os
import secrets
import signal
import subprocess
from pathlib import Path

from harness import NO_ANSWER, PATIENT_MESH, PEERD, Process, cleanup, peerd, until

# No lease expires when a busy machine pauses a process.
PATIENT_DAEMON = ["--set", PATIENT_MESH, "--job-lease", "300"]


def adopt_orphans():
    """Nodes stay below this process, where CTest finds them after a timeout."""
    ctypes.CDLL(None).prctl(36, 1)  # PR_SET_CHILD_SUBREAPER


class Cluster:
    def __init__(self):
        self.name = "t" + secrets.token_hex(6)
        self.seen = set()  # the pids of all nodes so far
        peerd("keygen", "key")
        os.environ["COVEY_KEY_FILE"] = os.path.abspath("key")
        cleanup.callback(self.kill_nodes)

    def print_state(self):
        for command in (["ps", "--all"], ["why"], ["logs", "burst"]):
            subprocess.run([PEERD, *command], timeout=60, check=False)

    def start_daemon(self, name, *options):
        daemon = Process(PEERD, "up", "--json", "--bind", "127.0.0.1:0", "--name", name, "--state-dir", name, "--cpus", "1",
                         *PATIENT_DAEMON, *options)
        daemon.address = daemon.wait_for("up")["address"]
        os.environ.setdefault("COVEY_ADDRESS", daemon.address)
        return daemon

    def job(self, name):
        return {each["job"]: each for each in json.loads(peerd("ps", "--all", "--json"))}[name]

    def configure(self, provider, nodes, idle_timeout="1h"):
        Path("cluster.toml").write_text(
            f'name = "{self.name}"\nidle_timeout = "{idle_timeout}"\ntakeover_timeout = "3s"\n'
            f"[provider]\narguments = {json.dumps(PATIENT_DAEMON)}\n{provider}\n{nodes}\n")

    def start_autoscaler(self):
        def attempt():
            autoscaler = Process(PEERD, "autoscale", "--json", "cluster.toml")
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
