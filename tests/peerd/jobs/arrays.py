"""Arrays, --after, and the commands that take several jobs: arrays.py CASE"""

import collections
import json
import os
import pty
import re
import subprocess
import sys
from pathlib import Path

from harness import PEERD, Process, peerd, run_case, until
from shared_cluster import Cluster


def start_daemon():
    peerd("keygen", "key")
    os.environ.update(COVEY_KEY_FILE=os.path.abspath("key"), XDG_CACHE_HOME=os.getcwd(), HERE=os.getcwd())
    daemon = Process(PEERD, "up", "--json", "--bind", "127.0.0.1:0", "--state-dir", "state", "--cpus", "2", "--job-lease", "300")
    os.environ["COVEY_ADDRESS"] = daemon.wait_for("up")["address"]


def job(name):
    return json.loads(peerd("ps", "--json", name))[0]


def tasks():
    start_daemon()
    output = peerd("submit", "--array", "1-200,300-400:50", "sh", "-c", 'printf "$1 $COVEY_TASK"', "sh", "n{task}")
    assert sorted(output.splitlines()) == sorted(f"[{i}] n{i} {i}" for i in (*range(1, 201), 300, 350, 400))

    lines = ["a b", "$(touch owned) `x` 'q' \"d\" \\ *", "", "-n", "{task}", "é\t\x1e1:1000", "x" * 60_000]
    Path("lines").write_bytes(("\ufeff" + "\r\n".join(lines)).encode())
    expected = sorted(f"[{number}] <{line}>" for number, line in enumerate(lines, 1) if line)
    assert sorted(peerd("submit", "--each-line", "lines", "printf", "<%s>").split("\n")[:-1]) == expected
    assert sorted(peerd("submit", "--each-line", "-", "printf", "<%s>", "{line}", stdin="\n".join(lines)).split("\n")[:-1]) == expected
    for text, complaint in ((b"", "no lines"), (b"a\0b", "line 1"), ("a\n".encode("utf-16"), "UTF-16")):
        Path("lines").write_bytes(text)
        assert complaint in peerd("submit", "--each-line", "lines", "echo", code=2)
    for wrong in ("5-1", "1-", "a", "1,,2", "1-5:0", "0-1000000"):
        assert "--array" in peerd("submit", "--array", wrong, "true", code=2)

    # Tasks write one volume side by side, and --parallel keeps them apart.
    peerd("submit", "--id", "many", "--array", "1-40", "--volume", "out=out", "--output", "kept", "sh", "-c", "mkdir -p kept; touch out/{task} kept/{task}")
    assert len(peerd("volume", "list", "out").split()) == len(peerd("volume", "list", "output-many").split()) == 40
    peerd("submit", "--array", "1-20", "--parallel", "1", "--env", "HERE", "sh", "-c", 'mkdir "$HERE/lock" && sleep 0.01 && rmdir "$HERE/lock"')
    assert not any("+" in each["job"] for each in json.loads(peerd("ps", "--all", "--json")))

    terminal, other = pty.openpty()
    with subprocess.Popen([PEERD, "submit", "--array", "1-4", "sleep", "0.5"], stderr=other):
        shown = b""
        while b"4 of 4 tasks done" not in shown:
            shown += os.read(terminal, 4096)
    assert re.search(rb"\[#*\.+\] \d of 4 tasks done", shown), shown


def failures():
    start_daemon()
    script = 'echo $COVEY_TASK >> "$HERE/runs"; case $COVEY_TASK in 3|4|9) test -e "$HERE/fixed";; 7) ! mkdir "$HERE/once" 2> /dev/null;; esac'
    errors = peerd("submit", "--id", "sweep", "--array", "1-10", "--max-restarts", "2", "--env", "HERE", "sh", "-c", script, code=1)
    assert "3 of 10 tasks have failed (3-4,9)" in errors
    assert "[9] peerd: this task has failed with exit code 1" in errors
    runs = dict.fromkeys(map(str, range(1, 11)), 1) | {"3": 3, "4": 3, "9": 3, "7": 2}
    assert collections.Counter(Path("runs").read_text().split()) == runs
    assert job("sweep")["tasks"] == {"total": 10, "succeeded": 7, "failed": 3, "running": 0}
    assert "other tasks" in peerd("submit", "--id", "sweep", "--resume", "--array", "1-11", "true", code=1)
    assert "other tasks" in peerd("submit", "--id", "sweep", "--resume", "--replace", "true", code=1)
    Path("fixed").touch()
    Path("runs").unlink()
    peerd("rerun", "sweep")
    assert sorted(Path("runs").read_text().split()) == ["3", "4", "9"]
    assert "has succeeded" in peerd("rerun", "sweep", code=1)

    # A task that hangs or kills its shell fails alone.
    errors = peerd("submit", "--array", "1-30", "--time-limit", "3s", "sh", "-c", "case {task} in 12) sleep 3600;; 20) kill -9 $PPID;; esac", code=1)
    assert "2 of 30 tasks have failed (12,20)" in errors
    assert "no secret" in peerd("submit", "--array", "1-1000", "--secret", "MISSING", "true", code=1)

    # A task that was stopped has not succeeded, whatever it returns.
    script = 'test -e "$HERE/go" && exit; trap "exit 0" TERM; echo up; sleep 3600 & wait'
    follower = Process(PEERD, "submit", "--id", "stopped", "--array", "1-5", "--env", "HERE", "sh", "-c", script)
    follower.expect("(up)\n")
    peerd("stop", "stopped")
    assert follower.child.wait(240) == 143
    assert job("stopped")["tasks"] == {"total": 5, "succeeded": 0, "failed": 0, "running": 0}
    Path("go").touch()
    peerd("rerun", "stopped")


def order():
    start_daemon()
    peerd("submit", "-d", "--id", "first", "--env", "HERE", "sh", "-c", 'until [ -e "$HERE/go" ]; do sleep 0.1; done; touch "$HERE/done"')
    peerd("submit", "-d", "--id", "second", "--after", "first", "--array", "1-3", "test", "-e", os.path.abspath("done"))
    peerd("submit", "-d", "--id", "broken", "--after", "second", "false")
    peerd("submit", "-d", "--id", "never", "--after", "first", "--after", "broken", "touch", os.path.abspath("never"))
    until(lambda: job("second")["reason"], lambda reason: reason == "is held until job first has succeeded")
    assert "no job missing" in peerd("submit", "--after", "missing", "true", code=1)
    Path("go").touch()
    assert "because job broken has failed" in peerd("wait", "never", code=1)
    assert [job(each)["state"] for each in ("second", "broken")] == ["succeeded", "failed"]
    assert not Path("never").exists()
    peerd("submit", "--after", "second", "true")
    assert sorted(peerd("submit", "--array", "0-1", "echo", "out").splitlines()) == ["[0] out", "[1] out"]
    assert "itself" in peerd("submit", "--id", "broken", "--resume", "--after", "broken", "true", code=1)

    resumed = subprocess.run([PEERD, "submit", "--id", "unknown", "--resume", "true"], capture_output=True, text=True, check=True)
    assert "starts afresh" in resumed.stderr

    for name in ("a-1", "a-2", "b-1", "b-2"):
        peerd("submit", "-d", "--id", name, "--gpus", "1", "true")
    assert [each["job"] for each in json.loads(peerd("ps", "--json", "a-*", "first"))] == ["a-1", "a-2", "first"]
    assert [each["job"] for each in json.loads(peerd("ps", "--json", "--state", "failed"))] == ["broken", "never"]
    assert "no job c is known" in peerd("ps", "c", code=1)
    assert peerd("stop", "a-*") == "stopping job a-1\nstopping job a-2\n"
    assert "no job c" in peerd("stop", "c", "b-1", code=1)
    until(lambda: [each["job"] for each in json.loads(peerd("ps", "--json"))], lambda left: left == ["b-2"])
    assert "matches" in peerd("stop", "--owner", "somebody", code=1)
    assert "required" in peerd("stop", code=2)


def lost_leader():
    cluster = Cluster("--job-lease", "8", machines=3, isolates=False)
    admin = cluster.admin
    follower = admin.start("submit", "--id", "sweep", "--array", "1-10000", "sh", "-c", 'echo {task} >> "$0"', os.path.abspath("runs"))
    until(lambda: admin.attempt("ps", "--json", "sweep").stdout, lambda text: '"succeeded": 0' not in text and '"succeeded"' in text, pause=0.02)
    leader = cluster.leader()
    cluster.daemons[leader].kill()
    assert len(Path("runs").read_text().split()) < 10_000
    # The command fails if the leader has died before any of its log was read.
    assert follower.child.wait(360) == 0 or follower.expect(f"(is incomplete, although it has succeeded: daemon {leader} is down)")
    assert set(Path("runs").read_text().split()) == set(map(str, range(1, 10_001)))
    assert admin.job("sweep")["tasks"] == {"total": 10_000, "succeeded": 10_000, "failed": 0, "running": 0}


def fair_turn():
    """Each of her tasks waits for a ticket in her storage, so the test decides when a slot becomes free."""
    cluster = Cluster()
    alice, bob = cluster.add("alice"), cluster.add("bob")
    script = 'until rmdir "$COVEY_JOB_STORAGE/ticket" 2> /dev/null; do sleep 0.05; done; sleep 1'
    alice("submit", "-d", "--id", "sweep", "--priority", "100", "--array", "1-10000", "sh", "-c", script)
    until(lambda: alice.job("sweep")["tasks"]["running"], lambda count: count == 2)
    bob("submit", "-d", "--id", "single", "--cpus", "1", "true")
    until(lambda: bob.job("single")["reason"], lambda reason: reason.startswith("waits"))
    until(lambda: Path("storage/users/alice").is_dir())
    Path("storage/users/alice/ticket").mkdir()
    bob("wait", "single")
    assert alice.job("sweep")["tasks"]["succeeded"] == 1


if __name__ == "__main__":
    run_case({each.__name__: each for each in (tasks, failures, order, lost_leader, fair_turn)}[sys.argv[1]])
