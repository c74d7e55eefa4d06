"""The backend for joblib."""

import os
import time

import covey.joblib  # noqa: F401
import joblib
from lazy_pytest import pytest
from support import first_time, is_running, script, until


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


def test_code_without_n_jobs_keeps_its_result_or_is_warned():
    done = script("""
        import covey.joblib, joblib, os, sys
        from joblib import Parallel, delayed
        covey.init(2)

        def fill(**options):
            out = [0] * 4
            Parallel(**options)(delayed(out.__setitem__)(i, 1) for i in range(4))
            return out

        with joblib.parallel_config(backend="covey"):
            assert os.getpid() not in Parallel(-1, prefer="threads")(delayed(os.getpid)() for _ in range(4))
            assert Parallel(2, prefer="threads")(delayed(sum)([1, 2]) for _ in range(4)) == [3] * 4
            assert fill(n_jobs=2, require="sharedmem") == [1] * 4 and joblib.effective_n_jobs(-1) == 2
            assert os.getpid() not in Parallel()(delayed(os.getpid)() for _ in range(4))
            print("no warning so far", file=sys.stderr, flush=True)
            assert joblib.effective_n_jobs(None) == joblib.effective_n_jobs(None) == 2
            assert fill(prefer="threads") == [0] * 4
    """)
    assert done.stderr.startswith("no warning so far")
    assert done.stderr.count("may differ from the serial one") == 1
    assert "has changed an array or container on a worker" in done.stderr


def test_writes_to_a_mapped_file_arrive():
    done = script("""
        import covey.joblib, joblib, numpy
        covey.init(2)

        def fill(array, row):
            array[row] = row + 1

        for width in (3, 50_000):
            output = numpy.memmap(f"output-{width}", "f8", "w+", shape=(6, width))
            with joblib.parallel_config(backend="covey", n_jobs=2):
                joblib.Parallel()(joblib.delayed(fill)(output, row) for row in range(3))
                joblib.Parallel(prefer="threads")(joblib.delayed(fill)(output, row) for row in range(3, 6))
            assert (numpy.fromfile(f"output-{width}").reshape(6, width).T == range(1, 7)).all()
    """)
    assert done.stderr == ""


def set_variable(value):
    os.environ["READY"] = value
