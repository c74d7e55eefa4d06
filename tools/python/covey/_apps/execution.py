"""Runs a user's function so that another thread can interrupt it once."""

import contextlib
import inspect
import itertools
import os
import signal
import threading
from collections.abc import Callable, Coroutine, Mapping
from concurrent.futures import wait
from typing import Any

from .._control import warn
from .._running import Interrupted, cancel_other_tasks, raise_in_thread
from .threads import start_thread
from .work import Work

CANCEL_SIGNAL = signal.SIGRTMIN + 5
_CANCEL_S = 2
_PROCESS, _numbers = os.urandom(8).hex(), itertools.count()


class Loop:
    """The event loop that all coroutines of a replica share. It starts at the first use."""

    def __init__(self) -> None:
        self._mutex = threading.Lock()
        self._loop: Any = None

    def _keep_running(self) -> None:
        while True:
            with contextlib.suppress(SystemExit, KeyboardInterrupt):  # a task has raised it, and whoever awaits that gets it too
                self._loop.run_forever()

    def finish(self, value: Any) -> Any:
        """Returns the result of a coroutine, and any other value as it is."""
        if not inspect.iscoroutine(value):
            return value
        import asyncio

        async def guarded() -> tuple[Any, BaseException | None]:
            try:
                return await value, None
            except BaseException as error:  # noqa: BLE001
                return None, error

        with self._mutex:
            if self._loop is None:
                self._loop = asyncio.new_event_loop()
                start_thread(self._keep_running)
        result, error = asyncio.run_coroutine_threadsafe(guarded(), self._loop).result()
        if error is not None:
            raise error
        return result

    def cancel_tasks(self) -> None:
        if self._loop is not None:
            import asyncio

            wait([asyncio.run_coroutine_threadsafe(cancel_other_tasks("a replica", warn), self._loop)], _CANCEL_S)


def _drain(work: Work, generator: Any) -> list[Any]:
    with contextlib.closing(generator):
        for item in generator:
            work.add_item(item)
    return work.listed


async def _drain_async(work: Work, generator: Any) -> list[Any]:
    import asyncio

    async with contextlib.aclosing(generator):
        async for item in generator:
            work.add_item(item)
            if work.encode_item is not None:
                await asyncio.sleep(0)
            while work.is_full():  # or the next item would block the event loop
                await asyncio.sleep(0.005)
    return work.listed


class Execution:
    """A call or batch on the thread that has made this object."""

    def __init__(self, batch: list[Work], loop: Loop) -> None:
        self.batch, self._loop, self._thread = batch, loop, threading.get_ident()
        self.is_on_main = self._thread == threading.main_thread().ident
        self.id = f"{_PROCESS}{next(_numbers)}"
        self.is_interrupted = self.is_stuck = False
        self._mutex = threading.Lock()  # guards the next two
        self._is_inside = False
        self._task: Any = None

    def interrupt(self, spares_thread: bool = False) -> None:
        """Only the first time has an effect, so that the function can clean up. A thread notices it when it next runs Python."""
        with self._mutex:
            if self.is_interrupted or (spares_thread and self._is_inside and not self.is_on_main):
                return
            self.is_interrupted = True
            if self._task is not None:
                self._task.get_loop().call_soon_threadsafe(self._task.cancel)
            elif self._is_inside and self.is_on_main:
                signal.pthread_kill(self._thread, CANCEL_SIGNAL)
            elif self._is_inside:
                raise_in_thread(self._thread, Interrupted)

    def on_signal(self) -> None:
        if self.is_interrupted and self._is_inside:
            self._is_inside = False
            raise Interrupted

    def call(self, function: Callable[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
        try:
            with self._mutex:
                if self.is_interrupted:
                    raise Interrupted
                self._is_inside = True
            value = function(*args, **kwargs)
        finally:
            with self._mutex:
                self._is_inside = False
        return self._loop.finish(self._awaited(value)) if inspect.iscoroutine(value) else value

    async def _awaited(self, coroutine: Coroutine[Any, Any, Any]) -> Any:
        import asyncio

        with self._mutex:
            if self.is_interrupted:
                coroutine.close()
                raise Interrupted
            self._task = asyncio.current_task()
        try:
            return await coroutine
        finally:
            with self._mutex:
                self._task = None

    def results_of(self, function: Callable[..., Any]) -> list[Any]:
        work = self.batch[0]
        if work.handler.max_size:
            results = self.call(function, ([each.args[0] for each in self.batch],), {})
            if isinstance(results, Mapping) or hasattr(results, "columns"):  # iterating would give its keys or columns
                raise TypeError(f"{work.handler.name} must return a list with a result for each item, not a {type(results).__name__}")
            if len(values := list(results)) != len(self.batch):
                raise RuntimeError(f"{work.handler.name} has returned {len(values)} results for a batch of {len(self.batch)}")
            return values
        value = self.call(function, work.args, work.kwargs)
        if inspect.isgenerator(value):
            value = self.call(_drain, (work, value), {})
        elif inspect.isasyncgen(value):
            value = self.call(_drain_async, (work, value), {})
        return [value]
