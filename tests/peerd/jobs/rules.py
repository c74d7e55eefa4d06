"""A job runs what was sent, and succeeds only if nothing was lost: rules.py CASE"""

import contextlib
import json
import os
import random
import shutil
import signal
import sqlite3
import subprocess
import sys
import time
from pathlib import Path

from harness import PEERD, peerd, run_case, until
from jobs.arrays import job, start_daemon
from shared_cluster import Cluster, write

YEARLY = ["--cron", "0 0 29 2 *"]


def run(*arguments, code=0, stdin=subprocess.DEVNULL):
    result = subprocess.run([PEERD, *arguments], stdin=stdin, capture_output=True, text=True, timeout=240, check=False)
    assert result.returncode == code, result
    return result


def fetch(volume, command=peerd):
    shutil.rmtree("got", ignore_errors=True)
    command("volume", "get", volume, "/", "got")
    return {str(each.relative_to("got")): each.read_text() for each in Path("got").rglob("*") if each.is_file()}


def enter():
    """The daemon stays in the folder above the project."""
    start_daemon()
    Path("project").mkdir()
    os.chdir("project")


def private_folder():
    enter()
    write("../train.sh", "echo of the daemon\n")
    write("../input", "of the daemon\n")
    assert peerd("submit", "ls", "-A") == ""
    assert peerd("run", "--address", os.environ["COVEY_ADDRESS"], "--ranks", "1", "ls", "-A") == ""
    write("train.sh", "cat input\n")
    errors = peerd("submit", "--id", "lacks", "sh", "train.sh", code=1)
    assert errors.endswith("its folder had only train.sh; --working-dir . sends the rest of yours\n"), errors
    assert "had only train.sh" in run("logs", "lacks").stderr
    assert "folder had" not in peerd("submit", "--working-dir", ".", "false", code=1)
    for words in (["sh", "train.sh"], ["cat", "train.sh"]):
        assert peerd("submit", "--host-dir", os.environ["HERE"], *words).endswith("of the daemon\n")
    assert "no folder of its own" in peerd("submit", "--host-dir", "/", "--output", "x", "true", code=1)

    write("train.sh", "#!/bin/sh\necho sent\n")
    os.chmod("train.sh", 0o755)
    whole = os.path.abspath("train.sh")
    peerd("submit", "-d", "--id", "gate", "--gpus", "1", "true")
    ways = (["sh", "train.sh"], ["./train.sh"], [whole], ["sh", whole], ["timeout", "99", "sh", "train.sh"], ["timeout", "99", "sh", whole],
            ["timeout", "99", whole], ["timeout", "99", "sh", "../project/train.sh"], ["--working-dir", ".", "timeout", "99", whole])
    for number, words in enumerate(ways):
        peerd("submit", "-d", "--id", f"queued{number}", "--after-any", "gate", *words)
    write("train.sh", "#!/bin/sh\necho edited\n")
    peerd("stop", "gate")
    for number, words in enumerate(ways):
        peerd("wait", f"queued{number}")
        assert peerd("logs", f"queued{number}") == "sent\n", words


def results():
    enter()
    write("scores", "old\n")
    write("../beside", "old\n")
    write("kept/as-sent", "")
    script = 'echo new | tee -a scores "$0" > model; mkdir __pycache__; touch __pycache__/x'
    assert "kept for a week" in run("submit", "--id", "plain", "--working-dir", ".", "sh", "-c", script, "../beside").stderr
    found = fetch("output-plain")
    assert sorted(found.values()) == ["new\n", "old\nnew\n", "old\nnew\n"] and {"model", "scores"} < found.keys(), found
    assert "kept" not in run("submit", "--id", "quiet", "--files", "kept", "cat", "scores").stderr
    assert "no volume" in peerd("volume", "get", "output-quiet", code=1)
    errors = run("run", "--address", os.environ["COVEY_ADDRESS"], "--ranks", "1", "sh", "-c", "echo 1 > direct").stderr
    assert Path(errors.partition("for a week, in ")[2].split()[0], "direct").read_text() == "1\n"

    assert "--output model is not in" in peerd("submit", "--id", "misspelt", "--output", "model", "sh", "-c", "echo 1 > models", code=1)
    assert fetch("output-misspelt") == {"models": "1\n"}
    assert "because job misspelt has failed" in peerd("submit", "--after", "misspelt", "true", code=1)
    assert "is a link to real" in peerd("submit", "--id", "link", "--output", "model", "sh", "-c", "echo 1 > real; ln -s real model", code=1)
    assert fetch("output-link") == {"model": "1\n", "real": "1\n"}

    # The first start fails, and the second writes another file, or none.
    script = 'mkdir table; if mkdir "$HERE/$COVEY_JOB_ID"; then touch table/first; exit 1; fi; [ $0 = none ] || touch table/$0'
    for number, options in enumerate(([], ["--output", "table"], ["--array", "7"], ["--array", "7", "--output", "table"])):
        for file in ("second", "none"):
            peerd("submit", "--id", f"{file}{number}", *options, "--env", "HERE", "--max-restarts", "1", "sh", "-c", script, file)
            assert [Path(each).name for each in fetch(f"output-{file}{number}")] == ["second"] * (file == "second"), options


def task_results():
    """Each seed draws what the tasks write. The same script in a loop is the oracle."""
    enter()
    write("sent", "as sent\n")
    for seed in range(int(os.environ.get("COVEY_TEST_SEEDS", "3"))):
        draw = random.Random(seed).choice
        actions = ["echo $1 > out/$1"] * 6 + [":", "echo same > out/common", "echo $1 > scratch", "echo $1 >> sent", "rm sent"]
        cases = "".join(f"{task}) {draw(actions)};;\n" for task in range(1, 41))
        write("task.sh", f'[ "$(echo *) $(cat sent)" = "sent task.sh as sent" ] || exit 9\nmkdir out\ncase $1 in\n{cases}esac\n')
        apart: dict[str, str] = {}
        for task in range(1, 41):
            shutil.rmtree("../oracle", ignore_errors=True)
            for name in ("sent", "task.sh"):
                write(f"../oracle/{name}", Path(name).read_text())
            subprocess.run(["sh", "task.sh", str(task)], cwd="../oracle", check=True)
            written = {str(each.relative_to("../oracle")): each.read_text() for each in Path("../oracle").rglob("*") if each.is_file()}
            apart |= {f"{task}/{name}": text for name, text in written.items() if name != "task.sh" and text != "as sent\n"}
        words = ["--array", "1-40", "--files", "sent", "sh", "task.sh", "{task}"]
        peerd("submit", "--id", f"all{seed}", *words)
        assert fetch(f"output-all{seed}") == apart
        peerd("submit", "--id", f"named{seed}", "--output", "out", *words)
        named = {name: text for name, text in apart.items() if "/out/" in name}
        assert fetch(f"tasks-named{seed}") == named
        assert fetch(f"output-named{seed}") == {name.partition("/")[2]: text for name, text in named.items()}

    script = "[ {task} = 17 ] || echo {task} > r{task}; [ {task} != 17 ] || echo 17 > other"
    errors = peerd("submit", "--id", "gap", "--array", "1-30", "--output", "r{task}", "sh", "-c", script, code=1)
    assert "task 17 has failed: --output r17 is not" in errors and "1 of 30 tasks have failed (17)" in errors, errors
    assert len(fetch("output-gap")) == 29 and fetch("tasks-gap")["17/other"] == "17\n"
    errors = peerd("submit", "--id", "clash", "--array", "1-12", "--output", "result", "sh", "-c", "echo {task} > result", code=1)
    assert "another task has written another result" in errors and "11 of 12 tasks have failed" in errors, errors
    assert fetch("tasks-clash") == {f"{task}/result": f"{task}\n" for task in range(1, 13)}


def expiry():
    cluster = Cluster(isolates=False)
    admin = cluster.admin
    for name in ("old", "kept", "changed", "fresh"):
        admin("submit", "--id", name, "sh", "-c", "echo 1 > file")
    admin("submit", "--id", "named", "--output", "file", "sh", "-c", "echo 1 > file")
    admin("volume", "retain", "output-kept", "--all")
    admin("volume", "put", "output-changed", write("added", ""))
    cluster.daemons["one"].stop()
    past = (Path(__file__).parents[1] / "storage/samples/expiry-1").read_bytes()
    with contextlib.closing(sqlite3.connect("one/state.db")) as records, records:
        for name in ("old", "kept", "changed", "named"):
            records.execute("UPDATE records SET value = ? WHERE key = ?", [past, f"volume-expiry/output-{name}".encode()])
    cluster.start("one", "up")
    left = [f"output-{name}" for name in ("changed", "fresh", "kept", "named")]
    until(lambda: [each["volume"] for each in admin.json("volume list")], lambda names: names == left)


def moved_results():
    """Its first daemon has the files of its first start in a default storage, and is away."""
    cluster = Cluster(machines=3, isolates=False, storage=None)
    admin = cluster.admin
    script = 'if [ -e "$0/up" ]; then echo 2 > second; else echo 1 > first; touch "$0/up"; sleep 3600; fi'
    admin("submit", "-d", "--id", "mover", "sh", "-c", script, os.getcwd())
    until(Path("up").exists)
    admin("drain", "--timeout", "1", *admin.job("mover")["machines"])
    admin("wait", "mover")
    assert fetch("output-mover", admin) == {"second": "2\n"}


def journal():
    cluster = Cluster(machines=3, isolates=False, storage=None)
    admin = cluster.admin
    script = 'j=$COVEY_JOB_STORAGE/jobs/$COVEY_JOB_ID@$COVEY_JOB_INSTANCE; [ -e "$j" ] || { mkdir -p "$j"; echo step >> "$0/steps"; sleep 3600; }'
    admin("submit", "-d", "--id", "bill", "sh", "-c", script, os.getcwd())
    until(Path("steps").exists)
    [name] = admin.job("bill")["machines"]
    cluster.daemons[name].stop()
    until(lambda: admin.attempt("ps", "bill").stdout, lambda text: f"until daemon {name} takes jobs" in text)
    cluster.start(name, "up")
    admin("wait", "bill")
    assert Path("steps").read_text() == "step\n"


def absent_log():
    """The only daemon with the output of an array is lost, and so are the copies."""
    cluster = Cluster(machines=3, isolates=False)
    admin = cluster.admin
    admin("submit", "--id", "rows", "--array", "1-2", "--where", "name=two", "echo", "row")
    cluster.daemons["two"].kill()
    for name in ("one", "three"):
        shutil.rmtree(f"{name}/kept-logs/rows", ignore_errors=True)
    until(lambda: admin.attempt("logs", "rows"), lambda said: said.returncode == 1 and "daemon two is down or was replaced" in said.stderr)


def secrets():
    admin = Cluster(isolates=False).admin
    admin("secret", "set", "TOKEN", stdin="made-up-4711")
    script = 'set -x; : $TOKEN; set +x; printf made-; sleep 0.3; echo up-4711 made-up; printf made-up-47'
    for options in ([], ["--array", "1"], ["--ranks", "1"]):
        said = admin.result("submit", *options, "--secret", "TOKEN", "sh", "-c", script)
        assert said.stdout.replace("[1] ", "").splitlines() == ["*** made-up", "made-up-47"] and ": ***" in said.stderr, said
    admin("secret", "set", "KEY", stdin="first-line\nit's-the-second")
    said = admin.result("submit", "--secret", "KEY", "bash", "-xc", "echo $KEY")
    assert said.stdout == "*** ***\n" and "second" not in said.stderr, said
    assert not [each for each in Path("one/logs").rglob("*") if each.is_file() and b"made-up-4711" in each.read_bytes()]


def repetition():
    enter()
    script = 'echo row; ! mkdir "$HERE/$COVEY_JOB_ID" 2> /dev/null'
    again = ["--max-restarts", "1", "--env", "HERE", "sh", "-c", script]
    for name, options in (("plain", []), ("array", ["--array", "1"])):
        assert "has that of an earlier start" in peerd("submit", "--id", name, *options, *again, code=1)
        peerd("wait", name)
        assert "--all-starts" in peerd("logs", name, code=1)
        assert peerd("logs", "--all-starts", name).count("row") == 2
        assert peerd("submit", *options, *again[:-1], '! mkdir "$HERE/$COVEY_JOB_ID" 2> /dev/null && echo row').count("row") == 1
        peerd("submit", "--id", name + "2", *options, *again[2:], code=1)
        assert peerd("submit", "--id", name + "2", "--resume", *again[4:]).count("row") == 1
    assert "restart" not in peerd("submit", "--id", "ranks", "--ranks", "1", *again[2:], code=1)
    peerd("submit", "-d", "--id", "loud", "sh", "-c", "yes $(seq 200) | head -c 12000000")
    peerd("wait", "loud")
    assert "is incomplete" in peerd("logs", "loud", code=1)
    peerd("logs", "--tail", "1", "loud")
    shutil.rmtree("../state/logs/plain")
    assert "only its last 256 jobs" in peerd("logs", "plain", code=1)


def used_id():
    enter()
    words = ["submit", "--id", "total", "--env", "A=1", "--array", "1,2", "cat"]
    for _ in range(2):
        assert sorted(peerd(*words, write("numbers", "1\n")).splitlines()) == ["[1] 1", "[2] 1"]
    for options in (["--env", "B=1"], ["--time-limit", "9"], ["--volume", "v=v"], ["--helpers"]):
        assert "exists with other options" in peerd(*words[:-1], *options, "cat", "numbers", code=1)
    assert "other arguments" in peerd(*words, "/dev/null", code=1)
    assert "other files" in peerd(*words, write("numbers", "2\n"), code=1)
    peerd("submit", "-d", "--id", "waits", "--gpus", "1", "true")
    assert "has not ended" in peerd("forget", "waits", code=1)
    peerd("forget", "t*")
    assert not Path("../state/logs/total").exists() and "no job total" in peerd("forget", "total", code=1)
    assert "[1] 2" in peerd(*words, "numbers")

    peerd("submit", "--id", "wrote", "touch", "file")
    peerd("forget", "wrote")
    assert "peerd volume remove output-wrote" in peerd("submit", "--id", "wrote", "true", code=1)
    assert fetch("output-wrote") == {"file": ""}
    assert "would replace what it writes" in peerd("submit", "--id", "own", "--volume", "output-own=out", "true", code=1)


def sent_files():
    """What was sent is no result, and what must stay here does."""
    enter()
    write("model", "stale\n")
    for task in range(1, 9):
        write(f"out/{task}", "stale\n")
    assert "as it was sent" in peerd("submit", "--working-dir", ".", "--output", "model", "true", code=1)
    peerd("submit", "--id", "all", "--working-dir", ".", "--array", "2-8", "--output", "out", "sh", "-c", "echo new > out/{task}")
    assert fetch("output-all") == {f"out/{task}": "new\n" for task in range(2, 9)}
    assert "out (a folder that an argument names)" in run("submit", "echo", "out").stderr

    write("conf/kept", "")
    secret = os.path.abspath(write("conf/secret", ""))
    for options in (["--exclude", "conf/secret"], ["--exclude", secret]):
        assert peerd("submit", "--working-dir", "conf", *options, "ls") == "kept\n"
    peerd("submit", "--id", "again", "--files", "conf=etc", "--exclude", "conf/secret", "--output", "misspelt", "false", code=1)
    os.chdir("out")
    assert peerd("submit", "--id", "again", "--resume", "--output", "list", "sh", "-c", "ls etc | tee list") == "kept\n"

    write("job.sh", "exit 1\n")
    peerd("submit", "--id", "moved", "--working-dir", ".", "sh", "job.sh", code=1)
    os.chdir("../conf")
    write("job.sh", "")
    assert "both here and in the earlier" in peerd("submit", "--id", "moved", "--resume", "sh", "job.sh", code=2)


def kept_options():
    enter()
    write("app/data", "first\n")
    write("app/notes", "")
    options = ["--working-dir", "app", "--exclude", "notes", "--files", write("extra", "extra\n"), "--env", "A=1", "--env", "B=1", "--volume", "v=out"]
    check = ["sh", "-c", 'echo $A $B *; cat data; echo $COVEY_JOB_ID > out/last']
    peerd("submit", "--id", "gate", "false", code=1)
    peerd("submit", "--id", "fit", "--after", "gate", *options, "false", code=1)
    peerd("schedule", "add", "--name", "often", *YEARLY, "--zone", "Europe/Berlin", *options, "false")
    write("app/data", "second\n")
    Path("elsewhere").mkdir()
    os.chdir("elsewhere")
    assert "because job gate has failed" in peerd("submit", "--id", "fit", "--resume", *check, code=1)
    peerd("submit", "--id", "gate", "--resume", "true")
    for _ in range(2):
        assert peerd("submit", "--id", "fit", "--resume", "--env", "B=2", *check) == "1 2 data extra out\nsecond\n"
    assert fetch("v") == {"last": "fit\n"}
    [before] = json.loads(peerd("schedule", "list", "--json"))
    assert "--cron is required" in peerd("schedule", "add", "--name", "new", *check, code=1)
    peerd("schedule", "add", "--name", "often", "--env", "B=2", *check)
    assert json.loads(peerd("schedule", "list", "--json"))[0]["cron"] == before["cron"]
    assert peerd("schedule", "run", "often") == "1 2 data extra out\nsecond\n"
    [listed] = json.loads(peerd("schedule", "list", "--json"))
    assert (listed["zone"], {*listed["variables"]} - {"COVEY_MEMBERSHIP"}, listed["volumes"]) == ("Europe/Berlin", {"A", "B"}, {"out": "v"}), listed
    peerd("schedule", "add", "--name", "often", *YEARLY, "--replace", "sh", "-c", "echo $A *")
    assert peerd("schedule", "run", "often") == "*\n"


def exact_command():
    enter()
    with Path(write("rows", "1\n2\n")).open() as rows:
        for command in (["submit"], ["submit", "-d"], ["schedule", "add", "--name", "s", *YEARLY]):
            assert "standard input" in run(*command, "wc", "-l", code=2, stdin=rows).stderr
        assert run("submit", "-i", "wc", "-l", stdin=rows).stdout == "2\n"
    assert json.loads(peerd("schedule", "list", "--json")) == [] and len(json.loads(peerd("ps", "--all", "--json"))) == 1
    each = ["submit", "--each-line", "-"]
    for words in (["sh", "-c", 'echo "{line}"'], ["env", "python3", "-c", "print('{line}')"], ["awk", 'BEGIN { print "{line}" }']):
        assert "could become code" in peerd(*each, *words, stdin="Outer$Inner", code=2)
        assert peerd(*each, *words, stdin="a/b.txt") == "[1] a/b.txt\n"
    script = 'task=own; echo "${task} $SEED $NAME $#"'
    assert peerd(*each, "--env", "SEED=s{task}", "--env", "NAME={line}", "sh", "-c", script, stdin="a $b") == "[1] own s1 a $b 0\n"
    assert "leading zeros" in peerd("submit", "--array", "008-010", "true", code=2)
    assert "not set here" in peerd("submit", "--env", "UNSET", "true", code=2)
    assert "only 1 of its 3 processes" in peerd("submit", "-n", "3", "true", code=1)


def failure_limit():
    enter()
    words = ["--array", "1-500", "--parallel", "1", "--max-failures", "3", "test", "{task}", "-lt", "100"]
    assert "too many tasks have failed; the first was task 100" in peerd("submit", "--id", "sweep", *words, code=1)
    assert job("sweep")["tasks"] == {"total": 500, "succeeded": 99, "failed": 3, "running": 0}


def paused_schedule():
    enter()

    def listed():
        return {each["name"]: each for each in json.loads(peerd("schedule", "list", "--json"))}

    peerd("schedule", "add", "--name", "held", *YEARLY, "true")
    peerd("schedule", "pause", "held")
    for name in ("held", "free"):
        peerd("schedule", "add", "--name", name, "--cron", "* * * * *", "false")
    held = until(listed, lambda all: all["free"]["last_result"] == "failed")["held"]
    assert held["paused"] and not held["last_job"] and " paused " in peerd("schedule", "list")
    peerd("schedule", "resume", "held")
    assert not listed()["held"]["paused"] and "no schedule" in peerd("schedule", "pause", "other", code=1)


def drain():
    cluster = Cluster("--drain-timeout", "1", machines=3, isolates=False)
    admin = cluster.admin
    script = 'echo start >> "$0/starts"; until [ -e "$0/go" ]; do sleep 0.1; done'
    admin("submit", "-d", "--id", "long", "--where", "name=three", "sh", "-c", script, os.getcwd())
    until(Path("starts").exists)
    first = admin.start("drain", "three")
    until(cluster.daemons["three"].output, lambda text: "leaving" in text)
    assert "no majority" in admin("drain", "two", code=1)
    time.sleep(3)  # longer than the daemon's own limit
    Path("go").touch()
    assert first.child.wait(240) == 0
    admin("wait", "long")
    assert Path("starts").read_text() == "start\n" and "no majority" in admin("drain", "two", code=1)
    admin("drain", "--force", "two")


def two_drains():
    admin = Cluster(machines=3, isolates=False).admin
    drains = [admin.start("drain", name) for name in ("two", "three")]
    assert 1 in [each.child.wait(240) for each in drains]
    admin("submit", "true")


def restored_access():
    cluster = Cluster()
    admin, alice, bob = cluster.admin, cluster.add("alice"), cluster.add("bob")
    alice("volume", "put", "notes", write("note", "text"))
    alice("volume", "share", "notes", "bob")
    for name in ("KEPT", "REPLACED"):
        alice("secret", "set", name, stdin="old")
    alice("volume", "retain", "notes", "--keep", "1")
    admin("backup", "saved")
    cluster.daemons["one"].stop()
    Path("one").rename("lost")
    Path("saved").rename("one")
    shutil.copytree("lost/cluster", "one/cluster")
    assert "peerd confirm" in cluster.start("one", "up", "--recover", "--bind", cluster.daemons["one"].address).output()
    lines = until(lambda: alice.attempt("confirm").stdout).splitlines()
    held = ["secret KEPT", "secret REPLACED", "volume notes is shared with bob", "the retention of volume notes"]
    assert lines == [f"suspended: {each}" for each in held] and "all versions" in alice("volume", "retain", "notes"), lines
    read = ["volume", "get", "alice~notes", "note", "-"]
    assert "not shared" in bob(*read, code=1) and bob("confirm", "--all") == ""
    assert "from a backup" in alice("submit", "--secret", "KEPT", "true", code=1)
    alice("secret", "set", "REPLACED", stdin="new")
    alice("confirm", "KEPT")
    assert "confirmed: volume alice~notes is shared with bob\n" in admin("confirm", "--all") and bob(*read) == "text"
    assert alice("submit", "--secret", "KEPT", "--secret", "REPLACED", "printenv", "KEPT", "REPLACED") == "old\nnew\n"


def audit():
    cluster = Cluster(machines=3, isolates=False)
    admin, third = cluster.admin, cluster.daemons["three"]
    for number in range(2):
        admin("secret", "set", f"PAYROLL{number}", "--address", third.address, stdin="value")
    before = admin.json("audit")
    third.child.send_signal(signal.SIGINT)
    third.child.wait(240)
    shutil.rmtree("three")
    assert until(lambda: admin.attempt("audit", "--json").stdout, lambda text: text and json.loads(text) == before)
    assert [each["daemon"] for each in before if each["object"].startswith("PAYROLL")] == ["three"] * 2


run_case(globals()[sys.argv[1]])
