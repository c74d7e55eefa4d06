"""covey as a `concurrent.futures.Executor`."""

import concurrent.futures
import functools
import itertools
import threading
import types
import weakref
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, TypeVar

from . import _calls, _native, _options, _pickling, _session
from ._errors import dump_exception, raise_pickled
from ._future import Future
from ._session import Path

T = TypeVar("T")


def _run_chunk(function: Callable[..., T], chunk: list[tuple[Any, ...]]) -> list[T]:
    return [function(*args) for args in chunk]


def _chunks(rows: Iterator[tuple[Any, ...]], size: int) -> Iterator[list[tuple[Any, ...]]]:
    while chunk := list(itertools.islice(rows, size)):
        yield chunk


def _close(session: _session.Session, group: _native.Group, scope: int) -> None:
    group.wait(None)
    session.code.end_scope(scope)
    session.settle_finished()
    _session.remove_executor(session, group, waits=True)


def _close_later(session: _session.Session, group: _native.Group, scope: int) -> None:
    if not _native.is_forked():
        session.code.end_scope(scope)
        threading.Thread(target=_close, args=(session, group, scope), name="covey-shutdown", daemon=True).start()


class _Elsewhere:
    """What a call gets for an executor. Libraries keep their pool in the objects that they send, where no task uses it."""

    def __getattr__(self, name: str) -> Any:
        raise AttributeError("an executor works only in the process that has created it; in a task, use covey.remote or a new executor")


class Executor(concurrent.futures.Executor):
    """Runs calls on workers, and repeats those whose worker is lost.

    It starts workers as `covey.init` does, and ends them when it is shut down, unless anything else has used them. If workers are
    running already, it shares them, and runs at most `max_workers` calls at a time.

    Args:
        max_workers: How many calls run at a time. The default is one for each CPU. With 1, they start in the order of submission.
        address, key_file, pip, conda, image, working_dir, env, cpus, gpus, memory_mib, volumes, secrets: As for `covey.init`.
        retries: How often a call is repeated if its process or host is lost. The default is 3, unless it has called an actor or
            used a queue.
        initializer: Runs once in each process before its first call. Those processes serve only this executor.
        initargs: The arguments of `initializer`.
        max_tasks_per_child: After so many calls, a process is replaced, as with the option `max_calls`.
        mp_context: Has no effect, because covey starts its processes itself.

    Examples:
        >>> with covey.Executor() as executor:
        ...     list(executor.map(pow, [2, 3], [10, 2]))
        [1024, 9]
    """

    def __init__(
        self,
        max_workers: int | None = None,
        *,
        address: str | None = None,
        key_file: Path | None = None,
        pip: Path | None = None,
        conda: Path | None = None,
        image: Path | None = None,
        working_dir: Path | None = None,
        env: Mapping[str, str] | None = None,
        cpus: int | None = None,
        gpus: int | None = None,
        memory_mib: int | None = None,
        volumes: Mapping[str, str] | None = None,
        secrets: Sequence[str] | None = None,
        retries: int | None = None,
        initializer: Callable[..., object] | None = None,
        initargs: Iterable[Any] = (),
        max_tasks_per_child: int | None = None,
        mp_context: object = None,
    ) -> None:
        if initializer is not None and not callable(initializer):
            raise TypeError("initializer must be a callable")
        if max_workers is not None and max_workers <= 0:
            raise ValueError("max_workers must be greater than 0")
        self._options = _options.DEFAULT.updated({"retries": retries, "max_calls": max_tasks_per_child})
        settings = _session.settings_of(
            address=address, key_file=key_file, pip=pip, conda=conda, image=image, working_dir=working_dir, env=env
        )
        queued = _session.settings_of(cpus=cpus, gpus=gpus, memory_mib=memory_mib, volumes=volumes, secrets=secrets)
        self._session, self._group = _session.add_executor(max_workers, {**settings, **queued})
        self._scope = self._session.code.begin_scope()
        self._context: _native.Code | None = None  # if all calls are to have the same
        self._max_workers = max_workers or _session.slots_of(self._session) or 1  # Dask reads it
        self._is_shut_down = False
        self._finalizer = weakref.finalize(self, _close_later, self._session, self._group, self._scope)
        self._finalizer.atexit = False
        self._initializer = None if initializer is None else self._session.code.initializer(initializer, tuple(initargs))

    def submit(self, function: Callable[..., T], /, *args: Any, **kwargs: Any) -> Future[T]:
        """Starts `function(*args, **kwargs)`. Futures and objects among the arguments stand for their values, as with `@covey.remote`.

        Examples:
            >>> with covey.Executor() as executor:
            ...     executor.submit(pow, executor.submit(abs, -2), 3).result()
            8
        """
        if self._is_shut_down or self._session.is_closed:
            raise RuntimeError("cannot schedule new futures after shutdown")
        if isinstance(function, types.FunctionType) and function.__name__ == "batch_execute_tasks" and function.__module__ == "dask.local":
            from . import _dask_executor

            if _dask_executor.has_own_store(*args):
                return _dask_executor.run_here(function, *args)
        self._session.require_workers()
        try:
            call = _calls.start(self._session, self._options, self._group, function, args, kwargs, self._initializer, self._context or self._scope)
        except RuntimeError:
            raise
        except Exception as error:  # noqa: BLE001  # an executor reports through the future that a call cannot be pickled
            call = _calls.start(self._session, self._options, self._group, raise_pickled, (dump_exception(error),), {})
        return Future(call, self._session)

    def map(
        self, fn: Callable[..., T], *iterables: Iterable[Any], timeout: float | None = None, chunksize: int = 1, **options: Any
    ) -> Iterator[T]:
        """As that of `ProcessPoolExecutor`. The function is sent once. Ctrl-C while a result is awaited stops the executor's calls."""
        if chunksize < 1:
            raise ValueError("chunksize must be >= 1")
        if self._is_shut_down or self._session.is_closed:
            raise RuntimeError("cannot schedule new futures after shutdown")
        function: Any = fn if chunksize == 1 else functools.partial(_run_chunk, fn)
        function = self._session.code.for_map(function)
        if chunksize == 1:
            return self._until_interrupt(super().map(function, *iterables, timeout=timeout, **options))
        chunks = super().map(function, _chunks(zip(*iterables), chunksize), timeout=timeout, **options)
        return (result for chunk in self._until_interrupt(chunks) for result in chunk)

    def _until_interrupt(self, results: Iterator[T]) -> Iterator[T]:
        try:
            yield from results
        except KeyboardInterrupt:
            self._group.cancel(self._session.native, 0, True)
            raise

    def __call__(self, graph: Any, keys: Any, **options: Any) -> Any:
        """Computes keys of a Dask graph, for `compute(scheduler=executor)`. Stores are written as with `covey.dask.get`."""
        from . import _dask_executor

        return _dask_executor.get(self._session, self.submit, self._max_workers, graph, keys, options)

    def __reduce__(self) -> tuple[Any, ...]:
        _pickling.links_of_pickle("an executor")
        return _Elsewhere, ()

    def kill_workers(self) -> None:
        """Shuts it down without waiting, and stops its calls as `covey.cancel` does. Other work on the same workers goes on."""
        self._group.cancel(self._session.native, 0, True)
        self.shutdown(wait=False)

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Refuses further calls. `wait` waits for the unfinished ones, and `cancel_futures` cancels those that have not started."""
        self._is_shut_down = True
        if _native.is_forked():
            return
        if cancel_futures:
            # A worker is free for the oldest ones, even if it has not asked for them yet.
            self._group.cancel(self._session.native, self._max_workers, False)
        if not wait:
            self._finalizer()
            return
        try:
            _close(self._session, self._group, self._scope)
        except KeyboardInterrupt:
            self._abandon()
            raise
        self._finalizer.detach()

    def __exit__(self, kind: type[BaseException] | None, *rest: object) -> None:
        if kind is None or not issubclass(kind, KeyboardInterrupt) or _native.is_forked():
            self.shutdown()
        else:
            self._abandon()

    def _abandon(self) -> None:
        self._is_shut_down = True
        self._finalizer.detach()
        self._session.code.end_scope(self._scope)
        self._group.cancel(self._session.native, 0, True)
        _session.remove_executor(self._session, self._group, waits=False)
