"""The future of a call."""

import concurrent.futures
import contextlib
import sys
import threading
from collections.abc import Callable, Generator, Sequence
from typing import TYPE_CHECKING, Any, ClassVar, TypeVar

from . import _channel, _native, _pickling, _proxy
from ._errors import SHUT_DOWN, error_of, load_exception
from ._exceptions import ShutdownError
from ._protocol import CANCELLED, ENDED, FAILED, RAISED, RAISED_RETRYABLE, RETURNED
from ._session import Session, kept

T = TypeVar("T")
# The value, and the exception. Both are None after a cancellation.
Outcome = tuple[Any, BaseException | None]

END = object()  # the value after a generator's last item
_BASE_STATE = frozenset(vars(concurrent.futures.Future()))
_SKIP_S = 0.005
_PRINT_S = 0.1
_SKIP_COUNT = 256
_attach_lock = threading.Lock()


def _is_stored(ended: Any) -> bool:
    return ended is not None and ended[3][1] is not None and ended[0] == RETURNED and ended[3][0] == b""


class _OnLoop:
    """A callback that runs on the event loop that has added it."""

    def __init__(self, function: Callable[[Any], object]) -> None:
        self.function, self._loop = function, sys.modules["asyncio"].get_running_loop()

    def __call__(self, future: Any) -> None:
        with contextlib.suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(self.function, future)


class Future(concurrent.futures.Future[T]):
    """A `concurrent.futures.Future` that can also be awaited, and passed to other calls in place of its result.

    A large result stays on its worker until `result` or `exception` reads it. A task or actor can return or yield a future, which arrives
    as one. Dropping it does not cancel the call. Its method `cancel` succeeds until the call has been sent to a worker, and `covey.cancel` also
    afterwards. Ctrl-C during `result` or `exception` stops the call. A failure that nobody looks at fails the script.

    Examples:
        >>> first = covey.remote(abs).remote(-2)
        >>> covey.remote(pow).remote(first, 3).result()
        8
    """

    # The runtime has the state. The base class gets its own, with a lock and an update from another thread, only when something
    # looks at it, such as `add_done_callback` or `concurrent.futures.wait`. That would otherwise be most of the cost of a call.
    _outcome: Outcome | None = None
    _reading: _native.Call | None = None
    _load_value: Any = staticmethod(_pickling.load_result)
    _is_attached = False
    _signal: concurrent.futures.Future[None] | None = None  # see _waiting.py
    _condition: threading.Condition
    _done_callbacks: list[Any]
    _from_value: ClassVar[Any]  # makes a future of a value; set by _calls.py, because that takes a call

    def __init__(self, call: _native.Call, session: Session) -> None:
        self._call = call
        self._session = session

    def result(self, timeout: float | None = None) -> T:
        value, exception = self._wait(timeout)
        if exception is None:
            return value  # type: ignore[no-any-return]
        if isinstance(exception, SystemExit):
            cause = f"covey: a task has called sys.exit({exception.code!r}), which now ends its caller"
            if not exception.code:  # the caller has not done its work
                raise SystemExit(cause) from exception
            print(cause, file=sys.stderr)
        try:
            raise exception
        finally:
            del self, exception  # the traceback would keep them in a cycle

    def exception(self, timeout: float | None = None) -> BaseException | None:
        return self._wait(timeout)[1]

    def done(self) -> bool:
        return self._settled_if(self._call.poll())

    def running(self) -> bool:
        return self._call.is_running()

    def cancelled(self) -> bool:
        return self._call.is_cancelled()

    def cancel(self) -> bool:
        self._call.dismiss_failure()
        return self._settled_if(self._call.cancel())

    def _interrupt(self) -> bool:
        return self._settled_if(self._call.interrupt())

    def _settled_if(self, is_done: bool) -> bool:
        if is_done and self._is_attached:
            self._settle()
        return is_done

    def add_done_callback(self, fn: Callable[[Any], object]) -> None:
        # `asyncio.wait` takes any future, and expects its callback on the event loop.
        if getattr(fn, "__module__", None) == "asyncio.tasks":
            fn = _OnLoop(fn)
        super().add_done_callback(fn)

    def remove_done_callback(self, fn: Callable[[Any], object]) -> int:
        """For `asyncio.wait`."""
        with self._condition:
            before = self._done_callbacks
            self._done_callbacks = [each for each in before if (each.function if type(each) is _OnLoop else each) is not fn]
            return len(before) - len(self._done_callbacks)

    def __await__(self) -> Generator[Any, None, T]:
        import asyncio

        job = _channel.current.get()
        blocks_actor = job and job.actor and not job.actor.description.is_concurrent and asyncio.current_task() is job.task
        if blocks_actor:
            _proxy.ask_job("set_awaited", self._call)  # which lets the runtime find a deadlock
        try:
            yield from self._until_done()
        finally:
            if blocks_actor:
                _proxy.ask_job("set_awaited", None)
        if (reading := self._start_reading()) is not None:
            yield from Future(reading, self._session)._until_done()
        if self.cancelled():
            raise asyncio.CancelledError
        return self.result()

    def _until_done(self) -> Generator[Any, None, None]:
        """Unlike `asyncio.wrap_future`, it does not read the result on the event loop."""
        import asyncio

        signal: concurrent.futures.Future[None] = concurrent.futures.Future()
        self.add_done_callback(lambda _: signal.set_result(None) if signal.set_running_or_notify_cancel() else None)
        try:
            yield from asyncio.wrap_future(signal).__await__()
        except asyncio.CancelledError:
            self.cancel()
            raise

    def __reduce__(self) -> tuple[Any, ...]:
        _, inputs, needed = _pickling.links_of_pickle("a future")
        if inputs is None and needed is not None:
            raise TypeError("a function that is sent once, as by map, cannot refer to a future; pass that as an argument")
        source = None if self._session.is_closed else self._call.input()
        if inputs is not None and source is None:
            return _pickling.note_input, (self.result(),)
        if inputs is not None:
            inputs.append(source)
            return _pickling.read_input, (len(inputs) - 1,)
        if source is None:
            return Future._from_value, (self.result(),)
        self._call.dismiss_failure()  # its receiver reports that
        shared = source.share()
        finish(shared.creation, self._session)
        return _follow, (_pickling.write_handle(shared, "a future"),)

    if not TYPE_CHECKING:

        def __getattr__(self, name):
            if name not in _BASE_STATE:
                raise AttributeError(f"'Future' object has no attribute {name!r}")
            self._attach()
            return self.__dict__[name]

    def _wait(self, timeout: float | None) -> Outcome:
        try:
            if self._outcome is None and not self._call.wait(timeout, True):
                raise concurrent.futures.TimeoutError
        except KeyboardInterrupt:
            self._interrupt()
            raise
        outcome = self._outcome or self._load()
        if outcome[1] is not None:
            self._call.dismiss_failure()
        if self._is_attached:
            self._settle()
        if outcome[0] is None and self._call.is_cancelled():
            raise concurrent.futures.CancelledError
        return outcome

    def _start_reading(self) -> _native.Call | None:
        """Returns the call that fetches the result, if that is large and unread. This call is done."""
        if self._reading is None and self._outcome is None:
            source = self._call.input() if _is_stored(self._call.result()) else None
            with contextlib.suppress(ShutdownError):
                self._reading = None if source is None else source.read()
        return self._reading

    def _read(self) -> Any:
        """Returns what `result` of the native call does, with the object of a large result fetched."""
        reading = self._start_reading()
        while reading is not None and not reading.wait(_PRINT_S, True):
            self._session.print_output()  # of a recomputation, because this may be the thread that prints
        self._reading = None
        ended = self._call.result()
        if not _is_stored(ended):
            return ended  # another thread has read it, or the session has copied it before its end
        if reading is None:
            return FAILED, False, SHUT_DOWN, (b"covey has shut down, and the workers had this result", None)
        self._session.print_output()
        return reading.result()

    def _load(self, ended: Any = None) -> Outcome:
        """The call is done. Of several threads, the first to finish decides."""
        ended = ended or self._call.result()
        if is_stored := _is_stored(ended):
            ended = self._read()
        if ended is None:
            assert self._outcome is not None
            return self._outcome
        status, has_printed, code, payload = ended
        if has_printed or self._session.reporter.arrivals is not None:
            self._session.print_output()
        loaded: Outcome
        try:
            if status == RETURNED:
                loaded = self._load_value(payload), None
            elif status in (RAISED, RAISED_RETRYABLE):
                loaded = None, load_exception(payload)
            elif status in (ENDED, CANCELLED):
                loaded = END if status == ENDED else None, None
            else:
                loaded = None, error_of(code, bytes(payload[0]).decode(errors="replace"))
        except Exception as error:  # noqa: BLE001
            loaded = None, error
        outcome: Outcome = self.__dict__.setdefault("_outcome", loaded)
        if (is_stored or type(payload[0]) is not bytes) and outcome[1] is None:
            self._call.release()  # a large value is not kept twice
        return outcome

    def _attach(self) -> None:
        self._call.poll()
        with _attach_lock:
            if self._is_attached:
                return
            self.__dict__.update(vars(concurrent.futures.Future()))
            self._is_attached = True
        if not self._session.subscribe(self, self._call):
            self._settle()

    def _settle(self) -> None:
        """Gives the base class the outcome of the call, which is done."""
        outcome = self._outcome
        if outcome is None:
            ended = self._call.result()
            if (ended is not None and ended[1]) or self._session.reporter.arrivals is not None:
                self._session.print_output()
            # `result` and `exception` do not ask the base class, so a large result can stay where it is.
            outcome = (None, None) if _is_stored(ended) else self._load(ended)
        base, token = concurrent.futures.Future, object()
        if self.__dict__.setdefault("_settled_by", token) is not token:
            with self._condition:
                self._condition.wait_for(lambda: base.done(self))
        elif self._call.is_cancelled():
            with self._condition:
                callbacks, self._done_callbacks = self._done_callbacks, []
                base.cancel(self)
                base.set_running_or_notify_cancel(self)
            for callback in callbacks:
                self.add_done_callback(callback)
        elif outcome[1] is None:
            self.set_result(outcome[0])
        else:
            self.set_exception(outcome[1])


def _follow(index: int) -> concurrent.futures.Future[Any]:
    try:
        return Future(_pickling.read_handle(index).follow(), kept())
    except ShutdownError as error:  # the rest of the value can still be read
        failed: concurrent.futures.Future[Any] = concurrent.futures.Future()
        failed.set_exception(error)
        return failed


def skip_ahead(futures: Sequence[Any], index: int) -> Any:
    """Returns one of a batch. If that is unfinished, it waits a moment for a later one, so that this thread does not wake up for each."""
    if not (current := futures[index])._call.is_done():
        later = futures[min(index + _SKIP_COUNT, len(futures) - 1)]
        if type(later) is Future and later is not current:
            later._call.wait(_SKIP_S, True)
    return current


def finish(call: _native.Call, session: Session, frees_worker: bool = False) -> Any:
    """Waits for an operation of the runtime. Returns its payload, or None for nothing."""
    call.wait(None, frees_worker)
    ended = call.result()
    assert ended is not None
    if ended[0] == RETURNED:
        return ended[3]
    Future(call, session).result()
    return None
