"""Shares calls among actors that the program has made itself."""

import collections
import concurrent.futures
import time
import weakref
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from . import _channel, _native
from ._actors import ActorHandle
from ._waiting import wait

Submit = Callable[[Any, Any], concurrent.futures.Future[Any]]
_MAX_QUEUED = 1 << 22


def _report_dropped(queued: collections.deque[tuple[Submit, Any]]) -> None:
    if queued and not _native.is_forked():
        _channel.warn(f"an ActorPool ends while calls are queued, and drops them: {len(queued)}; take their results with get_next")


class ActorPool:
    """Gives each call to a free one of some actors. Unlike a `Pool`, it replaces no actor and repeats no call.

    Queued calls start while the program submits or takes results. A warning counts those that are left when the pool is dropped or the
    program ends. Use it from one thread at a time.

    Args:
        actors: Their handles.

    Examples:
        >>> pool = covey.ActorPool([covey.remote(str).remote("{}!") for _ in range(2)])
        >>> pool.submit(lambda actor, value: actor.format.remote(value), 1)
        >>> pool.get_next(), list(pool.map(lambda actor, value: actor.format.remote(value), [2, 3]))
        ('1!', ['2!', '3!'])
    """

    def __init__(self, actors: Iterable[ActorHandle[Any]]) -> None:
        self._idle = collections.deque(actors)
        self._queued: collections.deque[tuple[Submit, Any]] = collections.deque()
        self._running: dict[concurrent.futures.Future[Any], ActorHandle[Any]] = {}
        self._unread: collections.OrderedDict[concurrent.futures.Future[Any], None] = collections.OrderedDict()
        weakref.finalize(self, _report_dropped, self._queued)

    def submit(self, function: Submit, value: Any) -> None:
        """Calls `function(actor, value)` once an actor is free. The function returns the future of a method."""
        if len(self._queued) >= _MAX_QUEUED:
            raise RuntimeError(f"the pool has {_MAX_QUEUED} queued calls; take some results first")
        self._queued.append((function, value))
        self._dispatch()

    def has_next(self) -> bool:
        """Returns whether there are calls whose results have not been taken."""
        return bool(self._unread or self._queued)

    def get_next(self, timeout: float | None = None) -> Any:
        """Returns the result of the oldest call, or raises its exception.

        Raises:
            TimeoutError: `timeout` seconds have passed. The call stays in the pool.
            StopIteration: There is no call.
        """
        return self._take(timeout, is_ordered=True)

    def get_next_unordered(self, timeout: float | None = None) -> Any:
        """As `get_next`, for any call that has finished."""
        return self._take(timeout, is_ordered=False)

    def map(self, function: Submit, values: Iterable[Any]) -> Iterator[Any]:
        """Submits all values, and returns an iterator of their results in order. All earlier results must have been taken."""
        return self._map(function, values, is_ordered=True)

    def map_unordered(self, function: Submit, values: Iterable[Any]) -> Iterator[Any]:
        """As `map`, with the results as they finish."""
        return self._map(function, values, is_ordered=False)

    def has_free(self) -> bool:
        """Returns whether an actor has no call."""
        self._dispatch()
        return bool(self._idle)

    def pop_idle(self) -> ActorHandle[Any] | None:
        """Removes and returns an actor that has no call, if there is one."""
        return self._idle.pop() if self.has_free() else None

    def push(self, actor: ActorHandle[Any]) -> None:
        """Adds an actor."""
        self._idle.append(actor)
        self._dispatch()

    def _dispatch(self) -> None:
        for future in [each for each in self._running if each.done()]:
            self._idle.append(self._running.pop(future))
        while self._idle and self._queued:
            function, value = self._queued.popleft()
            future = function(self._idle[0], value)
            if not isinstance(future, concurrent.futures.Future):
                raise TypeError(f"the function must return a future, as actor.method.remote(value) does, not {type(future).__name__}")
            self._running[future], self._unread[future] = self._idle.popleft(), None

    def _take(self, timeout: float | None, is_ordered: bool) -> Any:
        if not self.has_next():
            raise StopIteration("the pool has no further results")
        deadline = None if timeout is None else time.monotonic() + timeout
        while True:
            self._dispatch()
            if not self._unread:
                raise RuntimeError("the pool has no actor for its calls; push one")
            for future in self._unread:
                if future not in self._running:
                    del self._unread[future]
                    return future.result()
                if is_ordered:
                    break
            if not wait(self._running, timeout=None if deadline is None else deadline - time.monotonic())[0]:
                raise TimeoutError(f"the pool has no result after {timeout} s")

    def _map(self, function: Submit, values: Iterable[Any], is_ordered: bool) -> Iterator[Any]:
        if self.has_next():
            raise RuntimeError("the pool has results of earlier calls, which a map would mix with its own; take them with get_next")
        for value in values:
            self.submit(function, value)
        return (self._take(None, is_ordered) for _ in range(len(self._unread) + len(self._queued)))
