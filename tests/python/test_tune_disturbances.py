"""Edits and interruptions during a study, and logs whose last number is not the result."""

import importlib
import os
from pathlib import Path

import pytest
from support import LIMIT_S, run, started, until, write
from test_tune import TUNE, pytestmark  # noqa: F401
from test_tune_doubts import command, grid


@pytest.mark.parametrize("study", [[], ["--study=s.db"]])
@pytest.mark.parametrize("name", ["t.sh", "data/v"])
def test_an_edit_during_a_run_is_named(name, study):
    write("data/v", "1")
    write("t.sh", f"echo loss=1; echo >> $1/{name}\n")
    done = run(TUNE, *study, "--trials=1", "--minimize=loss", "--input=data", "sh", "t.sh", "{origin}")
    assert f"tune: {name} changed while the study ran" in done.stderr


def test_an_edit_of_a_module_during_a_run_is_named(monkeypatch, capfd):
    write("edited.py", "def fit(x):\n    open(__file__, 'a').write('#' * x)\n    return x\n")
    monkeypatch.syspath_prepend(os.getcwd())
    for size in (0, 1):
        grid(importlib.import_module("edited").fit, size)
        assert ("edited.py changed while" in capfd.readouterr().err) == bool(size)


def test_a_cache_in_an_input_is_no_new_version():
    write("data/v", "1")
    words = ["--input=data", "sh", "-c", "echo loss=1 | tee 'data/a cache'"]
    assert "data/a cache appeared" in command(*words).stderr
    assert command(*words).stderr == command(*words).stderr == ""
    write("data/a cache", "other")
    assert "still count" in command(*words).stderr


@pytest.mark.parametrize(
    ("name", "text", "warns"),
    [
        ("m.csv", "epoch,loss\n1,4\n2,\n", True),
        ("m.json", '[{"epoch":1,"loss":4},{"epoch":2,"loss":null}]', True),
        ("m.csv", "epoch,loss\n1,5\n2,\n3,4\n4,\n", False),
        ("m.csv", "epoch,loss,test\n1,4,\n2,,7\n", False),
    ],
)
def test_empty_values_at_the_end_get_a_warning(name, text, warns):
    write("log", text)
    done = command("--step=epoch", f"--metrics-file={name}", "cp", "{origin}/log", name)
    assert "loss 4\n" in done.stdout and ("ends with empty values" in done.stderr) == warns


@pytest.mark.parametrize("combine", [[], ["--combine=mean"]])
def test_a_file_for_each_fold_needs_a_combination(combine):
    write("t.sh", r"for i in 1 3; do printf 'loss\n%d\n' $i > fold$i.csv; done")
    done = command(*combine, "--metrics-file=fold*.csv", "sh", "t.sh")
    assert ("loss 2\n" in done.stdout) == bool(combine) != ("mean for folds" in done.stderr)


def resumed(first, second, *flags):
    """Interrupts `first` after its second step, and runs `second` in its folder."""
    write("t.sh", f"if [ -e begun ]; then {second}; else touch begun; {first}; exec sleep {LIMIT_S}; fi")
    words = [TUNE, "--quiet", "--study=s.db", "--trials=1", "--minimize=loss", "--step=epoch", *flags, "sh", "t.sh"]
    reports = Path("s.db.trials/trial-0/reports.txt")
    with started(*words) as running:
        until(lambda: reports.exists() and "step 2" in reports.read_text())
        running.terminate()
        running.wait(LIMIT_S)
    return run(*words)


def test_a_trial_that_was_interrupted_after_its_last_step_completes():
    done = resumed("for i in 1 2; do touch m-$i; echo epoch $i loss $((5 - i)); done", "true", "--checkpoints=m-{step}")
    assert "trial-0/m-2, loss 3\n" in done.stdout and "reported nothing after its restart" in done.stderr
    assert Path("s.db.trials/trial-0/m-1").exists()


@pytest.mark.parametrize("target", ["model", "other"])
def test_a_best_model_that_a_restart_has_replaced_gets_a_warning(target):
    done = resumed("touch model; echo epoch 2 loss 2", f"echo epoch 3 loss 5 | tee {target}", "--checkpoints=model", "--result=best")
    assert ("never reached 2" in done.stderr) == (target == "model")
