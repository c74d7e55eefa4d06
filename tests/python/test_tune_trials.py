"""The processes of a Python trial: what they share, how they end, and how ranks report."""

import functools
import os
import signal
import subprocess
import time
from pathlib import Path

import pytest
from covey import tune
from support import is_running, script, write
from test_tune import pytestmark  # noqa: F401

grid = functools.partial(tune.run, sample="grid", concurrency=1, quiet=True)


def test_trials_share_preloaded_modules_and_no_state():
    write("heavy.py", "open('../../imports', 'a').write('heavy ')\nseen = []")
    write("light.py", "open('../../imports', 'a').write('light ')\nlog = open('log', 'w')")
    text = """
        import os
        from covey import tune

        def fit(x):
            import heavy, light, numpy.random
            assert not heavy.seen and "SEEN" not in os.environ and os.environ["PWD"] == tune.current().folder == os.getcwd()
            heavy.seen.append(x)
            os.environ["SEEN"] = x
            light.log.write(x)
            return numpy.random.random()

        found = tune.run(fit, {"x": tune.choice("a", "b c", "d\\n")}, sample="grid", concurrency=1, preload=["heavy", "numpy.random"])
        assert [open(each.folder + "/log").read() for each in found.trials] == ["a", "b c", "d\\n"]
        assert len({each.value for each in found.trials}) == 3
    """
    script(text)
    assert Path("trials/imports").read_text() == "heavy light light light "


def test_a_library_is_preloaded_once_it_is_known_unless_the_function_configures_it_first():
    text = """
        import os, sys
        from covey import tune

        def plain():
            before = "numpy" in sys.modules
            import numpy
            return numpy.float64(before)

        def configuring():
            os.environ["OPENBLAS_NUM_THREADS"] = "7"
            return plain()

        def preloaded(function, **options):
            return [each.value for each in tune.run(function, {}, trials=2, concurrency=1, quiet=True, **options).trials]

        assert [preloaded(plain), preloaded(configuring), preloaded(plain, preload=False)] == [[0, 1], [0, 0], [0, 0]]
        import numpy
        assert preloaded(plain) == [1, 1]
    """
    script(text)


def test_a_trial_finishes_its_writing_however_late():
    def fit(writer):
        import atexit
        import builtins
        import ctypes
        import threading

        if writer == "handler":
            atexit.register(Path("out").write_text, writer)
        if writer == "thread":
            threading.Timer(0.05, Path("out").write_text, [writer]).start()
        if writer == "file":
            vars(builtins).setdefault("kept", Path("out").open("w")).write(writer)  # noqa: SIM115
        if writer == "C":
            libc = ctypes.CDLL(None)
            libc.fopen.restype = ctypes.c_void_p
            libc.fputs(b"C", ctypes.c_void_p(libc.fopen(b"out", b"w")))
        return 0

    writers = ["handler", "thread", "file", "C"]
    assert [Path(each.folder, "out").read_text() for each in grid(fit, {"writer": tune.choice(writers)}).trials] == writers


def test_each_trial_gets_its_own_variables():
    found = grid(lambda x: int(os.environ["X"]), {"x": tune.choice(1, 2)}, env={"X": "{x}"})
    assert [each.value for each in found.trials] == [1, 2]


def test_a_reused_process_runs_each_trial_in_its_own_folder():
    seen = []

    def fit(x):
        seen.append(tune.current().number)
        print(seen)
        Path("x").write_text(str(x))
        tune.report(step=1, loss=x)
        tune.report(step=2, loss=x)

    found = grid(fit, {"x": tune.choice(2, 3, 1)}, prune="asha:2", reuse_process=True).trials
    assert [(each.state, Path(each.folder, "x").read_text()) for each in found] == [("complete", "2"), ("pruned", "3"), ("complete", "1")]
    assert found[2].reports == [(1, 1), (2, 1)] and Path(found[2].folder + ".log").read_text().startswith("[0, 1, 2]")


@pytest.mark.parametrize("reuse", [False, True])
def test_the_end_of_a_trial_does_not_affect_the_next(reuse):
    def fit(end):
        if end == "crash":
            os.kill(os.getpid(), signal.SIGKILL)
        if end == "exit":
            os._exit(3)
        if end == "server":
            os.kill(os.getppid(), signal.SIGKILL)
            time.sleep(600)
        if end == "orphan":
            Path("../../pid").write_text(str(subprocess.Popen(["sleep", "600"]).pid))
        return end == "last" and os.path.exists("/proc/" + Path("../../pid").read_text())

    found = grid(fit, {"end": tune.choice("first", "crash", "exit", "server", "orphan", "last")}, reuse_process=reuse).trials
    assert [each.state for each in found] == ["complete", "failed", "failed", "failed", "complete", "complete"]
    assert "signal 9" in found[1].error and "exit code 3" in found[2].error
    assert found[5].value == 0 and not is_running(Path("trials/pid").read_text())


def test_reports_that_cannot_prune_get_a_warning(capfd):
    grid(lambda: tune.report(val_loss=1) or 1, {}, prune="asha")
    warnings = capfd.readouterr().err
    assert 'got val_loss, but never the objective "loss"' in warnings and "`prune` has no effect" in warnings


def test_a_function_may_repeat_its_steps_for_folds():
    def fit():
        for fold in (0, 2):
            for step in (1, 2):
                tune.report(step=step, loss=step + fold, fold=fold)

    assert grid(fit, {}, combine="mean").best.reports == [(1, 2), (2, 3)]
    assert grid(fit, {}, select={"fold": 2}, result="best").best.value == 3
    with pytest.raises(tune.StudyError, match="pass combine="):
        grid(fit, {})


def test_the_script_loads_what_a_trial_has_pickled():
    text = """
        import dataclasses, enum, pickle
        from covey import tune

        def double(x):
            return 2 * x

        @dataclasses.dataclass
        class Model:
            class Layer:
                pass

            parts: list

        class Kind(enum.Enum):
            WIDE = 1

        def fit(kind):
            pickle.dump(Model([kind, double, Model.Layer]), open("model.pkl", "wb"))
            return 1

        found = tune.run(fit, {"kind": tune.choice(*Kind)}, trials=1, checkpoints="model.pkl")
        print(pickle.load(open(found.checkpoint, "rb")) == Model([Kind.WIDE, double, Model.Layer]))
    """
    assert script(text).stdout == "True\n"


RANKS = """
    import multiprocessing, os, subprocess, sys
    import covey
    from covey import tune

    def train(rank, x):
        os.environ.setdefault("LOCAL_RANK", str(rank))
        assert tune.current().number == x - 1
        for step in (1, 2):
            tune.report(step=step, loss=x + 10 * rank)

    def spawn(x):
        ranks = [multiprocessing.get_context("spawn").Process(target=train, args=(rank, x)) for rank in (1, 0)]
        for each in ranks:
            each.start()
            each.join()

    def relaunch(x):
        if "LOCAL_RANK" not in os.environ:
            subprocess.run([sys.executable, *sys.argv], env=os.environ | {"LOCAL_RANK": "1"}, check=True)
        train(int(os.environ.get("LOCAL_RANK", 0)), x)

    class Rank:
        def train(self, x):
            train(covey.context().rank, x)

    def gang(x):
        covey.init(2)
        with covey.Gang(Rank, 2) as ranks:
            ranks.train.remote(x).result()

    found = tune.run(%s, {"x": tune.choice(1, 2)}, sample="grid", concurrency=1, prune="asha:2", quiet=True, %s)
    print([(each.state, each.reports) for each in found.trials])
"""


@pytest.mark.parametrize(
    ("function", "option", "loss"),
    [("spawn", "", 1.0), ("spawn", "select='rank=1'", 11.0), ("relaunch", "combine='mean:2'", 6.0), ("gang", "", 1.0)],
)
def test_ranks_report_and_are_pruned(function, option, loss):
    done = script(RANKS % (function, option))
    assert (done.stdout.strip(), done.stderr) == (str([("complete", [(1, loss), (2, loss)]), ("pruned", [(1, loss + 1)])]), "")
