"""What a trial can read, where its files land, and what becomes of them."""

import os
import re
import runpy
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from covey import tune
from support import run, write
from test_tune import TUNE, command, grid, pytestmark  # noqa: F401


def files_in(folder):
    return {str(each.relative_to(folder)): each.read_text() for each in Path(folder).rglob("*") if not each.is_dir()}


@pytest.mark.parametrize("name", ["best.txt", "best", "reports.txt", "trial.txt", "output.log"])
def test_a_folder_has_only_what_its_trial_has_written(name):
    write("t.sh", f"echo model $1 > {name}; echo loss=$1")
    command("--param=x=choice:2,1", f"--checkpoints={name}", "sh", "t.sh", "{x}")
    assert files_in("s.db.trials/trial-1") == {name: "model 1\n"} and Path("s.db.trials/best").read_text() == "model 1\n"


@pytest.mark.parametrize(("flags", "kept"), [([], "1234"), (["--keep-checkpoints=2"], "23"), (["--keep-checkpoints=1"], "2")])
def test_checkpoints_are_deleted_only_on_request(flags, kept):
    write("t.sh", "for row in 1:5 2:2 3:3 4:4; do touch ${row%:*}; echo epoch ${row%:*} loss ${row#*:}; done")
    command("--step=epoch", "--checkpoints={step}", *flags, "sh", "t.sh")
    assert sorted(files_in("s.db.trials/trial-0")) == list(kept)


def test_several_objectives_link_the_checkpoint_of_the_result():
    write("t.sh", "for e in 1 2 3; do touch m$e; echo epoch $e loss $e gain $e; done")
    done = command("--maximize=gain", "--step=epoch", "--checkpoints=m{step}", "sh", "t.sh")
    assert "loss 3, gain 3" in done.stdout and "trial-0/m3\n" in done.stdout


TRAIN = """
    import glob, os, pathlib

    def fit(x):
        assert not glob.glob("out/*.pt") and not os.path.exists("log.csv") and len(os.listdir("many")) == 600
        with open("notes.txt", "a") as notes, open("linked/seen", "a") as seen:
            notes.write(f" {x}"), seen.write(f" {x}")
        os.remove("conf/old"), os.remove("many/7")
        pathlib.Path("out/model.pt").write_text(pathlib.Path("out/settings").read_text())
        return x + int(pathlib.Path("conf/deep/offset").read_text())

    if __name__ == "__main__":
        pathlib.Path(__file__).with_name("log.csv").write_text(f"loss\\n{fit(int(os.sys.argv[1]))}\\n")
"""


@pytest.mark.parametrize("kind", ["command", "function", "reused"])
def test_a_trial_reads_the_working_directory_and_writes_only_to_its_folder(kind):
    given = {"notes.txt": "hand", "conf/old": "", "conf/deep/offset": "10", "out/settings": "new", "out/model.pt": "old"}
    given |= {"../disk/seen": "hand", **{f"many/{each}": "" for each in range(600)}}
    for name, text in given.items():
        Path("project", name).parent.mkdir(parents=True, exist_ok=True)
        Path("project", name).write_text(text)
    os.chdir("project")
    os.symlink("../disk", "linked")
    write("train.py", TRAIN)
    if kind == "command":
        write("log.csv", "loss\n0\n")
        done = command("--param=x=choice:2,1", "--checkpoints=out/*.pt", "--metrics-file=log.csv", sys.executable, "train.py", "{x}")
        assert "loss 11\n" in done.stdout and Path("log.csv").read_text() == "loss\n0\n"
    else:
        fit = runpy.run_path("train.py")["fit"]
        assert grid(fit, 2, 1, study="s.db", checkpoints="out/*.pt", reuse_process=kind == "reused").best.value == 11
    assert {name: Path(name).read_text() for name in given} == given
    own = files_in("s.db.trials/trial-1")
    assert own.pop("log.csv", "loss\n11\n") == "loss\n11\n"
    assert own == {"notes.txt": "hand 1", "linked/seen": "hand 1", "out/model.pt": "new"}


def test_a_directory_that_is_too_big_to_copy_is_refused_before_any_trial():
    os.mkdir("data")
    write("data/deep/big", "7")
    os.truncate("data/deep/big", (1 << 30) + 1)
    os.makedirs("images/a")
    write("small", "")
    for each in range(10_000):
        os.link("small", f"images/a/{each}")
    words = "sh", "-c", "touch {origin}/ran; cat images/a/7 && echo loss $(head -c1 data/deep/big)"
    assert sorted(re.findall(r"--input (\w+)", command(*words, code=1).stderr)) == ["data", "images"]
    assert "--input images)" in command("--input=data/deep", *words, code=1).stderr
    with pytest.raises(tune.StudyError, match="`input`"):
        grid(lambda x: Path(tune.current().origin, "ran").touch(), 1)
    assert not os.path.exists("ran")
    assert "loss 7\n" in command("--input=data/deep", "--input=images", *words).stdout


def test_a_directory_that_outgrows_the_limit_stops_the_study():
    done = command("--param=x=choice:2,1", "sh", "-c", "echo {x} >> big; truncate -s 2G {origin}/big; echo loss {x}", code=1)
    assert "trial 1 has stopped the study" in done.stderr and "--input big)" in done.stderr
    with Path("big").open("rb") as big:
        assert big.read(1) == b"\0"


def test_a_link_within_the_directory_leads_to_the_copy():
    os.mkdir("runs")
    write("runs/3/v", "hand")
    for link, target in {"latest": "runs/3", "runs/top": "..", "v": os.path.abspath("runs/3/v")}.items():
        os.symlink(target, link)
    assert "loss 5\n" in command("sh", "-c", "echo 5 > runs/top/latest/v; echo loss $(cat v)").stdout
    assert files_in("s.db.trials/trial-0") == {"runs/3/v": "5\n"} and Path("v").read_text() == "hand"


def test_a_read_only_mount_needs_no_copy():
    if not shutil.which("unshare") or subprocess.run(["unshare", "-rm", "true"], check=False).returncode != 0:
        pytest.skip("it needs a mount namespace")
    write("data/big", "7")
    os.truncate("data/big", 2 << 30)
    mount = "unshare", "-rm", "sh", "-c", 'mount --bind -o ro data data && exec "$@"', "sh"
    assert "loss 7\n" in run(*mount, TUNE, "--trials=1", "--minimize=loss", "sh", "-c", "echo loss $(head -c1 data/big)").stdout


def test_a_trial_that_edits_a_module_has_its_own_bytecode():
    write("conf.py", "x = 0")
    os.mkdir("__pycache__")
    edit = "echo x = {x} > conf.py; touch -d 2020-01-01 conf.py; $0 -c 'import conf; print(\"loss\", conf.x)'"
    done = command("--param=x=choice:2,1", "sh", "-c", edit, sys.executable, PYTHONDONTWRITEBYTECODE="", PYTHONPYCACHEPREFIX="")
    assert "loss 1\n" in done.stdout and not os.listdir("__pycache__")


def test_the_locks_of_the_study_are_not_copied():
    command("sh", "-c", "test -L s.db-lock -a -L s.db.trials-lock && echo loss 1")


def test_an_input_is_shared():
    write("data/v", "")
    command("--param=x=choice:1,2", "--input=data", "sh", "-c", "echo loss {x} | tee -a data/v")
    assert Path("data/v").read_text() == "loss 1\nloss 2\n"
