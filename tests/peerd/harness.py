"""The fixture of the Python tests: it starts peerd's commands and waits for conditions. The environment comes from peerd.cmake."""

import contextlib
import importlib
import json
import os
import re
import resource
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import types
from pathlib import Path

PEERD = os.environ["COVEY_TEST_PEERD"]
NO_ANSWER = 3  # peerd's exit code
PATIENT_MESH = "suspicion_floor=10min"  # nobody is declared dead when a busy machine pauses a process
MAX_PAUSE_S = 2
MAX_WAIT_S = 240
cleanup = contextlib.ExitStack()
outputs: list[Path] = []  # of each Process


def skip(reason):
    print("SKIPPED:", reason)
    sys.exit(77)


def printed_bytes():
    return sum(path.stat().st_size for path in outputs if path.exists())


def page_faults_of_commands():
    """It grows with each command that has ended."""
    return resource.getrusage(resource.RUSAGE_CHILDREN).ru_minflt


def until(read, holds=bool, pause=None):
    """Returns read() once it satisfies the condition. A part that is still missing does not satisfy it.

    `pause` is the time between two reads, for a state that does not last. Without it, a read that has run a command is repeated when a
    daemon or another Process has printed something, and otherwise at intervals that grow with the wait.
    """
    start = time.monotonic()
    while True:
        printed, faults = printed_bytes(), page_faults_of_commands()
        value = read()
        with contextlib.suppress(LookupError, TypeError):
            if holds(value):
                return value
        waited = time.monotonic() - start
        assert waited < MAX_WAIT_S, value
        if pause is not None or page_faults_of_commands() == faults:
            time.sleep(0.2 if pause is None else pause)
            continue
        next_read = time.monotonic() + min(waited / 2, MAX_PAUSE_S)
        time.sleep(0.2)
        while time.monotonic() < next_read and printed_bytes() == printed:
            time.sleep(0.05)


def until_answered(run):
    """Repeats a command while its exit code says that no member has answered, as a script should, and prints each cause."""
    def is_answered(result):
        if result.returncode == NO_ANSWER:
            print("REPEATING", result.args, result.stderr)
        return result.returncode != NO_ANSWER

    return until(run, is_answered)


def peerd(*arguments, code=0, program=PEERD, stdin=""):
    """Returns a command's output, or its errors if it is expected to fail."""
    def run():
        return subprocess.run([program, *arguments], input=stdin, capture_output=True, text=True, errors="replace", timeout=240,
                              check=False)

    result = until_answered(run)
    assert result.returncode == code, result
    return result.stdout if code == 0 else result.stderr


def control(module="_control"):
    """Returns a module of the Python package's client, which needs no build."""
    package = sys.modules.setdefault("covey_sources", types.ModuleType("covey_sources"))
    package.__path__ = [str(Path(__file__).resolve().parents[2] / "tools/python/covey")]
    return importlib.import_module(f"covey_sources.{module}")


def client():
    """It finds the cluster as a command does."""
    return control().Client(PEERD)


def wait_for_job(name, state="ended"):
    """Returns its state, exit code and reason once it is at least "running", or has "ended"."""
    return client().wait_for_job(name, state, MAX_WAIT_S)


def wait_for_app(name, state):
    client().wait_for_app(name, state, MAX_WAIT_S)


class Process:
    """A command that keeps running. It is killed when the case ends, and its output is shown if the case fails."""

    address = ""  # of a daemon

    def __init__(self, *argv):
        with tempfile.NamedTemporaryFile(dir=".", delete=False) as output:
            self.path = Path(output.name)
            self.child = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        outputs.append(self.path)
        cleanup.push(self.close)

    def output(self):
        return self.path.read_text(errors="replace")

    def expect(self, pattern):
        """Returns the first group of the pattern once the output has it."""
        until(self.output, lambda text: re.search(pattern, text) or self.child.poll() is not None, pause=0.05)
        match = re.search(pattern, self.output())
        assert match, f"it has ended without printing {pattern}"
        return match[1]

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
        return self.child.wait(240)

    def close(self, failure, *_):
        self.kill()
        if failure not in (None, SystemExit):
            print("output of", self.child.args, ascii(self.output()[-3000:]))


def hide_local_jobs():
    """Later commands must ask the daemons, as on another host."""
    os.environ["XDG_RUNTIME_DIR"] = tempfile.mkdtemp(dir=os.getcwd())


def run_case(case):
    """Runs a function in a temporary directory, with membership timing that tolerates long pauses."""
    for name in [name for name in os.environ if name.startswith("COVEY_") and not name.startswith("COVEY_TEST_")]:
        del os.environ[name]
    os.environ["COVEY_MEMBERSHIP"] = PATIENT_MESH
    if shutil.which("python3") != sys.executable:  # jobs get this interpreter too
        os.environ["PATH"] = f"{os.path.dirname(sys.executable)}:{os.environ['PATH']}"
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    with cleanup:
        os.chdir(cleanup.enter_context(tempfile.TemporaryDirectory(ignore_cleanup_errors=True)))
        hide_local_jobs()
        case()
