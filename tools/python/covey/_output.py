"""Sends what a task prints to the process that has started the job's work."""

import io
import sys
from typing import Any, TextIO

from . import _channel
from ._protocol import PRINTED, STDERR, STDOUT

_MAX_UNSENT = 8192


def flush(job: _channel.Job, *numbers: int) -> None:
    """Sends its unfinished lines for these files, by default for both."""
    for number in numbers or (STDOUT, STDERR):
        if job.unsent and (text := job.unsent.pop(number, "")) and _channel.channel is not None:
            _channel.channel.send(job, PRINTED, text.encode(errors="backslashreplace"), number)


class _Forwarder(io.TextIOBase):
    """Threads that run no task, and tasks of C++ callers, write to the process's own file."""

    def __init__(self, number: int, original: TextIO) -> None:
        self._number, self._original = number, original

    def write(self, text: str) -> int:
        job = _channel.printing_job()
        if job is None:
            return self._original.write(text)
        if job.unsent is None:
            job.unsent = {}
        line = job.unsent[self._number] = job.unsent.get(self._number, "") + text
        if "\n" in text or "\r" in text or len(line) > _MAX_UNSENT:
            flush(job, self._number)
        return len(text)

    def flush(self) -> None:
        if (job := _channel.printing_job()) is not None:
            flush(job, self._number)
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

    def __reduce__(self) -> tuple[Any, ...]:
        return getattr, (sys, "stdout" if self._number == STDOUT else "stderr")


def install() -> None:
    sys.stdout, sys.stderr = _Forwarder(STDOUT, sys.stdout), _Forwarder(STDERR, sys.stderr)  # type: ignore[assignment]
