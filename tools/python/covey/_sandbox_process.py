"""A running program in a sandbox, which is that of covey::process."""

import contextlib
import functools
import io
import signal
import subprocess
import sys
import threading
from collections.abc import Callable
from types import TracebackType
from typing import IO, Any

from . import _native
from ._exceptions import Error, ResourceError, TimedOutError
from ._future import Future
from ._session import Session

STOPPED, TIMED_OUT, TOO_MUCH_OUTPUT, OUT_OF_MEMORY = 1, 2, 3, 4  # of covey::end_reason
_MAX_UNREAD_BYTES = 16 << 20
_WRITE_BYTES = 1 << 20
_STATUS_S = 5.0  # how long the end of a stream waits for that of the program, which tells whether the stream was cut off
_CHECK_S = 0.25


class Bytes(Future[bytes]):
    def _load_value(self, payload: Any) -> bytes:
        return bytes(payload[0])


def _begin(call: _native.Call, session: Session) -> Bytes:
    call.dismiss_failure()  # the process's methods raise it
    return Bytes(call, session)


class _Received:
    """What has arrived of a stream. Its thread stops fetching while it is full, so that the program waits. Thread-safe."""

    def __init__(self, name: str, read: Callable[[], Bytes], end: Bytes) -> None:
        self.name = name
        self._changed = threading.Condition()  # guards the rest
        self._unread = bytearray()
        self._has_ended = self._is_discarded = False
        self._failure: Exception | None = None
        threading.Thread(target=self._fetch, args=(read, read(), end), name=f"covey sandbox {name}", daemon=True).start()

    def _fetch(self, read: Callable[[], Bytes], pending: Bytes, end: Bytes) -> None:
        failure = None
        try:
            while piece := pending.result():
                with self._changed:
                    self._unread += b"" if self._is_discarded else piece
                    self._changed.notify_all()
                    while len(self._unread) >= _MAX_UNREAD_BYTES and not end.done():  # little is left after the end
                        self._changed.wait(_CHECK_S)
                pending = read()
        except Exception as error:  # noqa: BLE001
            failure = error
        with self._changed:
            self._has_ended, self._failure = True, failure
            self._changed.notify_all()

    def take(self, size: int) -> bytes:
        """Waits for some, and returns nothing at the end."""
        with self._changed:
            self._changed.wait_for(lambda: self._unread or self._has_ended or self._is_discarded)
            if not self._unread and self._failure is not None:
                raise self._failure
            piece = bytes(self._unread[:size])
            del self._unread[:size]
            if len(self._unread) < _MAX_UNREAD_BYTES <= len(self._unread) + len(piece):
                self._changed.notify_all()
            return piece

    def discard(self) -> None:
        with self._changed:
            self._is_discarded = True
            self._unread.clear()
            self._changed.notify_all()


class _Program:
    """What a process and its files share. It keeps the sandbox, which the threads that fetch do not."""

    def __init__(self, box: object, native: _native.Process, session: Session, name: str) -> None:
        self._box, self.native, self._name = box, native, name
        self.begin = functools.partial(_begin, session=session)
        self.end = self.begin(native.wait())
        self.output = _Received("stdout", lambda: _begin(native.read(False), session), self.end)
        self.errors = _Received("stderr", lambda: _begin(native.read(True), session), self.end)
        self._is_killed = False

    def kill(self) -> None:
        if not self.end.done():
            self._is_killed = True
            self.begin(self.native.kill()).result()

    def status(self) -> tuple[int, bool]:
        """Waits for the end. Returns the exit code, and whether the program was stopped with its sandbox."""
        code, reason = map(int, self.end.result().split())
        if reason == TIMED_OUT:
            raise TimedOutError(f"{self._name} was killed at its timeout or that of its sandbox", "timed_out")
        if reason in (TOO_MUCH_OUTPUT, OUT_OF_MEMORY):
            cause = "16 MiB of its output were unread" if reason == TOO_MUCH_OUTPUT else "the sandbox has exceeded its memory"
            raise ResourceError(f"{self._name} was killed, because {cause}", "overloaded")
        return code, reason == STOPPED and not self._is_killed

    def read(self, stream: _Received, size: int) -> bytes:
        piece = stream.take(size)
        if not piece and self.end._call.wait(_STATUS_S, True) and self.status()[1]:
            raise Error(f"the {stream.name} of {self._name} was cut off, because its sandbox was stopped", "failed")
        return piece

    def write(self, data: memoryview) -> None:
        for at in range(0, len(data), _WRITE_BYTES):
            if not self.begin(self.native.write(bytes(data[at : at + _WRITE_BYTES]))).result():
                raise BrokenPipeError(f"cannot write to {self._name}: it has ended, or closed its stdin")


class _Input(io.RawIOBase):
    def __init__(self, program: _Program) -> None:
        self._program, self._lock = program, threading.Lock()

    def writable(self) -> bool:
        return True

    def write(self, data: Any) -> int:
        if self.closed:
            raise ValueError("write to a closed stdin")
        if isinstance(data, str):
            raise TypeError("stdin takes bytes; for strings, start the program with text=True")
        view = memoryview(data).cast("B")
        with self._lock:
            self._program.write(view)
        return len(view)

    def close(self) -> None:
        """Does not wait, because the garbage collector calls it too. Errors are those of the whole process, which `wait` raises."""
        if not self.closed:
            super().close()
            with contextlib.suppress(Error):
                self._program.begin(self._program.native.close_input())


class _Output(io.RawIOBase):
    def __init__(self, program: _Program, stream: _Received) -> None:
        self._program, self._stream = program, stream

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        piece = self._program.read(self._stream, len(buffer)) if len(buffer) else b""
        buffer[: len(piece)] = piece
        return len(piece)

    def close(self) -> None:
        if not sys.is_finalizing():  # when the thread that fetches may have ended with the lock
            self._stream.discard()
        super().close()


class SandboxProcess:
    """A program that `Sandbox.start` has started, which is used as a `subprocess.Popen`.

    Up to 16 MiB of each output are kept until you read them, and then the program waits, at most until its timeout or the sandbox's.

    If covey has killed the program, `wait`, `poll` and the end of each output raise `covey.TimedOutError` or `covey.ResourceError`. The
    end of an output also raises `covey.Error` if the sandbox was stopped. The end of a `with` block closes the three files and waits, or
    kills the program after an exception.

    Attributes:
        args: The program and its arguments.
        stdin: A file that needs no `flush`. Writing raises `BrokenPipeError` once the program has ended.
        stdout: A file. Closing it discards the rest.
        stderr: The same.
        returncode: The exit code, or 128 plus the signal, once `wait` or `poll` has returned it.
    """

    def __init__(self, box: object, native: _native.Process, session: Session, args: list[str], text: bool) -> None:
        self._program = program = _Program(box, native, session, args[0])
        self.args = args
        self.returncode: int | None = None
        files: list[Any] = [_Input(program), *(io.BufferedReader(_Output(program, each)) for each in (program.output, program.errors))]
        if text:
            files = [io.TextIOWrapper(each, encoding="utf-8", newline="\n", write_through=True) for each in files]
        self.stdin: IO[Any] = files[0]
        self.stdout: IO[Any] = files[1]
        self.stderr: IO[Any] = files[2]

    def __enter__(self) -> "SandboxProcess":  # noqa: PYI034
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        if error is not None:
            with contextlib.suppress(Error):
                self.kill()
        for each in (self.stdin, self.stdout, self.stderr):
            each.close()
        if error is None:
            self.wait()

    def poll(self) -> int | None:
        """Returns the exit code, or None while it runs."""
        return self.wait() if self._program.end.done() else None

    def wait(self, timeout: float | None = None) -> int:
        """Returns the exit code. Raises `subprocess.TimeoutExpired` after `timeout` seconds, and leaves the program running."""
        if not self._program.end._call.wait(timeout, True):
            raise subprocess.TimeoutExpired(self.args, timeout or 0)
        self.returncode = self._program.status()[0]
        return self.returncode

    def send_signal(self, number: int) -> None:
        """Sends a signal to the program itself, unless it has ended."""
        if not self._program.end.done():
            self._program.begin(self._program.native.signal(int(number))).result()

    def terminate(self) -> None:
        """Sends SIGTERM to the program itself."""
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        """Kills the program and its descendants, unless it has ended, and waits for that. What it has printed can still be read."""
        self._program.kill()
