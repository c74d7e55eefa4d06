"""Takes results as they finish."""

import concurrent.futures
import itertools
import queue
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any, TypeVar

from ._cancelling import cancel
from ._future import Future
from ._objects import Ref
from ._pickling import is_input
from ._protocol import RETURNED
from ._streams import Stream

T = TypeVar("T")
Waitable = TypeVar("Waitable", bound="concurrent.futures.Future[Any] | Ref[Any] | Stream[Any]")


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
    signs = list(map(_future_of, items))
    if not (0 < count <= len(items) or (count == 1 and not items)):
        raise ValueError(f"count must be from 1 to the number of futures, {len(items)}, not {count!r}")
    deadline = None if timeout is None else time.monotonic() + timeout
    while True:
        chosen = set(itertools.islice((index for index, each in enumerate(signs) if each is None or each.done()), count))
        left = None if deadline is None else deadline - time.monotonic()
        if len(chosen) == min(count, len(items)) or (left is not None and left <= 0):
            return [items[index] for index in sorted(chosen)], [each for index, each in enumerate(items) if index not in chosen]
        others = [each for index, each in enumerate(signs) if index not in chosen and each is not None]
        try:
            concurrent.futures.wait(others, left, "ALL_COMPLETED" if count == len(items) else "FIRST_COMPLETED")
        except KeyboardInterrupt:
            cancel(each for each in items if isinstance(each, Future))
            raise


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
    unread: dict[Future[T], None] = {}

    def take() -> T:
        future: Future[T] = finished.get()
        del unread[future]
        return future.result()

    try:
        for args in rows:
            future = submit(args)
            unread[future] = None
            future.add_done_callback(finished.put)
            del future, args
            while len(unread) >= in_flight or not finished.empty():
                yield take()
        while unread:
            yield take()
    except KeyboardInterrupt:
        cancel(unread)
        raise
    finally:
        for each in unread:
            each.cancel()
