"""Runs peerd's commands on the cluster of the current login, or on this machine's own daemon."""

import codecs
import contextlib
import json
import os
import select
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from .._exceptions import Error

PACKAGE = Path(os.path.abspath(__file__)).parents[1]
MESH_VARIABLES = {
    "--address": "COVEY_ADDRESS",
    "--key-file": "COVEY_KEY_FILE",
    "--certificate": "COVEY_CERTIFICATE_FILE",
    "--private-key": "COVEY_PRIVATE_KEY_FILE",
    "--authority": "COVEY_AUTHORITY_FILE",
    "--cluster": "COVEY_CLUSTER",
}
_MAX_CAUSE = 8192
_HOLD_S = 1
_ADVICE_FOR_PROGRAMS = "; --keep-options keeps the settings of the previous one"  # here the decorators have all settings


def user_folder(variable: str, usual: str) -> Path:
    chosen = os.environ.get(variable, "")
    return (Path(chosen) if chosen.startswith("/") else Path.home() / usual) / "covey"


def find_peerd() -> str | None:
    return shutil.which("peerd", path=f"{PACKAGE}/bin:{os.environ.get('PATH', '')}")


def is_replica() -> bool:
    return "COVEY_APP" in os.environ and "COVEY_APPS_FILE" in os.environ


def has_login() -> bool:
    """Returns whether peerd's commands have a cluster. The key that a launcher passes by descriptor is only that of its job."""
    if is_replica():
        return False
    names = ("COVEY_ADDRESS", "COVEY_KEY_FILE", "COVEY_CERTIFICATE_FILE", "COVEY_JOB_LOGIN")
    if any(os.environ.get(name) and not os.environ[name].startswith("/proc/self/fd/") for name in names):
        return True
    return (user_folder("XDG_CONFIG_HOME", ".config") / "logins/current").exists()


def cause_in(errors: str) -> str:
    """Returns peerd's last message, which may have several lines."""
    return ("\n" + errors).rpartition("\npeerd: ")[2].strip()


@contextlib.contextmanager
def pipe_with(data: bytes) -> Iterator[int]:
    """Yields a command's standard input. It is no file, because a secret must not reach a disk."""
    view = memoryview(data)
    if not view:
        yield subprocess.DEVNULL
        return
    reader, writer = os.pipe()

    def write() -> None:
        with contextlib.suppress(BrokenPipeError), open(writer, "wb") as file:
            file.write(view)

    threading.Thread(target=write, daemon=True).start()
    try:
        yield reader
    finally:
        os.close(reader)


def _read_errors(child: "subprocess.Popen[bytes]", shows_progress: bool) -> str:
    """Returns the end of its standard error. Each message is shown a moment late, so that the cause of a failure is only raised."""
    assert child.stderr is not None
    errors, held, due = "", "", 0.0
    decoder, poller = codecs.getincrementaldecoder("utf-8")("replace"), select.poll()
    poller.register(child.stderr, select.POLLIN)
    while True:
        if poller.poll(1000 * max(due - time.monotonic(), 0) if held else None):
            if not (piece := os.read(child.stderr.fileno(), 1 << 16)):
                break
            text = decoder.decode(piece).replace(_ADVICE_FOR_PROGRAMS, "")
            errors, held = (errors + text)[-_MAX_CAUSE:], held + text if shows_progress else ""
        start = ("\n" + held).rfind("\npeerd: ")
        if start > 0 or due == 0:
            due = time.monotonic() + _HOLD_S
        if start < 0 or len(held) - start > _MAX_CAUSE or time.monotonic() >= due:
            start, due = len(held), 0
        print(held[:start], end="", file=sys.stderr, flush=True)
        held = held[start:]
    if child.wait() == 0:
        print(held, end="", file=sys.stderr, flush=True)
    return errors


class Cluster:
    """The daemons that commands go to. `own` has the variables for this machine's daemon, and `lock` keeps that running."""

    def __init__(self, own: Mapping[str, str] | None = None, lock: int | None = None) -> None:
        program = find_peerd()
        if program is None:
            raise Error("this operation needs peerd, which is not in PATH; install covey's wheel")
        self.program = program
        self.is_own = own is not None
        self.locks = () if lock is None else (lock,)
        self._own = own

    def variables(self) -> dict[str, str]:
        result = dict(os.environ)
        result["PATH"] = f"{os.path.dirname(sys.executable)}:{result.get('PATH', os.defpath)}"  # --pip copies the python3 there
        result.pop("PYTHONPATH", None)  # peerd would warn that it is not sent
        if self._own is not None:
            result = {name: value for name, value in result.items() if name not in MESH_VARIABLES.values()} | dict(self._own)
        return result

    def attempt(self, *words: str, data: bytes = b"", shows_progress: bool = False) -> tuple[int, bytes, str]:
        """Returns a command's exit code, its output, and the end of its standard error."""
        with tempfile.TemporaryFile() as output, pipe_with(data) as source:
            command = [self.program, *words]
            with subprocess.Popen(command, stdin=source, stdout=output, stderr=subprocess.PIPE, env=self.variables()) as child:
                try:
                    errors = _read_errors(child, shows_progress)
                except BaseException:
                    child.terminate()
                    raise
            output.seek(0)
            return child.returncode, output.read(), errors

    def run(self, *words: str, data: bytes = b"", shows_progress: bool = False) -> bytes:
        """Returns a command's output. Raises Error with peerd's message if it fails."""
        code, output, errors = self.attempt(*words, data=data, shows_progress=shows_progress)
        if code != 0:
            cause = cause_in(errors) or f"peerd {words[0]} has ended with the code {code}"
            raise Error(cause, {2: "bad_argument", 3: "unreachable"}.get(code, "failed"))
        return output

    def listing(self, group: str, *words: str) -> Any:
        return json.loads(self.run(group, "list", "--json", *words))

    def start_shell(self, script: str, *words: str) -> "subprocess.Popen[bytes]":
        """Starts a script that has peerd as $0, and whose input ends when this process does. Ctrl-C does not reach it."""
        return subprocess.Popen(
            ["/bin/sh", "-c", script, self.program, *words],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            env=self.variables(),
            pass_fds=self.locks,
            start_new_session=True,
        )


def shared_cluster(action: str) -> Cluster:
    """Returns the login's cluster, for work that outlives this process."""
    if is_replica():
        raise Error(f"cannot {action}: the replica of a function has no login", "auth_failed")
    if not has_login():
        advice = "use `peerd login`, or start one on this machine with `peerd init &`"
        raise Error(f"cannot {action}: there is no cluster; {advice}", "unreachable")
    return Cluster()


def any_cluster(action: str) -> Cluster:
    """Returns the login's cluster, or this machine's daemon if there is none."""
    if has_login() or is_replica():
        return shared_cluster(action)
    from .own_daemon import own_daemon

    return own_daemon()
