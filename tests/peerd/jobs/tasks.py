"""What an array's task has of its own, chains of jobs, and warnings of `submit`: tasks.py CASE"""

import contextlib
import http.client
import subprocess
import sys
from pathlib import Path

from bundles import environments
from harness import PEERD, Process, peerd, run_case, skip, until, until_answered
from jobs.arrays import job, start_daemon
from shared_cluster import Cluster, write

# It fails unless it finds its files as they were sent. Every fourth task then leaves another trace.
TRIAL = """set -e
[ "$(find . "$TMPDIR" -mindepth 1 -path ./out -prune -o -print | sort | xargs)" = "./in ./in/.hidden ./in/file ./trial.sh" ]
[ "$(cat in/file in/.hidden)" = ab ]
touch out/$1
case $1 in 4) touch checkpoint;; 8) printf c > in/file;; 12) rm in/file;; 16) touch "$TMPDIR/.x";; 20) mkdir in/new;; 24) printf c > in/.hidden;; esac
"""


def run(*arguments, stdin=subprocess.DEVNULL):
    """Returns both streams of a command that succeeds."""
    result = until_answered(lambda: subprocess.run([PEERD, *arguments], stdin=stdin, capture_output=True, text=True, check=False))
    assert result.returncode == 0, result
    return result


def check_folders(command):
    files = ["--files", write("in/file", "a"), "--files", write("in/.hidden", "b"), "--files", write("trial.sh", TRIAL)]
    command("submit", "--array", "1-40", "--parallel", "1", "--volume", "out=out", *files, "sh", "trial.sh", "{task}")
    assert len(command("volume", "list", "out").split()) == 40


def folders():
    start_daemon()
    check_folders(peerd)
    peerd("submit", "--array", "1-6", "--parallel", "1", "sh", "-c", 'mkdir "$TMPDIR/own"')


def folders_of_user():
    check_folders(Cluster().add("alice"))


def folders_in_image():
    environments.start()
    environments.make_root("root", "sh")
    write("root/srv/main", "")
    layers = [subprocess.check_output(["tar", "-c", "-C", "root", "."])]
    config = environments.config_of(layers, Env=["PATH=/bin"], WorkingDir="/srv")
    Path("app.tar").write_bytes(environments.tar_of(environments.layout_of((layers, config))))
    # The image's own directory may be read-only here.
    script = "[ ! -e trace ] && [ ! -e /tmp/trace ] && case {task} in 3) echo > trace || :;; 5) echo > /tmp/trace;; esac"
    for files in ([], ["--files", write("file", "")]):
        peerd("submit", "--image", "app.tar", *files, "--array", "1-12", "--parallel", "1", "sh", "-c", script)


def image_results():
    """The job starts in its image's own working directory."""
    environments.start()
    environments.make_root("root", "sh", "cat")
    write("root/srv/run.sh", "echo of the image\n")
    layers = [subprocess.check_output(["tar", "-c", "-C", "root", "."])]
    config = environments.config_of(layers, Env=["PATH=/bin"], WorkingDir="/srv")
    Path("app.tar").write_bytes(environments.tar_of(environments.layout_of((layers, config))))
    submit = ["submit", "--image", "app.tar"]
    assert run(*submit, "sh", "run.sh").stdout == "of the image\n"
    write("run.sh", "echo edited\n")
    assert run(*submit, "sh", "run.sh").stdout == "edited\n" and run(*submit, "cat", "run.sh").stdout == "echo edited\n"
    said = run(*submit, "--id", "model", "sh", "-c", "echo 1 > model; echo /covey/.layer-*")
    if "*" in said.stdout:
        skip("this host cannot put an image's layer on its disk")
    assert peerd("volume", "get", "output-model", "model", "-") == "1\n"


def orphans():
    cluster = Cluster()
    script = "[ ${COVEY_TASK:-3} = 3 ] || exit 0; sleep 3600 & until grep -q sleep /proc/$!/comm; do :; done"
    for person in (cluster.admin, cluster.add("alice")):
        for name, options in (("plain", ""), ("array", "--array 1-4"), ("ranks", "--ranks 1")):
            errors = person("submit", "--id", name, *options.split(), "sh", "-c", script, code=1)
            assert "still ran (sleep)" in errors and "--helpers" in errors and (name != "array" or "tasks have failed (3)" in errors), errors
            person("submit", "--helpers", *options.split(), "sh", "-c", script)
        assert "warning" not in person.result("submit", "sh", "-c", "true & wait").stderr


def resuming():
    start_daemon()
    script = 'trap "" TERM; echo rate $RATE; until [ -e "$HERE/end" ]; do sleep 0.1; done'
    words = ["submit", "-d", "--id", "train", "--stop-grace", "1h", "--env", "HERE"]
    peerd(*words, "--env", "RATE=1", "sh", "-c", script)
    until(lambda: "rate 1" in peerd("logs", "train"))
    for options in ("", "--resume"):
        peerd(*words, *options.split(), "--env", "RATE=1", "sh", "-c", script)
        assert "exists with other options" in peerd(*words, *options.split(), "--env", "RATE=2", "sh", "-c", script, code=1)
    peerd("stop", "train")
    resumed = Process(PEERD, *words, "--resume", "--env", "RATE=3", "sh", "-c", script)
    resumed.expect("(is being stopped)")
    Path("end").touch()
    assert resumed.child.wait(240) == 0
    peerd("wait", "train")
    assert peerd("logs", "--all-starts", "train") == "rate 1\nrate 3\n"


def chains():
    start_daemon()
    note = ["--env", "HERE", "sh", "-c", 'echo $COVEY_JOB_ID >> "$HERE/runs"']
    peerd("submit", "-d", "--id", "first", "false")
    peerd("submit", "-d", "--id", "other", "false")
    peerd("submit", "-d", "--id", "second", "--after", "first", *note)
    peerd("submit", "-d", "--id", "last", "--after", "first", "--after", "second", *note)
    peerd("submit", "-d", "--id", "unrelated", "--after", "other", *note)
    peerd("submit", "--id", "cleanup", "--after-any", "second", "--after-any", "last", "--after-any", "unrelated", *note)
    assert peerd("rerun", "-d", "--dependents", "first").split() == ["first", "second", "last"]
    for name in ("second", "last"):
        peerd("wait", name, code=1)
    peerd("submit", "--id", "first", "--resume", "true")
    peerd("rerun", "--dependents", "first")
    assert Path("runs").read_text().split() == ["cleanup", "second", "last"]
    assert job("unrelated")["state"] == "failed"
    assert "nothing is left" in peerd("rerun", "--dependents", "first", code=1)


def reruns():
    start_daemon()
    peerd("submit", "--id", "brief", "sh", "-c", "echo the cause >&2; exit 1", code=1)
    for _ in range(3):
        assert peerd("rerun", "brief", code=1).count("the cause") == 1

    # A chain is stopped before its later jobs have started, and its last job gathers whatever there is.
    step = ["--env", "HERE", "sh", "-c", 'until [ -e "$HERE/go" ]; do sleep 0.1; done; echo $COVEY_JOB_ID | tee -a "$HERE/runs"']
    peerd("submit", "-d", "--id", "step1", *step)
    for number in (2, 3):
        peerd("submit", "-d", "--id", f"step{number}", "--after", f"step{number - 1}", *step)
    peerd("submit", "-d", "--id", "gather", "--after-any", "step3", "--env", "HERE", "sh", "-c", 'cat "$HERE/runs"')
    peerd("submit", "-d", "--id", "report", "--after-any", "step3", "true")
    peerd("stop", "step*")
    peerd("wait", "gather", code=1)
    peerd("wait", "report")
    again = Process(PEERD, "rerun", "--dependents", "step1")
    again.expect("(job report has run after the earlier outcome)")
    until(lambda: job("gather")["reason"], lambda reason: "until job step3 has ended" in reason)
    Path("go").touch()
    assert again.child.wait(240) == 0 and peerd("logs", "gather") == "step1\nstep2\nstep3\n"


def child_volumes():
    cluster = Cluster("--share-path", str(Path(PEERD).parent))
    alice = cluster.add("alice")
    script = 'echo $1 > data/input; "$0" submit --volume data=data:ro cat data/input && "$0" submit --volume data=data true'
    said = alice.result("submit", "--commit-every", "1h", "--volume", "data=data", "sh", "-c", script, PEERD, "first")
    assert said.stdout == "first\n", said
    said = alice.result("submit", "--commit-every", "0", "--volume", "data=data", "sh", "-c", script, PEERD, "second")
    assert said.stdout == "first\n" and "may not see what this job has written" in said.stderr, said

    # A file in place of the folder of chunks makes the commit fail.
    script = 'rm -rf "$1"; touch "$1"; echo new > data/input; "$0" submit --id child --volume own=data:ro true; code=$?; rm "$1"; exit $code'
    cluster.admin("volume", "put", "own", write("input", "old"))
    chunks = Path("storage/volumes/own/chunks").resolve()
    errors = cluster.admin("submit", "--commit-every", "1h", "--volume", "own=data", "sh", "-c", script, PEERD, str(chunks), code=1)
    assert "would not see what this job has written" in errors, errors
    assert "no job child" in cluster.admin("wait", "child", code=1)


def leftovers():
    cluster = Cluster()
    alice = cluster.add("alice")
    script = "[ ! -e ~/trace ] && [ ! -e /dev/shm/trace ] && case {task} in 4) touch ~/trace;; 8) touch /dev/shm/trace;; esac"
    alice("submit", "--array", "1-12", "--parallel", "1", "sh", "-c", script)

    # A process that a task leaves is stopped before the next task, and what it prints then is its own task's.
    script = """flock -n "$COVEY_JOB_STORAGE/lock" true || exit 1
    [ {task} = 4 ] || exit 0
    setsid flock "$COVEY_JOB_STORAGE/lock" sh -c 'trap "echo of 4; exit" TERM; touch "$0/up"; while :; do sleep 0.05; done' "$COVEY_JOB_STORAGE" &
    until [ -e "$COVEY_JOB_STORAGE/up" ]; do sleep 0.01; done"""
    for person in (alice, cluster.admin):
        person("submit", "true")
        assert person("submit", "--helpers", "--array", "1-12", "--parallel", "1", "sh", "-c", 'mkdir -p "$COVEY_JOB_STORAGE"; ' + script) in ("[4] of 4\n", "")


def after_each():
    start_daemon()
    first = 'case {task} in 2) [ -e "$HERE/fixed" ];; 1) until [ -e "$HERE/go" ]; do sleep 0.1; done;; esac && touch "$HERE/made-{task}"'
    peerd("submit", "-d", "--id", "make", "--array", "1-4", "--env", "HERE", "sh", "-c", first)
    peerd("submit", "-d", "--id", "use", "--array", "1-4", "--after-each", "make", "--env", "HERE", "sh", "-c", 'rm "$HERE/made-{task}"')
    peerd("submit", "-d", "--id", "idle", "--array", "1", "--after-each", "make", "true")
    until(lambda: job("use"), lambda use: use["tasks"] == {"total": 4, "succeeded": 2, "failed": 1, "running": 0} and "job make" in use["reason"])
    assert "job use has failed tasks" in peerd("rerun", "--dependents", "make", code=1)
    peerd("stop", "idle")
    peerd("wait", "idle", code=143)
    Path("go").touch()
    assert "task 2: it has not succeeded in job make" in peerd("wait", "use", code=1)
    Path("fixed").touch()
    peerd("rerun", "--dependents", "make")
    assert job("use")["tasks"]["succeeded"] == 4 and not list(Path().glob("made-*"))
    assert "has no task 5" in peerd("submit", "--array", "4-5", "--after-each", "make", "true", code=1)
    assert "no array other" in peerd("submit", "--array", "1", "--after-each", "other", "true", code=1)
    assert "needs --array" in peerd("submit", "--after-each", "make", "true", code=2)
    peerd("submit", "--id", "all", "--each-line", write("all", "a\nb\n"), "true")
    peerd("submit", "--after-each", "all", "--each-line", write("some", "b\n"), "true")


def warnings():
    start_daemon()
    assert "warning" not in peerd("submit", "--each-line", "-", "sh", "-c", "exit 1", stdin="line", code=1)
    assert peerd("submit", "--array", "1", "--env", "app.mode=a b", "printenv", "app.mode") == "[1] a b\n"

    # The environment is gone by the time that the tasks start.
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", "venv"], check=True)
    peerd("submit", "-d", "--id", "gate", "--gpus", "1", "true")
    peerd(
        "submit", "-d", "--id", "sweep", "--after-any", "gate", "--array", "1-5", "--parallel", "1", "venv/bin/python", write("task.py", "")
    )
    Path("venv").rename("moved")
    peerd("stop", "gate")
    peerd("wait", "sweep")
    log = run("logs", "sweep").stderr
    assert {line.split()[0] for line in log.splitlines() if "warning" in line} == {"[1]"}, log


def demand():
    start_daemon()
    peerd("submit", "-d", "--array", "1-100", "sleep", "3600")
    peerd("submit", "-d", "--array", "1-100", "--parallel", "5", "--cpus", "2", "sleep", "3600")
    dashboard = Process(PEERD, "dashboard", "--no-token", "--listen", "127.0.0.1:0")
    port = int(dashboard.expect(r"http://127\.0\.0\.1:(\d+)"))

    def metrics():
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=240)) as connection:
            connection.request("GET", "/metrics")
            return connection.getresponse().read().decode()

    until(metrics, lambda text: "\ncovey_demand_cores 108\n" in text)


run_case(globals()[sys.argv[1]])
