"""Takes results as they finish."""

import concurrent.futures
import contextlib
import itertools
import math
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any, TypeVar

from . import _native, _proxy
from ._cancelling import cancelled_by_interrupt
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


def signal_of(future: concurrent.futures.Future[Any]) -> concurrent.futures.Future[Any]:
    if not is_interpreter() or not isinstance(future, Future):
        return future
    if future._signal is None:
        signal = _Signal(future._call)
        if not signal.done() and not future._session.subscribe(signal, future._call):
            signal.done()
        future._signal = signal
    return future._signal


@contextlib.contextmanager
def pausing(must_wait: bool, is_over: Callable[[], bool]) -> Iterator[None]:
    """Frees the worker of a task that must wait. At the end the task takes one again, unless the wait has timed out."""
    begun = _proxy.request("begin_wait") if must_wait and is_interpreter() else 0
    try:
        yield
    finally:
        if is_interpreter():
            _proxy.request("end_wait", begun, is_over())


def _future_of(what: Any) -> concurrent.futures.Future[Any] | None:
    if isinstance(what, concurrent.futures.Future):
        return what
    if isinstance(what, Stream):
        return what._pending()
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
    deadline, chosen = math.inf if timeout is None else time.monotonic() + timeout, set[int]()
    signs = [None if each is None else signal_of(each) for each in pending] if is_interpreter() else pending

    def look() -> bool:
        chosen.clear()
        chosen.update(itertools.islice((index for index, each in enumerate(signs) if each is None or each.done()), count))
        return len(chosen) == min(count, len(items)) or time.monotonic() >= deadline

    with pausing(not (has_ended := look()), lambda: len(chosen) == min(count, len(items))), cancelled_by_interrupt(items):
        while not has_ended:
            others = [each for index, each in enumerate(signs) if index not in chosen and each is not None]
            left = None if timeout is None else deadline - time.monotonic()
            concurrent.futures.wait(others, left, "ALL_COMPLETED" if count == len(items) else "FIRST_COMPLETED")
            has_ended = look()
    for index in chosen:
        if isinstance(future := pending[index], Future) and future._is_attached:
            future.done()  # which runs its callbacks
    return [items[index] for index in sorted(chosen)], [each for index, each in enumerate(items) if index not in chosen]


def all_results(futures: list[Future[T]], timeout: float | None = None) -> list[T]:
    """Raises the first failure as soon as it happens, and lets it stand for the others."""
    later: Iterator[Any] = concurrent.futures.as_completed(futures, timeout)
    with cancelled_by_interrupt(futures):
        for done in itertools.chain(filter(Future.done, futures), later):  # which has those that are done already in any order
            if (ended := done._call.result()) is not None and ended[0] != RETURNED:
                break
        else:
            return [each.result() for each in futures]
    for each in futures:
        each._call.dismiss_failure()
    return [done.result()]  # which raises
