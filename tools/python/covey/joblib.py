"""Importing this module registers the joblib backend "covey": `with joblib.parallel_config(backend="covey"): ...`."""

import concurrent.futures
from collections.abc import Callable
from typing import Any

import joblib
from joblib.parallel import AutoBatchingMixin, ParallelBackendBase

from . import _session
from ._executor import Executor


class Backend(AutoBatchingMixin, ParallelBackendBase):  # type: ignore[misc]
    """Runs joblib's batches on covey's workers, which stay for later use. `n_jobs` limits how many run at a time."""

    default_n_jobs = -1
    supports_retrieve_callback = True
    _executor: Executor | None = None

    def effective_n_jobs(self, n_jobs: int | None) -> int:
        if n_jobs == 0:
            raise ValueError("n_jobs == 0 in Parallel has no meaning")
        if n_jobs is not None and n_jobs > 0:
            return n_jobs
        return max(len(_session.workers()) + 1 + (n_jobs or -1), 2)  # with 1, joblib would run everything here

    def configure(self, n_jobs: int | None = 1, parallel: Any = None, **options: Any) -> int:
        self.parallel = parallel
        count = self.effective_n_jobs(n_jobs)
        self._limit = count if n_jobs is not None and n_jobs > 0 else None
        return count

    def submit(self, func: Callable[[], Any], callback: Callable[[Any], None] | None = None) -> concurrent.futures.Future[Any]:
        if self._executor is None:
            _session.kept()
            self._executor = Executor(self._limit)
        future = self._executor.submit(func)
        if callback is not None:
            future.add_done_callback(callback)
        return future

    apply_async = submit  # its name before joblib 1.5

    def retrieve_result_callback(self, out: concurrent.futures.Future[Any]) -> Any:
        return out.result()

    def abort_everything(self, ensure_ready: bool = True) -> None:
        self.terminate()

    def terminate(self) -> None:
        executor, self._executor = self._executor, None
        if executor is not None:
            executor.shutdown(wait=False, cancel_futures=True)
        self.reset_batch_stats()


joblib.register_parallel_backend("covey", Backend)
