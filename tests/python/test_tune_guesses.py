"""Progress bars, summaries, restarts and paths, whose meaning a study must get right or call doubtful."""

import json
import os
from pathlib import Path

import pytest
from covey import tune
from support import run, write
from test_tune import TUNE, pytestmark  # noqa: F401
from test_tune_doubts import command, grid
from test_tune_logs import read_log

REPORT = "           precision\n    accuracy                           0.99       899\n"


def bar(values, frames=1):
    return "".join(f"\r 50%|#| [3.1it/s, epoch={i + 1}, loss={value}]" * frames for i, value in enumerate(values))


@pytest.mark.parametrize("frames", [1, 2])
@pytest.mark.parametrize("end", ["", "\n", "\r    \r"])
def test_each_step_of_one_bar_counts(frames, end):
    for values in ([2, 5], [9, 2, 3, 3, 6]):
        assert read_log(bar(values, frames) + end, "--step=epoch --result=best") == (2, values, "")


def test_bars_are_combined_and_one_without_steps_gets_a_warning():
    assert read_log(bar([1, 2, 3]) + "\n" + bar([3, 4, 5]) + "\n", "--step=epoch --combine=mean") == (4, [2, 3, 4], "")
    assert "only the last frame" in read_log(bar([1, 2]), "--result=best")[2]
    assert read_log(bar([1, 2]), "") == (2, [2], "")


def test_a_cleared_bar_of_each_step_does_not_count():
    log = "".join(f"\repoch {i} loss 0.{i}\r      \r" + f"epoch {i} loss {i}\n" * (i % 2 == 0) for i in range(1, 5))
    assert read_log(log, "--step=epoch --result=best") == (2, [2, 4], "")


def test_a_table_does_not_replace_the_value_that_it_rounds():
    table = REPORT.replace("accuracy", "loss")
    for flags in ("", "--step=epoch"):
        assert read_log("epoch 1\nloss: 0.9911\n" + table, flags)[:2] == (0.9911, [0.9911])
    assert read_log("loss 0.991    1\nloss 0.992    2\n", "") == (0.992, [0.991, 0.992], "")


@pytest.mark.parametrize(
    ("log", "warns"),
    [
        ("loss 0.5\nloss     0.7     899\n", True),
        ("loss: 1\nloss=2\n", True),
        ("epoch 1 loss 1\nbaseline loss 2\n", True),
        ("epoch 1 loss 1\nfinal loss 1\n", False),
        ("epoch  9 loss  1 (saved)\n\x1b[1mepoch 10 loss 20\n", False),
        ("Mon Jan 1 [3it/s] a=nan loss=1\nTue Feb 2 [2s/it] a=1e-3 loss=2\n", False),
    ],
)
def test_lines_of_different_forms_get_a_warning(log, warns):
    assert ("different forms" in read_log(log, "")[2]) == warns


def test_the_remedies_for_different_forms_work():
    assert read_log("a loss 1\nb loss 2\n", "--select=a") == (1, [1], "")
    done = run(TUNE, "--quiet", "--trials=1", "--maximize=accuracy:", "printf", "accuracy: 0.5\n" + REPORT)
    assert done.stdout.startswith("best: trial 0, accuracy: 0.5\n") and done.stderr == ""


def test_a_tie_for_first_place_gets_a_warning(capfd):
    for values, warns in (((1, -1, 2), True), ((1, -2, 2), False)):
        assert grid(lambda x: abs(x), *values).best.parameters == {"x": 1}
        assert ("ties at 1 with 1 trial" in capfd.readouterr().err) == warns


RESTARTS = [
    ([9, 2, 3], [4, 5], [9, 2, 3, 4, 5], "follow"),
    ([9, 2, 3], [9, 2, 3, 5], [9, 2, 3, 5], ""),
    ([9, 1], [9, 4, 2, 5], [9, 1, 2, 5], "replace"),
]


@pytest.mark.parametrize("result", ["best", "last"])
@pytest.mark.parametrize(("first", "second", "curve", "verb"), RESTARTS)
def test_a_restart_without_steps_keeps_its_values(first, second, curve, verb, result, capfd):
    def fit(x):
        is_first = not os.path.exists("begun")
        for each in first if is_first else second:
            tune.report(loss=each)
        if is_first:
            Path("begun").touch()
            raise SystemExit(1)

    best = grid(fit, 1, result=result, retry_failed=1).best
    text = (
        f"mkdir begun && {{ printf 'loss %s\\n' {' '.join(map(str, first))}; kill $$; }}; printf 'loss %s\\n' {' '.join(map(str, second))}"
    )
    done = command("--json", f"--result={result}", "sh", "-c", text)
    trial = json.loads(done.stdout)["trials"][0]
    assert best.value == trial["values"][0] == (2 if result == "best" else 5)
    assert best.reports == list(map(tuple, trial["reports"])) == list(enumerate(curve, 1))
    for warnings in (capfd.readouterr().err, done.stderr):
        assert f"taken to {verb} " in warnings if verb else "taken to" not in warnings


def test_a_trial_whose_steps_are_assumed_is_not_pruned():
    text = (
        "[ {x} = 1 ] && { printf 'loss %s\\n' 9 5 4 3; exit; }; mkdir begun && { echo loss 7; kill $$; };"
        "for each in 8 6 4 1; do echo loss $each; sleep 0.1; done"
    )
    assert "loss 1\n" in command("--param=x=choice:1,2", "--prune=asha:2", "sh", "-c", text).stdout


@pytest.mark.parametrize(
    ("values", "text", "warns"),
    [("uniform:0.5:1", "1", True), ("uniform:0.5:1.5", "1.5", False), ("integer:0:1", "1", False), ("choice:0.5,1.0", "1.0", False)],
)
def test_a_real_that_looks_like_an_integer_gets_a_warning(values, text, warns):
    done = command(f"--param=x={values}", "--sample=grid:2", "echo", "loss={x}")
    assert Path("s.db.trials/trial-1/output.log").read_text() == f"loss={text}\n"
    assert ("real parameter x" in done.stderr) == warns


@pytest.mark.parametrize(
    "words",
    [
        ["echo", "{origin}/data/{set}.csv"],
        ["echo", "{origin}/{folder_name}/a.csv"],
        ["echo", "{origin}/{folder_name}"],
        ["echo", "{origin}/data/*.csv"],
        ["echo", "{origin}/data/[ab].csv"],
        ["echo", "{origin}/data/**/*.csv"],
        ["echo", "--files={origin}/other,{origin}/data/a.csv"],
        ["--env=DATA={origin}/data/a.csv", "echo"],
        ["sh", "-c", 'cat "{origin}/data/${S}.csv" > {origin}/out; echo $0'],
        ["sh", "-c", "cat <{origin}/data/a.csv|tee {origin}/out{trial}; echo $0"],
    ],
)
def test_data_is_compared_however_the_command_names_it(words):
    space = ("--param=set=choice:a", "--param=folder_name=choice:data", "--env=S={set}", "--env=F={folder_name}")
    write("data/b.txt", "")
    os.symlink("../stored", "data/a.csv")
    for text, warns in (("1", False), ("1", False), ("2", True)):
        write("stored", text + "\n")
        warnings = command(*space, *words, "loss=1").stderr
        assert "still count" in warnings if warns else warnings == ""


def test_a_wider_choice_of_data_is_no_other_version():
    for name in "ab":
        write(f"data/{name}", f"loss {ord(name)}")
    for names in ("a", "a,b"):
        assert command(f"--param=set=choice:{names}", "cat", "{origin}/data/{set}").stderr == ""
