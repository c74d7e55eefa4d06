"""The maps of remote functions and of a pool's methods."""

import collections
import concurrent.futures
import contextlib
import queue
from collections.abc import Callable, Iterable, Iterator, Sized
from typing import Any, Generic, TypeVar

from ._bar import REDRAW_S, Bar
from ._cancelling import cancelled_by_interrupt
from ._future import Future, skip_ahead
from ._waiting import pausing, signal_of

T = TypeVar("T")
Submit = Callable[[tuple[Any, ...]], Future[T]]
_MAX_IN_FLIGHT = 4096


class Maps(Generic[T]):
    _begin_map: Callable[..., tuple[Submit[T], str]]  # also returns the name for a progress bar
    _in_flight: Callable[..., int]

    def map(self, iterable: Iterable[Any], /, *iterables: Iterable[Any], progress: bool = False) -> list[T]:
        """Calls it as the built-in `map` would, and returns the results in order.

        The `timeout` of each call starts when a worker has it. The first error is raised, and cancels the calls that have not started.

        Args:
            iterable, iterables: One for each parameter.
            progress: Shows a bar on standard error.

        Examples:
            >>> covey.remote(pow).map([2, 3], [10, 2])
            [1024, 9]
        """
        submit, name = self._begin_map()
        return _in_order(submit, (iterable, *iterables), name if progress else None)

    def map_futures(self, iterable: Iterable[Any], /, *iterables: Iterable[Any]) -> list[Future[T]]:
        """Starts all calls of a `map`, and returns their futures without waiting.

        Examples:
            >>> covey.remote(sum).remote(covey.remote(pow).map_futures([2, 3], [10, 2])).result()
            1033
        """
        submit = self._begin_map()[0]
        return [submit(args) for args in zip(iterable, *iterables)]

    def map_as_completed(self, iterable: Iterable[Any], /, *iterables: Iterable[Any], in_flight: int | None = None) -> Iterator[T]:
        """Calls it as `map` does, and yields the results as they finish. It reads its inputs as it goes, so they may be endless.

        The first error is raised. That, or closing the iterator, cancels the calls that have not started.

        Args:
            iterable, iterables: One for each parameter.
            in_flight: How many calls may be unfinished or unread. The default is four for each worker, or twice what a pool can run.

        Examples:
            >>> results = covey.remote(abs).map_as_completed(itertools.repeat(-1))
            >>> list(itertools.islice(results, 3))
            [1, 1, 1]
        """
        if in_flight is not None and (type(in_flight) is not int or in_flight < 1):
            raise ValueError(f"in_flight must be an integer from 1, not {in_flight!r}")
        return _as_completed(self._begin_map()[0], zip(iterable, *iterables), in_flight or self._in_flight())


@contextlib.contextmanager
def _until_error(unread: Iterable[Future[Any]]) -> Iterator[None]:
    """An error cancels the calls that have not started, and Ctrl-C all."""
    try:
        with cancelled_by_interrupt(unread):
            yield
    finally:
        for each in unread:
            each.cancel()


def _in_order(submit: Submit[T], iterables: tuple[Iterable[Any], ...], label: str | None) -> list[T]:
    """With a label it shows a bar."""
    sizes = [len(each) for each in iterables if isinstance(each, Sized)]
    bar = None if label is None else Bar(label, min(sizes) if len(sizes) == len(iterables) else None)
    results: list[Any] = []
    window: collections.deque[Future[Any]] = collections.deque()

    def take_oldest() -> None:
        skip_ahead(window, 0)
        while bar is not None:
            if bar.is_due():
                bar.draw(len(results) + sum(each.done() for each in window))
            if window[0]._call.wait(REDRAW_S, True):
                break
        results.append(window[0].result())
        window.popleft()

    try:
        with _until_error(window):
            for args in zip(*iterables):
                window.append(submit(args))
                if len(window) == _MAX_IN_FLIGHT:
                    take_oldest()
            while window:
                take_oldest()
    finally:
        if bar is not None:
            bar.draw(len(results), is_last=True)
    return results


def _as_completed(submit: Submit[T], rows: Iterator[tuple[Any, ...]], in_flight: int) -> Iterator[T]:
    finished: queue.SimpleQueue[Any] = queue.SimpleQueue()
    unread: dict[concurrent.futures.Future[Any], Future[T]] = {}  # by their signals

    def take() -> T:
        with pausing(finished.empty(), lambda: True):
            future = unread.pop(finished.get())
        return future.result()

    with _until_error(unread.values()):
        for args in rows:
            future = submit(args)
            signal = signal_of(future)
            unread[signal] = future
            signal.add_done_callback(finished.put)
            del future, signal, args
            while len(unread) >= in_flight or not finished.empty():
                yield take()
        while unread:
            yield take()
