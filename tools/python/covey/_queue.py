"""A queue that tasks and actors share."""

import functools
import queue
from typing import Any, Generic, TypeVar

from . import _proxy, _session
from ._actors import ActorClass, ActorHandle, get_or_create
from ._future import Future
from ._remote import remote

T = TypeVar("T")


class _Items:
    """The actor of a queue. A call that is cancelled while it waits changes nothing."""

    def __init__(self, max_size: int) -> None:
        import asyncio

        self._items: asyncio.Queue[Any] = asyncio.Queue(max_size)
        self._waiting = 0

    async def put(self, item: Any, timeout: float | None) -> None:
        await self._when_possible(
            functools.partial(self._items.put_nowait, item), functools.partial(self._items.put, item), timeout, queue.Full
        )

    async def get(self, timeout: float | None) -> Any:
        return await self._when_possible(self._items.get_nowait, self._items.get, timeout, queue.Empty)

    async def size(self) -> int:
        return self._items.qsize()

    async def waiting(self) -> int:
        return self._waiting

    async def _when_possible(self, now: Any, later: Any, timeout: float | None, failure: type[Exception]) -> Any:
        import asyncio

        self._waiting += 1
        try:
            return await later() if timeout is None else await asyncio.wait_for(later(), timeout) if timeout else now()
        except (asyncio.TimeoutError, asyncio.QueueEmpty, asyncio.QueueFull):
            raise failure from None
        finally:
            self._waiting -= 1


def _limit(block: bool, timeout: float | None) -> float | None:
    if timeout is not None and not timeout >= 0:
        raise ValueError("timeout must be a number from 0")
    return timeout if block else 0


def _bound(future: Future[Any]) -> Future[Any]:
    """A task or method that is stopped must not stay in line."""
    if _session.is_interpreter():
        _proxy.request("adopt", future._call)
    return future


async def _awaited(future: Future[Any]) -> Any:
    try:
        return await _bound(future)
    except BaseException:
        future._interrupt()
        raise


class Queue(Generic[T]):
    """A `queue.Queue` that can be passed to tasks and actors. Its items are in an actor, and are lost with that one's host.

    Args:
        maxsize: How many items it holds before `put` waits. 0 means no limit.
        name: Queues of one name are the same, and last until the workers end.

    Example:
        >>> jobs = covey.Queue(10)
        >>> covey.remote(jobs.put).remote("first").result()
        >>> jobs.get(), jobs.empty()
        ('first', True)
    """

    def __init__(self, maxsize: int = 0, *, name: str | None = None) -> None:
        self.maxsize = maxsize
        kind: ActorClass[_Items] = remote(_Items).options(name=name and f"queue {name}")
        self._actor: ActorHandle[_Items] = get_or_create(kind, maxsize) if name else kind.remote(maxsize)

    def put(self, item: T, block: bool = True, timeout: float | None = None) -> None:
        """Adds an item. It raises `queue.Full` if there is no room at once without `block`, or within `timeout` seconds."""
        _bound(self._actor.put.remote([item], _limit(block, timeout))).result()  # in a list, a Ref stays one

    def get(self, block: bool = True, timeout: float | None = None) -> T:
        """Removes the oldest item. It raises `queue.Empty` if there is none at once without `block`, or within `timeout` seconds."""
        return _bound(self._actor.get.remote(_limit(block, timeout))).result()[0]  # type: ignore[no-any-return]

    async def put_async(self, item: T, timeout: float | None = None) -> None:
        """As `put`, for coroutines."""
        await _awaited(self._actor.put.remote([item], _limit(True, timeout)))

    async def get_async(self, timeout: float | None = None) -> T:
        """As `get`, for coroutines. Use its `timeout`: one that is cancelled may have removed an item."""
        return (await _awaited(self._actor.get.remote(_limit(True, timeout))))[0]  # type: ignore[no-any-return]

    def put_nowait(self, item: T) -> None:
        """As `put` without `block`."""
        self.put(item, block=False)

    def get_nowait(self) -> T:
        """As `get` without `block`."""
        return self.get(block=False)

    def qsize(self) -> int:
        """Returns the number of items."""
        return self._actor.size.remote().result()  # type: ignore[no-any-return]

    def empty(self) -> bool:
        """Returns whether it has no items."""
        return self.qsize() == 0

    def full(self) -> bool:
        """Returns whether `put` would wait."""
        return 0 < self.maxsize <= self.qsize()
