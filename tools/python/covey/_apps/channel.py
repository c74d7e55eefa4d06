"""Passes the items of a generator from one thread to another."""

import collections
import threading
from collections.abc import Callable
from typing import Any

from .._running import Interrupted

_MAX_ITEMS = 64
_MAX_BYTES = 4 << 20


class Channel:
    """A bounded queue that either side can close. `on_change` is called after each item and at the end."""

    def __init__(self, on_change: Callable[[], None] = lambda: None) -> None:
        self._items: collections.deque[Any] = collections.deque()
        self._changed = threading.Condition()
        self._on_change = on_change
        self._size = 0
        self.is_closed = self.has_had_items = False

    def is_full(self) -> bool:
        return not self.is_closed and (len(self._items) >= _MAX_ITEMS or self._size >= _MAX_BYTES)

    def put(self, item: Any, size: int) -> None:
        """Waits while it is full. Raises Interrupted once it is closed."""
        with self._changed:
            while self.is_full():
                self._changed.wait(1)
            if self.is_closed:
                raise Interrupted
            self._items.append(item)
            self._size += size
            self.has_had_items = True
            self._changed.notify_all()
        self._on_change()

    async def wait_for_room(self) -> None:
        """After it, the only writer's `put` does not block."""
        import asyncio

        await asyncio.sleep(0)
        while self.is_full():
            await asyncio.sleep(0.005)

    def take(self, timeout: float | None) -> list[Any] | None:
        """Returns all that it has, which is nothing after the timeout, and None at the end."""
        with self._changed:
            if not self._items and not self.is_closed:
                self._changed.wait(timeout)
            if not self._items and self.is_closed:
                return None
            items, self._size = list(self._items), 0
            self._items.clear()
            self._changed.notify_all()
        return items

    def close(self) -> None:
        with self._changed:
            self.is_closed = True
            self._changed.notify_all()
        self._on_change()
