"""A map over workers, with a progress bar."""

import collections
import concurrent.futures
from collections.abc import Callable, Iterable, Sized
from typing import Any

from ._bar import REDRAW_S, Bar
from ._cancelling import cancel
from ._future import SKIP_COUNT, Future, skip_ahead

_MAX_IN_FLIGHT = 4096


def map_in_order(submit: Callable[[tuple[Any, ...]], Future[Any]], iterables: tuple[Iterable[Any], ...], label: str | None) -> list[Any]:
    """Returns all results. The first error cancels the calls that have not started, and Ctrl-C all.

    With a label it shows a bar.
    """
    sizes = [len(each) for each in iterables if isinstance(each, Sized)]
    bar = None if label is None else Bar(label, min(sizes) if len(sizes) == len(iterables) else None)
    results: list[Any] = []
    window: collections.deque[Future[Any]] = collections.deque()

    def take_oldest() -> None:
        skip_ahead(window[0], window[min(SKIP_COUNT, len(window) - 1)])
        while bar is not None:
            if bar.is_due():
                bar.draw(len(results) + sum(each.done() for each in window))
            try:
                window[0].exception(REDRAW_S)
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
