"""Ends the calls that exceed their timeout."""

import contextlib
import faulthandler
import signal
import threading
import time
from collections.abc import Callable, Iterator

from .._exceptions import TimedOutError
from .execution import Execution
from .host import this

CLEANUP_S = 10
_LAST_RESORT_S = CLEANUP_S + 20
_POLL_S = 0.05


class Deadlines:
    """The caller gets its error at once. `on_stuck` is called if the function then does not end. Thread-safe."""

    def __init__(self, on_stuck: Callable[[Execution], None]) -> None:
        self._on_stuck = on_stuck
        self._mutex = threading.Lock()  # guards the rest
        self._watched: dict[Execution, tuple[float, str]] = {}  # the deadline, and the text of its error
        self._armed_for: float | None = None
        self._thread = threading.Thread(target=self._watch, daemon=True)
        self._has_timer = False

    @contextlib.contextmanager
    def limit(self, execution: Execution, timeout: float | None, name: str, option: str) -> Iterator[None]:
        with self._mutex:
            if timeout is not None:
                self._watched[execution] = time.monotonic() + timeout, f"{name} has not ended within its {option} of {timeout:g} s"
            self._arm()
            if self._watched and self._thread.ident is None:
                self._thread.start()
                if execution.is_on_main:
                    # A regular expression holds the GIL, but runs signal handlers, during which the other threads get it.
                    self._has_timer = True
                    signal.signal(signal.SIGVTALRM, lambda *_: time.sleep(0.001))
                    signal.siginterrupt(signal.SIGVTALRM, False)
                    signal.setitimer(signal.ITIMER_VIRTUAL, 0.25, 0.25)
        try:
            yield
        finally:
            with self._mutex:
                self._watched.pop(execution, None)

    def close(self) -> None:
        if self._has_timer:
            signal.setitimer(signal.ITIMER_VIRTUAL, 0)

    def _arm(self) -> None:
        """Only this watchdog can end native code that never releases the GIL. Setting it is slow, so it may be a second late."""
        earliest = min((deadline for deadline, _ in self._watched.values()), default=None)
        if earliest is None and self._armed_for is not None:
            faulthandler.cancel_dump_traceback_later()
            self._armed_for = None
        elif earliest is not None and (self._armed_for is None or abs(earliest - self._armed_for) > 1):
            faulthandler.dump_traceback_later(max(earliest - time.monotonic(), 0) + _LAST_RESORT_S, file=this.log, exit=True)
            self._armed_for = earliest

    def _watch(self) -> None:
        while True:
            time.sleep(_POLL_S)
            with self._mutex:
                self._arm()
                now = time.monotonic()
                late = [(each, now - deadline, text) for each, (deadline, text) in self._watched.items() if deadline <= now]
            for each, by, text in late:
                if not (each.is_interrupted and each.batch[0].has_ended):
                    for work in each.batch:
                        work.settle(None, TimedOutError(text, "timed_out"))
                        work.end()
                    each.interrupt()
                elif by > CLEANUP_S:
                    with self._mutex:
                        self._watched.pop(each, None)
                    self._on_stuck(each)
