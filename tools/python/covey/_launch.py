"""Starts workers with peerd, and attaches this process to their job as its main process.

The launcher starts, replaces and ends the workers. It sends the main process's variables and descriptors through a socket, and ends the job
when that closes. So the job ends with this process, however that ends.
"""

import contextlib
import os
import socket
import subprocess
import sys
from collections.abc import Mapping, Sequence

from . import _native
from ._bootstrap import WORKER
from ._exceptions import Error
from ._peerd import start_peerd

_PACKAGE = os.path.dirname(os.path.abspath(__file__))
_OWN_FILES = "/proc/self/fd/"
_MAX_DESCRIPTORS = 16
_END_TIMEOUT_S = 10
_ORDERLY_END = b"ended 0 exit code 0"  # without it, the job counts as failed

_FOR_WORKERS = ("COVEY_PYTHON_SHARED", "COVEY_PYTHON_STOP_GRACE")  # also for those on other hosts

_HASH_SEED = str(int.from_bytes(os.urandom(4), "little") or 1)  # for all workers that this process starts

# What a launcher says about one process, and neither its children nor a job within it must inherit.
PEER_VARIABLES = [*_native.peer_variables, "COVEY_CLUSTER"]


def inherited_environment(*without: str) -> dict[str, str]:
    """Returns the variables for a program that starts a job of its own."""
    hidden = {*_native.peer_variables, "COVEY_PAUSE_FILE", *without}
    hidden |= {name for name, value in os.environ.items() if name.startswith("COVEY_") and value.startswith("/proc/self/")}
    return {name: value for name, value in os.environ.items() if name not in hidden}


class Launcher:
    """A running `peerd run`. `variables` are those of the job's main peer."""

    def __init__(self, workers: int | None, remote_options: Sequence[str], variables: Mapping[str, str]) -> None:
        """Without `remote_options`, the workers run on this host, where one peer stands for them all."""
        self.workers = workers
        self._owner = os.getpid()
        seed = variables.get("PYTHONHASHSEED", os.environ.get("PYTHONHASHSEED", ""))
        variables = {**variables, "PYTHONHASHSEED": seed if seed.isdigit() else _HASH_SEED}
        peers = workers if remote_options else 1
        arguments = ["--attach", "--isolate"] + (["-n", str(peers + 1)] if peers is not None else [])
        if remote_options:
            if workers is not None:
                variables = {"COVEY_PYTHON_THREADS": os.environ.get("COVEY_PYTHON_THREADS", "1"), **variables}
            variables = {**{name: os.environ[name] for name in _FOR_WORKERS if name in os.environ}, **variables}
            settings = [word for name, value in variables.items() for word in ("--env", f"{name}={value}")]
            command = [f"{_PACKAGE}/bin/peerd", "run", *arguments, *remote_options, *settings, sys.executable, "-c", WORKER, ""]
        else:
            # The launcher gives a job a temporary folder that ends with it, but the files of tasks are the script's.
            temporary = variables.get("TMPDIR", os.environ.get("TMPDIR", ""))
            variables = {**variables, "COVEY_PYTHON_WORKERS": str(workers), "COVEY_PYTHON_TMPDIR": temporary}
            command = [f"{_PACKAGE}/bin/peerd-run", *arguments, sys.executable, "-c", WORKER, sys.path[0], os.path.dirname(_PACKAGE)]
        kept = inherited_environment("COVEY_CLUSTER", "COVEY_THREADS", "COVEY_HOST_SHARE")
        if kept.get("COVEY_GPUS") != "0":
            kept.pop("COVEY_GPUS", None)  # the launcher shares them out
        self._socket, other = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._key_files: list[int] = []
        with other:
            self._process = start_peerd(command, {**kept, **variables}, stdin=other.fileno())
        try:
            self.variables = self._receive()
        except BaseException:
            self._process.terminate()
            self.close(waits=True)
            raise

    def _receive(self) -> dict[str, str]:
        self._socket.settimeout(None)
        text, files, _, _ = socket.recv_fds(self._socket, 1 << 17, _MAX_DESCRIPTORS)
        if not text:
            self._process.wait()
            raise Error(f"cannot start the workers: {self.ending()}")
        variables = dict(each.split("=", 1) for each in os.fsdecode(text).split("\0"))
        names = [name for name, value in variables.items() if name.endswith("_FD") or value.startswith(_OWN_FILES)]
        for name, file in zip(names, files, strict=True):
            os.set_inheritable(file, False)
            variables[name] = str(file) if name.endswith("_FD") else f"{_OWN_FILES}{file}"
            if not name.endswith("_FD"):  # the peer closes the others
                self._key_files.append(file)
        if "COVEY_MEMORY_MIB" not in os.environ:
            variables.pop("COVEY_MEMORY_MIB", None)  # this process puts objects for all workers
        return variables

    def ending(self) -> str:
        """Returns an empty text while it runs."""
        return "" if self._process.poll() is None else f"peerd has ended with the code {self._process.poll()}, and has printed why"

    def close(self, waits: bool) -> None:
        if os.getpid() == self._owner:  # a forked child only gives up its copy of the socket
            with contextlib.suppress(OSError):
                self._socket.send(_ORDERLY_END, socket.MSG_NOSIGNAL)
        self._socket.close()
        while self._key_files:
            os.close(self._key_files.pop())
        try:
            if waits:
                self._process.wait(_END_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            self._process.kill()  # its guard kills the workers
            self._process.wait()
