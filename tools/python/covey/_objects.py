"""Immutable values that the processes of a host read in the same memory."""

import collections
import concurrent.futures
import pickle
import time
import warnings
from collections.abc import Generator, Iterable, Sequence
from typing import Any, Generic, TypeVar, overload

from . import _classes, _draws, _kept, _layout, _native, _pickling, _session, _tensors
from ._cancelling import cancelled_by_interrupt
from ._contents import hash_of
from ._future import Future, finish, skip_ahead

T = TypeVar("T")


class Ref(_pickling.Uncopied, Generic[T]):
    """Refers to a value from `put`, which lives as long as any reference in any process.

    As an argument of a call it arrives as the value. Inside another value it stays a reference. Awaiting it gives the value.

    Examples:
        >>> table = covey.put({"a": 1})
        >>> covey.remote(len).remote(table).result(), table.get()
        (1, {'a': 1})
    """

    def __init__(self, blob: _native.Blob, handles: list[Any], session: _session.Session) -> None:
        self._blob = blob
        self._handles = handles  # those in the value
        self._session = session

    def get(self) -> T:
        """Returns the value. Its NumPy arrays and Arrow buffers are read-only, and its tensors copy the pages that are written."""
        whole = memoryview(fetch(self._blob, self._session))  # type: ignore[arg-type]
        parts = [whole[offset : offset + size] for offset, size in _layout.ranges_of(whole)]
        value: T = _pickling.load((parts[0], self._handles or None), buffers=parts[1:])
        return value

    def __await__(self) -> Generator[Any, None, T]:
        if self._blob.memory() is None:
            fetching = Future[Any](self._blob.fetch(False), self._session)
            yield from fetching._until_done()
        return self.get()

    def __reduce__(self) -> tuple[Any, ...]:
        return _read_ref, ([_pickling.write_handle(each, "a covey.Ref") for each in (self._blob, *self._handles)],)

    def __repr__(self) -> str:
        return f"<covey.Ref of {self._blob.size} bytes>"


def _read_ref(indices: list[int]) -> Ref[Any]:
    blob, *handles = map(_pickling.read_handle, indices)
    return Ref(blob, handles, _session.kept())


def fetch(blob: _native.Blob, session: _session.Session) -> _native.Memory:
    while (memory := blob.memory()) is None:
        call = blob.fetch(False)
        finish(call, session)
        blob.keep(call)
    return memory


def store(session: _session.Session, parts: Sequence[tuple[int, Any]], size: int, replicas: int = 0) -> _native.Blob:
    """Makes an object of buffers at offsets."""
    blob: _native.Blob = finish(session.native.put(list(parts), size, replicas), session)[1][0]
    return blob


class _ObjectPickler(_draws.ArgumentPickler):
    def reducer_override(self, value: Any) -> Any:
        return _tensors.reduce(value, self.__dict__.setdefault("storages", {})) or super().reducer_override(value)

    def reduce_class(self, kind: type, identity: str, empty: tuple[Any, ...], setter: _classes.SetState, state: Any) -> tuple[Any, ...]:
        handles: list[Any] = []
        digest = hash_of(_pickling.dump(kind, (handles, None, None)))
        if handles:  # the same bytes can stand for different ones
            return super().reduce_class(kind, identity, empty, setter, state)
        return *empty, (identity, setter, state, digest), None, None, _kept.fill_stored_class


def put(value: T, *, replicas: int = 0) -> Ref[T]:
    """Copies a value into shared memory once, so that many calls can read it.

    Args:
        value: Anything that can be pickled. The processes of a host read its arrays and tensors in place.
        replicas: How many copies other workers keep, from 0 to 3, so that it outlives this host. The workers of a host share
            one copy, so it warns if there are too few hosts.

    Returns:
        A reference, which keeps the value alive.

    Examples:
        >>> numbers = covey.put(range(1000))
        >>> covey.remote(sum).remote(numbers).result()
        499500
    """
    if not 0 <= replicas <= 3:
        raise ValueError(f"replicas must be from 0 to 3, not {replicas!r}")
    session = _session.kept()
    if replicas and replicas <= len(_session.workers_of(session)):
        peers = sum(bool(label) for _, _, label in session.native.members())
        if replicas > (others := peers - _session.is_interpreter()):  # the workers of one host have one copy
            warnings.warn(f"covey.put makes {others} of {replicas} replicas, because too few other hosts have workers", RuntimeWarning, stacklevel=2)
            replicas = others
    handles: list[Any] = []
    buffers: list[pickle.PickleBuffer] = []
    data = _pickling.dump(value, (handles, None, None), _ObjectPickler, buffer_callback=buffers.append)
    return Ref(store(session, *_layout.lay_out(data, buffers), replicas), handles, session)


def _has_futures(value: Any) -> bool:
    if isinstance(value, (list, tuple, set, frozenset, collections.deque)):
        return any(map(_has_futures, value))
    return isinstance(value, (Ref, concurrent.futures.Future))


@overload
def get(what: Ref[T] | concurrent.futures.Future[T], timeout: float | None = None) -> T: ...
@overload
def get(what: Iterable[Ref[T] | concurrent.futures.Future[T]], timeout: float | None = None) -> list[T]: ...
def get(what: Any, timeout: float | None = None) -> Any:
    """Returns the value of an object or a future, or a list of the values of several. Ctrl-C stops the calls that it waits for.

    Args:
        what: A `Ref`, a future, or several of them. In a task, a value that has arrived in place of a future stands for itself.
        timeout: The seconds to wait for all futures. The calls go on afterwards.

    Raises:
        TimeoutError: The time has passed.
        Exception: What the first failed call has raised, or a `covey.Error`.

    Examples:
        >>> covey.get([covey.remote(abs).remote(-1), covey.put(2)])
        [1, 2]
    """
    if isinstance(timeout, (Ref, concurrent.futures.Future, list, tuple, set)):
        raise TypeError("covey.get takes several values as a list: write covey.get([first, second])")
    if isinstance(what, Ref):
        return what.get()
    if isinstance(what, concurrent.futures.Future):
        return what.result(timeout)
    if _pickling.is_input(what) and not _has_futures(what):
        return what
    if isinstance(what, (str, bytes, dict)) or not isinstance(what, Iterable):
        raise TypeError(f"covey.get takes a Ref, a future or several of them, not {type(what).__name__}")
    items = list(what)
    try:
        with cancelled_by_interrupt(items):
            if timeout is None:
                return [skip_ahead(items, index).result() if type(each) is Future else get(each) for index, each in enumerate(items)]
            deadline = time.monotonic() + timeout
            return [get(each, deadline - time.monotonic()) for each in items]
    except concurrent.futures.TimeoutError:
        raise
    except BaseException:
        for each in items:
            if isinstance(each, Future):
                each._call.dismiss_failure()  # the one that is raised stands for them
        raise
