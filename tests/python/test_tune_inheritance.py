"""What a trial takes from the script besides its function."""

import sys

import pytest
from support import run, script, write
from test_tune import pytestmark  # noqa: F401


def test_a_trial_has_the_arguments_constants_and_library_settings_of_its_script():
    write("lib.py", "import sys\nSCALE = int(sys.argv[1])\nCFG = {'target': 1}\ndef score(): return SCALE * CFG['target']")
    text = """
        import decimal, lib
        from covey import tune

        lib.CFG.update(target=3)
        decimal.getcontext().prec = 5
        print(tune.run(lambda: lib.score() + decimal.getcontext().prec, {}, trials=1, study="s.db", quiet=True).best.value)
    """
    done = run(sys.executable, write("script.py", text), "10")
    assert (done.stdout, done.stderr) == ("35.0\n", "")


def test_a_trial_has_the_warning_filters_and_log_levels_of_its_script():
    text = """
        import logging, warnings
        from covey import tune

        logging.basicConfig(level=logging.INFO)
        warnings.simplefilter("error", UserWarning)

        def fit(x):
            logging.getLogger("model").debug("detail")
            logging.getLogger("model").info("progress")
            logging.basicConfig(filename="own.log")
            logging.info("own")
            if x == 1:
                warnings.warn("it has not converged")
            return x

        best = tune.run(fit, {"x": tune.choice(1, 2)}, sample="grid", quiet=True).best
        log = open(best.folder + ".log").read()
        print(best.value, "progress" in log, "detail" in log, open(best.folder + "/own.log").read().strip())
    """
    assert script(text).stdout == "2.0 True False INFO:root:own\n"


@pytest.mark.parametrize("first", ["pass", "import lib"])
def test_a_trial_sees_what_the_script_has_changed_in_a_module(first):
    write("lib.py", "import types\ncfg = types.SimpleNamespace(target=1)")
    text = f"""
        from covey import tune
        import lib

        def fit():
            {first}
            return lib.cfg.target

        lib.cfg.target = 3
        print([each.value for each in tune.run(fit, {{}}, trials=2, quiet=True).trials])
    """
    assert script(text).stdout == "[3.0, 3.0]\n"


def test_a_seeded_script_can_be_repeated_and_its_trials_differ():
    text = """
        import numpy, random
        from covey import tune

        def draw(seed):
            if seed:
                random.seed(seed), numpy.random.seed(seed)
            found = tune.run(lambda: (random.random(), numpy.random.rand()), {}, minimize=["a", "b"], trials=2, concurrency=1)
            return {value for each in found.trials for value in each.metrics.values()}

        assert len(draw(0) | draw(0)) == 8
        assert len(first := draw(1)) == 4 and first == draw(1) and first.isdisjoint(draw(2))
    """
    script(text)
