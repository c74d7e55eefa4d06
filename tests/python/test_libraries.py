"""Python's own libraries on top of covey."""

import os
import signal

import covey
import covey.joblib
import dask.array
import joblib
import numpy as np
from jupyter_client.manager import start_new_kernel
from sklearn.datasets import load_digits
from sklearn.model_selection import GridSearchCV
from sklearn.svm import SVC
from support import LIMIT_S, first_time, is_running, script, until


def kill_once(marker, caller):
    if os.getpid() != caller and first_time(marker):
        os.kill(os.getpid(), signal.SIGKILL)


def test_dask_gives_the_serial_result_while_a_worker_is_killed(tmp_path):
    caller = os.getpid()

    def noisy(block, block_id=None):
        if block_id == (3, 3):
            kill_once(tmp_path / "killed", caller)
        return np.sin(block)

    matrix = dask.array.random.default_rng(1).normal(size=(600, 600), chunks=100).map_blocks(noisy, dtype=float)
    graph = (matrix @ matrix.T).std(axis=0)
    with covey.Executor(2) as executor:
        parallel = graph.compute(scheduler=executor)
    assert os.path.exists("killed")
    np.testing.assert_allclose(parallel, graph.compute(scheduler="sync"), rtol=1e-12)


def test_a_grid_search_gives_the_serial_result_while_a_worker_is_killed(tmp_path, two_workers):
    caller = os.getpid()

    def accuracy(model, inputs, labels):
        if model.C == 10:
            kill_once(tmp_path / "killed", caller)
        return model.score(inputs, labels)

    inputs, labels = (each[:600] for each in load_digits(return_X_y=True))
    grid = {"C": [0.1, 1, 10, 100], "gamma": [1e-4, 1e-3, 1e-2]}
    with joblib.parallel_config(backend="covey"):
        parallel = GridSearchCV(SVC(), grid, scoring=accuracy, n_jobs=-1).fit(inputs, labels)
    assert os.path.exists("killed")
    serial = GridSearchCV(SVC(), grid, scoring=accuracy, n_jobs=1).fit(inputs, labels)
    assert parallel.best_params_ == serial.best_params_
    np.testing.assert_array_equal(parallel.cv_results_["mean_test_score"], serial.cv_results_["mean_test_score"])


def test_a_notebook():
    manager, client = start_new_kernel(startup_timeout=LIMIT_S)

    def cell(code, on_output=lambda: None):
        texts = []

        def receive(message):
            if message["msg_type"] == "stream":
                texts.append(message["content"]["text"])
                on_output()

        reply = client.execute_interactive(code, output_hook=receive, timeout=LIMIT_S)["content"]
        return reply.get("ename", "".join(texts))

    try:
        assert cell("import os, time, covey\nn = 1\n@covey.remote\ndef f(s):\n  print('n is', n); time.sleep(s); return os.getpid()") == ""
        assert cell("await f.remote(0);") == "n is 1\n"
        assert cell("n = 2; pid = f.remote(0).result()") == "n is 2\n"
        assert cell("kept = f.remote(600); kept.result()", manager.interrupt_kernel) == "KeyboardInterrupt"
        assert cell("print(kept.cancelled()); pid = f.remote(0).result()") == "True\nn is 2\n"
        assert cell("def g(x):\n  return 1 / x\nprint('return 1 / x' in str(covey.remote(g).remote(0).exception().__cause__))") == "True\n"
        worker = int(cell("print(pid)"))
        assert is_running(worker)
    finally:
        client.stop_channels()
        manager.shutdown_kernel(now=True)
    until(lambda: not is_running(worker))


def test_autoreload_reaches_tasks_and_actors():
    script("""
        import os, time
        os.environ["IPYTHONDIR"] = os.path.abspath("ipython")
        from IPython.core.interactiveshell import InteractiveShell
        shell = InteractiveShell.instance()
        def write(value):
            time.sleep(1.1)
            open("formula.py", "w").write(f"def value():\\n    return {value}\\nclass Actor:\\n    def get(self):\\n        return value()\\n")
        def cell(code):
            shell.run_cell(code).raise_error()
        write(1)
        for code in "%load_ext autoreload", "%autoreload 2", "import covey, formula", "covey.init(1); actor = covey.remote(formula.Actor).remote()":
            cell(code)
        for value in (1, 22, 333):
            write(value)
            cell("seen = covey.get([covey.remote(formula.value).remote(), actor.get.remote()])")
            assert shell.user_ns["seen"] == [value] * 2, shell.user_ns["seen"]
    """)
