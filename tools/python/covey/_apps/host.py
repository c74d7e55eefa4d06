"""What a replica knows of itself, and its requests to the daemon of its host."""

import contextlib
import dataclasses
import json
import os
import socket
import struct
import threading
import time
from collections.abc import Mapping, Sequence
from typing import Any

from .._control_errors import CommitError, error_for
from .._exceptions import Error
from .open_files import flush_files

_SOCKET = "COVEY_FUNCTIONS_SOCKET"
_COMMIT_ATTEMPTS = 4
_ANSWER_S = 120
_VOLUMES_S = 3600


@dataclasses.dataclass
class Replica:
    log: int = 2  # a descriptor that leads only to the log
    folder: str = ""  # of the app's own files
    function: str = ""  # its app of peerd, unless a call has overridden its options
    app: str = ""  # its app of peerd
    capacity: int = 0  # the calls or batches that all replicas of that can run at a time
    run_prefix: str = ""  # what the names of its run's apps start with; empty in a deployment
    other_runs: Sequence[str] = ()  # the other apps that the script of its run is running
    volumes: set[str] | None = None
    followed_volumes: set[str] = dataclasses.field(default_factory=set)  # those with `:ro` and without a version
    loaded_at: float = dataclasses.field(default_factory=time.time)  # when it has got their files
    written_volumes: list[str] = dataclasses.field(default_factory=list)
    secrets: list[bytes] = dataclasses.field(default_factory=list)  # those of its run, which its daemon does not know
    is_isolated: bool = False  # its run has its own durable state
    committed_at: float = 0


this = Replica()
_committing = threading.Lock()


def has_host() -> bool:
    return _SOCKET in os.environ


def daemon_identity() -> str:
    return os.environ.get(_SOCKET, "").partition(" ")[0]


def ask(request: Mapping[str, str], code: str = "unreachable", timeout: int = _ANSWER_S) -> Any:
    """Raises an Error with `code` if the daemon fails or is silent for `timeout` seconds."""
    if not has_host():
        raise error_for(code, f"{request['verb']} needs a replica's daemon", "call it in a function that peerd runs")
    name, _, secret = os.environ[_SOCKET].partition(" ")
    try:
        with socket.socket(socket.AF_UNIX) as link, link.makefile("rb") as reader:
            link.settimeout(None)  # with Python's timeout, connect fails at once if the backlog is full
            link.setsockopt(socket.SOL_SOCKET, socket.SO_SNDTIMEO, struct.pack("ll", timeout, 0))
            link.connect("\0" + name)
            link.settimeout(timeout)
            link.sendall(f"{secret}{json.dumps(request)}\n".encode(), socket.MSG_NOSIGNAL)
            answer = json.loads(reader.readline())
    except (TimeoutError, BlockingIOError):
        answer = {"error": f"the daemon has not answered within {timeout} s"}
    except (OSError, ValueError):
        answer = {"error": "the daemon does not answer"}
    if "error" in answer:
        raise error_for(code, f"cannot {request['verb']}: {answer['error']}", "see `peerd app logs`")
    return answer["result"]


def masked(output: bytes) -> bytes:
    for each in this.secrets:
        output = output.replace(each, b"***")
    return output


def log(text: str) -> None:
    with contextlib.suppress(OSError):
        os.write(this.log, masked(f"{text}\n".encode(errors="replace")))


def report_failure(text: str) -> None:
    """Logs it, and leaves it with the daemon, so that the end of `app.run()` raises it."""
    log(f"covey: {text}")
    with contextlib.suppress(Error):
        ask({"verb": "note", "kind": "failure", "text": text})


def flush(is_frequent: bool) -> None:
    """Lets a commit that the daemon makes have what Python's files have buffered. Raises CommitError."""
    try:
        flush_files(is_frequent=is_frequent)
    except OSError as error:
        raise error_for("commit_failed", f"cannot write an open file: {error}", "free some space") from None


def order_volumes(verb: str) -> None:
    """The verb is "commit" or "reload". Raises CommitError or ConflictError."""
    if verb == "reload":
        order_volumes("commit")
    flush(is_frequent=False)
    began = time.time()
    done = ask({"verb": verb}, "commit_failed", _VOLUMES_S)
    if done["failure"]:
        raise error_for("commit_failed" if verb == "commit" else "conflict", done["failure"], f"{verb} again once that is resolved")
    if verb == "reload":
        this.loaded_at = began


def commit_for_outcome() -> None:
    """Returns when the volumes have all that was written so far, or raises CommitError. Calls that end together share a commit."""
    if not this.written_volumes:
        return
    ended = time.monotonic()
    with _committing:
        for attempt in range(1, _COMMIT_ATTEMPTS + 1):
            if this.committed_at >= ended:
                return
            try:
                began = time.monotonic()
                order_volumes("commit")
                this.committed_at = began
            except CommitError:
                if attempt == _COMMIT_ATTEMPTS:
                    raise
                time.sleep(attempt / 2)
