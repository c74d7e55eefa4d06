"""Importing this module registers the joblib backend "covey": `with joblib.parallel_config(backend="covey"): ...`."""

import concurrent.futures
import contextlib
import functools
import zlib
from collections.abc import Callable, Iterator
from typing import Any

import joblib
from joblib.parallel import AutoBatchingMixin, ParallelBackendBase

from . import _channel, _mapped, _session
from ._executor import Executor

_warn_once = functools.cache(_channel.warn)


def _run(batch: Callable[[], Any]) -> Any:
    """Its import registers the backend in the worker, for nested loops."""
    return batch()


def _containers_of(batch: Any) -> Iterator[Any]:
    """Yields the lists, sets, dictionaries and arrays that the calls get directly, but not arrays whose writes reach a file."""
    for function, args, kwargs in batch.items:
        function = getattr(function, "function", function)  # scikit-learn wraps it
        if isinstance(function, functools.partial):
            function, args, kwargs = function.func, (*function.args, *args), function.keywords | kwargs
        values = [getattr(function, "__self__", None), *args, *kwargs.values()]
        for cell in getattr(function, "__closure__", None) or ():
            with contextlib.suppress(ValueError):  # it is empty
                values.append(cell.cell_contents)
        for each in values:
            is_copied_array = _mapped.is_array(type(each)) and each.flags.writeable and _mapped.file_of(each) is None
            if is_copied_array or isinstance(each, (list, set, dict, bytearray)):
                yield each


def _contents_of(container: Any) -> Any:
    if isinstance(container, bytearray):
        return zlib.crc32(container)
    if _mapped.is_array(type(container)):
        return zlib.crc32(container.tobytes("A"))
    return len(container), hash(tuple(map(id, container.values() if isinstance(container, dict) else container)))


def _run_in_place_of_threads(batch: Any) -> Any:
    """Warns if the calls change what threads would have shared with the script."""
    containers = list({id(each): each for each in _containers_of(batch)}.values())
    before = list(map(_contents_of, containers))
    results = batch()
    if before != list(map(_contents_of, containers)):
        _channel.warn(
            'a joblib loop with prefer="threads" has changed an array or container on a worker, and the script does not see that; '
            'return the values, or say require="sharedmem"'
        )
    return results


class Backend(AutoBatchingMixin, ParallelBackendBase):  # type: ignore[misc]
    """Runs joblib's batches on covey's workers, which stay for later use. `n_jobs` limits how many run at a time.

    It takes `initializer` and `initargs`. An error or Ctrl-C stops the running batches.

    Code that gives no `n_jobs` runs on all workers. It gets a warning if it divides its work by their number.
    """

    default_n_jobs = -1
    supports_retrieve_callback = True
    _workers: Executor | None = None
    _prefers_threads = False

    def effective_n_jobs(self, n_jobs: int | None) -> int:
        if n_jobs == 0:
            raise ValueError("n_jobs == 0 in Parallel has no meaning")
        if n_jobs is None:
            _warn_once(
                "code that gives joblib no n_jobs divides its work among all workers, so a seeded result may differ from the serial one; "
                "say n_jobs=-1, or n_jobs=1 for the serial result"
            )
        elif n_jobs > 0:
            return n_jobs
        return max(_session.slots_of(_session.kept()) + 1 + (n_jobs or -1), 2)  # with 1, joblib would run everything here

    def configure(self, n_jobs: int | None = 1, parallel: Any = None, **options: Any) -> int:
        self.parallel = parallel
        self._prefers_threads = options.get("prefer") == "threads"
        count = self.effective_n_jobs(n_jobs)
        options = getattr(self, "backend_kwargs", {}) | options
        self._options = {name: options[name] for name in ("initializer", "initargs") if options.get(name) is not None}
        self._options["max_workers"] = count if n_jobs is not None and n_jobs > 0 else None
        if count > 1:
            self._start()
        return count

    def _start(self) -> Executor:
        _session.kept()
        self._workers = Executor(**self._options)
        return self._workers

    def submit(self, func: Callable[[], Any], callback: Callable[[Any], None] | None = None) -> concurrent.futures.Future[Any]:
        future = (self._workers or self._start()).submit(_run_in_place_of_threads if self._prefers_threads else _run, func)
        if callback is not None:
            future.add_done_callback(callback)
        return future

    apply_async = submit  # its name before joblib 1.5

    def retrieve_result_callback(self, out: concurrent.futures.Future[Any]) -> Any:
        return out.result()

    def abort_everything(self, ensure_ready: bool = True) -> None:
        executor, self._workers = self._workers, None
        if executor is not None:
            executor.kill_workers()
        self.reset_batch_stats()
        if ensure_ready:
            self._start()

    def terminate(self) -> None:
        executor, self._workers = self._workers, None
        if executor is not None:
            executor.shutdown(wait=False, cancel_futures=True)
        self.reset_batch_stats()


joblib.register_parallel_backend("covey", Backend)
