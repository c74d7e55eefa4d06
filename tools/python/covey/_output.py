"""Sends what a task prints to the process that has started the job's work."""

import contextlib
import io
import sys
import threading
from typing import Any, TextIO

from . import _native

_MAX_PENDING = 8192
# The unfinished lines, by thread and file.
pending: dict[tuple[int, int], str] = {}


def _send(number: int, text: str) -> None:
    with contextlib.suppress(RuntimeError):  # the job is ending
        if text and (call := _native.print_for_job(number, text)) is not None:
            call.wait(None, False)


def flush() -> None:
    """Sends this thread's unfinished lines."""
    for number in (1, 2):
        _send(number, pending.pop((threading.get_ident(), number), ""))


class _Forwarder(io.TextIOBase):
    """Threads that run no task, and tasks of C++ callers, write to the process's own file."""

    def __init__(self, number: int, original: TextIO) -> None:
        self._number, self._original = number, original

    def write(self, text: str) -> int:
        if not _native.is_job_for_python():
            return self._original.write(text)
        key = threading.get_ident(), self._number
        line = pending.get(key, "") + text
        if "\n" in text or "\r" in text or len(line) > _MAX_PENDING:
            pending.pop(key, None)
            _send(self._number, line)
        else:
            pending[key] = line
        return len(text)

    def flush(self) -> None:
        _send(self._number, pending.pop((threading.get_ident(), self._number), ""))
        self._original.flush()

    def fileno(self) -> int:
        return self._number

    def writable(self) -> bool:
        return True

    @property
    def encoding(self) -> str:  # type: ignore[override]
        return self._original.encoding

    def __getattr__(self, name: str) -> Any:
        return getattr(self._original, name)


def install() -> None:
    sys.stdout, sys.stderr = _Forwarder(1, sys.stdout), _Forwarder(2, sys.stderr)  # type: ignore[assignment]
