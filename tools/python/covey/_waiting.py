"""Takes results as they finish."""

import concurrent.futures
import contextlib
import itertools
import queue
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any, TypeVar

from . import _native, _proxy
from ._cancelling import cancel
from ._future import Future
from ._objects import Ref
from ._pickling import is_input
from ._protocol import RETURNED
from ._session import is_interpreter
from ._streams import Stream

T = TypeVar("T")
Waitable = TypeVar("Waitable", bound="concurrent.futures.Future[Any] | Ref[Any] | Stream[Any]")


class _Signal(concurrent.futures.Future[None]):
    """Stands for a future in the waits of this module, when a task makes them.

    A task that has subscribed to a future itself has no worker until that is done, because its wait cannot be seen. These waits can.
    """

    def __init__(self, call: _native.Call) -> None:
        super().__init__()
        self._call = call

    def done(self) -> bool:
        if not super().done() and _proxy.request("watch", self._call):
            with contextlib.suppress(concurrent.futures.InvalidStateError):  # another thread was faster
                self.set_result(None)
        return super().done()


def _signal_of(future: concurrent.futures.Future[Any]) -> concurrent.futures.Future[Any]:
    if not is_interpreter() or not isinstance(future, Future):
        return future
    if future._signal is None:
        signal = _Signal(future._call)
        if not signal.done() and not future._session.subscribe(signal, future._call):
            signal.done()
        future._signal = signal
    return future._signal


class _Pause:
    """Frees the worker of a task from `begin` on. At the end the task takes one again, unless the wait has timed out."""

    def __init__(self) -> None:
        self.is_over = False
        self._begun = 0

    def begin(self) -> None:
        if is_interpreter() and not self._begun:
            self._begun = _proxy.request("begin_wait")

    def __enter__(self) -> "_Pause":  # noqa: PYI034
        return self

    def __exit__(self, *failure: object) -> None:
        if is_interpreter():
            _proxy.request("end_wait", self._begun, self.is_over)


def _future_of(what: Any) -> concurrent.futures.Future[Any] | None:
    if isinstance(what, concurrent.futures.Future):
        return what
    if isinstance(what, Stream):
        return None if what._has_ended else what._pending()
    if isinstance(what, Ref) or is_input(what):
        return None
    raise TypeError(f"covey.wait takes futures, not {type(what).__name__}")


def wait(futures: Iterable[Waitable], count: int = 1, timeout: float | None = None) -> tuple[list[Waitable], list[Waitable]]:
    """Waits until some calls have finished, with a result or a failure. It fetches no large result. Ctrl-C stops the calls.

    Args:
        futures: Their futures. A `Ref` counts as finished, and a `Stream` when its next item or its end has come.
        count: How many to wait for.
        timeout: The seconds after which it returns with fewer.

    Returns:
        At most `count` that have finished, and all others, both in the given order.

    Examples:
        >>> sleep = covey.remote(time.sleep)
        >>> slow, quick = sleep.remote(600), sleep.remote(0)
        >>> covey.wait([slow, quick]) == ([quick], [slow]), covey.cancel(slow)
        (True, True)
    """
    if isinstance(futures, (concurrent.futures.Future, Ref, Stream)):
        raise TypeError("covey.wait takes a list of futures")
    items = list(futures)
    pending = list(map(_future_of, items))
    if not (0 < count <= len(items) or (count == 1 and not items)):
        raise ValueError(f"count must be from 1 to the number of futures, {len(items)}, not {count!r}")
    deadline = None if timeout is None else time.monotonic() + timeout
    signs = [None if each is None else _signal_of(each) for each in pending] if is_interpreter() else pending
    with _Pause() as pause:
        while True:
            chosen = set(itertools.islice((index for index, each in enumerate(signs) if each is None or each.done()), count))
            left = None if deadline is None else deadline - time.monotonic()
            pause.is_over = len(chosen) == min(count, len(items))
            if pause.is_over or (left is not None and left <= 0):
                break
            others = [each for index, each in enumerate(signs) if index not in chosen and each is not None]
            try:
                pause.begin()
                concurrent.futures.wait(others, left, "ALL_COMPLETED" if count == len(items) else "FIRST_COMPLETED")
            except KeyboardInterrupt:
                cancel(each for each in items if isinstance(each, Future))
                raise
    for index in chosen:
        if isinstance(future := pending[index], Future) and future._is_attached:
            future.done()  # which runs its callbacks
    return [items[index] for index in sorted(chosen)], [each for index, each in enumerate(items) if index not in chosen]


def all_results(futures: list[Future[T]], timeout: float | None = None) -> list[T]:
    """Raises the first failure as soon as it happens, and lets it stand for the others."""
    deadline = None if timeout is None else time.monotonic() + timeout
    finished: queue.SimpleQueue[Any] = queue.SimpleQueue()
    for each in futures:
        each.add_done_callback(finished.put)
    try:
        for _ in futures:
            done = finished.get(timeout=None if deadline is None else max(deadline - time.monotonic(), 0))
            if (ended := done._call.result()) is not None and ended[0] != RETURNED:
                break
        else:
            return [each.result() for each in futures]
    except queue.Empty:
        raise concurrent.futures.TimeoutError from None
    except KeyboardInterrupt:
        cancel(futures)
        raise
    for each in futures:
        each._call.dismiss_failure()
    return [done.result()]  # which raises


def as_completed(submit: Callable[[tuple[Any, ...]], Future[T]], iterables: tuple[Iterable[Any], ...], in_flight: int) -> Iterator[T]:
    """Checks its arguments at once, and submits when it is read."""
    if not iterables:
        raise TypeError("map_as_completed needs at least one iterable")
    if isinstance(in_flight, bool) or not isinstance(in_flight, int) or in_flight < 1:
        raise ValueError(f"in_flight must be an integer from 1, not {in_flight!r}")
    return _results(submit, zip(*iterables), in_flight)


def _results(submit: Callable[[tuple[Any, ...]], Future[T]], rows: Iterator[tuple[Any, ...]], in_flight: int) -> Iterator[T]:
    finished: queue.SimpleQueue[Any] = queue.SimpleQueue()
    unread: dict[concurrent.futures.Future[Any], Future[T]] = {}  # by their signals

    def take() -> T:
        if not is_interpreter():
            return unread.pop(finished.get()).result()
        with _Pause() as pause:
            if finished.empty():
                pause.begin()
            future = unread.pop(finished.get())
            pause.is_over = True
        return future.result()

    try:
        for args in rows:
            future = submit(args)
            signal = _signal_of(future)
            unread[signal] = future
            signal.add_done_callback(finished.put)
            del future, signal, args
            while len(unread) >= in_flight or not finished.empty():
                yield take()
        while unread:
            yield take()
    except KeyboardInterrupt:
        cancel(unread.values())
        raise
    finally:
        for each in unread.values():
            each.cancel()
