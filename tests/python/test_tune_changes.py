"""What a study does after its code has changed, and which value and checkpoint are a trial's result."""

import os
import shutil
import sys
from pathlib import Path

import pytest
from covey import tune
from support import run, write
from test_tune import TUNE, pytestmark  # noqa: F401
from test_tune_logs import CURVE, read_log

USED = {
    "run.sh": "echo loss 1 # python -m app.train",
    "app/__init__.py": "",
    "app/train.py": "from .nets import f\nmain(config_path='../conf', config_name='base')\nopen('sizes.json'), results, trials, hparams",
    "app/nets.py": "import helpers",
    "src/helpers.py": "",
    "conf/base.yaml": "defaults:\n  - model: res-net",
    "conf/model/res-net.yaml": "",
    "sizes.json": "",
    "data.npz": "",
}
UNUSED = dict.fromkeys(["plot.py", "results.json", "conf/model/other.yaml", "trials/hparams.yaml"], "")


def resume(*flags, code=0):
    return run(TUNE, "--quiet", "--study=s.db", "--folder=trials", "--trials=1", "--minimize=loss", *flags, "sh", "run.sh", code=code)


def test_a_command_notices_changes_of_the_files_that_it_uses_and_of_no_others():
    for name, text in USED.items():
        write("first/" + name, text)
    os.chdir("first")
    resume("--input=data.npz")
    os.chdir(shutil.copytree(".", "../copy", symlinks=True))
    for name, text in (USED | UNUSED).items():
        write(name, text + "\n#")
        assert ("still count" in resume("--input=data.npz").stderr) == (name in USED), name
        write(name, text)


@pytest.mark.parametrize("failure", ["exit 1", "echo epoch 4 loss nan"])
def test_a_corrected_trial_does_not_see_the_files_of_its_failure(failure):
    flags = "--step=epoch", "--checkpoints=m{step}", "--result=last"
    write("run.sh", "for e in 1 2 3; do echo old >m$e; echo epoch $e loss 0.$e; done; " + failure)
    resume(*flags, code=1)
    write("run.sh", "test -e m1 || echo new >m1; echo epoch 1 loss 5")
    done = resume(*flags)
    assert "loss 5\n" in done.stdout and "start over" in done.stderr
    assert (Path("trials/best").read_text(), Path("trials/trial-0.old-1/m1").read_text()) == ("new\n", "old\n")


def test_a_failed_trial_of_unchanged_code_continues_with_a_warning():
    write("run.sh", "mkdir once && exit 1; echo loss 1")
    resume(code=1)
    assert "folder of a failed run" in resume().stderr


def test_several_objectives_keep_all_checkpoints_and_link_that_of_the_result():
    write("run.sh", "for e in 1 2 3; do touch m$e; echo epoch $e loss $e gain $e; done")
    assert "loss 3, gain 3" in resume("--maximize=gain", "--step=epoch", "--checkpoints=m{step}").stdout
    assert os.readlink("trials/trial-0/best") == "m3" and len(list(Path("trials/trial-0").glob("m?"))) == 3


@pytest.mark.parametrize(("returned", "result", "value", "warns"), [(9, None, 1, True), (9, "last", 9, False), (2, None, 1, False)])
def test_a_returned_value_is_not_dropped_in_silence(returned, result, value, warns, capfd):
    def fit():
        for step in (1, 2):
            Path(f"m{step}").touch()
            tune.report(step=step, loss=step)
        return returned

    assert tune.run(fit, {}, trials=1, checkpoints="m{step}", result=result).best.value == value
    assert ('pass result="last"' in capfd.readouterr().err) == warns


def test_a_function_that_exits_gets_a_warning(capfd):
    assert tune.run(lambda: tune.report(loss=1) or sys.exit(), {}, trials=1).best.value == 1
    assert "exited instead of returning" in capfd.readouterr().err


@pytest.mark.parametrize("log", ["loss: [0.9 0.8]", "loss [ 0.9 -0.8]", "loss 5-fold: 0.9", "loss 10-fold CV = 0.9"])
def test_a_second_candidate_for_a_value_gets_a_warning(log):
    assert "several values" in read_log(log, "")[2]


def test_the_rounds_of_boosting_are_steps():
    assert read_log("[0]\tloss:5\n[12:30:00] note [7]\n[1]\tloss:4\n", "--step=[") == (4, [5, 4], "")
    assert 'name is "["' in read_log("", "--checkpoints=m{step}", code=2)[2]


def test_the_warning_about_a_single_checkpoint_names_the_remedy():
    assert "set `result` to best" in read_log(CURVE, "--checkpoints=log.csv")[2]
