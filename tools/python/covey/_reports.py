"""Prints what tasks have written, stores their files, and reports the failures that would otherwise go unnoticed."""

import contextlib
import pickle
import sys
import threading
import time

from . import _draws, _native, _new_files, _settings
from ._errors import error_of, with_source_lines
from ._protocol import DRAWN, FAILED, FAILURE, FILE_PART, LAST_FILES, LOG_RECORD, STDOUT, WARNING

_INTERVAL_S = 1.0
_REPEAT_S = 10.0  # the same warning is left out for so long
_MAX_FAILURES = 5
_CANCELLED = "concurrent.futures._base.CancelledError", "asyncio.exceptions.CancelledError"

failures = 0  # that nobody has read, and for which the script fails


def _write(number: int, text: str) -> None:
    with contextlib.suppress(OSError, ValueError, AttributeError):  # the file is closed
        file = sys.stdout if number == STDOUT else sys.stderr
        file.write(text)
        file.flush()


def fail(text: str | None) -> None:
    """Prints the first few, and makes the script fail at its end. None stands for one that a worker has printed."""
    global failures
    failures += 1
    if text is not None and failures <= _MAX_FAILURES:
        _write(WARNING, f"covey: error: {text}\n")


def conclude() -> None:
    """Runs at the end of the script."""
    if _draws.unraised:
        fail(_draws.REPEATED)
    if failures:
        _write(WARNING, f"covey: the script fails, because it has not handled {failures} failure{'s' * (failures > 1)}\n")
        _native.fail_at_exit()


class Reporter:
    """Thread-safe."""

    def __init__(self, session: _native.Session) -> None:
        self._session = session
        self.arrivals: _new_files.Arrivals | None = None  # if workers may have a copy of the working directory
        self.is_worker = False
        self._lock = threading.RLock()
        self._due = time.monotonic() + _INTERVAL_S
        self._warned: dict[str, float] = {}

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
                elif number == DRAWN:
                    _draws.note_report(data)
                elif number == FILE_PART:
                    if self.arrivals is not None and (failure := self.arrivals.take(data)):
                        fail(failure)
                elif number == FAILURE:
                    fail(data.decode(errors="replace") or None)
                elif number == LAST_FILES:
                    _new_files.finish(self._session)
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
                text = str(error_of(code, data.decode(errors="replace"))) if status == FAILED else with_source_lines(pickle.loads(data)[1])
                if not text.endswith(_CANCELLED):  # it has waited for a call that was cancelled
                    fail(f"a call has failed, and nobody has looked at its result:\n{text}")
                    if self.is_worker:
                        self._session.send_to_script(FAILURE, b"").wait(None, False)
