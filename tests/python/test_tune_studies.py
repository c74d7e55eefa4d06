"""The results of a study stay what they were, and can be read without running it."""

import contextlib
import functools
import http
import math
import pickle
import shutil
import signal
import sqlite3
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
        files = {"study": f"{kind}.db", "folder": "trials/"} if has_files else {}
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
    assert first.best.folder == str(Path("s.db.trials/trial-0").absolute())
    Path("s.db").unlink()
    if not keeps_files:
        shutil.rmtree("s.db.trials")
    assert Path(search("boosting").checkpoint).read_text() == "boosting 1"
    for found in (first, loaded, pickle.loads(saved)):
        for path in map(Path, (found.checkpoint, found.best.checkpoint, found.table()[0]["folder"] + "/model.txt")):
            assert path.read_text() == "forest 1" if keeps_files else not path.exists()
    assert "forest (lower" in Path(first.report).read_text() if keeps_files else not Path(first.report).exists()


def test_each_trial_keeps_the_names_that_it_ran_with(capfd):
    def search(metric, *values, **options):
        return grid(lambda x: {"loss": x, "mae": x / 10}, {"x": tune.choice(*values)}, minimize=metric, study="s.db", **options)

    search("loss", 2)
    found = search("mae", 2, 3)
    assert found.best.metrics == {"mae": 0.3} and "loss or mae (lower" in Path(found.report).read_text()
    assert found.trials[0].metrics == {"loss": 2} and found.trials[0].metrics["mae"] == 2  # as after a rename
    capfd.readouterr()
    assert str([(each["loss"], each["mae"]) for each in tune.load("s.db").table()]) == "[(2.0, nan), (nan, 0.3)]"
    assert 'values of "mae", but is ranked with trial 0, which has "loss"' in capfd.readouterr().err
    shown = run(TUNE, "--show", "--study=s.db")
    assert shown.stdout.startswith("best: trial 1, mae 0.3\n") and "is ranked with" in shown.stderr
    assert "not used" not in shown.stderr and "a.json is not used" in run(TUNE, "--show", "--study=s.db", "--json", "a.json").stderr
    assert [each.metrics for each in search("loss", 2, 3, 4).trials] == [{"loss": 2}, {"mae": 0.3}, {"loss": 4}]
    capfd.readouterr()
    search("loss", 2, 3, 4, same_metrics=True)
    assert tune.load("s.db").best.metrics == {"loss": 0.3} and "is ranked with" not in capfd.readouterr().err


def test_an_interrupted_trial_gets_the_names_of_the_run_that_completes_it():
    write("run.sh", "echo epoch 1 loss 5; test -e once || { touch once; sleep 600; }; echo epoch 1 mae 7")
    flags = "--study=s.db", "--trials=1", "--step=epoch", "sh", "run.sh"
    with started(TUNE, "--minimize=loss", *flags) as running:
        until(lambda: Path("s.db.trials/trial-0/once").exists() and tune.load("s.db").trials[0].reports)
        running.send_signal(signal.SIGINT)
        running.wait()
    assert run(TUNE, "--minimize=mae", *flags).stdout.startswith("best: trial 0, mae 7\n")


def test_each_run_warns_of_other_metrics():
    def resume(*flags, code=0):
        return run(TUNE, "--study=s.db", "--trials=1", *flags, "echo", "loss=1 mae=9", code=code)

    resume("--minimize=typo", code=1)
    assert "leading loss 1" in resume("--minimize=loss").stderr
    for flags in (["--minimize=mae"], ["--minimize=mae"], ["--minimize=loss", "--combine=mean"], ["--minimize=loss", "--result=best"]):
        assert 'has values of "loss", but' in resume(*flags, "--quiet").stderr
    assert resume("--minimize=loss", "--quiet").stderr == ""
    renamed = resume("--minimize=mae", "--same-metrics")
    assert renamed.stdout.startswith("best: trial 0, mae 1\n") and "has values of" not in renamed.stderr


def test_each_run_warns_while_results_of_other_code_count(capfd):
    def warns(rows):
        grid(functools.partial(lambda x, rows: x / rows, rows=rows), {"x": tune.choice(1)}, study="s.db")
        return "results of 1 trial still count" in capfd.readouterr().err

    assert [warns(each) for each in (1, 1, 2, 2, 1)] == [False, False, True, True, False]


USES = """
    import abc, dataclasses, enum, functools, os, typing
    import own.inner
    from covey._tune.fingerprint import Fingerprint

    NAMES, SETTINGS, UNUSED = {"a", "b", "c", 101}, {"sizes": [102]}, 100
    T = typing.TypeVar("T")

    class Kind(enum.Enum):
        A = 103

    @dataclasses.dataclass
    class Model(abc.ABC, typing.Generic[T]):
        width: int = 104

        @property
        def size(self):
            return self.width in {"x", "y", 105}

    @functools.cache
    def helper(scale=106):
        from lazy import factor
        return helper(factor)

    def fit(x):
        return NAMES, SETTINGS, Kind.A, Model(), helper(), own.inner.RATE

    print(Fingerprint(fit).digest)
"""


def test_the_fingerprint_changes_with_what_a_function_uses_and_with_nothing_else():
    def digest(old="", new="", seed="1"):
        files = {"lazy.py": "from own.deep import factor", "own/deep.py": "factor = 107", "rate": "108"}
        for name, text in {**files, "own/inner.py": "RATE = open('rate').read()"}.items():
            write(name, text.replace(old, new))
        return script(USES.replace(old, new), PYTHONHASHSEED=seed, PYTHONDONTWRITEBYTECODE="1").stdout

    first = digest()
    assert digest("100", "0\n\n    # moves all lines", seed="2") == first
    assert [each for each in range(101, 109) if digest(str(each), "0") == first] == []


@pytest.mark.parametrize("function", ["lib.score", "lambda x: lib.score(x)", "lambda x, f=front.score: f(x)"])
def test_the_fingerprint_has_what_a_module_has_read(function):
    module = """
        import numpy, random, threading, types
        def read(name):
            return float(open(name).read())
        RATE, rate, rows, box = read("0"), read("1"), numpy.array([read("2")]), types.SimpleNamespace(a={"b": [read("3")]})
        folder, lock, generator = __file__, threading.Lock(), random.Random()
        ring = []
        ring += [ring] * 100
        class Config:
            size = read("4")
        def score(x, scale=read("5")):
            return x * RATE * rate * rows[0] * box.a["b"][0] * Config.size * scale
    """
    text = f"""
        import importlib, os, pathlib, shutil, sys
        from covey._tune.fingerprint import Fingerprint

        def digest(changed):
            os.chdir(shutil.copytree(sys.path[1] + "/code", f"{{sys.path[1]}}/copy{{changed}}"))
            sys.path[0] = os.getcwd()
            for each in range(6):
                pathlib.Path(str(each)).write_text("2" if each == changed else "1")
            for each in ("lib", "front"):
                sys.modules.pop(each, None)
            lib, front = importlib.import_module("lib"), importlib.import_module("front")
            return Fingerprint({function}).digest

        sys.path[:0] = "", os.getcwd()
        first = digest(None)
        print([each for each in range(7) if digest(each) == first])
    """
    write("code/lib.py", module)
    write("code/front.py", "import lib\ndef score(x):\n    return lib.score(x)")
    assert script(text).stdout == "[6]\n"


def test_a_resumed_study_notices_a_constant_that_a_module_reads():
    write("lib.py", "RATE, cache = float(open(__file__[:-6] + 'rate').read()), {}\ndef score(x):\n    cache[x] = 1\n    return x * RATE")
    text = "import lib\nfrom covey import tune\n{}\ntune.run(lib.score, {{'x': tune.choice(1)}}, trials=1, study='s.db')"
    for rate, action, warns in (("1", "", False), ("1", "lib.score(5)", False), ("2", "", True)):
        write("rate", rate)
        assert ("still count" in script(text.format(action)).stderr) == warns


DETAILS = """
    import importlib, os, pathlib, shutil, sys
    from covey._tune.fingerprint import Fingerprint

    def details(changed):
        os.chdir(shutil.copytree(sys.path[1] + "/code", f"{sys.path[1]}/copy{changed}/deeper{changed}"))
        sys.path[0] = os.getcwd() + "/src"
        for each in range(COUNT):
            pathlib.Path(str(each)).write_text("2" if each == changed else "1")
        sys.modules.pop("lib", None)
        return Fingerprint(importlib.import_module("lib").score).details((), True)

    sys.path[:0] = "", os.getcwd()
    sys.path.append(os.path.abspath("site-packages"))
    first = details(None)
    print([each for each in range(COUNT + 1) if details(each) == first])
"""


def test_the_details_have_the_settings_of_a_module_and_not_its_times_or_location():
    module = """
        import configparser, dataclasses, datetime, functools, omegaconf, re, tempfile, threading, time, types
        from pathlib import Path
        from uuid import uuid4 as fresh
        ROOT = Path(__file__).parent.parent
        def read(name):
            return (ROOT / name).read_text()
        DATA, FIXED, FILES = ROOT / read("0"), Path("/data", read("1")), {Path("a"), Path("b"), Path(read("2"))}
        INI = configparser.ConfigParser()
        INI.read_dict({"train": {"rate": read("3"), "folder": ROOT}})
        CFG = omegaconf.DictConfig({"model": {"width": [read("4")]}})
        DAY, FOLDS, WORDS = datetime.date(2020, 1, int(read("5"))), range(int(read("6"))), re.compile(read("7"))
        @dataclasses.dataclass(slots=True)
        class Config:
            size: str
            lock: object
        CONFIG, FROZEN = Config(read("8"), threading.Lock()), types.MappingProxyType({"a": read("9")})
        parse = functools.partial(int, base=read("10"))

        def stamp():
            return datetime.datetime.now()
        START = stamp()
        OUT = ROOT / f"runs/{START}"
        SCRATCH = Path(tempfile.mkdtemp(dir=ROOT))
        RUN = fresh()
        TIMER = Config(time.time_ns(), None)
        PLACES = {}
        PLACES["log"] = OUT / "log"
        def score():
            return time.time(), DATA, CFG
    """
    library = """
        class Container:
            def __init__(self, content):
                self.content = content
        class DictConfig(Container):
            pass
        class OmegaConf:
            to_container = staticmethod(lambda config, resolve: config.content)
    """
    Path("code").mkdir()
    write("code/src/lib.py", module)
    write("site-packages/omegaconf.py", library)
    assert script(DETAILS.replace("COUNT", "11")).stdout == "[11]\n"


def test_a_resumed_study_notices_a_path_and_the_versions_of_late_imports():
    def warns(data="a", **versions):
        for each in Path("site-packages").glob("*-info"):
            shutil.rmtree(each)
        versions = {"boost": "1.0", "scikit_fit": "1.0", "cloud_disk": "1.0", "cloud_other": "1.0"} | versions
        for (name, version), file in zip(versions.items(), files, strict=True):
            write(f"site-packages/{name}-{version}.dist-info/RECORD", f"{file},,\n")
        return "still count" in script(text, DATA=data).stderr

    files = "boost.py", "skfit/__init__.py", "cloud/disk/__init__.py", "cloud/other.py"
    Path("site-packages/cloud").mkdir(parents=True)
    for each in files:
        write("site-packages/" + each, "import covey.tune\nassert covey.tune.current()")
    module = """
        import os, pathlib
        DATA = pathlib.Path(os.environ["DATA"])
        def load():
            import skfit, cloud.disk
            return DATA
    """
    write("lib.py", module)
    text = """
        import lib, sys
        from covey import tune
        def fit():
            import boost
            return len(lib.load().name)
        sys.path.append("site-packages")
        tune.run(fit, {}, trials=1, study="s.db")
    """
    assert not warns()
    with contextlib.closing(sqlite3.connect("s.db")) as file:  # a study need not have the details
        for table in ("command", "revisions"):
            assert "+" in file.execute(f"SELECT hash FROM {table}").fetchone()[0]
            file.executescript(f"UPDATE {table} SET hash = substr(hash, 1, instr(hash, '+') - 1)")
        file.executescript("DROP TABLE revision_metrics")
    assert not warns()
    assert warns("b") and warns(boost="1.1") and warns(scikit_fit="1.1") and warns(cloud_disk="1.1")
    assert not warns(cloud_other="1.1", boost="1.0+cpu")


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
    assert script(text).stdout == "1.0\n", Path("trials/trial-0/output.log").read_text()


def test_earlier_trials_keep_the_values_of_their_choices(capfd):
    values = {"a": 16, "b": False, "c": (1, "x"), "d": None, "e": math.inf, "f": dict, "g": http.HTTPStatus.OK, "h": "1"}
    space = {name: tune.choice([each]) for name, each in dict(values, i=Fraction(1, 2)).items()}

    def fit(**given):
        return -len(given)

    grid(fit, space, study="s.db")
    later = grid(fit, {"a": tune.choice(64), "h": tune.choice(1)}, study="s.db")
    warnings = capfd.readouterr().err
    assert "h=1 has changed" in warnings and "i=1/2 is given as text" in warnings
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


def test_the_frozen_study_of_a_function_of_release_0_5_resumes_without_a_warning():
    shutil.copytree(SAMPLES / "v1-function", ".", dirs_exist_ok=True)
    assert [(each.parameters, each.metrics) for each in tune.load("study.db").trials] == [({"x": str(x)}, {"value": x}) for x in (1, 2)]
    done = run(sys.executable, "fit.py")
    assert (done.stdout, done.stderr) == ("{'x': 1} {'cost': 1.0}\n", "")
    assert [(each.parameters, each.metrics) for each in tune.load("study.db").trials] == [({"x": x}, {"cost": x}) for x in (1, 2)]


def test_the_frozen_study_with_two_metrics_opens_whole():
    shutil.copy(SAMPLES / "v1-metrics/study.db", ".")
    assert [each.metrics for each in tune.load("study.db").trials] == [{"loss": 1.0}, {"mae": 9.0}]


def test_the_frozen_study_with_revisions_opens_whole():
    shutil.copy(SAMPLES / "v1-revisions/study.db", ".")
    found = [(each.parameters, each.metrics) for each in tune.load("study.db").trials]
    assert repr(found) == repr([({"x": 16, "y": dict}, {"cost": 2.0}), ({"x": "16", "y": 0.5}, {"cost": 2.0})])
    flags = ["--study=study.db", "--trials=2", "--minimize=cost", "--select=phase=val", "--combine=mean", "--result=best"]
    assert "2 trials still count" in run(TUNE, *flags, "true").stderr
