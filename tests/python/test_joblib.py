"""The backend for joblib."""

import os
import time

import covey.joblib  # noqa: F401
import joblib
from lazy_pytest import pytest
from support import first_time, is_running, script, until


def test_joblib_streams_results_and_reports_errors(two_workers):
    parallel = joblib.Parallel(-1, backend="covey", return_as="generator")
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


def test_the_script_runs_what_it_would_with_loky():
    done = script("""
        import covey.joblib, joblib, os
        from joblib import Parallel, delayed
        covey.init(2)
        def places():
            loops = {}, {"n_jobs": 1}, {"n_jobs": 2}, {"prefer": "threads"}, {"n_jobs": 2, "prefer": "threads"}, {"n_jobs": 2, "require": "sharedmem"}
            return [os.getpid() in Parallel(**each)(delayed(os.getpid)() for _ in range(2)) for each in loops], joblib.effective_n_jobs(None)
        with joblib.parallel_config(backend="loky"):
            expected = places()
        with joblib.parallel_config(backend="covey"):
            assert places() == expected and joblib.effective_n_jobs(-1) == 2
    """)
    assert not done.stderr


def test_each_loop_has_the_script_s_settings_and_values():
    script("""
        import decimal, covey.joblib, joblib
        covey.init(2)
        model = None
        def predict():
            global model
            model = model or decimal.Decimal(open("model").read())
            return str(model / 3)
        with joblib.Parallel(2, backend="covey") as parallel:
            for decimal.getcontext().prec, text in (2, "1"), (3, "2"):
                with open("model", "w") as file: file.write(text)
                assert set(parallel(joblib.delayed(predict)() for _ in range(50))) == {str(decimal.Decimal(text) / 3)}
    """)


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
