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
    assert "still count" in run(sys.executable, "script.py", "20").stderr
    assert "still count" in run(sys.executable, write("script.py", text.replace("=3", "=4")), "10").stderr


@pytest.mark.parametrize("first", ["pass", "import lib"])
def test_other_state_of_a_module_gets_a_warning(first):
    write("lib.py", "import types\ncfg = types.SimpleNamespace(target=1)")
    text = f"""
        import lib, warnings
        from covey import tune

        def fit():
            {first}
            return lib.cfg.target

        warnings.simplefilter("ignore")
        lib.cfg.target = 3
        tune.run(fit, {{}}, trials=2, quiet=True)
    """
    assert script(text).stderr.count("lib.cfg.target differs") == 1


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
