"""What covey-tune makes of logs with several values for a step, of options without effect, and of comments."""

import json
import re
import shlex
from pathlib import Path

import pytest
from support import TOP, run, write
from test_tune import TUNE, pytestmark  # noqa: F401

PHASES = "epoch,phase,loss\n1,train,1\n1,val,6\n2,train,0\n2,val,4\n"
FOLDS = "fold 1 epoch 1 loss 9\nfold 1 epoch 2 loss 1\nfold 10 epoch 1 loss 7\nfold 10 epoch 2 loss 3\n"
RANKS = "".join(json.dumps({"rank": rank, "epoch": epoch, "loss": epoch + 2 * rank}) + "\n" for epoch in (1, 2) for rank in (0, 1))
CURVE = "epoch 1 loss 5\nepoch 2 loss 2\nepoch 3 loss 3\n"


def read_log(log, flags, code=0):
    """Returns the result, the curve and the messages of a trial that prints this log and saves it as log.csv."""
    write("log", log)
    words = ["--json", "--quiet", "--trials=1", "--minimize=loss", *flags.split(), "sh", "-c", "tee log.csv < {origin}/log"]
    done = run(TUNE, *words, code=code)
    trial = json.loads(done.stdout)["trials"][0] if code == 0 else {"values": [None], "reports": []}
    return trial["values"][0], [value for _, value in trial["reports"]], done.stderr


@pytest.mark.parametrize(
    ("log", "flags"),
    [
        (PHASES, "--metrics-file=log.csv"),
        ("epoch,loss\n1,5\n,3\n", "--metrics-file=log.csv"),
        (FOLDS, ""),
        (RANKS, ""),
        ("loss 9\nepoch 1 loss 2\n", ""),
        ("\repoch=1 loss=2\repoch=1 loss=1\n", ""),
        ("epoch 1 loss 1 size 2\nsize 3\n", "--minimize=size"),
    ],
)
def test_several_values_for_a_step_stop_the_study(log, flags):
    message = read_log(log, "--step=epoch --trials=9 --concurrency=1 " + flags, code=1)[2]
    assert "trial 0 has stopped the study" in message and "`select`" in message and not Path("trials/trial-1").exists()


@pytest.mark.parametrize(
    ("log", "flags", "option"),
    [
        ("fold 1 loss: 3\nfold 2 loss: 4\n", "", "combine"),
        (CURVE, "", "step"),
        (CURVE, "--step=Epoch", "step"),
        ("loss\n1\n2\n", "--metrics-file=log.csv", "combine"),
        ("train loss 1 val loss 2\n", "--result=last", "pattern"),
        ("loss 1,234.5\n", "", "pattern"),
        ("loss 900ms\n", "", "pattern"),
        (CURVE, "--step=epoch --checkpoints=log.csv", "result"),
    ],
)
def test_unclear_values_stop_the_study_and_name_the_option(log, flags, option):
    message = read_log(log, flags, code=1)[2]
    assert "trial 0 has stopped the study" in message and f"`{option}`" in message


@pytest.mark.parametrize(
    ("log", "flags", "fails"),
    [
        ("epoch,loss\n1,4\n2,\n", "--step=epoch", True),
        ("epoch,loss\n1,4\n2,\n", "--step=epoch --result=best", False),
        ("fold,loss\n1,\n2,4\n", "--combine=mean", True),
        ("epoch,loss\n1,5\n2,\n3,4\n4,\n", "--step=epoch", False),
        ("epoch,loss,test\n1,4,\n2,,7\n", "--step=epoch", False),
    ],
)
def test_an_empty_cell_for_nan_fails_its_trial(log, flags, fails):
    result, _, message = read_log(log, flags + " --metrics-file=log.csv", code=int(fails))
    assert "as pandas does for NaN" in message if fails else result == 4


@pytest.mark.parametrize(
    ("log", "flags", "result", "curve"),
    [
        (PHASES, "--step=epoch --metrics-file=log.csv --select=phase=val", 4, [6, 4]),
        (PHASES, "--metrics-file=log.csv --select=train --result=last", 0, [1, 0]),
        (PHASES, "--step=epoch --metrics-file=log.csv --combine=last --prune=asha", 4, [6, 4]),
        (FOLDS, "--step=epoch --select=fold=1", 1, [9, 1]),
        (FOLDS, "--step=epoch --combine=mean", 2, [8, 2]),
        (FOLDS, "--step=epoch --combine=mean:2 --prune=asha", 2, [8, 2]),
        (FOLDS, "--step=epoch --combine=min", 1, [7, 1]),
        (FOLDS, "--step=epoch --combine=max", 3, [9, 3]),
        (FOLDS, "--step=epoch --combine=first", 1, [9, 1]),
        (FOLDS, "--combine=mean", 5, [5]),
        (FOLDS, "--combine=min:2", 3, [1, 3]),
        (RANKS, "--step=epoch --select=rank=0", 2, [1, 2]),
        (RANKS, "--step=epoch --combine=mean --result=best", 2, [2, 3]),
        ("epoch 1\nval loss 2\neval loss 3\n", "--step=epoch --select=val", 2, [2]),
        (CURVE + "epoch 3 loss 3\n", "--step=epoch", 3, [5, 2, 3]),
        (CURVE, "--result=best", 2, [5, 2, 3]),
        (CURVE, "--result=last --checkpoints=log.csv", 3, [5, 2, 3]),
        (FOLDS + "epoch 3 loss 0\n", "--step=epoch --combine=mean", 2, [8, 2]),
        ("\repoch=1 loss=2\repoch=1 loss=1\repoch=2 loss=3", "--step=epoch --combine=last", 3, [1, 3]),
        ("[0]\tloss:5\n[12:30:00] note [7]\n[1]\tloss:4\n", "--step=[", 4, [5, 4]),
        ("#1 train loss 1 val=2ms\n#2 train loss 0 val=3ms\n", "--step=n --pattern=#{n}*val={loss}ms", 3, [2, 3]),
    ],
)
def test_options_say_which_value_is_meant(log, flags, result, curve):
    assert read_log(log, flags) == (result, curve, "")


def test_the_options_of_the_manual_read_the_line_of_each_trainer():
    manual = (TOP / "docs/how-to/tune-scripts.md").read_text()
    table = re.findall(r"^\| .* \| `(.*)` \| `(--minimize .*)` \|$", manual, re.MULTILINE)
    assert len(table) == 7
    for line, options in table:
        write("log", line.replace("`, then `", "\n").replace("] ", "]\t"))
        found = json.loads(run(TUNE, "--json", "--trials=1", *shlex.split(options), "cat", "log").stdout)
        assert found["trials"][0]["reports"] == [[3, 0.25]], options


def test_a_selection_or_combination_that_does_not_fit_is_reported():
    assert '"loss" with fold=2' in read_log(FOLDS, "--select=fold=2", code=1)[2]
    assert "as in mean:5" in read_log(FOLDS, "--step=epoch --combine=mean --prune=asha", code=1)[2]
    assert "expected mean" in read_log(FOLDS, "--combine=average", code=2)[2]


def test_the_best_step_counts_with_a_single_checkpoint_and_across_a_restart():
    assert read_log(CURVE, "--result=best --checkpoints=log.csv")[0] == 2
    assert Path("trials/best.csv").read_text() == CURVE
    text = "mkdir once && { echo epoch 1 gain 7; echo epoch 2 gain 9; exit 1; }; echo epoch 2 gain 4"
    flags = ["--trials=1", "--maximize=gain", "--step=epoch", "--result=best", "--retry-failed=1"]
    assert run(TUNE, *flags, "sh", "-c", text).stdout.startswith("best: trial 0, gain 7\n")


@pytest.mark.parametrize(
    ("log", "flags", "cause"),
    [
        ("loss 1", "--prune=asha", "only one report"),
        (CURVE, "--prune=asha:2:4", "before the pruner's first step"),
        (CURVE, "--prune=median", "waits for 5 complete trials"),
        (CURVE, "--param=x=choice:1,2 --env=X={x} --enqueue=x=1 --enqueue=x=2", "1 of the configurations in `enqueue`"),
    ],
)
def test_an_option_without_effect_gets_a_warning(log, flags, cause):
    assert cause in read_log(log, flags + " --result=last")[2]


def test_a_file_may_have_comments():
    lines = [
        "\ufeffparam = x=choice:it's,c#  # don't try more",
        "; another comment",
        'env = "A=1 # 2" ## quoted',
        "minimize = loss\t# = val_loss \\",
        "sample = grid",
        "quiet  # a switch",
        """command = sh -c 'echo "$A $* # loss 1"' \\  # goes on""",
        "    sh {x} '#fff' # a color",
    ]
    unquoted = write("unquoted.conf", "\r\n".join(lines).replace("'#fff'", "#fff"))
    assert "line 8: #, ; or // would be part of the value" in run(TUNE, "--config", unquoted, code=2).stderr
    run(TUNE, "--config", write("tune.conf", "\r\n".join(lines)))
    given = {each.read_text() for each in Path("trials").glob("*/*.log")}
    assert given == {"1 # 2 it's #fff # loss 1\n", "1 # 2 c# #fff # loss 1\n"}
