"""Studies on hosts that have their own disks."""

import contextlib
import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest
from covey import tune
from support import LIMIT_S, PEERD, run, script, started, until, write
from test_tune import TUNE, pytestmark, study  # noqa: F401

GRID = ["--quiet", "--sample=grid", "--param=x=choice:2,1,3", "--minimize=loss", "--concurrency=1"]
MODEL = [*GRID, "--study=s.db", "--resume", "--checkpoints=model", "sh", "t.sh", "{x}"]


@pytest.fixture
def host(tmp_path, monkeypatch):
    """Starts a daemon that sees ../NAME at the path of the working directory, and returns the options for it."""
    if not shutil.which("unshare") or subprocess.run(["unshare", "-rm", "true"], check=False).returncode != 0:
        pytest.skip("it needs a mount namespace")
    run(PEERD, "keygen", "key")
    monkeypatch.setenv("COVEY_KEY_FILE", str(tmp_path / "key"))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    os.mkdir("home")
    os.chdir("home")

    def start(name):
        os.makedirs(f"../{name}", exist_ok=True)
        hide = ["unshare", "-rm", "sh", "-c", 'mount --bind "$0" home && exec "$@"', name]
        up = [PEERD, "up", "--json", "--deploy", "--bind", "127.0.0.1:0", "--name", name, "--state-dir", f"{name}.state"]
        daemon = stack.enter_context(started(*hide, *up, cwd=tmp_path))
        address = next(each["address"] for each in map(json.loads, daemon.stdout) if each["event"] == "up")
        return ["--address", address, "--working-dir=.", "--exclude=s.db*"]

    with contextlib.ExitStack() as stack:
        yield start


@pytest.mark.parametrize("words", [["sh", "t.sh", "{x}"], ["sh", "-c", "cd {origin} && sh t.sh {x}"]])
def test_sent_code_beats_a_checkout_of_the_host(host, words):
    write("../a/t.sh", "echo loss=0")
    write("t.sh", "echo loss=$1")
    assert "loss 1\n" in run(TUNE, *host("a"), *GRID, *words).stdout


def test_with_single_files_the_origin_is_what_was_sent(host):
    write("v", "5")
    write("../a/v", "7")
    assert "loss 15\n" in run(TUNE, *host("a")[:2], "--files=v", *GRID, "sh", "-c", "cd {origin} && echo loss={x}$(cat v)").stdout


def test_the_checkout_of_a_host_is_used_only_if_it_has_the_same_sources(host):
    for folder in (".", "../a"):
        write(f"{folder}/t.sh", ". ./settings.ini; echo loss=$1$v")
        write(f"{folder}/settings.ini", "v=5")
    words = *host("a")[:2], *GRID, "sh", "t.sh", "{x}"
    assert "loss 15\n" in run(TUNE, *words).stdout
    write("settings.ini", "v=6")
    assert "Send them with --working-dir" in run(TUNE, *words, code=1).stderr


def test_a_host_that_shares_the_directory_uses_the_original(host):
    done = run(TUNE, *host("home"), *GRID, "sh", "-c", "echo loss={x} | tee -a {origin}/log")
    assert len(Path("log").read_text().split()) == 3 and "a host uses" not in done.stderr


def test_sent_code_reads_data_of_the_host_that_it_names(host):
    os.mkdir("../a")
    write("../a/data/v", "7")
    write("data/v", "5")
    write("t.sh", "echo loss=$(cat data/v)$(cat $2)$EXTRA")
    words = ["--exclude=data", "--input=data", "sh", "t.sh", "{x}", "{origin}/data/v"]
    words = [*host("a"), *GRID, *words]
    assert "loss 77\n" in run(TUNE, *words).stdout
    assert "do not get: EXTRA;" in run(TUNE, *words, EXTRA="9", code=2).stderr
    assert "loss 779\n" in run(TUNE, "--env=EXTRA=9", *words, EXTRA="9").stdout


def test_only_variables_that_a_script_reads_must_be_passed():
    write("t.py", "print('LABEL', 'TEXT')\nos.getenv('A', 'TEXT b'), os.environ[\"B\"], 'C' in os.environ, os.getenv('OMP_NUM_THREADS')")
    variables = dict.fromkeys(["LABEL", "TEXT", "A", "B", "C", "D", "OMP_NUM_THREADS"], "1")
    assert "do not get: A, B, C, D;" in run(TUNE, "--address=127.0.0.1:1", *GRID, "t.py", "{x}", "${D}", code=2, **variables).stderr


def test_a_function_gets_sent_modules_and_only_the_variables_that_were_passed(host):
    write("../a/model.py", "def loss(): return 0")
    write("model.py", "import os\ndef loss(): return 100 + int(os.getenv('IN_MODULE', 0))")
    text = f"""
        import os, model
        from covey import tune
        fit = eval("lambda x: model.loss() + int(os.getenv('IN_FUNCTION', 0)) + int(os.getenv('PASSED'))")
        print(tune.run(fit, dict(x=tune.flag()), trials=1, address={host("a")[1]!r}, working_dir=".", env=dict(PASSED=20)).best.value)
    """
    assert script(text, PASSED="4", UNUSED="8").stdout == "120.0\n"
    for name in ("IN_MODULE", "IN_FUNCTION"):
        assert f"variable {name}, whose value only the script has" in script(text, code=1, **{name: "1"}).stderr


def test_a_copy_counts_for_its_own_study_only(host):
    write("t.sh", "echo old$1 > model; echo loss=$1")
    cluster = host("a")
    study(*cluster, *MODEL)
    assert Path(study(*MODEL)["checkpoint"]["path"]).read_text() == "old1\n"
    os.remove("s.db")
    write("t.sh", "echo new$1 > model; echo loss=$1")
    study(*MODEL)
    found = tune.load("s.db")
    assert Path(found.checkpoint).read_text() == "new1\n"
    shutil.rmtree(found.best.folder)
    done = run(TUNE, "--json", *cluster, *MODEL, code=1)
    assert json.loads(done.stdout)["checkpoint"] is None and "is missing" in done.stderr


def test_the_leading_model_outlasts_the_disk_of_its_host(host, tmp_path):
    wait = f"for i in $(seq 1200); do [ -e {tmp_path}/go ] && break; sleep .1; done"
    write("t.sh", f"if [ $1 = 3 ]; then {wait}; fi; echo $1 > model; echo loss=$1")
    with started(TUNE, *host("a"), *MODEL) as running:
        until(lambda: list(Path("s.db.trials").glob("*/best.copy/trial-1.best")))
        shutil.rmtree(Path("../a/s.db.trials/trial-1").resolve())
        write("../go", "")
        assert running.wait(LIMIT_S) == 0
    assert Path("s.db.trials/best").read_text() == "1\n" and {each.stem for each in Path("s.db.trials").glob("*/best.copy/*")} == {"trial-1"}


def test_the_models_of_a_pareto_front_are_copied(host):
    write("t.sh", "echo $1 > model; echo loss=$1 gain=$(($1 % 3))")
    assert run(TUNE, *host("a"), "--maximize=gain", *MODEL).stdout.count("  checkpoint: ") == 2
    assert [Path(each.checkpoint).read_text() for each in tune.load("s.db").pareto_front] == ["2\n", "1\n"]
