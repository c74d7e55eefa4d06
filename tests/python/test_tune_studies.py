"""The results of a study stay what they were, and can be read without running it."""

import functools
import http
import math
import pickle
import shutil
import signal
import sys
from fractions import Fraction
from pathlib import Path

import pytest
from covey import tune
from support import TOP, run, script, started, until, write
from test_tune import TUNE, pytestmark, study  # noqa: F401

grid = functools.partial(tune.run, sample="grid", concurrency=1, quiet=True)
SAMPLES = TOP / "tests/tune/samples"


def saving(kind):
    return lambda x: Path("model.txt").write_text(f"{kind} {x}") and x


@pytest.mark.parametrize("has_files", [False, True])
def test_studies_that_share_a_folder_keep_their_models(has_files):
    def search(kind, *values):
        files = {"study": f"{kind}.db", "folder": "trials/", "resume": True} if has_files else {}
        return grid(saving(kind), {"x": tune.choice(*values)}, minimize=kind, checkpoints="model.txt", **files)

    results = {"forest 2": search("forest", 2), "boosting 2": search("boosting", 2), "forest 1": search("forest", 2, 1)}
    for model, found in results.items():
        assert found.checkpoint.endswith("/model.txt")
        assert Path(found.checkpoint).read_text() == Path(found.best.folder, "model.txt").read_text() == model
        assert f"{model.split()[0]} (lower is better)" in Path(found.report).read_text()
    assert Path("trials/best").read_text() == Path("trials/best.txt").read_text() == "forest 1"
    if has_files:
        assert Path(tune.load("boosting.db").checkpoint).read_text() == "boosting 2"


@pytest.mark.parametrize("keeps_files", [True, False])
def test_results_keep_their_models_when_the_name_of_their_study_is_used_again(keeps_files):
    def search(kind):
        return grid(saving(kind), {"x": tune.choice(1)}, minimize=kind, checkpoints="model.txt", study="s.db")

    first, loaded = search("forest"), tune.load("s.db")
    saved = pickle.dumps(first)
    assert first.best.folder == str(Path("s.db.trials/trial-0").resolve())
    Path("s.db").unlink()
    if not keeps_files:
        shutil.rmtree("s.db.trials")
    assert Path(search("boosting").checkpoint).read_text() == "boosting 1"
    for found in (first, loaded, pickle.loads(saved)):
        for path in map(Path, (found.checkpoint, found.best.checkpoint, found.table()[0]["folder"] + "/model.txt")):
            assert path.read_text() == "forest 1" if keeps_files else not path.exists()
    assert "forest (lower" in Path(first.report).read_text() if keeps_files else not Path(first.report).exists()


def test_a_trial_has_the_order_of_the_search_path_of_its_script():
    text = """
        import os, site, sys
        from covey import tune
        site.addsitedir("hooks")
        sys.path.insert(0, os.path.abspath("first"))
        sys.path.append("../last")
        def order():
            return list(dict.fromkeys(map(os.path.abspath, sys.path)))
        wanted = order()
        print(tune.run(lambda: print(order(), wanted) or float(order() == wanted), {}, trials=1).best.value)
    """
    write("hooks/project.pth", str(Path("hooks/..").resolve() / "project"))
    write("project/module.py", "")
    assert script(text).stdout == "1.0\n", Path("trials/trial-0").resolve().with_suffix(".log").read_text()


def test_earlier_trials_keep_the_values_of_their_choices(capfd):
    values = {"a": 16, "b": False, "c": (1, "x"), "d": None, "e": math.inf, "f": dict, "g": http.HTTPStatus.OK, "h": "1"}
    space = {name: tune.choice([each]) for name, each in dict(values, i=Fraction(1, 2)).items()}

    def fit(**given):
        return -len(given)

    grid(fit, space, study="s.db")
    later = grid(fit, {"a": tune.choice(64), "h": tune.choice(1)}, study="s.db", resume=True, accept_changes=True)
    assert "i=1/2 is given as text" in capfd.readouterr().err
    for found in (later, tune.load("s.db")):
        assert repr([each.parameters for each in found.trials]) == repr([dict(values, i="1/2"), {"a": 64, "h": 1}])
    assert tune.load("s.db", space).best.parameters["i"] == Fraction(1, 2)


@pytest.mark.parametrize("complete", [0, 1])
def test_a_study_loads_while_it_runs_and_after_ctrl_c(complete):
    text = f"""
        import pathlib, time
        from covey import tune

        def fit(x):
            pathlib.Path("model").write_text(str(x))
            time.sleep(600 if x == {complete} else 0)
            return 7

        tune.run(fit, {{"x": tune.choice(0, 1)}}, minimize="error", sample="grid", concurrency=1, study="s.db", checkpoints="model")
    """
    with started(sys.executable, write("script.py", text)) as running:
        until(Path(f"s.db.trials/trial-{complete}/model").exists)
        assert [each.state for each in tune.load("s.db").trials] == ["complete"] * complete + ["running"]
        running.send_signal(signal.SIGINT)
        running.wait()
    found = tune.load("s.db")
    rows = [(each["state"], each["param_x"], str(each["metric_error"])) for each in found.table()]
    assert rows == [("complete", 0, "7.0")] * complete + [("waiting", complete, "nan")]
    if complete:
        assert Path(found.checkpoint).read_text() == "0"
        assert run(TUNE, "--show", "--study=s.db", "--csv=all.csv").stdout.startswith("best: trial 0, error 7\n")
        assert "0,complete,7,0" in Path("all.csv").read_text()
    else:
        assert found.best is None and found.checkpoint is None


def test_loading_neither_creates_nor_replaces_a_study():
    with pytest.raises(tune.StudyError, match="does not exist"):
        tune.load("study.db")
    with pytest.raises(tune.StudyError, match="is not a study"):
        tune.load(write("notes.txt", "text " * 100))
    shutil.copy(SAMPLES / "v1-command/study.db", ".")
    assert "would replace" in run(TUNE, "--show", "--study=study.db", "--csv=./study.db", code=2).stderr
    assert [each["state"] for each in study("--show", "--study=study.db")["trials"]] == ["complete", "failed"]


def test_the_frozen_study_of_a_function_resumes():
    shutil.copytree(SAMPLES / "v1-function", ".", dirs_exist_ok=True)
    assert [(each.parameters, each.metrics) for each in tune.load("study.db").trials] == [({"x": str(x)}, {"value": x}) for x in (1, 2)]
    grid(lambda x: x, {"x": tune.choice(1, 2, 3)}, minimize="cost", study="study.db", resume=True)
    assert [(each.parameters, each.metrics) for each in tune.load("study.db").trials] == [({"x": x}, {"cost": x}) for x in (1, 2, 3)]


def test_the_frozen_study_with_two_metrics_opens_whole_and_ranks_only_one():
    shutil.copy(SAMPLES / "v1-metrics/study.db", ".")
    found = study("--study=study.db", "--resume", "--accept-changes", "--trials=3", "--minimize=loss", "echo", "loss=20")
    assert [(each["metrics"], each["values"]) for each in found["trials"]] == [(["loss"], [1]), (["mae"], [9]), (["loss"], [20])]


def test_the_frozen_study_with_revisions_opens_whole():
    shutil.copy(SAMPLES / "v1-revisions/study.db", ".")
    flags = ["--study=study.db", "--trials=2", "--minimize=cost", "--select=phase=val", "--combine=mean", "--result=best"]
    for _ in range(2):
        found = [(each.parameters, each.metrics) for each in tune.load("study.db").trials]
        assert repr(found) == repr([({"x": 16, "y": dict}, {"cost": 2.0}), ({"x": "16", "y": 0.5}, {"cost": 2.0})])
        run(TUNE, "--resume", "--accept-changes", *flags, "true")


def test_the_frozen_study_with_records_inside_its_folders_continues_there():
    shutil.copytree(SAMPLES / "v1-folders", ".", symlinks=True, dirs_exist_ok=True)
    assert Path(tune.load("study.db").checkpoint).read_text() == "2 1 first\n"
    flags = ["--study=study.db", "--sample=grid", "--minimize=loss", "--step=epoch", "--checkpoints=model-{step}"]
    found = study("--resume", "--param=x=choice:2,1,3", *flags, "sh", "train.sh", "{x}")
    assert [each["values"] for each in found["trials"]] == [[2], [1], [3]]
    assert found["checkpoint"]["file"] == str(Path("study.db.trials/trial-1/model-1").absolute())
    assert [Path(f"study.db.trials/trial-1/model-{each}").read_text() for each in (1, 2)] == ["1 1 first\n", "1 2 resumed\n"]
    shutil.move("study.db", "old.db")
    study("--param=x=choice:5,6", *flags, "sh", "train.sh", "{x}")
    assert Path(tune.load("old.db").checkpoint).read_text() == "1 1 first\n"


def test_the_frozen_study_of_format_2_opens_whole_and_is_resumed_by_its_job():
    shutil.copytree(SAMPLES / "v2", ".", symlinks=True, dirs_exist_ok=True)
    found = tune.load("study.db")
    assert [(each.state, each.parameters, each.value) for each in found.trials] == [("complete", {"x": 0}, 2), ("pruned", {"x": 0.5}, 1)]
    assert Path(found.checkpoint).read_text() == "0.5\n"
    flags = ["--study=study.db", "--sample=grid", "--param=x=uniform:0:0.5:0.5", "--minimize=loss", "--step=epoch"]
    job = {"COVEY_JOB_ID": "search", "COVEY_JOB_INSTANCE": "7", "COVEY_JOB_TOKEN": "2"}
    assert len(study(*flags, "--checkpoints=model-{step}", "sh", "train.sh", "{x}", "{trial}", **job)["trials"]) == 2
