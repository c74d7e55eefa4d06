"""Runs a replica's calls: in order of arrival, in batches where a method takes them, and at most `concurrency` at a time."""

import collections
import dataclasses
import inspect
import os
import signal
import sys
import threading
import time
from collections.abc import Callable, Coroutine
from concurrent.futures import Future, wait
from typing import Any

from .. import _devices
from .._running import Interrupted, cancel_other_tasks
from .._signals import reset_in_forked_children
from .values import Parameters

_CANCEL_SIGNAL = signal.SIGRTMIN + 5
_ANSWER_S = 5  # for the last outcomes to reach their callers
_CANCEL_S = 2


def warn(text: str) -> None:
    print(f"covey: warning: {text}", file=sys.stderr, flush=True)


def report_replacement(cuda_error: str) -> None:
    warn(f"this replica is replaced, because it cannot use CUDA after {cuda_error}")


@dataclasses.dataclass(eq=False)
class Handler:
    """A function, or a method of the replica's instance. A `max_size` of 0 means that it takes no batches."""

    name: str
    function: Callable[..., Any]
    max_size: int = 0
    max_wait: float = 0

    def __post_init__(self) -> None:
        self.parameters = Parameters(self.function, self.max_size > 0)


@dataclasses.dataclass(eq=False)
class Work:
    """One call. `encode` turns its result or exception into `outcome`, before the next call can change what that refers to."""

    handler: Handler
    args: tuple[Any, ...]
    kwargs: dict[str, Any]
    encode: Callable[[Any, BaseException | None], dict[str, Any]]
    outcome: dict[str, Any] | None = None  # stays None if it is interrupted
    is_started: bool = False
    is_cancelled: bool = False
    is_refused: bool = False  # it has not started, and another replica must run it
    awaited: "Future[Any] | None" = None
    arrived: float = dataclasses.field(default_factory=time.monotonic)
    ended: threading.Event = dataclasses.field(default_factory=threading.Event)


class Workers:
    """With a concurrency of 1, calls run on the main thread, where a signal can interrupt them. Coroutines share one event loop."""

    def __init__(self, concurrency: int) -> None:
        self._concurrency = concurrency
        self._waiting: collections.deque[Work] = collections.deque()
        self._changed = threading.Condition()
        self._gathering = threading.Lock()  # or each thread would begin a batch of its own
        self._loop: Any = None
        self._on_main: Work | None = None
        self._running = 0  # calls or batches
        self._sees_gpus = _devices.are_visible()
        self._is_spoiled = self._has_served = False
        self._retire: Callable[[], None] = lambda: None
        self.is_stopping = False
        self.has_had_work = False

    def add(self, work: Work) -> None:
        with self._changed:
            self.has_had_work = True
            work.arrived = time.monotonic()
            self._waiting.append(work)
            if self._is_spoiled:
                self._refuse_waiting()
            self._changed.notify()

    def _refuse_waiting(self) -> None:
        while self._waiting:
            work = self._waiting.popleft()
            work.is_refused = True
            work.ended.set()

    def _check_gpus(self, has_failed: bool) -> None:
        if (has_failed or self._sees_gpus) and (name := _devices.fatal_error(has_failed)):
            self._on_fatal_error(name)

    def _on_fatal_error(self, name: str) -> None:
        with self._changed:
            if self._is_spoiled:
                return
            self._is_spoiled = True
            report_replacement(name)
            self._retire()
            self._refuse_waiting()
        threading.Thread(target=self._stop_when_idle, daemon=True).start()

    def _stop_when_idle(self) -> None:
        """The server would wait for the spawned calls that were refused, and only the replica's end gives those back."""
        while self._running:
            time.sleep(0.05)
        time.sleep(_ANSWER_S)
        if not self.is_stopping:
            os.kill(os.getpid(), signal.SIGTERM)

    def withdraw(self, work: Work) -> bool:
        """Returns True if the call has not started, and now never will."""
        with self._changed:
            if not work.is_started and not work.is_refused:
                self._waiting.remove(work)
                work.ended.set()
            return not work.is_started

    def cancel(self, work: Work) -> None:
        """A batch, or a plain function beside others, runs to its end."""
        if self.withdraw(work):
            return
        work.is_cancelled = True
        if work.awaited is not None:
            work.awaited.cancel()
        elif self._on_main is work:
            signal.pthread_kill(threading.main_thread().ident or 0, _CANCEL_SIGNAL)

    def _on_signal(self, number: int, _: object) -> None:
        if self._has_served:  # a second signal must not interrupt the orderly end
            return
        self.is_stopping |= number == signal.SIGTERM
        if number == signal.SIGTERM or (self._on_main is not None and self._on_main.is_cancelled):
            self._on_main = None
            raise Interrupted

    def serve(self, retire: Callable[[], None]) -> None:
        """Returns after SIGTERM. Once CUDA is spoiled, it calls `retire` and starts no further call."""
        self._retire = retire
        _devices.watch(self._on_fatal_error)
        try:
            for number in (signal.SIGTERM, _CANCEL_SIGNAL):
                signal.signal(number, self._on_signal)
            reset_in_forked_children([signal.SIGTERM], self._on_signal)
            if self._concurrency == 1:
                self._keep_running()
            for _ in range(self._concurrency if self._concurrency > 1 else 0):
                threading.Thread(target=self._keep_running, daemon=True).start()
            while not self.is_stopping:
                time.sleep(1)
        except Interrupted:
            pass
        self._has_served = True

    def end_coroutines(self) -> None:
        if self._loop is not None:
            wait([sys.modules["asyncio"].run_coroutine_threadsafe(cancel_other_tasks("a replica", warn), self._loop)], _CANCEL_S)

    def _keep_running(self) -> None:
        while not self.is_stopping:
            batch = self._take()
            self._run(batch)
            # The function may have caught the error, or the copy of its result may be the first to meet it.
            self._check_gpus(has_failed=False)
            with self._changed:
                self._running -= 1
            for each in batch:
                each.ended.set()

    def _take(self) -> list[Work]:
        with self._gathering, self._changed:
            while True:
                left = 1.0  # a signal that another thread has received is handled only when the main one wakes
                if self._waiting:
                    first = self._waiting[0]
                    size = first.handler.max_size
                    batch = [each for each in self._waiting if each.handler is first.handler][:size] if size else [first]
                    left = first.arrived + first.handler.max_wait - time.monotonic()
                    if len(batch) >= size or left <= 0:
                        break
                self._changed.wait(left)
            for each in batch:
                self._waiting.remove(each)
                each.is_started = True
            self._running += 1
        return batch

    def _run(self, batch: list[Work]) -> None:
        first, handler = batch[0], batch[0].handler
        try:
            if not handler.max_size:
                values = [self._invoke(handler, first.args, first.kwargs, first)]
            else:
                values = list(self._invoke(handler, ([each.args[0] for each in batch],), {}, None))
        except BaseException as error:  # noqa: BLE001
            self._check_gpus(has_failed=True)
            if self.is_stopping or (first.is_cancelled and not handler.max_size):
                return
            if len(batch) == 1 or self._is_spoiled:  # no item could run again by itself
                for each in batch:
                    each.outcome = each.encode(None, error)
                return
        else:
            problem = RuntimeError(f"{handler.name} has returned {len(values)} results for a batch of {len(batch)}")
            for index, each in enumerate(batch):
                each.outcome = each.encode(values[index], None) if len(values) == len(batch) else each.encode(None, problem)
            return
        for each in batch:
            self._run([each])

    def _invoke(self, handler: Handler, args: tuple[Any, ...], kwargs: dict[str, Any], work: Work | None) -> Any:
        try:
            self._on_main = work if self._concurrency == 1 else None
            if work is not None and work.is_cancelled:
                raise Interrupted
            value = handler.function(*args, **kwargs)
        finally:
            self._on_main = None
        return self._await(value, work) if inspect.iscoroutine(value) else value

    def _await(self, coroutine: Coroutine[Any, Any, Any], work: Work | None) -> Any:
        import asyncio

        async def guarded() -> tuple[Any, BaseException | None]:
            try:
                return await coroutine, None
            except (SystemExit, KeyboardInterrupt) as error:  # they would end the loop
                return None, error

        with self._changed:
            if self._loop is None:
                self._loop = asyncio.new_event_loop()
                threading.Thread(target=self._loop.run_forever, daemon=True).start()
        future = asyncio.run_coroutine_threadsafe(guarded(), self._loop)
        if work is not None:
            work.awaited = future
            if work.is_cancelled:
                future.cancel()
        value, error = future.result()
        if error is not None:
            raise error
        return value
