"""Runs a replica's calls: in order of arrival, in batches where a method takes them, and at most `concurrency` at a time."""

import collections
import os
import queue
import signal
import threading
import time
from collections.abc import Callable
from typing import Any

from .. import _devices
from .._control import warn
from .._signals import reset_in_forked_children
from . import context, host
from .deadlines import CLEANUP_S, Deadlines
from .execution import CANCEL_SIGNAL, Execution, Loop
from .host import report_failure
from .instances import Instances
from .options import STOP_GRACE_S
from .received import Received
from .threads import start_thread
from .work import Work

_ANSWER_S = 5  # for the last outcomes to reach their callers
_LAST_CALLS_S = 20  # of STOP_GRACE_S


def report_replacement(cause: str) -> None:
    warn(f"this replica is replaced, because {cause}")


class Workers:
    """With a concurrency of 1, calls run on the main thread, where a signal can interrupt them. Coroutines share one event loop."""

    def __init__(
        self, concurrency: int, loop: Loop, instances: Instances | None, start_timeout: float, received: Received | None = None
    ) -> None:
        self._concurrency, self.loop, self.instances = concurrency, loop, instances
        self._start_timeout, self._received = start_timeout, received
        self._waiting: collections.deque[Work] = collections.deque()
        self._changed = threading.Condition()
        self._gathering = threading.Lock()  # or each thread would begin a batch of its own
        self._executions: dict[int, Execution] = {}  # by thread
        self._deadlines = Deadlines(self._on_stuck)
        self._sees_gpus = _devices.are_visible()
        self._is_spoiled = False
        self._retire: Callable[[], None] = lambda: None
        self._stops: queue.SimpleQueue[None] = queue.SimpleQueue()
        self._may_close, self._has_closed = threading.Event(), threading.Event()
        self._closing = threading.Lock()
        self.is_stopping = False
        self.has_had_work = False

    def add(self, work: Work) -> None:
        with self._changed:
            self.has_had_work = True
            work.values = work.context.get("values", {}).get(host.this.app, self._received.first) if self._received else ""
            work.arrived = time.monotonic()
            self._waiting.append(work)
            if self._is_spoiled or self.is_stopping:
                self._refuse_waiting()
            self._changed.notify()

    def _refuse_waiting(self) -> None:
        while self._waiting:
            work = self._waiting.popleft()
            work.is_refused = True
            work.end()

    def _check_gpus(self, has_failed: bool) -> None:
        if (has_failed or self._sees_gpus) and (name := _devices.fatal_error(has_failed)):
            self._on_fatal_error(name)

    def _on_fatal_error(self, name: str) -> None:
        self._replace(f"it cannot use CUDA after {name}")

    def _on_stuck(self, execution: Execution) -> None:
        execution.is_stuck = True
        self._replace(f"{execution.batch[0].handler.name} still runs {CLEANUP_S} s after its timeout")

    def _replace(self, cause: str) -> None:
        with self._changed:
            if self._is_spoiled:
                return
            self._is_spoiled = True
            report_replacement(cause)
            self._retire()
            self._refuse_waiting()
        threading.Thread(target=self._stop_when_idle, daemon=True).start()

    def _running(self) -> list[Execution]:
        return [each for each in list(self._executions.values()) if not each.is_stuck]

    def _used_instances(self) -> set[bytes]:
        return {each.batch[0].instance.key for each in list(self._executions.values())}

    def _stop_when_idle(self) -> None:
        """The server would wait for the spawned calls that were refused, and only the replica's end gives those back."""
        while self._running():
            time.sleep(0.05)
        time.sleep(_ANSWER_S)
        self.stop()

    def withdraw(self, work: Work) -> bool:
        """Returns True if the call has not started, and now never will."""
        with self._changed:
            if not work.is_started and not work.has_ended:
                self._waiting.remove(work)
                work.end()
            return not work.is_started

    def is_running(self, work: Work) -> bool:
        """It may be after its timeout."""
        return any(work in each.batch for each in self._running())

    def waits_in_vain(self, work: Work) -> bool:
        """For a call that the function has made of itself. With one replica, it is exact: every running call waits for a waiting one."""
        if all(each[0] != host.this.app for each in work.context.get("chain", ())):
            return False
        with self._changed:
            awaited = {link[2] for each in self._waiting for link in each.context.get("chain", ())}
            is_blocked = sum(each.id in awaited for each in self._running()) == self._concurrency
        waited: float = time.time() - work.context["sent_at"]
        return is_blocked if host.this.capacity == self._concurrency else waited > self._start_timeout

    def cancel(self, work: Work) -> None:
        """A batch, or a plain function beside others, runs to its end. A generator ends at its next item at the latest."""
        if self.withdraw(work) or work.handler.max_size:
            return
        work.end()
        for each in self._running():
            if each.batch[0] is work:
                each.interrupt(spares_thread=True)

    def stop(self) -> None:
        """A signal handler may call it."""
        self._stops.put(None)

    def _on_signal(self, number: int, _: object) -> None:
        if number == signal.SIGTERM:
            self.stop()
        elif execution := self._executions.get(threading.get_ident()):
            execution.on_signal()

    def serve(self, retire: Callable[[], None], close: Callable[[], None], abort: Callable[[], None]) -> None:
        """Returns after SIGTERM or `stop`, when the calls have cleaned up and `close` has run.

        Args:
            retire: Is called once the replica must start no further call.
            close: Runs on the main thread, unless a call holds that.
            abort: Ends the process, if the main thread cannot.
        """
        self._retire = retire
        _devices.watch(self._on_fatal_error)
        for number in (signal.SIGTERM, CANCEL_SIGNAL):
            signal.signal(number, self._on_signal)
        reset_in_forked_children([signal.SIGTERM], self._on_signal)
        threading.Thread(target=self._supervise_end, args=(close, abort), daemon=True).start()
        if self._concurrency == 1:
            self._keep_running()
        for _ in range(self._concurrency if self._concurrency > 1 else 0):
            start_thread(self._keep_running)
        while not self._may_close.wait(1):
            pass
        self._close_once(close)

    def _close_once(self, close: Callable[[], None]) -> None:
        with self._closing:
            if not self._has_closed.is_set():
                self._deadlines.close()
                close()
                self._has_closed.set()

    def _supervise_end(self, close: Callable[[], None], abort: Callable[[], None]) -> None:
        self._stops.get()
        began, app = time.monotonic(), os.environ.get("COVEY_APP")
        with self._changed:
            self.is_stopping = True
            self._refuse_waiting()
            self._changed.notify_all()
        while (running := self._running()) and time.monotonic() < began + _LAST_CALLS_S:
            for each in running:
                each.interrupt()
            time.sleep(0.01)
        for each in running:
            name = each.batch[0].handler.name
            report_failure(f"app {app}: a call of {name} is cut off {_LAST_CALLS_S} s after its replica was stopped; let it end sooner")
        self._may_close.set()
        is_main_held = threading.main_thread().ident in self._executions
        if is_main_held:
            threading.Thread(target=self._close_once, args=(close,), daemon=True).start()
        give_up = began + STOP_GRACE_S - 1
        if not self._has_closed.wait(give_up - time.monotonic()):
            report_failure(f"app {app}: its exit hook is cut off, because a replica has {STOP_GRACE_S} s to end")
        elif not is_main_held:
            time.sleep(max(give_up - time.monotonic(), 0))  # Python's own exit waits for the user's threads
            report_failure(f"app {app}: a thread or an atexit function is cut off after {STOP_GRACE_S} s; end it sooner, or use daemon=True")
        abort()

    def _keep_running(self) -> None:
        while execution := self._take():
            self._run(execution)
            # The function may have caught the error, or the copy of its result may be the first to meet it.
            self._check_gpus(has_failed=False)
            del self._executions[threading.get_ident()]
            for each in execution.batch:
                each.end()

    def _take(self) -> Execution | None:
        with self._gathering, self._changed:
            while not self.is_stopping:
                left = 1.0  # a signal that another thread has received is handled only when the main one wakes
                in_use = {each.batch[0].values for each in self._running()} if self._concurrency > 1 else set()
                if first := next((each for each in self._waiting if in_use <= {each.values}), None):
                    size = first.handler.max_size
                    batch = [each for each in self._waiting if each.shares_batch_with(first)][:size] if size else [first]
                    left = first.arrived + first.handler.max_wait - time.monotonic()
                    if len(batch) >= size or left <= 0:
                        for each in batch:
                            self._waiting.remove(each)
                            each.is_started = True
                        execution = self._executions[threading.get_ident()] = Execution(batch, self.loop)
                        return execution
                self._changed.wait(left)
        return None

    def _run(self, execution: Execution) -> None:
        batch, first = execution.batch, execution.batch[0]

        def construct(kind: type) -> Any:
            with self._deadlines.limit(execution, self._start_timeout, f"the constructor of {kind.__name__}", "start_timeout"):
                return execution.call(kind, first.instance.args, first.instance.kwargs)

        def invoke(function: Callable[..., Any]) -> list[Any]:
            with self._deadlines.limit(execution, first.policy.timeout, first.handler.name, "timeout"):
                return execution.results_of(function)

        try:
            if self._received is not None:
                self._received.use(first.values)
            with context.running(first.context, (host.this.app, host.this.capacity, execution.id), self._concurrency == 1):
                if self.instances is None:
                    values = invoke(first.handler.function)
                else:
                    values = invoke(getattr(self.instances.get(first.instance.key, construct, self._used_instances), first.handler.name))
        except BaseException as error:  # noqa: BLE001
            self._check_gpus(has_failed=True)
            for work in () if self.is_stopping else batch:
                work.settle(None, error)
        else:  # after an interruption that it has caught, it may have done only a part of its work
            for work, value in () if execution.is_interrupted else zip(batch, values, strict=True):
                work.settle(value, None)
