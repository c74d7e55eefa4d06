"""Python's own libraries on top of covey."""
# mypy: disable-error-code="func-returns-value"

import os
import signal
import time

import covey
import covey.dask
import covey.joblib
import dask.array
import dask.bag
import dask.callbacks
import dask.dataframe
import joblib
import numpy as np
import pandas as pd
import pytest
from jupyter_client.manager import start_new_kernel
from sklearn.datasets import load_digits
from sklearn.model_selection import GridSearchCV
from sklearn.svm import SVC
from support import LIMIT_S, RUN, first_time, is_running, kill_worker, script, until, write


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


def test_the_scheduler_for_dask_gives_the_serial_results_while_its_worker_is_killed(two_workers):
    matrix = dask.array.random.default_rng(1).normal(size=(900, 900), chunks=300)
    frame = dask.dataframe.from_pandas(pd.DataFrame({"key": np.arange(200_000) % 1009, "value": np.arange(200_000.0)}), npartitions=5)
    words = dask.bag.from_sequence([f"word {each % 7}" for each in range(100)], npartitions=4)
    graphs = (
        (matrix @ matrix.T).std(axis=0),
        frame.shuffle("key").groupby("key").value.median(),
        words.groupby(str).starmap(lambda k, v: (k, len(v))),
    )
    expected = dask.compute(*graphs, scheduler="sync")
    late = dask.delayed(lambda block: (first_time("killed") and kill_worker()) or block)(matrix.blocks[0, 0])
    *found, _ = dask.compute(*graphs, dask.delayed(np.add)(late, matrix.blocks[1, 1]), scheduler=covey.dask.get)
    assert os.path.exists("killed")
    np.testing.assert_allclose(found[0], expected[0], rtol=1e-12)
    pd.testing.assert_series_equal(found[1].sort_index(), expected[1].sort_index())
    assert sorted(found[2]) == sorted(expected[2])
    assert covey.dask.get({"a": 1, "b": (abs, "a"), "c": "b"}, [["a", "c"], "b"]) == ((1, 1), 1)


def test_a_failure_stops_the_rest_of_a_graph_of_dask(two_workers):
    endless = dask.delayed(lambda: first_time(f"pid {os.getpid()}") and time.sleep(600))()
    failing = dask.delayed(lambda: until(os.listdir) and divmod(1, 0))()
    with pytest.raises(ZeroDivisionError):
        dask.compute(endless, failing, scheduler=covey.dask.get)
    until(lambda: not is_running(os.listdir()[0].split()[1]))


@pytest.fixture(params=["get", "executor", "pool"])
def scheduler(request, two_workers):
    with covey.Executor(2) as executor:
        ways = {"get": {"scheduler": covey.dask.get}, "executor": {"scheduler": executor}, "pool": {"pool": executor}}
        with dask.config.set(ways[request.param]):
            yield request.param


@pytest.mark.parametrize("lock", [True, False])
@pytest.mark.parametrize("size", [4, 400_000])
def test_dask_stores_chunks_of_the_workers_in_an_array_of_the_script(scheduler, lock, size):
    target = np.zeros(size)
    pids = dask.array.zeros(size, chunks=size // 4).map_blocks(lambda block: block + os.getpid(), dtype=float)
    pids.store(target, lock=lock)
    assert target.all() and (scheduler == "pool" or os.getpid() not in target)
    target[:] = 0
    assert (dask.array.ones(size, chunks=size // 4).store(target, lock=lock, return_stored=True) + 1).sum().compute() == 2 * size
    assert target.sum() == size


def test_an_executor_keeps_the_callbacks_of_dask(two_workers):
    seen: list[object] = []
    with covey.Executor(2) as executor, dask.callbacks.Callback(posttask=lambda key, *_: seen.append(key)):
        assert dask.delayed(os.getpid)(dask_key_name="pid").compute(scheduler=executor) != os.getpid()
    assert seen == ["pid"]


def test_xarray_writes_netcdf_and_zarr(scheduler):
    import xarray
    import zarr

    plain = xarray.Dataset({"heat": (("x", "y"), np.arange(48.0).reshape(8, 6)), "rain": ("x", np.arange(8))})
    plain.to_netcdf("input.nc")
    memory = zarr.storage.MemoryStore()
    with xarray.open_dataset("input.nc", chunks={"x": 4}) as source:
        changed = source - source.mean("x")
        changed.to_netcdf("now.nc")
        changed.to_netcdf("scipy.nc", engine="scipy")
        changed.to_netcdf("later.nc", compute=False).compute(scheduler=covey.dask.get if scheduler == "pool" else None)
        changed.to_zarr("now.zarr", consolidated=False)
        changed.to_zarr("later.zarr", consolidated=False, compute=False).compute()
        changed.to_zarr(memory, consolidated=False)
    found = [xarray.load_dataset(each) for each in ("now.nc", "scipy.nc", "later.nc")]
    for each in found + [xarray.open_zarr(each, chunks=None, consolidated=False) for each in ("now.zarr", "later.zarr", memory)]:
        xarray.testing.assert_equal(each, plain - plain.mean("x"))


def test_a_shuffle_on_disk_is_refused_on_several_hosts():
    text = "import covey.dask, dask.bag; dask.bag.range(9, 3).groupby(str, shuffle='disk').compute(scheduler=covey.dask.get)"
    assert "would lose the rows" in script(text, *RUN, "-n", "3", "--threads", "1", code=1).stderr
    text = text.replace("scheduler=covey.dask.get", "scheduler=covey.Executor()")
    assert "would lose the rows" in script(text, *RUN, "-n", "3", "--threads", "1", code=1).stderr


def test_a_seeded_estimator_without_n_jobs_has_its_serial_result():
    script("""
        import covey.joblib, joblib, numpy
        from sklearn.decomposition import LatentDirichletAllocation
        fit = lambda: LatentDirichletAllocation(3, random_state=0, max_iter=1).fit(numpy.ones((8, 4))).components_.tolist()
        with joblib.parallel_config(backend="covey"):
            found = fit()
        assert found == fit()
    """)


def test_calls_get_dask_s_configuration():
    script("""
        import covey, dask
        read = covey.remote(lambda: (dask.config.get("array.chunk-size"), dask.config.get("own.key", None)))
        before = read.remote().result()
        with dask.config.set({"array.chunk-size": "1MiB", "own.key": 2}):
            assert read.remote().result() == ("1MiB", 2)
        assert read.remote().result() == before
    """)


def test_calls_get_astropy_s_cosmology():
    script("""
        import covey
        from astropy.cosmology import default_cosmology
        read = covey.remote(lambda: default_cosmology.get().name)
        with default_cosmology.set("WMAP9"):
            assert read.remote().result() == "WMAP9"
        assert read.remote().result() == read() != "WMAP9"
    """)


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


def test_a_global_data_frame_or_model_keeps_the_changes_of_its_process():
    done = script("""
        import covey, pandas
        from sklearn.preprocessing import StandardScaler
        covey.init(1)
        read, changed = (pandas.DataFrame({"x": [1, 2], "name": ["a", "b"]}) for _ in range(2))
        read["y"] = pandas.to_datetime(["2020", "2021"])
        fitted, unfitted, LIMIT = StandardScaler().fit([[0], [2]]), StandardScaler(), 1
        assert covey.remote(lambda _: read.groupby("name").x.sum().sum() + len(read.query("x > @LIMIT").values)).map(range(3)) == [4] * 3
        def work(_):
            changed["x"] += 4
            return changed.x.tolist(), fitted.transform([[3]]).item(), unfitted.partial_fit([[1]]).n_samples_seen_
        assert sorted(covey.remote(work).map(range(3))) == [([1 + 4 * each, 2 + 4 * each], 2, each) for each in (1, 2, 3)]
    """)
    assert not done.stderr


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


def test_a_library_s_changed_object_in_a_module_is_sent():
    write(
        "conf.py",
        """
        import pandas
        RATES, TABLE = pandas.Series({"EUR": 1.0}), pandas.DataFrame({"a": range(999), "at": pandas.Timestamp(0), "b": "text"})
        def read(): return RATES["EUR"], len(TABLE)
        """,
    )
    done = script("""
        import covey, conf
        covey.init(1)
        assert covey.remote(conf.read).remote().result() == conf.read()
        conf.RATES["EUR"] = 2.0
        assert covey.remote(lambda _: conf.read()).map([0]) == [conf.read()]
    """)
    assert not done.stderr
