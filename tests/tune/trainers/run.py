"""usage: run.py BIN_DIRECTORY lightning|transformers|keras|sklearn|ranks

Tunes one of the scripts here on three peers with its command in the manual, kills the study, resumes it, and loads the best checkpoint.
The interpreter needs the packages of `tools/deps trainers`. `ranks` runs lightning_ranks.py instead, with the wheel of `tools/wheel`.
"""

import json
import math
import os
import re
import shlex
import shutil
import sqlite3
import subprocess
import sys
import tempfile
import time
from contextlib import closing, suppress
from pathlib import Path

HERE = Path(__file__).resolve().parent
TRIALS = 5
LIMIT_S = 900


def manual_command(name):
    manual = (HERE.parents[2] / "docs/how-to/tune-scripts.md").read_text()
    (block,) = (each for each in re.findall(r"```sh\n(.*?)```", manual, re.DOTALL) if f"{name}_script.py" in each)
    program, *words = shlex.split(block.replace("\\\n", " "))
    return [program, f"--trials={TRIALS}", "--json", *words]


def finished_trials(study):
    with suppress(sqlite3.Error), closing(sqlite3.connect(f"file:{study}?mode=ro", uri=True)) as database:
        return dict(database.execute("SELECT trial, seconds FROM trials WHERE state IN ('complete', 'pruned')"))
    return {}


def kill_midway(command, study):
    """Kills the launcher, whose guard kills the job, when a trial has finished and a later one has begun."""
    with subprocess.Popen(command) as first:
        deadline = time.monotonic() + LIMIT_S
        while not (finished_trials(study) and Path(f"{study}.trials/trial-3").exists()):
            assert first.poll() is None and time.monotonic() < deadline
            time.sleep(0.05)
        first.kill()
    while subprocess.run(["flock", "--nonblock", f"{study}-lock", "true"], check=False).returncode != 0:
        assert time.monotonic() < deadline
        time.sleep(0.05)


def check(name):
    shutil.copy(HERE / f"{name}_script.py", ".")
    if name == "sklearn":
        import numpy
        from sklearn.datasets import load_digits

        os.mkdir("data")
        numpy.savez("data/digits.npz", x=load_digits().data, y=load_digits().target)
    command = manual_command(name)
    study = command[command.index("--study") + 1]
    assert command[command.index("--peers") + 1] == "3"
    kill_midway(command, study)
    before = finished_trials(study)
    assert 0 < len(before) < TRIALS

    found = json.loads(subprocess.run([command[0], "--resume", *command[1:]], stdout=subprocess.PIPE, check=True, timeout=LIMIT_S).stdout)
    assert len(found["trials"]) == TRIALS and all(each["state"] != "failed" and each["restarts"] == 0 for each in found["trials"])
    assert before.items() <= finished_trials(study).items()
    best = found["trials"][found["best"]]
    reported = best["values"][0]
    assert reported == found["checkpoint"]["value"]
    models = [f"{each['folder']}/model.keras" for each in found["trials"]] if name == "keras" else [f"{study}.trials/best"]
    loading = [sys.executable, f"{name}_script.py", "--load", *models]
    values = list(map(float, subprocess.run(loading, stdout=subprocess.PIPE, check=True, timeout=LIMIT_S).stdout.splitlines()[-1].split()))
    loaded = min(values)
    if name == "keras":
        assert values.index(loaded) == found["best"]
        assert all(math.isclose(own, each["values"][0], rel_tol=1e-5) for own, each in zip(values, found["trials"], strict=True))
    print(f"{name}: reported {reported}, loaded {loaded} from {os.readlink(f'{study}.trials/best')}; reports {best['reports']}")
    assert math.isclose(loaded, reported, rel_tol=1e-5)


def check_ranks():
    (wheel,) = (HERE.parents[2] / "build/dist").glob("covey-*.whl")
    subprocess.run([sys.executable, "-m", "pip", "install", "--quiet", "--no-index", "--no-deps", "--target=site", wheel], check=True)
    variables = dict(os.environ, PYTHONPATH=os.path.abspath("site"), GLOO_SOCKET_IFNAME="lo")
    subprocess.run([sys.executable, shutil.copy(HERE / "lightning_ranks.py", ".")], env=variables, check=True, timeout=LIMIT_S)


def main():
    os.environ["PATH"] = os.pathsep.join([os.path.abspath(sys.argv[1]), os.path.dirname(sys.executable), os.environ["PATH"]])
    os.environ.update(HF_HUB_DISABLE_TELEMETRY="1", HF_HUB_OFFLINE="1", DO_NOT_TRACK="1", AWS_EC2_METADATA_DISABLED="true")
    os.environ["KERAS_BACKEND"] = "torch"
    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        if sys.argv[2] == "ranks":
            check_ranks()
        else:
            check(sys.argv[2])


if __name__ == "__main__":
    main()
