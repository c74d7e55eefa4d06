"""The progress bar of a map. It needs only the standard library."""

import sys
import time

REDRAW_S = 0.1
_LOG_LINE_S = 10.0
_WIDTH = 30


class Bar:
    """Redraws one line of standard error in a terminal or notebook, and otherwise adds one now and then."""

    def __init__(self, label: str, total: int | None) -> None:
        self._label, self._total = label, total
        self._is_live = sys.stderr.isatty() or "ipykernel" in sys.modules
        self._start = time.monotonic()
        self._due = self._start + (0 if self._is_live else _LOG_LINE_S)

    def is_due(self) -> bool:
        return time.monotonic() >= self._due

    def draw(self, done: int, is_last: bool = False, failed: int = 0) -> None:
        now = time.monotonic()
        self._due = now + (REDRAW_S if self._is_live else _LOG_LINE_S)
        count = str(done)
        if self._total:
            count = f"[{'#' * (_WIDTH * min(done, self._total) // self._total):<{_WIDTH}}] {done}/{self._total}"
        line = f"{self._label} {count} in {now - self._start:.1f} s" + (f", {failed} failed" if failed else "")
        print("\r" + line if self._is_live else line, end="\n" if is_last or not self._is_live else "", file=sys.stderr, flush=True)
