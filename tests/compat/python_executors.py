"""Uses covey.Executor and the backend for joblib.

Frozen at commit 22a8d5b8, version 0.4. Never edit it: if it fails, the package has broken its users.
"""

import concurrent.futures
import os

import covey
import covey.joblib
import joblib

assert issubclass(covey.Executor, concurrent.futures.Executor)
with covey.Executor(max_workers=2, env={"GREETING": "hello"}, retries=1, initializer=None, initargs=()) as executor:
    assert executor.submit(os.getenv, key="GREETING").result() == "hello"
    assert executor.submit(pow, executor.submit(abs, -2), 3).result() == 8
    assert list(executor.map(pow, [2, 3], [10, 2])) == [1024, 9]
    assert list(executor.map(abs, range(-5, 0), timeout=600, chunksize=2)) == [5, 4, 3, 2, 1]
    assert {each.result() for each in concurrent.futures.as_completed([executor.submit(abs, -n) for n in range(3)])} == {0, 1, 2}

covey.init(1)
executor = covey.Executor(1)
executor.shutdown(wait=True, cancel_futures=True)
covey.Executor().shutdown(False)

assert issubclass(covey.joblib.Backend, joblib.parallel.ParallelBackendBase)
with joblib.parallel_config(backend="covey"):
    assert joblib.Parallel(n_jobs=2)(joblib.delayed(pow)(i, 2) for i in range(4)) == [0, 1, 4, 9]
    assert os.getpid() not in joblib.Parallel()(joblib.delayed(os.getpid)() for _ in range(2))
print("ok")
