"""The caller's side of a remote generator."""

import io
import pickle
from typing import Any, Generic, TypeVar

from . import _native, _pickling
from ._future import END, Future
from ._session import Session

T = TypeVar("T")


class _Step(Future[Any]):
    """Its result is the payload of one item, or has the pickles of several."""

    _load_value = tuple

    def _interrupt(self) -> bool:
        return False  # the stream goes on after Ctrl-C, unless it is closed


class Stream(Generic[T]):
    """The items of a remote generator, for `for` and `async for`. The generator is not retried.

    It runs at most 64 steps ahead. A step is one item, or the small ones that a function yields within a millisecond.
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
        self._arrived, self._size = io.BytesIO(), 0

    def _pending(self) -> Future[Any] | None:
        """Returns None if the next item or the end is here."""
        if self._next is None and not self._has_ended and self._arrived.tell() == self._size:
            self._next = _Step(self._items.next(), self._session)
        return self._next

    def _take(self, end: type[Exception]) -> Any:
        if self._has_ended:
            raise end
        if (step := self._pending()) is not None:
            payload, self._next = step.result(), None
            if payload is END:
                failure = Future[Any](self._items.whole, self._session).exception()
                self._has_ended = True
                raise failure or end
            if payload[1] is not None:
                return _pickling.load(payload)
            self._arrived, self._size = io.BytesIO(payload[0]), len(memoryview(payload[0]))
        try:
            return pickle.load(self._arrived)
        except BaseException:
            self.close()  # the start of the next pickle is unknown
            raise

    def __iter__(self) -> "Stream[T]":
        return self

    def __next__(self) -> T:
        return self._take(StopIteration)  # type: ignore[no-any-return]

    def __aiter__(self) -> "Stream[T]":
        return self

    async def __anext__(self) -> T:
        import asyncio

        if (step := self._pending()) is not None:
            await asyncio.shield(step)
        return self._take(StopAsyncIteration)  # type: ignore[no-any-return]

    def close(self) -> None:
        """Ends the generator, whose `finally` blocks then run."""
        self._has_ended, self._next = True, None
        self._items.close()

    def _interrupt(self) -> None:
        self._items.whole.interrupt()
        self.close()

    def __del__(self) -> None:
        self._items.close()

    def __reduce__(self) -> tuple[Any, ...]:
        raise TypeError("a covey.Stream cannot be sent to another process; send its items")
