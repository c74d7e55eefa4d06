"""Prints what tasks have written, and what would otherwise go unnoticed."""

import contextlib
import pickle
import sys
import threading
import time

from . import _differences, _native, _settings
from ._errors import error_of, with_source_lines
from ._protocol import FAILED, LOG_RECORD, OBSERVED, STDOUT, WARNING

_INTERVAL_S = 1.0
_REPEAT_S = 10.0  # the same warning is left out for so long
_MAX_FAILURES = 5


def _write(number: int, text: str) -> None:
    with contextlib.suppress(OSError, ValueError, AttributeError):  # the file is closed
        file = sys.stdout if number == STDOUT else sys.stderr
        file.write(text)
        file.flush()


class Reporter:
    """Thread-safe."""

    def __init__(self, session: _native.Session) -> None:
        self._session = session
        self._lock = threading.RLock()
        self._due = time.monotonic() + _INTERVAL_S
        self._warned: dict[str, float] = {}
        self._failures = 0

    def warn(self, text: str) -> None:
        with self._lock:
            now = time.monotonic()
            self._warned = {each: at for each, at in self._warned.items() if now - at < _REPEAT_S}
            if text not in self._warned:
                self._warned[text] = now
                _write(WARNING, f"covey: warning: {text}\n")

    def print_output(self) -> None:
        with self._lock:
            for number, data in self._session.take_output():
                if number == LOG_RECORD:
                    with contextlib.suppress(Exception):  # of a filter or handler, which must not end this thread
                        _settings.handle_record(data)
                elif number == OBSERVED:
                    _differences.compare(data)
                elif number == WARNING:
                    self.warn(data.decode(errors="replace"))
                else:
                    _write(number, data.decode(errors="surrogateescape"))

    def report_if_due(self) -> None:
        if time.monotonic() < self._due:
            return
        self._due = time.monotonic() + _INTERVAL_S
        for needs in self._session.take_long_waits():
            self.warn(
                f"{needs}, and has waited for 5 s because other calls or actors hold them, or their machine has not joined yet; "
                "an actor holds its own until it ends"
            )
        self.report_failures(is_last=False)

    def report_failures(self, is_last: bool) -> None:
        with self._lock:
            for status, code, data in self._session.take_unseen_failures(is_last):
                self._failures += 1
                if self._failures <= _MAX_FAILURES:
                    text = (
                        str(error_of(code, data.decode(errors="replace"))) if status == FAILED else with_source_lines(pickle.loads(data)[1])
                    )
                    _write(WARNING, f"covey: warning: a call has failed, and nobody has looked at its result:\n{text}\n")
            if is_last and self._failures > _MAX_FAILURES:
                self.warn(f"at least {self._failures - _MAX_FAILURES} more calls have failed without anybody looking at their results")
