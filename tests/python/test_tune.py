"""covey.tune, and the program covey-tune that it runs."""

import contextlib
import json
import os
import re
import shutil
import signal
import sqlite3
import subprocess
import sys
from pathlib import Path

import covey
import pytest
from covey import tune
from support import TOP, is_running, program, run, script, started, until, write
from test_cluster import address, gpus  # noqa: F401

TUNE = str(Path(covey.__file__).parent / "bin/covey-tune")
pytestmark = [pytest.mark.unsanitized, pytest.mark.skipif(not os.path.exists(TUNE), reason="covey-tune needs SQLite")]

# Its best epoch is the second, and its last one is best for the largest x.
TRAIN = """
    for pair in 1:9 2:$1 3:$((8 - $1)); do
        mkdir -p out/at-${pair%:*}/inner
        echo ${pair#*:} > out/at-${pair%:*}/inner/loss
        echo "{\\"epoch\\": ${pair%:*}, \\"loss\\": ${pair#*:}}" >> log.jsonl
    done
    echo "loss 0"
"""
TRAIN_FLAGS = ["--param=x=choice:3,1,2", "--sample=grid", "--minimize=loss", "--step=epoch", "--metrics-file=*.jsonl"]
TRAIN_FLAGS += ["--checkpoints=out/at-{step}", "--study=s.db", "--", "sh", "train.sh", "{x}"]


def study(*words, **variables):
    return json.loads(run(TUNE, "--json", "--quiet", *words, **variables).stdout)


def command(*words, code=0, **variables):
    """Runs a grid, one trial at a time."""
    return run(TUNE, "--quiet", "--study=s.db", "--sample=grid", "--concurrency=1", "--minimize=loss", *words, code=code, **variables)


def grid(function, *values, **options):
    return tune.run(function, {"x": tune.choice(*values)}, sample="grid", concurrency=1, quiet=True, **options)


def rows(path, query):
    with contextlib.closing(sqlite3.connect(path)) as database:
        return database.execute(query).fetchall()


def test_the_command_reports_the_value_of_the_checkpoint_that_it_links():
    write("train.sh", TRAIN)
    done = run(TUNE, "--peers", "3", "--csv", "all.csv", *TRAIN_FLAGS)
    assert re.match(r"best: trial \d, loss 1\n  x = 1\n", done.stdout) and "3 complete" in done.stderr
    assert Path("s.db.trials/best/inner/loss").read_text() == "1\n"
    assert sorted(os.listdir(Path("s.db.trials/best").resolve().parent)) == ["at-1", "at-2", "at-3"]
    assert "<html" in Path("s.db.trials/report.html").read_text() and "state,loss,param_x" in Path("all.csv").read_text()
    assert run(TUNE, "--resume", *TRAIN_FLAGS).stdout == done.stdout


def test_kills_of_the_study_cost_no_result_and_no_retry():
    text = "echo {trial} >> {origin}/runs; mkdir once && { cd {origin}; until test -s pid; do sleep 0.01; done; kill -9 $(cat pid); sleep 9; }"
    words = ["--study=s.db", "--resume", "--trials=4", "--concurrency=1", "--retries=0", "--minimize=loss", "sh", "-c", text + "; echo loss 1"]
    for _ in range(4):
        with started(TUNE, *words) as killed:
            write("pid", str(killed.pid))
            assert killed.wait() == -signal.SIGKILL
        os.remove("pid")
    assert [each["state"] for each in study(*words)["trials"]] == ["complete"] * 4
    assert Path("runs").read_text().split() == list("00112233")


def test_a_file_has_the_options_and_flags_override_it():
    text = """
        # a comment
        param = fast=flag:--fast
        param = size=choice:1.0,a\\,b
        minimize = words
        sample = grid
        trials = 1
        command = sh -c 'echo words $#; echo "$@" > given' \\
            sh {fast} {size}
    """
    found = study("--config", write("tune.conf", text), "--trials", "9")
    given = {Path(each["folder"], "given").read_text(): each["values"] for each in found["trials"]}
    assert given == {"1.0\n": [1], "a,b\n": [1], "--fast 1.0\n": [2], "--fast a,b\n": [2]}


@pytest.mark.parametrize(
    ("words", "remedy"),
    [
        ("--trails 3 true", "did you mean --trials"),
        ("--minimize loss", "name the command"),
        ("--param x=uniform:0:1 echo {x}", "--minimize"),
        ("--minimize loss --param x=0:1 echo {x}", "the kinds are"),
        ("--minimize loss --param x=integer:1:2.5 echo {x}", "not a whole number"),
        ("--minimize loss --param x=uniform:0:1 true", "put {x} into"),
        ("--minimize loss --trials -1 true", "not a count"),
        ("--minimize loss --input absent true", "not in the working directory"),
        ("--minimize loss --trials 0 true", "at least one"),
        ("--minimize loss --resume true", "needs --study"),
        ("--minimize loss --param x=uniform:0:1:-1 echo {x}", "step above 0"),
        ("--minimize loss --pattern {los} true", "as in {loss}"),
        ("--minimize loss --keep-checkpoints 1 true", "with {step}"),
        ("--minimize", "--minimize"),
        ("--config absent", "cannot read absent"),
    ],
)
def test_a_command_line_that_cannot_be_meant_is_refused(words, remedy):
    assert remedy in run(TUNE, *words.split(), code=2).stderr


def test_hosts_with_their_own_copy_of_the_working_directory_run_the_trials(address):  # noqa: F811
    write("work/train.sh", TRAIN)
    found = study("--address", address, "--peers", "3", "--working-dir", "work", *TRAIN_FLAGS)
    assert Path(found["checkpoint"]["path"], "inner/loss").read_text() == "1\n"


def test_the_best_checkpoint_is_copied_from_a_host_that_shares_no_files(tmp_path):
    if not shutil.which("unshare") or subprocess.run(["unshare", "-rm", "true"], check=False).returncode != 0:
        pytest.skip("it needs a mount namespace")
    write("main/train.sh", TRAIN + "    head -c 5000000 /dev/zero > out/at-2/large\n")
    shutil.copytree("main", "worker")
    os.chdir("main")
    hidden = f'mount -t tmpfs none {tmp_path}/main && cd ../worker && exec "$0"'.replace("../worker", f"{tmp_path}/worker")
    wrapper = f'if [ "$COVEY_ROLE" = serve ]; then exec unshare -rm sh -c \'{hidden}\' "$0"; fi; exec "$0" "$@"'
    run(TUNE.replace("covey-tune", "peerd-run"), "-n", "2", "--isolate", "sh", "-c", wrapper, TUNE, *TRAIN_FLAGS)
    assert not os.path.exists("s.db.trials/trial-1")
    assert Path("s.db.trials/best/inner/loss").read_text() == "1\n" and os.path.getsize("s.db.trials/best/large") == 5000000


def test_the_command_python_and_cpp_try_the_same_parameters():
    def fit(rate, depth, kind, flag):
        return abs(rate - 0.1) + depth + len(kind) + flag

    run(program("tune_job"), "same", ".")
    space = {"rate": tune.log_uniform(1e-3, 1), "depth": tune.integer(1, 9), "kind": tune.choice("a", "bb", "ccc"), "flag": tune.flag()}
    tune.run(fit, space, trials=16, seed=7, sample="tpe:4", concurrency=1, study="python.db", quiet=True)
    ranges = ["rate=log_uniform:1e-3:1", "depth=integer:1:9", "kind=choice:a,bb,ccc", "flag=flag:1,0"]
    flags = ["--trials=16", "--seed=7", "--sample=tpe:4", "--concurrency=1", "--study=command.db", "--minimize=loss"]
    study(
        *flags,
        *("--param=" + each for each in ranges),
        sys.executable,
        "-c",
        "print('loss', abs({rate} - 0.1) + {depth} + len('{kind}') + {flag})",
    )
    tried = [
        rows(each, "SELECT * FROM parameters NATURAL JOIN (SELECT trial, value AS loss FROM results)")
        for each in ("study", "python.db", "command.db")
    ]
    assert len(tried[0]) == 16 * 4 and tried[0] == tried[1] == tried[2]


def test_a_function_is_pruned_at_its_report_and_keeps_its_best_checkpoint():
    def fit(level, kind):
        assert kind is dict and Path("data/x").read_text() == "x" and tune.current().origin != os.getcwd()
        for epoch, gain in enumerate([1, 3, 2], 1):
            print("accuracy 99", end="")
            Path(f"model-{epoch}").write_text(str(level * gain))
            tune.report(step=epoch, accuracy=level * gain, other=1)

    write("data/x", "x")
    space = {"level": tune.choice(2, 1, 3), "kind": tune.choice(dict)}
    options = {"sample": "grid", "prune": "asha:2", "concurrency": 1, "checkpoints": "model-{step}", "input": "data"}
    found = tune.run(fit, space, maximize="accuracy", **options)
    assert [(each.state, len(each.reports)) for each in found.trials] == [("complete", 3), ("pruned", 1), ("complete", 3)]
    assert not Path(found.trials[1].folder, "model-2").exists()
    assert (found.best.parameters, found.best.metrics) == ({"level": 3, "kind": dict}, {"accuracy": 9})
    assert Path(found.checkpoint).read_text() == "9" and os.path.exists(found.report)


def test_a_function_may_return_several_objectives():
    space = {"x": tune.integer(1, 3), "y": tune.choice((1, 2), None)}
    first = [{"x": 2, "y": (1, 2)}]
    found = tune.run(lambda x, y: (x, x + len(y or ())), space, minimize="cost", maximize="gain", sample="grid", enqueue=first, peers=2)
    assert found.trials[0].parameters == first[0]
    assert [each.metrics for each in found.pareto_front] == [{"cost": x, "gain": x + 2} for x in (1, 2, 3)]


def test_objectives_count_in_the_order_in_which_they_are_written():
    found = tune.run(lambda x: (x, -x), {"x": tune.choice(3)}, maximize="gain", minimize="cost", trials=1)
    assert (found.best.metrics, found.best.value) == ({"gain": 3, "cost": -3}, 3)


def test_a_choice_takes_a_list():
    assert tune.choice([1, 2]) == tune.choice(range(1, 3)) == tune.choice(1, 2)
    with pytest.raises(ValueError, match="one alternative or several"):
        tune.choice((1, 2))


def test_a_function_that_prunes_itself_is_not_complete():
    def fit(x):
        if x < 3:
            tune.report(step=x / 2 + 1, loss=x)
        if x != 2:
            raise tune.Pruned

    found = tune.run(fit, {"x": tune.choice(0, 1, 2, 3)}, sample="grid")
    assert [each.state for each in found.trials] == ["pruned", "failed", "complete", "pruned"]
    assert "not a whole number" in found.trials[1].error


def test_a_broken_function_stops_its_study_and_runs_again_when_corrected():
    space = {"x": tune.uniform(0, 1)}

    def fit(x):
        return x * int(Path("data.txt").read_text())

    with pytest.raises(tune.StudyError, match=r"(?s)all failed in the same way.*FileNotFoundError"):
        tune.run(fit, space, study="s.db", concurrency=1)
    assert rows("s.db", "SELECT state FROM trials") == [("failed",)] * 5
    write("data.txt", "2")
    assert [each.state for each in tune.run(fit, space, study="s.db", resume=True, trials=6).trials] == ["complete"] * 6
    with pytest.raises(ValueError, match="did you mean --concurrency"):
        tune.run(fit, space, concurency=1)


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGINT])
def test_a_study_ends_with_its_script_and_resumes(number):
    text = """
        import os, time
        from covey import tune

        def fit(x):
            if tune.current().number == 1 and not os.path.exists("pid"):
                with open("pid", "w") as file:
                    print(os.getpid(), file=file)
                time.sleep(600)
            return x

        found = tune.run(fit, {"x": tune.uniform(0, 1)}, trials=3, concurrency=1, retries=0, study="s.db", resume=True)
        print([each.state for each in found.trials])
    """
    marker = Path("s.db.trials/trial-1/pid")
    with started(sys.executable, write("script.py", text)) as first:
        pid = int(until(lambda: marker.exists() and marker.read_text()))
        first.send_signal(number)
        until(lambda: not is_running(pid) and not os.path.exists("s.db-lock") and not os.path.exists("s.db.trials-lock"))
    assert script(text).stdout == f"{['complete'] * 3}\n"


def test_the_words_of_the_command_are_not_options():
    words = "--trials=9", "[a,b]", "--", "", "-h"
    for separator in ("--quiet", "--"):
        found = study("--trials=1", "--minimize", "loss", separator, "sh", "-c", 'printf "%s|" "$@" > given; echo loss 1', "sh", *words)
        assert [Path(each["folder"], "given").read_text() for each in found["trials"]] == ["|".join(words) + "|"]


def test_the_example():
    assert run(sys.executable, TOP / "examples/python/tune_function.py").stdout.startswith("{'rate': ")
