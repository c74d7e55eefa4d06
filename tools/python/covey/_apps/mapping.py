"""Runs one call for each input of a map, and streams the items of a generator, both in bounded memory."""

import collections
import contextlib
import queue
import reprlib
import sys
import threading
from collections.abc import AsyncGenerator, AsyncIterable, Callable, Generator, Iterable, Sized
from typing import Any, NamedTuple

from .._bar import REDRAW_S, Bar
from .._exceptions import RemoteTraceback
from .routes import Stopper

# Of the results that wait for an earlier one.
_MAX_HELD = 10_000
_MAX_HELD_BYTES = 64 << 20
_MAX_UNREAD = 4  # items of an async stream
_END = object()
_short = reprlib.Repr()
_short.maxstring = _short.maxother = 200


class Ended(NamedTuple):
    """`is_fatal`: the failure is not that of this input, so the others would meet it too."""

    value: Any
    error: BaseException | None = None
    size: int = 0
    is_fatal: bool = False


Call = Callable[[Stopper], Ended]


def _name_input(error: BaseException, function: str, index: int, args: tuple[Any, ...]) -> None:
    note = f"in the map of {function}, at input {index}"
    with contextlib.suppress(Exception):
        note += f": {', '.join(map(_short.repr, args))}"
    vars(error).update(map_index=index, __notes__=[*getattr(error, "__notes__", ()), note])
    if sys.version_info < (3, 11):  # it prints no notes
        error.__cause__ = RemoteTraceback(f"{error.__cause__ or ''}\n{note}")


class Mapper:
    """One map, of which `width` calls are in flight. Only its consumer's thread reads the inputs."""

    def __init__(
        self, name: str, prepare: Callable[[tuple[Any, ...]], Call], width: int, ordered: bool, returns_exceptions: bool, progress: bool
    ) -> None:
        self._name, self._prepare, self._width = name, prepare, width
        self._ordered, self._returns_exceptions, self._progress = ordered, returns_exceptions, progress
        self._inputs: queue.SimpleQueue[tuple[Call, int, tuple[Any, ...]] | None] = queue.SimpleQueue()
        self._arrived: collections.deque[tuple[int, Ended]] = collections.deque()
        self._held: dict[int, Ended] = {}
        self._held_bytes = self._submitted = self._ended = self._failed = self._given = self._threads = 0
        self._stopper = Stopper()
        self._wake: Callable[[], None] = lambda: None
        self._bar: Bar | None = None
        self.is_exhausted = False  # `run` has yielded its last result

    def _keep_calling(self) -> None:
        while (item := self._inputs.get()) is not None and not self._stopper.stopped.is_set():
            call, index, args = item
            try:
                ended = call(self._stopper)
            except BaseException as error:  # noqa: BLE001
                ended = Ended(None, error, is_fatal=True)
            if ended.error is not None:
                _name_input(ended.error, self._name, index, args)
            self._arrived.append((index, ended))
            self._wake()

    def _has_room(self) -> bool:
        if self._failed and not self._returns_exceptions:
            return False
        return self._submitted - self._ended < self._width and len(self._held) < _MAX_HELD and self._held_bytes < _MAX_HELD_BYTES

    def _submit(self, args: tuple[Any, ...]) -> None:
        self._inputs.put((self._prepare(args), self._submitted, args))  # it copies them, as the iterable may reuse an object
        self._submitted += 1
        if self._threads < self._submitted - self._ended:
            self._threads += 1
            threading.Thread(target=self._keep_calling, daemon=True).start()

    def _next(self) -> tuple[int, Ended] | None:
        while self._arrived:
            index, ended = self._arrived.popleft()
            self._held[index] = ended
            self._held_bytes += ended.size
            self._ended += 1
            self._failed += ended.error is not None
        if self._bar is not None and self._bar.is_due():
            self._bar.draw(self._ended, failed=self._failed)
        index = self._given if self._ordered else next(iter(self._held), -1)
        if index not in self._held:
            return None
        self._given += 1
        self._held_bytes -= self._held[index].size
        return index, self._held.pop(index)

    def value_of(self, ended: Ended) -> Any:
        if ended.error is not None and (ended.is_fatal or not self._returns_exceptions):
            raise ended.error
        return ended.value if ended.error is None else ended.error

    @contextlib.contextmanager
    def _running(self, iterables: tuple[object, ...], wake: Callable[[], None]) -> Generator[None, None, None]:
        self._wake = wake
        if self._progress:
            self._bar = Bar(self._name, next((len(each) for each in iterables if isinstance(each, Sized)), None))
        try:
            yield
        finally:
            self._stopper.stop()
            for _ in range(self._threads):
                self._inputs.put(None)
            if self._bar is not None:
                self._bar.draw(self._ended, is_last=True, failed=self._failed)

    def run(self, iterables: tuple[Iterable[Any], ...]) -> Generator[tuple[int, Ended], None, None]:
        changed, inputs, has_inputs = threading.Event(), zip(*iterables, strict=True), True
        with self._running(iterables, changed.set):
            while has_inputs or self._given < self._submitted:
                changed.clear()
                found = self._next()
                if has_inputs and self._has_room():
                    if has_inputs := (args := next(inputs, None)) is not None:
                        self._submit(args or ())
                elif found is None:
                    changed.wait(REDRAW_S)
                if found is not None:
                    self.is_exhausted = not has_inputs and self._given == self._submitted
                    yield found

    async def run_async(self, iterables: tuple[Iterable[Any] | AsyncIterable[Any], ...]) -> AsyncGenerator[Ended, None]:
        import asyncio

        changed = asyncio.Event()
        sources = [aiter(each) if isinstance(each, AsyncIterable) else iter(each) for each in iterables]
        reading: asyncio.Task[tuple[Any, ...] | None] | None = None
        has_inputs = True
        try:
            with self._running(iterables, _on_loop(changed.set)):
                while has_inputs or self._given < self._submitted:
                    changed.clear()
                    if reading is not None and reading.done():
                        args, reading = reading.result(), None
                        if has_inputs := args is not None:
                            self._submit(args or ())
                        continue
                    found = self._next()
                    if has_inputs and reading is None and self._has_room():
                        reading = asyncio.create_task(_next_of_each(sources))
                        reading.add_done_callback(lambda _: changed.set())
                    if found is None:
                        await changed.wait()
                    else:
                        yield found[1]
        finally:
            if reading is not None:
                reading.cancel()


async def _next_of_each(sources: list[Any]) -> tuple[Any, ...] | None:
    args = [await anext(each, _END) if hasattr(each, "__anext__") else next(each, _END) for each in sources]
    if 0 < (ended := sum(each is _END for each in args)) < len(args):
        raise ValueError("the iterables of a map must have the same length")
    return None if ended else tuple(args)


def _on_loop(function: Callable[..., object]) -> Callable[..., None]:
    """Returns a function with which any thread has the running loop call this one."""
    import asyncio

    loop = asyncio.get_running_loop()

    def schedule(*args: Any) -> None:
        with contextlib.suppress(RuntimeError):  # the loop has closed
            loop.call_soon_threadsafe(function, *args)

    return schedule


async def stream_async(source: Callable[[Callable[[Any], None], Stopper], object]) -> AsyncGenerator[Any, None]:
    """Runs `source` on a thread, and yields what that passes to its first argument, which raises an Error once nobody reads."""
    import asyncio

    arrived, room, stopper = asyncio.Queue[Ended](), threading.Semaphore(_MAX_UNREAD), Stopper()
    deliver = _on_loop(arrived.put_nowait)

    def put(value: Any) -> None:
        room.acquire()
        stopper.check()
        deliver(Ended(value))

    def fill() -> None:
        try:
            source(put, stopper)
            deliver(Ended(_END))
        except BaseException as error:  # noqa: BLE001
            deliver(Ended(_END, error))

    threading.Thread(target=fill, daemon=True).start()
    try:
        while (item := await arrived.get()).value is not _END:
            room.release()
            yield item.value
    finally:
        stopper.stop()
        room.release()
    if item.error is not None:
        raise item.error
