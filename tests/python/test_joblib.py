"""The backend for joblib."""

import os

import covey.joblib  # noqa: F401
import joblib
import pytest


def test_joblib_streams_results_and_reports_errors(two_workers):
    parallel = joblib.Parallel(backend="covey", return_as="generator")
    assert list(parallel(joblib.delayed(pow)(i, 2) for i in range(500))) == [i * i for i in range(500)]
    with pytest.raises(ZeroDivisionError):
        list(parallel(joblib.delayed(divmod)(1, i) for i in range(-50, 50)))
    assert os.getpid() not in parallel(joblib.delayed(os.getpid)() for _ in range(4))
