"""Importing this module registers the joblib backend "covey": `with joblib.parallel_config(backend="covey"): ...`."""

import concurrent.futures
from collections.abc import Callable
from typing import Any

import joblib
from joblib.parallel import AutoBatchingMixin, ParallelBackendBase

from . import _session
from ._code import refresh
from ._executor import Executor


def _run(batch: Callable[[], Any]) -> Any:
    """Its import registers the backend in the worker, for nested loops."""
    return batch()


class Backend(AutoBatchingMixin, ParallelBackendBase):  # type: ignore[misc]
    """Runs joblib's batches on covey's workers, which stay for later use. `n_jobs` limits how many run at a time.

    It takes `initializer` and `initargs`. An error or Ctrl-C stops the running batches. As with loky, a loop without `n_jobs` runs in the
    script.
    """

    supports_retrieve_callback = True
    _workers: Executor | None = None

    def effective_n_jobs(self, n_jobs: int | None) -> int:
        if n_jobs == 0:
            raise ValueError("n_jobs == 0 in Parallel has no meaning")
        if n_jobs is None or n_jobs > 0:
            return n_jobs or 1
        return max(_session.slots_of(_session.kept()) + 1 + n_jobs, 2)  # with 1, joblib would run everything here

    def configure(self, n_jobs: int | None = 1, parallel: Any = None, **options: Any) -> int:
        self.parallel = parallel
        count = self.effective_n_jobs(n_jobs)
        options = getattr(self, "backend_kwargs", {}) | options
        self._options = {name: options[name] for name in ("initializer", "initargs") if options.get(name) is not None}
        self._options["max_workers"] = count if n_jobs is not None and n_jobs > 0 else None
        return count

    def start_call(self) -> None:
        """Takes the settings of the loop's thread for all its batches, most of which another thread submits."""
        session = _session.kept()
        if self._workers is None or "initializer" not in self._options:  # an initializer's processes serve all loops of a `with` block
            self.terminate()
            self._workers = Executor(**self._options)
        else:
            refresh(is_thorough=True)
        self._workers._context = session.code.context(self._workers._scope)

    def submit(self, func: Callable[[], Any], callback: Callable[[Any], None] | None = None) -> concurrent.futures.Future[Any]:
        if self._workers is None:
            self.start_call()
        assert self._workers is not None
        future = self._workers.submit(_run, func)
        if callback is not None:
            future.add_done_callback(callback)
        return future

    apply_async = submit  # its name before joblib 1.5

    def retrieve_result_callback(self, out: concurrent.futures.Future[Any]) -> Any:
        return out.result()

    def abort_everything(self, ensure_ready: bool = True) -> None:
        if self._workers is not None:
            self._workers.kill_workers()
        self.terminate()

    def terminate(self) -> None:
        executor, self._workers = self._workers, None
        if executor is not None:
            executor.shutdown(wait=False, cancel_futures=True)
        self.reset_batch_stats()


joblib.register_parallel_backend("covey", Backend)
