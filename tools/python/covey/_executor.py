"""covey as a `concurrent.futures.Executor`."""

import concurrent.futures
import functools
import itertools
import threading
import weakref
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, TypeVar

from . import _calls, _native, _options, _session
from ._code import Published
from ._future import Future
from ._session import Path

T = TypeVar("T")


def _run_chunk(function: Callable[..., T], chunk: list[tuple[Any, ...]]) -> list[T]:
    return [function(*args) for args in chunk]


def _chunks(rows: Iterator[tuple[Any, ...]], size: int) -> Iterator[list[tuple[Any, ...]]]:
    while chunk := list(itertools.islice(rows, size)):
        yield chunk


def _close(session: _session.Session, group: _native.Group) -> None:
    group.wait(None)
    session.settle_finished()
    _session.remove_executor(session, group, waits=True)


def _close_later(session: _session.Session, group: _native.Group) -> None:
    if not _native.is_forked():
        threading.Thread(target=_close, args=(session, group), name="covey-shutdown", daemon=True).start()


class Executor(concurrent.futures.Executor):
    """Runs calls on workers, and repeats those whose worker is lost.

    It starts workers as `covey.init` does, and ends them when it is shut down, unless anything else has used them. If workers are
    running already, it shares them, and runs at most `max_workers` calls at a time.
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
        retries: int | None = None,
        initializer: None = None,
        initargs: tuple[()] = (),
    ) -> None:
        if initializer is not None:
            raise TypeError("covey.Executor has no initializer; use an actor, or a function with functools.cache in a module of its own")
        if max_workers is not None and max_workers <= 0:
            raise ValueError("max_workers must be greater than 0")
        self._options = _options.DEFAULT.updated({"retries": retries})
        settings = _session.settings_of(
            address=address, key_file=key_file, pip=pip, conda=conda, image=image, working_dir=working_dir, env=env
        )
        self._session, self._group = _session.add_executor(max_workers, settings)
        self._max_workers = max_workers or len(_session.workers_of(self._session)) or 1  # Dask reads it
        self._is_shut_down = False
        self._finalizer = weakref.finalize(self, _close_later, self._session, self._group)
        self._finalizer.atexit = False

    def submit(self, function: Callable[..., T] | Published, /, *args: Any, **kwargs: Any) -> Future[T]:
        """Starts a call. Futures and objects among the arguments stand for their values, as with `@covey.remote`."""
        if self._is_shut_down or self._session.is_closed:
            raise RuntimeError("cannot schedule new futures after shutdown")
        try:
            return _calls.submit(self._session, self._options, self._group, function, args, kwargs)
        except RuntimeError:
            raise
        except Exception as error:  # noqa: BLE001
            failed: concurrent.futures.Future[T] = concurrent.futures.Future()  # as other executors report what cannot be pickled
            failed.set_exception(error)
            return failed  # type: ignore[return-value]

    def map(
        self, fn: Callable[..., T], *iterables: Iterable[Any], timeout: float | None = None, chunksize: int = 1, **options: Any
    ) -> Iterator[T]:
        """As that of `ProcessPoolExecutor`. The function is sent once."""
        if chunksize < 1:
            raise ValueError("chunksize must be >= 1")
        if self._is_shut_down or self._session.is_closed:
            raise RuntimeError("cannot schedule new futures after shutdown")
        function: Any = fn if chunksize == 1 else functools.partial(_run_chunk, fn)
        function = self._session.code.for_map(function)
        if chunksize == 1:
            return super().map(function, *iterables, timeout=timeout, **options)
        chunks = super().map(function, _chunks(zip(*iterables), chunksize), timeout=timeout, **options)
        return (result for chunk in chunks for result in chunk)

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        self._is_shut_down = True
        if _native.is_forked():
            return
        if cancel_futures:
            self._group.cancel(self._max_workers)  # a worker is free for these, even if it has not asked for them yet
        if not wait:
            self._finalizer()
            return
        _close(self._session, self._group)
        self._finalizer.detach()

    def __exit__(self, kind: type[BaseException] | None, *rest: object) -> None:
        if kind is None or not issubclass(kind, KeyboardInterrupt) or _native.is_forked():
            self.shutdown()
            return
        self._is_shut_down = True
        self._finalizer.detach()
        self._group.cancel(0)
        _session.remove_executor(self._session, self._group, waits=False)
