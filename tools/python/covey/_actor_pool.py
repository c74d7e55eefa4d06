"""Shares calls among actors that the program has made itself."""

import collections
import concurrent.futures
import io
import pickle
import time
import types
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from . import _mapped, _proxy, _session
from ._actors import ActorHandle
from ._protocol import ATOMS
from ._waiting import wait

Submit = Callable[[Any, Any], concurrent.futures.Future[Any]]
_MAX_QUEUED = 1 << 22
_MIN_SHARED_BYTES = 64 << 10


class _Snapshot:
    """A value as it was at `submit`. Code, handles, futures and mapped files stay themselves."""

    def __init__(self, value: Any, earlier: "_Snapshot | None" = None) -> None:
        """It shares the large pieces that `earlier` has too, so that queued calls hold one copy of a common argument."""
        self._value, self._kept, buffers, file = value, list[Any](), list[pickle.PickleBuffer](), io.BytesIO()
        try:
            _proxy.Pickler(file, self._keep, buffer_callback=buffers.append).dump(value)
            pieces = [file.getvalue(), *(bytes(each.raw()) for each in buffers)]
        except Exception:  # noqa: BLE001  # the function may pass on only a part of it
            pieces = []
        known = {each: each for each in earlier.pieces if len(each) >= _MIN_SHARED_BYTES} if earlier else {}
        self.pieces: list[bytes] = [known.get(each, each) for each in pieces]

    def _keep(self, value: Any) -> int | None:
        kind = type(value)
        is_shared = issubclass(kind, (type, types.FunctionType, concurrent.futures.Future)) or kind.__module__.startswith("covey.")
        if not is_shared and kind is not object and not (kind in (str, bytes) and len(value) > 256) and not _mapped.file_of(value):
            return None
        self._kept.append(value)
        return len(self._kept) - 1

    def value(self) -> Any:
        """Returns the value itself unless it has changed."""
        now = _Snapshot(self._value)
        if not self.pieces or (now.pieces == self.pieces and list(map(id, now._kept)) == list(map(id, self._kept))):
            return self._value
        return _proxy.Unpickler(io.BytesIO(self.pieces[0]), self._kept.__getitem__, buffers=map(bytearray, self.pieces[1:])).load()


class ActorPool:
    """Gives each call to a free one of some actors. Unlike a `Pool`, it replaces no actor and repeats no call.

    Queued calls start while the program submits or takes results. The end of the script runs those that are left. Use it from one thread at a time.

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
        self._session: _session.Session | None = None  # which keeps this pool while it has queued calls

    def submit(self, function: Submit, value: Any) -> None:
        """Calls `function(actor, value)` once an actor is free. It gets the value as it is now, and returns the future of a method."""
        if len(self._queued) >= _MAX_QUEUED:
            raise RuntimeError(f"the pool has {_MAX_QUEUED} queued calls; take some results first")
        if self.has_free():
            return self._start(function, value)
        earlier = self._queued[-1][1] if self._queued and type(self._queued[-1][1]) is _Snapshot else None
        self._queued.append((function, value if type(value) in ATOMS else _Snapshot(value, earlier)))
        self._session = self._session or _session.kept()
        self._session.queued.add(self)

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
            self._start(function, value.value() if type(value) is _Snapshot else value)
        if self._session is not None and not self._queued:
            self._session.queued.discard(self)

    def _start(self, function: Submit, value: Any) -> None:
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
