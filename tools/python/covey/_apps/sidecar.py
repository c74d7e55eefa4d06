"""Talks to covey-sidecar, which runs the C++ libraries for this process.

A message is a count and that many fields, each with its size before it. Its first field is the id of an operation, and the second a verb.
Python sends an operation's own verb, "cancel", or "answer" with the number of a question in place of the id. The sidecar may send
"started", and "ask" and "drop" with such a number. It ends each operation with "done", "failed" or "cancelled".
"""

import contextlib
import itertools
import os
import queue
import shutil
import socket
import struct
import subprocess
import threading

from .._exceptions import Error, FencedError, ResourceError, SuspendedError
from .cluster import PACKAGE

Field = bytes | str | int
_SIZE = struct.Struct("=I")
_ENDINGS = (b"done", b"failed", b"cancelled")
_LOST = [b"failed", b"shut_down", b"covey-sidecar has ended"]
_CLASSES: dict[str, type[Error]] = {"suspended": SuspendedError, "fenced": FencedError, "overloaded": ResourceError}


def find_sidecar() -> str:
    if program := shutil.which("covey-sidecar", path=f"{PACKAGE}/bin"):
        return program
    cause = "this process has no covey-sidecar, which is in covey's wheel unless that was built without Boost"
    raise Error(f"{cause}. A replica's child processes need the wheel in their image")


def values_of(reply: list[bytes]) -> list[bytes]:
    """Raises the Error of an operation that has failed. The code of a refused request is its HTTP status."""
    if reply[0] == b"failed":
        code = reply[1].decode()
        raise _CLASSES.get(code, Error)(reply[2].decode(errors="replace"), code)
    return reply[1:]


def _environment() -> dict[str, str]:
    """Lets the wheel's sidecar use the system's OpenSSL, which the system's libcurl may need for S3."""
    if not os.path.isdir(f"{PACKAGE}.libs"):
        return dict(os.environ)
    return {**os.environ, "LD_LIBRARY_PATH": ":".join(filter(None, [os.environ.get("LD_LIBRARY_PATH"), "/usr/$LIB"]))}


class Operation:
    """`messages` gets what the sidecar sends for it, each without the id."""

    def __init__(self, sidecar: "Sidecar", id: bytes) -> None:
        self.sidecar, self.id = sidecar, id
        self.messages: queue.SimpleQueue[list[bytes]] = queue.SimpleQueue()

    def next(self, timeout: float | None = None) -> list[bytes]:
        """Cancels the operation after the timeout, or for Ctrl-C."""
        try:
            return self.messages.get(timeout=timeout)
        except queue.Empty:
            return self.cancel()
        except BaseException:
            self.sidecar.send(self.id, "cancel")
            raise

    def cancel(self) -> list[bytes]:
        """Returns its last message, which is "done" if it was too late."""
        self.sidecar.send(self.id, "cancel")
        while (message := self.messages.get())[0] not in _ENDINGS:
            pass
        return message


class Sidecar:
    """Thread-safe. Threads read and write, so that Ctrl-C cannot cut a message in two."""

    def __init__(self) -> None:
        if inherited := os.environ.pop("COVEY_SIDECAR_SOCKET", None):
            self._socket = socket.socket(fileno=int(inherited))
            self._socket.set_inheritable(False)
        else:
            self._socket, other = socket.socketpair()
            with other:
                self._process = subprocess.Popen([find_sidecar()], stdin=other.fileno(), stdout=subprocess.DEVNULL, env=_environment())
        self._socket.settimeout(None)
        self._outgoing: queue.SimpleQueue[bytes] = queue.SimpleQueue()
        self._operations: dict[bytes, Operation] = {}
        self._numbers = itertools.count()
        self._is_lost = False
        self.handles: dict[tuple[Field, ...], bytes] = {}  # of open collections
        for each in (self._keep_reading, self._keep_writing):
            threading.Thread(target=each, name="covey-sidecar", daemon=True).start()

    def send(self, *fields: Field) -> None:
        parts = [each if isinstance(each, bytes) else str(each).encode(errors="surrogateescape") for each in fields]
        self._outgoing.put(b"".join([_SIZE.pack(len(parts)), *(piece for each in parts for piece in (_SIZE.pack(len(each)), each))]))

    def start(self, verb: str, *arguments: Field) -> Operation:
        operation = Operation(self, b"%d" % next(self._numbers))
        self._operations[operation.id] = operation
        if self._is_lost:
            operation.messages.put(_LOST)
        else:
            self.send(operation.id, verb, *arguments)
        return operation

    def request(self, verb: str, *arguments: Field, timeout: float | None = None) -> list[bytes]:
        """Returns the values of an operation without questions, and none after the timeout."""
        return values_of(self.start(verb, *arguments).next(timeout))

    def abandon(self) -> None:
        """For a forked child, whose copy of the socket would keep the sidecar alive."""
        self._is_lost = True
        os.close(self._socket.detach())

    def _keep_writing(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                self._socket.sendall(self._outgoing.get(), socket.MSG_NOSIGNAL)

    def _keep_reading(self) -> None:
        def read(size: int) -> bytes:
            pieces = []
            while size:
                if not (piece := self._socket.recv(size, socket.MSG_WAITALL)):
                    raise ConnectionResetError
                pieces.append(piece)
                size -= len(piece)
            return b"".join(pieces)

        with contextlib.suppress(OSError):
            while True:
                id, *message = [read(*_SIZE.unpack(read(4))) for _ in range(*_SIZE.unpack(read(4)))]
                (self._operations.pop(id) if message[0] in _ENDINGS else self._operations[id]).messages.put(message)
        self._is_lost = True
        for each in list(self._operations.values()):
            each.messages.put(_LOST)


_mutex = threading.Lock()
_current: Sidecar | None = None


def sidecar() -> Sidecar:
    """Returns that of this process, which starts at the first use and ends with the process."""
    global _current
    with _mutex:
        if _current is None:
            _current = Sidecar()
        return _current


def _forget_in_child() -> None:
    global _current, _mutex
    if _current is not None:
        _current.abandon()
    _current, _mutex = None, threading.Lock()


os.register_at_fork(after_in_child=_forget_in_child)
