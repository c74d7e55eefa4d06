"""Starts scripts and waits for conditions."""

import contextlib
import json
import os
import re
import signal
import subprocess
import sys
import textwrap
import time
from pathlib import Path

import covey

TOP = Path(__file__).resolve().parents[2]
BIN = Path(os.environ.get("COVEY_TEST_BIN", TOP / "build/release/bin"))
IS_SANITIZED = os.environ.get("COVEY_TEST_SANITIZER", "none") != "none"
PEERD = str(Path(covey.__file__).parent / "bin/peerd")
RUN = [PEERD + "-run"] if IS_SANITIZED else [PEERD, "run"]  # the sanitizer suites do not build peerd
PYTHON_FOR_CPP = {"COVEY_PYTHON": sys.executable, "PYTHONPATH": f"{TOP}/tests/python:{os.environ.get('PYTHONPATH', '')}"}
LIMIT_S = 120  # only a hang reaches it
# The folder of the module's libstdc++, if that is its compiler's and neither the system's nor this Python's.
OWN_LIBRARIES = {
    folder
    for folder in re.findall(r" (/.*)/libstdc\+\+\.so", Path("/proc/self/maps").read_text())
    if not folder.startswith(("/usr/", "/lib", os.path.realpath(sys.base_prefix)))
}


def program(name):
    path = BIN / name
    assert path.exists(), f"build the target {name} first"
    return str(path)


def until(read):
    deadline = time.monotonic() + LIMIT_S
    while not (value := read()):
        assert time.monotonic() < deadline
        time.sleep(0.02)
    return value


def errors_so_far(capfd):
    """A warning is queued before the result of its call, but another thread prints it."""
    covey._session.kept().print_output()
    return capfd.readouterr().err


def is_running(pid):
    with contextlib.suppress(OSError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    return False


def _peer_of_interpreter():
    forker = Path(f"/proc/{os.getppid()}/stat").read_text()
    return int(forker.rpartition(") ")[2].split()[1])


def kill_worker(waits=True):
    """Kills the peer of a worker that this process has started, with its objects and actors. With `waits`, until another takes calls."""
    pid = covey.remote(_peer_of_interpreter).remote().result()
    os.kill(pid, signal.SIGKILL)
    until(lambda: not is_running(pid))
    if waits:
        covey.remote(os.getpid).options(retries=9).remote().result()


def write(name, text):
    Path(name).parent.mkdir(exist_ok=True)
    Path(name).write_text(textwrap.dedent(text))
    return name


def sanitizer_options(option):
    """Returns the variables that add an option for each sanitizer."""
    return {name: f"{os.environ.get(name, '')}:{option}" for name in ("ASAN_OPTIONS", "UBSAN_OPTIONS", "TSAN_OPTIONS")}


def run(*command, code=0, **variables):
    done = subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, timeout=LIMIT_S, check=False)
    assert done.returncode == code, f"exit code {done.returncode}\n{done.stdout}\n{done.stderr}"
    return done


def script(text, *launcher, code=0, **variables):
    if OWN_LIBRARIES:  # or NumPy would load the system's older one first
        variables.setdefault("LD_LIBRARY_PATH", ":".join(OWN_LIBRARIES))
    return run(*launcher, sys.executable, write("script.py", text), code=code, **variables)


@contextlib.contextmanager
def started(*command, **options):
    """Kills the process at the end."""
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, **options) as child:
        try:
            yield child
        finally:
            child.kill()


@contextlib.contextmanager
def daemons(variables, monkeypatch, tmp_path):
    """Starts one on loopback for each name, with its variables. Yields the address of the first."""
    run(PEERD, "keygen", "key")
    monkeypatch.setenv("COVEY_KEY_FILE", str(tmp_path / "key"))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    with contextlib.ExitStack() as stack:
        addresses: list[str] = []
        for name in variables:
            join = ["--join", addresses[0]] if addresses else []
            command = [PEERD, "up", "--json", "--deploy", "--bind", "127.0.0.1:0", "--name", name, "--state-dir", name, *join]
            daemon = stack.enter_context(
                started(*command, "--storage", tmp_path / "storage", stderr=subprocess.DEVNULL, env=os.environ | variables[name])
            )
            addresses.append(next(each["address"] for each in map(json.loads, daemon.stdout) if each["event"] == "up"))
        for name in list(variables)[1:]:
            until(lambda name=name: f'"{name}"' in run(PEERD, "members", "--json", "--address", addresses[0]).stdout)
        yield addresses[0]


def first_time(marker):
    """Returns True in exactly one of the processes that ask."""
    try:
        open(marker, "x").close()
    except FileExistsError:
        return False
    return True


def wait_for_file(path):
    until(lambda: os.path.exists(path))
