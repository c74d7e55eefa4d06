"""Durable steps, dictionaries and queues, which are those of covey::durable with pickles as values. Replicas of apps get this file."""

import contextlib
import contextvars
import dataclasses
import functools
import os
import sys
import threading
from collections.abc import Awaitable, Callable, ItemsView, Iterator, MutableMapping, ValuesView
from types import TracebackType
from typing import Any, Generic, ParamSpec, TypeVar

from ._apps import app_state
from ._apps.app_state import replica_prefixes, running_apps
from ._apps.captures import Captures, as_names
from ._apps.commits import commit_before_record
from ._apps.digest import digest_of, name_of
from ._apps.directories import give_identity, identity_of
from ._apps.options import check_count, check_name
from ._apps.sidecar import Field, Operation, sidecar, values_of
from ._apps.values import dump_exception, dump_stored, load_pickle, load_stored
from ._exceptions import Error, FencedError, ResourceError, SuspendedError

__all__ = ["Dict", "Message", "Queue", "Workflow", "step_key"]

P = ParamSpec("P")
R = TypeVar("R")
T = TypeVar("T")

_EXIT_SUSPENDED = 75
_MAX_SECONDS = 100 * 31_536_000
_REPLACE_ATTEMPTS = 100
_FAILED_STEP = "_covey_failed_step"  # an attribute of a step's exception, until a step begins while it is being handled
_key: contextvars.ContextVar[str] = contextvars.ContextVar("covey.durable.step_key")


def _text(name: str, value: object) -> str:
    if not isinstance(value, str):
        raise TypeError(f"{name} must be a str, not {type(value).__name__}")
    return value


def _nanoseconds(name: str, seconds: object) -> int:
    if isinstance(seconds, bool) or not isinstance(seconds, int | float) or not 0 <= seconds <= _MAX_SECONDS:
        raise ValueError(f"{name} must be a number of seconds from 0 to {_MAX_SECONDS}, not {seconds!r}")
    return round(seconds * 1e9)


def _place(location: str | os.PathLike[str] | None) -> str:
    """An empty result stands for the job's."""
    if location is None:
        return ""
    if not (text := os.fspath(location)):
        raise ValueError("the location is empty; leave it out for that of the job")
    return text if "://" in text else os.path.abspath(text)


def _owner_here() -> str:
    """Describes whose collections those without a location are."""
    if replica_prefixes:
        return f"the app {next(iter(replica_prefixes))}"
    if "COVEY_JOB_ID" in os.environ:
        return f"the job {os.environ['COVEY_JOB_ID']}"
    return f"the app {next(iter(running_apps))}" if running_apps else ""


def _recorded(step: str, value: object) -> bytes:
    result = dump_stored(value, f"the result of the step {step!r}")
    load_stored(result)  # or every later run would fail here
    return result


def _failure_text(error: Exception) -> str:
    return f"{type(error).__name__}: {str(error)[:2000]}\n{dump_exception(error)}"


def _note_handling() -> None:
    """Makes the failure of a step count as caught, even if it is raised again."""
    if (handled := sys.exc_info()[1]) is not None:
        vars(handled).pop(_FAILED_STEP, None)


def _result_of(step: str, message: list[bytes]) -> Any:
    """Raises the exception of a failure that is replayed."""
    if message[:2] != [b"failed", b"step_failed"]:
        return load_stored(values_of(message)[0])
    text, _, pickled = message[2].decode(errors="replace").rpartition("\n")
    try:
        error = load_pickle(pickled)
    except Exception:  # noqa: BLE001
        error = Error(text, "failed")
    vars(error)[_FAILED_STEP] = step
    raise error from Error(text, "failed")


def step_key() -> str:
    """Returns the idempotency key of the step that calls it, which is the same in every attempt and after every restart.

    Examples:
        >>> covey.durable.step_key()  # doctest: +SKIP
        '5f0c6e0a1b2c3d4e:charge'
    """
    if (key := _key.get(None)) is None:
        raise Error("step_key() is for the function of a step", "bad_argument")
    return key


class Workflow:
    """A journal of named steps. After a restart the script runs from its top, and recorded steps return their results without running.

    Steps may run on several threads. Its methods raise `covey.SuspendedError` once a step differs from its record, and `covey.FencedError`
    once another process has opened the journal. As a `with` block in a submitted job, it turns the first into the exit code 75.

    Args:
        location: A directory or "s3://bucket/prefix". By default it is the journal of this submitted job.
        name: In a function of an app, instead of a location: one of the app's journals, such as that of one order.
        retry_failed_steps: Runs a failed step again even if a later step has begun after its failure.
        compare_captured: False replays a step although the closure or object of its function has other values than when it ran.

    Examples:
        >>> with covey.durable.Workflow() as workflow:  # doctest: +SKIP
        ...     parts = workflow.step("list", list_parts, "input")
    """

    def __init__(
        self,
        location: str | os.PathLike[str] | None = None,
        *,
        name: str | None = None,
        retry_failed_steps: bool = False,
        compare_captured: bool = True,
    ) -> None:
        if name is not None:
            if location is not None or not replica_prefixes:
                raise ValueError("a workflow has a name only in a function of an app, and then no location")
            location = f"{app_state.location()}/workflows/{check_name(name, 'a workflow')}"
        elif location is None and replica_prefixes:
            raise Error('a function has many calls, so its workflow needs a name, as in Workflow(name=f"order-{number}")', "bad_argument")
        self._sidecar = sidecar()
        (self._handle,) = self._sidecar.request("workflow.open", _place(location), int(retry_failed_steps))
        self._captures = Captures() if compare_captured else None
        self._is_closed = False

    def __enter__(self) -> "Workflow":  # noqa: PYI034
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        if error is not None and not self._is_closed and (step := vars(error).pop(_FAILED_STEP, None)):
            with contextlib.suppress(Error):  # nothing has caught it, so steps that began since were those of other threads
                self._sidecar.request("workflow.retract", self._handle, step)
        try:
            self.close()
        except SuspendedError as suspension:
            if "COVEY_JOB_ID" in os.environ and threading.current_thread() is threading.main_thread():
                print(f"covey: the job is suspended: {suspension}", file=sys.stderr)
                raise SystemExit(_EXIT_SUSPENDED) from None
            if not isinstance(error, SuspendedError):
                raise

    def close(self) -> None:
        """Frees its memory. Raises `covey.SuspendedError` if a step has, even if that was caught."""
        if not self._is_closed:
            self._is_closed = True
            self._sidecar.request("workflow.close", self._handle)

    def step(self, name: str, function: Callable[P, R], /, *args: P.args, **kwargs: P.kwargs) -> R:
        """Returns the recorded result of this name, or else calls the function here and returns its result once that is durable.

        After an exception the step may be tried again. If another step begins instead, every later run gets that exception too. The
        function's name, its captured values and the arguments must be those of the record.
        """
        operation, captured = self._start(name, function, args, kwargs)
        if (message := operation.next())[0] == b"ask":
            with self._attempt(operation, message, name, function, captured, BaseException):
                result = _recorded(name, function(*args, **kwargs))
                commit_before_record()
            self._sidecar.send(message[1], "answer", result)
            message = operation.next()
        value: R = _result_of(name, message)
        return value

    async def step_async(self, name: str, function: Callable[P, Awaitable[R]], /, *args: P.args, **kwargs: P.kwargs) -> R:
        """The same for a coroutine function, which runs in the calling task."""
        import asyncio

        operation, captured = self._start(name, function, args, kwargs)
        try:
            if (message := await asyncio.to_thread(operation.next))[0] == b"ask":
                with self._attempt(operation, message, name, function, captured, Exception):
                    result = _recorded(name, await function(*args, **kwargs))
                    await asyncio.to_thread(commit_before_record)
                self._sidecar.send(message[1], "answer", result)
                message = await asyncio.to_thread(operation.next)
        except BaseException:
            self._sidecar.send(operation.id, "cancel")  # a thread may still be reading its messages
            raise
        value: R = _result_of(name, message)
        return value

    def _start(self, name: str, function: object, args: object, kwargs: object) -> tuple[Operation, dict[Any, str]]:
        bound = (function.args, function.keywords) if isinstance(function, functools.partial) else None
        try:
            digest = digest_of((args, kwargs, bound))
        except (TypeError, RecursionError) as error:
            raise TypeError(f"the arguments of the step {name!r} cannot be compared with those of a later run: {error}") from None
        _note_handling()
        captured = self._captures.of(function) if self._captures else {}
        fields = _text("a step's name", name), name_of(function), digest, as_names(captured)
        return self._sidecar.start("workflow.step", self._handle, *fields), captured

    @contextlib.contextmanager
    def _attempt(
        self, operation: Operation, question: list[bytes], step: str, function: object, captured: dict[Any, str], reported: type[BaseException]
    ) -> Iterator[None]:
        """Encloses the run of a step's function."""
        outer = _key.set(question[2].decode(errors="surrogateescape"))
        try:
            yield
        except reported as error:
            self._fail(operation, question[1], step, error)
            raise
        finally:
            _key.reset(outer)
            if self._captures:
                self._captures.note_run(function, captured)

    def _fail(self, operation: Operation, question: bytes, step: str, error: BaseException) -> None:
        """An interruption is no failure of the step."""
        if not isinstance(error, Exception) or isinstance(error, SuspendedError | FencedError):
            operation.cancel()
            return
        self._sidecar.send(question, "answer", b"", _failure_text(error).encode(errors="replace"))
        operation.next()
        vars(error)[_FAILED_STEP] = step

    def sleep(self, name: str, seconds: float) -> None:
        """Waits until this long after the first run got here, by the system clock."""
        _note_handling()
        self._sidecar.request("workflow.sleep", self._handle, _text("a step's name", name), _nanoseconds("seconds", seconds))


class _Collection:
    """It can be pickled, and is opened once in each process."""

    _identity = ""  # of its directory where it was pickled, until this process has found the same

    def __init__(self, kind: str, name: str, location: str | os.PathLike[str] | None, *options: Field) -> None:
        self.name = _text("name", name)
        self._kind, self._location, self._options = kind, _place(location), options
        self._owner = "" if self._location else _owner_here()

    def _directory(self) -> str:
        """Returns an empty text for S3, and for an app's own storage."""
        where = self._location or (os.environ.get("COVEY_JOB_STORAGE", "") if self._owner.startswith("the job ") else "")
        return where if where.startswith("/") else ""

    def __getstate__(self) -> dict[str, object]:
        directory = self._directory()
        return vars(self) | {"_identity": self._identity or (directory and give_identity(directory))}

    def _request(self, verb: str, *arguments: Field, timeout: float | None = None) -> list[bytes]:
        if self._owner and self._owner != _owner_here():
            raise Error(f"{self.name} belongs to {self._owner}; give it a location to use it elsewhere", "bad_argument")
        if self._identity:
            if identity_of(directory := self._directory()) != self._identity:
                remedy = "use a shared directory or S3" if self._location else "start all daemons with the same `--storage`"
                raise Error(f"{self.name} was sent from a process with another {directory} than this one; {remedy}", "bad_argument")
            self._identity = ""
        if not self._location and running_apps:
            if "COVEY_JOB_ID" in os.environ:
                remedy = "give it a location, or use the job's outside of that block"
                raise Error(f"{self.name} could belong to this job or to the app of `app.run()`; {remedy}", "bad_argument")
            return app_state.request_of_replica(self._kind, (self.name, *self._options), verb, arguments, timeout)
        where = self._location or (app_state.location() if replica_prefixes else "")
        return app_state.request_here(self._kind, (where, self.name, *self._options), verb, arguments, timeout)

    def __len__(self) -> int:
        return int(self._request("size")[0])


class Dict(_Collection, MutableMapping[str, T]):
    """A dictionary with texts as keys. Each read or write is atomic, and durable when it returns. A value that it returns is a copy.

    Args:
        name: Its name at the location. The first use creates it.
        location: A directory or "s3://bucket/prefix". By default it belongs to this submitted job, or to this function's `covey.App`.

    Examples:
        >>> seen = covey.durable.Dict[int]("seen")  # doctest: +SKIP
        >>> seen.insert("word", 1)  # doctest: +SKIP
        True
    """

    def __init__(self, name: str, location: str | os.PathLike[str] | None = None) -> None:
        super().__init__("dict", name, location)

    def __getitem__(self, key: str) -> T:
        if not (found := self._request("get", _text("a key", key))):
            raise KeyError(key)
        value: T = load_stored(found[0])
        return value

    def __setitem__(self, key: str, value: T) -> None:
        self._request("put", _text("a key", key), dump_stored(value, "a value"))

    def __delitem__(self, key: str) -> None:
        if not self._request("erase", _text("a key", key)):
            raise KeyError(key)

    def __iter__(self) -> Iterator[str]:
        return (each.decode(errors="surrogateescape") for each in self._request("items")[::2])

    def _copy(self) -> dict[str, T]:
        found = self._request("items")
        return {key.decode(errors="surrogateescape"): load_stored(value) for key, value in zip(found[::2], found[1::2], strict=True)}

    def items(self) -> ItemsView[str, T]:
        """Returns those of a copy, in no particular order."""
        return self._copy().items()

    def values(self) -> ValuesView[T]:
        """Returns those of a copy, in no particular order."""
        return self._copy().values()

    def clear(self) -> None:
        """Removes the keys one by one."""
        for key in self:
            self._request("erase", key)

    def setdefault(self, key: str, default: T) -> T:  # type: ignore[override]
        """Returns the key's value, after it has inserted the default if there was none."""
        return default if self.insert(key, default) else self[key]

    def insert(self, key: str, value: T) -> bool:
        """Sets the value if the key is absent, and returns whether it did."""
        return bool(self._request("insert", _text("a key", key), dump_stored(value, "a value")))

    def replace(self, key: str, expected: T, value: T) -> bool:
        """Sets the value if it has the types and contents of `expected`, and returns whether it did."""
        wanted, data = digest_of(expected), dump_stored(value, "a value")
        for _ in range(_REPLACE_ATTEMPTS):
            found = self._request("get", _text("a key", key))
            if not found or digest_of(load_stored(found[0])) != wanted:
                return False
            if self._request("replace", key, found[0], data):
                return True
        raise ResourceError(f"cannot replace {key!r} in {self.name}: others keep rewriting it; try again", "overloaded")


@dataclasses.dataclass(frozen=True)
class Message(Generic[T]):
    """One delivery of an item.

    Args:
        value: What was pushed.
        id: The same in every delivery of the item.
        delivery: 1 for the first delivery.
    """

    value: T
    id: int
    delivery: int


class Queue(_Collection, Generic[T]):
    """A queue that delivers each item at least once, the oldest visible one first. `len` counts the items that are not acknowledged.

    Args:
        name: Its name at the location. The first use creates it.
        location: A directory or "s3://bucket/prefix". By default it belongs to this submitted job, or to this function's `covey.App`.
        capacity: The number of items at which `push` raises `covey.ResourceError`.

    Examples:
        >>> words = covey.durable.Queue[str]("words")  # doctest: +SKIP
        >>> words.push("hello")  # doctest: +SKIP
        >>> words.ack(words.pop())  # doctest: +SKIP
        True
    """

    def __init__(self, name: str, location: str | os.PathLike[str] | None = None, *, capacity: int = 1_000_000) -> None:
        super().__init__("queue", name, location, check_count("capacity", capacity, 1, 1 << 62))

    def push(self, value: T) -> None:
        """Appends an item."""
        self._request("push", dump_stored(value, "an item"))

    def pop(self, timeout: float | None = None, *, visibility: float = 30) -> Message[T]:
        """Waits for an item, which is delivered again unless it is acknowledged within `visibility` seconds.

        Raises TimeoutError if none is visible within `timeout` seconds, which may be 0.
        """
        hidden, found = _nanoseconds("visibility", visibility), []
        if timeout is not None:
            _nanoseconds("timeout", timeout)
            found = self._request("try_pop", hidden)  # however long the storage takes
        if not found and timeout != 0:
            found = self._request("pop", hidden, timeout=timeout)
        if not found:
            raise TimeoutError(f"the queue {self.name} has had no item within {timeout} s")
        return Message(load_stored(found[0]), int(found[1]), int(found[2]))

    def ack(self, message: Message[T]) -> bool:
        """Removes the item. Returns False if another acknowledgement has removed it."""
        commit_before_record()
        return bool(self._request("ack", message.id, message.delivery))

    def postpone(self, message: Message[T], delay: float) -> bool:
        """Makes the item visible `delay` seconds from now. Returns False if it has been acknowledged or delivered again."""
        return bool(self._request("postpone", message.id, message.delivery, _nanoseconds("delay", delay)))
