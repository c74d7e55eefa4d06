"""The backend for joblib."""

import os
import time

import covey.joblib  # noqa: F401
import joblib
from lazy_pytest import pytest
from support import first_time, is_running, until


def test_joblib_streams_results_and_reports_errors(two_workers):
    parallel = joblib.Parallel(backend="covey", return_as="generator")
    assert list(parallel(joblib.delayed(pow)(i, 2) for i in range(500))) == [i * i for i in range(500)]
    with pytest.raises(ZeroDivisionError):
        list(parallel(joblib.delayed(divmod)(1, i) for i in range(-50, 50)))
    assert os.getpid() not in parallel(joblib.delayed(os.getpid)() for _ in range(4))


def test_an_error_stops_the_other_batches(two_workers, tmp_path):
    def work(number):
        if number == 0:
            until(lambda: os.listdir(tmp_path))
            raise KeyError
        first_time(tmp_path / str(os.getpid()))
        time.sleep(600)

    with pytest.raises(KeyError):
        joblib.Parallel(2, backend="covey")(joblib.delayed(work)(number) for number in range(6))
    until(lambda: not any(is_running(each) for each in os.listdir(tmp_path)))


def test_the_initializer_runs(two_workers):
    parallel = joblib.Parallel(2, backend="covey", initializer=set_variable, initargs=("yes",))
    assert parallel(joblib.delayed(os.getenv)("READY") for _ in range(4)) == ["yes"] * 4
    assert joblib.Parallel(2, backend="covey")(joblib.delayed(os.getenv)("READY") for _ in range(4)) == [None] * 4


def set_variable(value):
    os.environ["READY"] = value
