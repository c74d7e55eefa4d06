"""Runs the classes of CPython's test.test_concurrent_futures that apply to any executor, unmodified, on covey.Executor.

It needs the system's Python with the package covey, and Debian's libpython3.11-testsuite.
"""

import concurrent.futures
import os
import sys
import tempfile
import unittest
from pathlib import Path

import covey
from test import test_concurrent_futures as cpython


class CoveyExecutor(covey.Executor):
    """Some tests start a script that imports the executor from concurrent.futures, by its name."""


class CoveyMixin(cpython.ExecutorMixin):
    executor_type = CoveyExecutor


class Executor(CoveyMixin, cpython.ExecutorTest, cpython.BaseTestCase):
    pass


class Shutdown(CoveyMixin, cpython.ExecutorShutdownTest, cpython.BaseTestCase):
    pass


class Wait(CoveyMixin, cpython.WaitTests, cpython.BaseTestCase):
    pass


class AsCompleted(CoveyMixin, cpython.AsCompletedTests, cpython.BaseTestCase):
    pass


# Those scripts run with -I, so only a file in site-packages can add the name. covey is imported when they ask for it.
HOOK = (
    "import concurrent.futures as f; f.__getattr__ = (lambda other: lambda name: "
    "__import__('covey').Executor if name == 'CoveyExecutor' else other(name))(f.__getattr__)\n"
)

if __name__ == "__main__":
    assert issubclass(CoveyExecutor, concurrent.futures.Executor)
    if sys.prefix == sys.base_prefix:
        sys.exit("run this in a virtual environment")
    os.environ["COVEY_MEMBERSHIP"] = "suspicion_floor=10min"
    with tempfile.NamedTemporaryFile("w", dir=next(each for each in sys.path if each.startswith(sys.prefix)), suffix=".pth") as hook:
        Path(hook.name).write_text(HOOK)
        unittest.main()
