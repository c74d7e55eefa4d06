"""The connection to `peerd control`, whose protocol is in tools/peerd/client/README.md. It needs only the standard library."""

import atexit
import codecs
import contextlib
import json
import os
import re
import select
import socket
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from ._control_errors import error_for
from ._peerd import start_peerd

_NOTES_MS = 100
_END_TIMEOUT_S = 90
_MAX_CAUSE = 2000
_MISUSED = 2


def _encoded(value: Any) -> Any:
    """JSON has no form for bytes, nor for a file name that is no UTF-8. Fields without a value are left out."""
    if isinstance(value, Mapping):
        return {key: _encoded(each) for key, each in value.items() if each is not None}
    if isinstance(value, list | tuple):
        return [_encoded(each) for each in value]
    if isinstance(value, bytes | os.PathLike) or (isinstance(value, str) and not value.isascii()):
        return {"hex": os.fsencode(value).hex()}
    return value


class Session:
    """A process that answers one request at a time. Closing it, or the end of this process, cancels that. Not thread-safe."""

    def __init__(self, program: str, variables: Mapping[str, str], locks: Sequence[int], key: object) -> None:
        self.key, self.shows_notes = key, False
        self._unread, self._last_notes, self._notes_read = bytearray(), "", 0
        self._decoder = codecs.getincrementaldecoder("utf-8")("replace")
        # Its standard error is a file, so that it never waits for a reader between requests.
        self._notes = tempfile.TemporaryFile(buffering=0)  # noqa: SIM115
        self._socket, other = socket.socketpair()
        with other:
            for each in (self._socket, other):
                each.settimeout(None)
            self._process = start_peerd([program, "control"], variables, stdin=other, stdout=other, stderr=self._notes, pass_fds=locks)
        _open.add(self)

    def is_usable(self) -> bool:
        return self in _open and self._process.poll() is None

    def send(self, request: Mapping[str, Any]) -> None:
        if self._notes_read:
            self._notes.seek(0)
            self._notes_read, self._last_notes = self._notes.truncate(), ""
        with contextlib.suppress(ConnectionError):  # `receive` reports it
            self._socket.sendall(json.dumps(_encoded(request)).encode() + b"\n", socket.MSG_NOSIGNAL)

    def receive(self) -> Any:
        """Returns the next message, and passes on progress and warnings meanwhile."""
        poller, searched = select.poll(), 0
        poller.register(self._socket, select.POLLIN)
        while (end := self._unread.find(b"\n", searched)) < 0:
            searched, is_ready = len(self._unread), poller.poll(_NOTES_MS)
            with contextlib.suppress(ConnectionError):
                self._unread += self._socket.recv(1 << 18) if is_ready else b""
            self._pass_notes()
            if is_ready and len(self._unread) == searched:
                code = self._process.wait()
                cause = f"`peerd control` has ended with the code {code}. {self._last_notes}".strip()
                if code == _MISUSED:
                    raise error_for("bad_argument", cause, "check the COVEY_ variables, and that peerd is as new as this package")
                raise error_for("failed", cause, "check whether the request has had its effect")
        message = json.loads(self._unread[:end])
        del self._unread[: end + 1]
        return message

    def _pass_notes(self) -> None:
        while data := os.pread(self._notes.fileno(), 1 << 16, self._notes_read):
            text = self._decoder.decode(data)
            self._notes_read, self._last_notes = self._notes_read + len(data), (self._last_notes + text)[-_MAX_CAUSE:]
            if self.shows_notes:
                print(text, end="", file=sys.stderr, flush=True)

    def close(self) -> None:
        """Returns when it has removed its temporary apps."""
        if self not in _open:
            return
        try:
            self._socket.close()
            with contextlib.suppress(subprocess.TimeoutExpired):
                self._process.wait(_END_TIMEOUT_S)
            self._pass_notes()
        finally:
            self.abandon()

    def abandon(self) -> None:
        _open.discard(self)
        self._socket.close()
        self._notes.close()


_open: set[Session] = set()
_idle: list[Session] = []


def take_session(program: str, variables: Mapping[str, str], locks: Sequence[int]) -> Session:
    """Returns the idle one if it has inherited what a new one would, and otherwise starts one."""
    folder, mask = os.stat("/proc/self/cwd"), re.findall(b"Umask:.*", Path("/proc/self/status").read_bytes())
    key = program, dict(variables), folder.st_dev, folder.st_ino, mask, os.geteuid()
    with contextlib.suppress(IndexError):
        session = _idle.pop()
        if session.key == key and session.is_usable():
            return session
        session.close()
    return Session(program, variables, locks, key)


def give_back(session: Session) -> None:
    if _idle:
        session.close()
    else:
        _idle.append(session)


@atexit.register
def _close_idle() -> None:
    while _idle:
        _idle.pop().close()


def _abandon_in_child() -> None:
    """A child's copy of a socket would keep the session alive."""
    for each in list(_open):
        each.abandon()


os.register_at_fork(after_in_child=_abandon_in_child)
