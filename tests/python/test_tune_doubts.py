"""A study finds the right winner, or says why it may not have."""

import contextlib
import glob
import os
from pathlib import Path

import pytest
from covey import tune
from support import run, write
from test_tune import TUNE, pytestmark  # noqa: F401


def command(*words):
    return run(TUNE, "--quiet", "--study=s.db", "--sample=grid", "--concurrency=1", "--minimize=loss", *words)


def grid(function, *values, **options):
    return tune.run(function, {"x": tune.choice(*values)}, sample="grid", concurrency=1, quiet=True, **options)


@pytest.mark.parametrize(
    ("combine", "reports"), [("mean", [(1, 4)]), ("mean:2", [(1, 2), (2, 6)]), (None, [(1, 1), (2, 3), (3, 5), (4, 7)])]
)
def test_reports_without_steps_count_as_those_of_a_command(combine, reports, capfd):
    def fit(x):
        for value in (1, 3, 5, 7):
            tune.report(loss=0, phase="train")
            tune.report(loss=value, phase="val")

    best = grid(fit, 1, combine=combine, select="phase=val").best
    assert (best.reports, best.value, capfd.readouterr().err) == (reports, reports[-1][1], "")


def test_ranks_without_steps_count_their_own_reports(capfd):
    def fit(x):
        for rank in (0, 1):
            if os.fork() == 0:
                os.environ["RANK"] = str(rank)
                tune.report(loss=4 + 2 * rank)
                tune.report(loss=2 * rank)
                os._exit(0)
            os.wait()

    assert grid(fit, 1, combine="mean").best.reports == [(1, 5), (2, 1)]
    assert "pass step=" in capfd.readouterr().err


def test_an_unfinished_grid_gets_a_warning():
    for trials in (2, 2, 3):
        assert ("grid is not finished" in command(f"--trials={trials}", "--param=x=integer:1:3", "echo", "loss={x}").stderr) == (trials < 3)


@pytest.mark.parametrize(("ending", "state"), [(tune.Pruned, "pruned"), (MemoryError, "failed")])
def test_a_better_report_of_an_unfinished_trial_is_shown(ending, state, capfd):
    def fit(x):
        Path("m1").touch()
        tune.report(loss=x)
        if x == 1:
            raise ending

    for act in (lambda: grid(fit, 3, 1, checkpoints="m{step}", study="s.db"), lambda: tune.load("s.db")):
        assert act().best.value == 3
        assert f"{state} trial 1 with x = 1 reported 1 at step 1" in capfd.readouterr().err


@pytest.mark.parametrize("words", [["--input=data", "echo"], ["echo", "--data={origin}/data"]])
def test_changed_data_is_noticed(words):
    os.mkdir("data")
    for end, warns in (("a", False), ("a", False), ("b", True)):
        write("data/val/rows.csv", "0" * 2**20 + end)
        assert ("trial 0 comes from an earlier version" in command(*words, "loss=1").stderr) == warns


def test_an_infinite_winner_and_one_outside_the_space_get_warnings():
    warnings = command("--param=x=choice:-inf,1", "echo", "loss={x}").stderr
    assert "infinite" in warnings and "outside" not in warnings
    assert "outside the present space: it has x = -inf" in command("--param=x=choice:1,2", "echo", "loss={x}").stderr


@pytest.mark.parametrize("inputs", [[], ["a.txt", "b.txt", "c.csv"]])
def test_optional_files_that_a_trial_lacks_get_warnings(inputs, capfd):
    def fit(x):
        with contextlib.suppress(OSError):
            Path("a.txt").read_text()
        if not os.path.exists("0.out"):
            Path("0.out").touch()
        return Path("b.txt").exists() + len(glob.glob("*.csv"))

    for name in ("a.txt", "b.txt", "c.csv", "0.out"):
        write(name, "")
    assert grid(fit, 1, input=inputs).best.value == (2 if inputs else 0)
    assert [line.split('"')[1] for line in capfd.readouterr().err.splitlines()] == ([] if inputs else ["*.csv", "a.txt", "b.txt"])
    assert ('lacks "a.txt"' in command(*(f"--input={each}" for each in inputs), "echo", "loss=1", "--extra=a.txt").stderr) == (not inputs)


def test_braces_that_are_no_placeholders_get_warnings():
    done = command("--param=x=choice:1", "echo", "loss={x}", "{opt}", "{x:.2f}", "${HOME} {trial} {1..3} {a,b} {print $1} {}")
    assert [word for word in done.stderr.split() if "{" in word] == ["{opt}", "{x:.2f}"]


def test_a_corrected_choice_runs_its_failed_trial_again():
    def model(name, loss):
        return type(name, (), {"loss": loss})

    for loss, state in (("typo", "failed"), (1, "complete")):
        found = grid(lambda x: x.loss, model("Old", 2), model("Größer", loss), study="s.db")
        assert [each.state for each in found.trials] == ["complete", state]


def test_a_raised_timeout_runs_late_trials_again():
    words = "--param=x=choice:2,1", "sh", "-c", "test -e ../../slow && sleep 600; echo loss={x}"
    command("--trials=1", *words)
    write("slow", "")
    command("--timeout=2s", *words)
    os.remove("slow")
    assert "loss 2\n" in command("--timeout=2s", *words).stdout
    assert "loss 1\n" in command("--timeout=10min", *words).stdout


def test_an_enqueued_number_finds_the_equal_alternative():
    assert repr(grid(lambda x: x, 0.0, 1.0, enqueue=[{"x": 1}], trials=1).best.parameters) == "{'x': 1.0}"
    assert "x = 1e-3" in command("--param=x=choice:1,1e-3", "--enqueue=x=0.001", "--trials=1", "echo", "loss={x}").stdout
