"""`covey.cancel`."""

import concurrent.futures
import contextlib
from collections.abc import Iterable, Iterator
from typing import Any

from ._future import Future
from ._streams import Stream


def cancel(what: "Future[Any] | Stream[Any] | Iterable[Future[Any] | Stream[Any]]") -> bool:
    """Cancels calls, and stops those that are running.

    The process of a task is killed, with the programs and tasks that it has started. A method gets an exception where it is, as with
    Ctrl-C, or at its next `await`, and its actor lives on. The futures then raise `concurrent.futures.CancelledError`.

    Args:
        what: A future of covey, or several. A stream is closed, and the item that it is computing is stopped.

    Returns:
        Whether all are cancelled. A call that has finished keeps its result.

    Examples:
        >>> future = covey.remote(time.sleep).remote(600)
        >>> covey.cancel(future), future.cancelled()
        (True, True)
    """
    given = [what] if isinstance(what, (concurrent.futures.Future, Stream)) else list(what)
    futures = [each for each in given if not isinstance(each, Stream)]
    for each in given:
        if isinstance(each, Stream):
            each._interrupt()
        elif not isinstance(each, Future) and not (isinstance(each, concurrent.futures.Future) and each.done()):
            raise TypeError(f"covey.cancel takes futures of covey, not {type(each).__name__}")
    running = [each for each in reversed(futures) if not each.cancel()]  # queued ones first, or they would take the free workers
    stopped = [isinstance(each, Future) and each._interrupt() for each in running]
    return all(stopped)


@contextlib.contextmanager
def cancelled_by_interrupt(awaited: Iterable[object]) -> Iterator[None]:
    """Ctrl-C stops the futures that are then among these."""
    try:
        yield
    except KeyboardInterrupt:
        cancel(each for each in awaited if isinstance(each, Future))
        raise
