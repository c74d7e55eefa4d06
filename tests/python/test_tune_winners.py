"""Which values a trial gets and gives, and which trial wins."""

import math
import os
import sys
from pathlib import Path

import pytest
from covey import tune
from support import write
from test_tune import command, grid, pytestmark  # noqa: F401


@pytest.mark.parametrize(
    ("values", "texts"),
    [
        ("uniform:0:2", "0.0 1.0 2.0"),
        ("log_uniform:1e-5:1e-3", "1.0e-05 1.0e-04 0.001"),
        ("uniform:-0.3:0.35:0.1", "-0.3 -0.2 -0.1 0.0 0.1 0.2 0.3"),
        ("integer:0:1", "0 1"),
        ("choice:1,1.0", "1 1.0"),
    ],
)
def test_a_real_number_arrives_as_one(values, texts):
    command(f"--param=x={values}", "--sample=grid:3", "sh", "-c", "echo {x} >> {origin}/given; echo loss 1")
    assert Path("given").read_text().split() == texts.split()


@pytest.mark.parametrize("sample", ["tpe:2", "random"])
def test_a_range_with_a_step_gives_each_value_once(sample):
    space = {"x": tune.uniform(0.1, 0.7, step=0.1)}
    for trials in (4, 7):
        found = tune.run(lambda x: x, space, trials=trials, sample=sample, study="s.db", resume=True, quiet=True)
    assert sorted(each.parameters["x"] for each in found.trials) == [0.1, 0.2, 0.3, 0.4, 0.5, 0.6, 0.7]


def test_a_grid_runs_to_its_end_unless_it_has_a_limit():
    words = "--param=x=integer:-125:-1", "--maximize=gain", "echo", "gain={x} loss=0"
    assert "grid is not finished" in command("--trials=2", *words).stderr
    assert "gain -1\n" in command("--resume", *words).stdout


def test_infinity_fails_as_nan_does():
    found = grid(lambda x: x, -math.inf, math.nan, 1)
    assert [each.state for each in found.trials] == ["failed", "failed", "complete"]
    assert "loss 3\n" in command("--step=n", "--result=best", "printf", "n 1 loss -inf\nn 2 loss 3\n").stdout


@pytest.mark.parametrize(("pattern", "result"), [("m{step}", None), ("m", "best")])
def test_the_saved_model_of_a_pruned_trial_competes(pattern, result):
    def fit(x):
        lowest = math.inf
        for step, loss in enumerate({"steady": [6, 5, 4], "early": [1, 9, 9]}[x], 1):
            if loss < lowest or "{" in pattern:
                Path(pattern.format(step=step)).write_text(str(loss))
            lowest = min(loss, lowest)
            tune.report(step=step, loss=loss)

    for found in (grid(fit, "steady", "early", prune="asha:2:2", checkpoints=pattern, result=result, study="s.db"), tune.load("s.db")):
        assert (found.best.state, found.best.value, Path(found.checkpoint).read_text()) == ("pruned", 1, "1")


def test_a_pruned_command_competes_only_with_a_whole_checkpoint():
    write("t.sh", "i=0; for loss in $1; do i=$((i + 1)); echo $loss > m$i; echo n $i loss $loss; done; test $i = 3 || exec sleep 600")
    done = command("--param=x=choice:6 5 4,1 9", "--prune=asha:2:2", "--step=n", "--checkpoints=m{step}", "sh", "t.sh", "{x}")
    assert done.stdout.startswith("best: trial 1, loss 1\n") and Path("s.db.trials/best").read_text() == "1\n"


@pytest.mark.parametrize(("names", "message"), [("m0 m1", "{step+1}"), ("m1 m01", "several checkpoints"), ("other", "saved nothing")])
def test_checkpoints_that_do_not_fit_the_steps_give_no_winner(names, message):
    assert message in command("--step=n", "--checkpoints=m{step}", "sh", "-c", f"touch {names}; echo n 1 loss 1; echo n 2 loss 2", code=1).stderr


@pytest.mark.parametrize(("returned", "result", "model"), [(9, None, "m1"), (9, "best", "m1"), (2, None, "m2")])
def test_a_returned_value_wins(returned, result, model):
    def fit(x):
        for step in (1, 2):
            Path(f"m{step}").touch()
            tune.report(step=step, loss=step)
        return returned

    found = grid(fit, 1, checkpoints="m{step}", result=result)
    assert (found.best.value, Path(found.checkpoint).name) == (returned, model)


@pytest.mark.parametrize("leave", [sys.exit, os._exit])
def test_a_function_that_exits_fails(leave):
    found = grid(lambda x: tune.report(loss=x) or (leave(0) if x == 1 else None), 1, 2)
    assert "exited before its function returned" in found.trials[0].error and found.best.value == 2


@pytest.mark.parametrize(
    ("options", "reports"),
    [({"combine": "mean"}, [(1, 4)]), ({"combine": "mean:2"}, [(1, 2), (2, 6)]), ({"result": "last"}, [(1, 1), (2, 3), (3, 5), (4, 7)])],
)
def test_reports_without_steps_count_as_those_of_a_command(options, reports):
    def fit(x):
        for value in (1, 3, 5, 7):
            tune.report(loss=0, phase="train")
            tune.report(loss=value, phase="val")

    best = grid(fit, 1, select="phase=val", **options).best
    assert (best.reports, best.value) == (reports, reports[-1][1])


@pytest.mark.parametrize("first_step", [None, 1])
def test_several_reports_without_steps_stop_the_study_unless_a_value_is_returned(first_step):
    def fit(x):
        tune.report(step=first_step, loss=1)
        tune.report(loss=2)
        return x

    assert grid(fit, 7).best.value == 7
    with pytest.raises(tune.StudyError, match="trial 0 has stopped the study.*`combine`"):
        grid(fit, None, 7)


def test_ranks_without_steps_count_their_own_reports_if_their_number_is_known():
    def fit(x):
        for rank in (0, 1):
            if os.fork() == 0:
                os.environ["RANK"] = str(rank)
                tune.report(loss=4 + 2 * rank)
                tune.report(loss=2 * rank)
                os._exit(0)
            os.wait()

    assert grid(fit, 1, combine="mean:2").best.reports == [(1, 5), (2, 1)]
    with pytest.raises(tune.StudyError, match="trial 0 has stopped the study.*without step="):
        grid(fit, 1, combine="mean")


def test_a_file_for_each_fold_needs_a_combination():
    write("t.sh", r"for i in 1 3; do printf 'loss\n%d\n' $i > fold$i.csv; done")
    assert "`combine`" in command("--metrics-file=fold*.csv", "sh", "t.sh", code=1).stderr
    assert "loss 2\n" in command("--resume", "--combine=mean", "--metrics-file=fold*.csv", "sh", "t.sh").stdout


def test_braces_that_are_no_placeholders_stay():
    others, seen = "{opt} {x:.2f} ${HOME} {1..3} {a,b} {print $1} {}", Path("seen").absolute()
    command("--param=x=choice:1", "sh", "-c", 'echo "$1" > "$0"; echo loss={x}', str(seen), others)
    assert seen.read_text() == others + "\n"


def test_an_enqueued_number_finds_the_equal_alternative():
    assert repr(grid(lambda x: x, 0.0, 1.0, enqueue=[{"x": 1}], trials=1).best.parameters) == "{'x': 1.0}"
    assert "x = 1e-3" in command("--param=x=choice:1,1e-3", "--enqueue=x=0.001", "--trials=1", "echo", "loss={x}").stdout
