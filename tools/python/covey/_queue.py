"""A queue that tasks and actors share."""

import collections
import concurrent.futures
import contextlib
import os
import queue
import sys
from collections.abc import Iterable, Iterator
from typing import Any, Generic, TypeVar

from . import _channel, _proxy, _session
from ._actors import ActorClass, ActorHandle, get_or_create
from ._future import Future
from ._protocol import BLOCKED, IDLE, WORKING
from ._remote import remote
from ._running import Interrupted

T = TypeVar("T")
_GET, _PUT = range(2)
_IDLE_S = 0.25


@contextlib.contextmanager
def _in_state(state: int) -> Iterator[None]:
    """Tells the end of the script what the running job waits for."""
    _proxy.ask_job("set_state", state)
    try:
        yield
    finally:
        _proxy.ask_job("set_state", WORKING)


class _Items:
    """The actor of a queue. A call with a token can be withdrawn until it is settled."""

    def __init__(self, max_size: int) -> None:
        self._max_size = max_size
        self._items: collections.deque[Any] = collections.deque()
        self._lines: tuple[dict[Any, Any], dict[Any, Any]] = {}, {}  # the futures of those who wait to get and to put, by token
        self._unsettled: dict[Any, Any] = {}  # lists of items, by token

    async def put(self, items: list[Any], timeout: float | None, token: bytes | None = None) -> None:
        for item in items:
            await self._wait(_PUT, timeout, token)
            self._items.append(item)
            self._wake()

    async def get(self, count: int, timeout: float | None, token: bytes | None = None) -> list[Any]:
        await self._wait(_GET, timeout, token)
        items = [self._items.popleft() for _ in range(min(count, len(self._items)))]
        if token is not None:
            self._unsettled[token] = items
        self._wake()
        return items

    async def settle(self, token: bytes, is_withdrawn: bool) -> None:
        items = self._unsettled.pop(token, ())
        if is_withdrawn:
            self._items.extendleft(reversed(items))
        for line in self._lines:
            if (woken := line.pop(token, None)) is not None and not woken.done():
                woken.set_result(None)
        self._wake()

    async def size(self) -> int:
        return len(self._items)

    async def waiting(self) -> int:
        return sum(map(len, self._lines))

    def _is_possible(self, side: int) -> bool:
        return bool(self._items) if side == _GET else not 0 < self._max_size <= len(self._items)

    def _wake(self) -> None:
        for side, line in enumerate(self._lines):
            if line and self._is_possible(side) and not (first := next(iter(line.values()))).done():
                first.set_result(None)

    async def _wait(self, side: int, timeout: float | None, token: Any) -> None:
        import asyncio

        line, loop, token = self._lines[side], asyncio.get_running_loop(), token or object()
        deadline = None if timeout is None else loop.time() + timeout
        try:
            while not self._is_possible(side):
                if deadline is not None and loop.time() >= deadline:
                    raise queue.Full if side == _PUT else queue.Empty
                line[token] = loop.create_future()
                woken = line[token]
                await asyncio.wait([woken], timeout=_IDLE_S if deadline is None else deadline - loop.time())
                if deadline is None and not woken.done():
                    with _in_state(IDLE if side == _GET else BLOCKED):
                        await asyncio.wait([woken])
                if token not in line:
                    raise queue.Empty  # it is withdrawn
        finally:
            line.pop(token, None)
            loop.call_soon(self._wake)


def _limit(block: bool, timeout: float | None) -> float | None:
    if timeout is not None and not timeout >= 0:
        raise ValueError("timeout must be a number from 0")
    return timeout if block else 0


def _count(count: int) -> int:
    if not isinstance(count, int) or count < 1:
        raise ValueError(f"count must be an integer from 1, not {count!r}")
    return count


def _bound(future: Future[Any]) -> Future[Any]:
    """A task or method that is stopped must not stay in line."""
    if _session.is_interpreter():
        _proxy.ask_job("adopt", future._call)
    return future


@contextlib.contextmanager
def _taking(blocks_thread: bool) -> Iterator[None]:
    """A call that waits for an item is cancelled along with that wait, at the end of the script."""
    job = _channel.current.get()
    if job is None or job.is_done:
        yield
        return
    is_seen = blocks_thread and (job.actor is None or not job.actor.description.is_concurrent)  # by the worker, as any such wait is
    is_own = blocks_thread or sys.modules["asyncio"].current_task() is job.task
    try:
        with _in_state(BLOCKED) if is_own and not is_seen else contextlib.nullcontext():
            yield
    except concurrent.futures.CancelledError:
        job.is_cancelled = True
        raise Interrupted from None


class Queue(Generic[T]):
    """A queue that can be passed to tasks and actors. Its items are in an actor, and are lost with that one's host.

    It has the methods of `queue.Queue`, except `task_done` and `join`.

    Args:
        maxsize: How many items it holds before `put` waits. 0 means no limit.
        name: Queues of one name are the same, and last until the workers end.

    Examples:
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
        return self.get_many(1, block, timeout)[0]

    async def put_async(self, item: T, timeout: float | None = None) -> None:
        """As `put`, for coroutines. One that is cancelled may have added the item."""
        await self._call(self._actor.put, [item], _limit(True, timeout))

    async def get_async(self, timeout: float | None = None) -> T:
        """As `get`, for coroutines. One that is cancelled, as by `asyncio.wait_for`, takes no item."""
        return (await self.get_many_async(1, timeout))[0]

    def put_many(self, items: Iterable[T]) -> None:
        """Adds items in their order, with one call to the actor. It waits until all have found room."""
        _bound(self._actor.put.remote(list(items), None)).result()

    def get_many(self, count: int, block: bool = True, timeout: float | None = None) -> list[T]:
        """Waits for one item as `get` does, and removes up to `count` of those that are there."""
        with _taking(blocks_thread=True):
            return _bound(self._actor.get.remote(_count(count), _limit(block, timeout))).result()  # type: ignore[no-any-return]

    async def put_many_async(self, items: Iterable[T]) -> None:
        """As `put_many`, for coroutines. One that is cancelled may have added some of the items."""
        await self._call(self._actor.put, list(items), None)

    async def get_many_async(self, count: int, timeout: float | None = None) -> list[T]:
        """As `get_many`, for coroutines. One that is cancelled takes no items."""
        with _taking(blocks_thread=False):
            return await self._call(self._actor.get, _count(count), _limit(True, timeout))  # type: ignore[no-any-return]

    async def _call(self, method: Any, *args: Any) -> Any:
        token, is_withdrawn = os.urandom(16), True
        try:
            result = await _bound(method.remote(*args, token))
            is_withdrawn = False
            return result
        finally:
            self._actor.settle.remote(token, is_withdrawn).add_done_callback(lambda done: done._call.dismiss_failure())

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
