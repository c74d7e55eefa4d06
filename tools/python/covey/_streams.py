"""The caller's side of a remote generator."""

from typing import Any, Generic, TypeVar

from . import _native
from ._future import END, Future
from ._session import Session

T = TypeVar("T")


class _Item(Future[Any]):
    def _interrupt(self) -> bool:
        return False  # the stream goes on after Ctrl-C, unless it is closed


class Stream(Generic[T]):
    """The items of a remote generator, for `for` and `async for`. The generator runs at most 64 items ahead, and is not retried.

    Closing or dropping the stream closes the generator. Use it from one thread at a time.

    Examples:
        >>> @covey.remote
        ... def squares(count):
        ...     yield from (each * each for each in range(count))
        >>> list(squares.remote(3))
        [0, 1, 4]
    """

    def __init__(self, items: _native.Items, session: Session) -> None:
        self._items = items
        self._session = session
        self._next: Future[Any] | None = None  # stays after an interrupted wait, so that no item is lost
        self._has_ended = False

    def _pending(self) -> Future[Any]:
        if self._next is None:
            self._next = _Item(self._items.next(), self._session)
        return self._next

    def _take(self, end: type[Exception]) -> T:
        item = self._pending().result()
        self._next = None
        if item is not END:
            return item  # type: ignore[no-any-return]
        whole: Future[Any] = Future(self._items.whole, self._session)
        failure = whole.exception()
        self._has_ended = True
        raise failure or end

    def __iter__(self) -> "Stream[T]":
        return self

    def __next__(self) -> T:
        if self._has_ended:
            raise StopIteration
        return self._take(StopIteration)

    def __aiter__(self) -> "Stream[T]":
        return self

    async def __anext__(self) -> T:
        import asyncio

        if self._has_ended:
            raise StopAsyncIteration
        await asyncio.shield(self._pending())
        return self._take(StopAsyncIteration)

    def close(self) -> None:
        """Ends the generator, whose `finally` blocks then run."""
        self._has_ended = True
        self._items.close()

    def _interrupt(self) -> None:
        self._items.whole.interrupt()
        self.close()

    def __del__(self) -> None:
        self._items.close()

    def __reduce__(self) -> tuple[Any, ...]:
        raise TypeError("a covey.Stream cannot be sent to another process; send its items")
