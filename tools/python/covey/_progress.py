"""A map over workers, with a progress bar."""

import collections
import concurrent.futures
import sys
import time
from collections.abc import Callable, Iterable, Sized
from typing import Any

from ._cancelling import cancel
from ._future import SKIP_COUNT, Future, skip_ahead

_MAX_IN_FLIGHT = 4096
_REDRAW_S = 0.1
_LOG_LINE_S = 10.0
_WIDTH = 30


class _Bar:
    """Redraws one line of standard error in a terminal or notebook, and otherwise adds one now and then."""

    def __init__(self, label: str, total: int | None) -> None:
        self._label, self._total = label, total
        self._is_live = sys.stderr.isatty() or "ipykernel" in sys.modules
        self._start = time.monotonic()
        self._due = self._start + (0 if self._is_live else _LOG_LINE_S)

    def is_due(self) -> bool:
        return time.monotonic() >= self._due

    def draw(self, done: int, is_last: bool = False) -> None:
        now = time.monotonic()
        self._due = now + (_REDRAW_S if self._is_live else _LOG_LINE_S)
        count = str(done)
        if self._total:
            count = f"[{'#' * (_WIDTH * min(done, self._total) // self._total):<{_WIDTH}}] {done}/{self._total}"
        line = f"{self._label} {count} in {now - self._start:.1f} s"
        print("\r" + line if self._is_live else line, end="\n" if is_last or not self._is_live else "", file=sys.stderr, flush=True)


def map_in_order(submit: Callable[[tuple[Any, ...]], Future[Any]], iterables: tuple[Iterable[Any], ...], label: str | None) -> list[Any]:
    """Returns all results. The first error cancels the calls that have not started, and Ctrl-C all.

    With a label it shows a bar.
    """
    sizes = [len(each) for each in iterables if isinstance(each, Sized)]
    bar = None if label is None else _Bar(label, min(sizes) if len(sizes) == len(iterables) else None)
    results: list[Any] = []
    window: collections.deque[Future[Any]] = collections.deque()

    def take_oldest() -> None:
        skip_ahead(window[0], window[min(SKIP_COUNT, len(window) - 1)])
        while bar is not None:
            if bar.is_due():
                bar.draw(len(results) + sum(each.done() for each in window))
            try:
                window[0].exception(_REDRAW_S)
                break
            except concurrent.futures.TimeoutError:
                continue
        results.append(window[0].result())
        window.popleft()

    try:
        for args in zip(*iterables):
            window.append(submit(args))
            if len(window) == _MAX_IN_FLIGHT:
                take_oldest()
        while window:
            take_oldest()
    except KeyboardInterrupt:
        cancel(window)
        raise
    finally:
        for each in window:
            each.cancel()
        if bar is not None:
            bar.draw(len(results), is_last=True)
    return results
