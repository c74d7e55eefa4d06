"""Jobs and uploads take turns with an app at its state: turns.py CASE"""

import json
import subprocess
import sys
import threading
from pathlib import Path

from harness import PEERD, Process, client, peerd, run_case, until
from shared_cluster import Cluster
from storage.disk import PYTHON
from storage.handover import OPENER
from storage.manage import fetch, gate, listing, log_of, put, s3_servers, shell, start, use_s3, write_tree
from storage.state import MIGRATION, SERVER, ask, deploy, rows, said

MIGRATE = f"'{PYTHON}' migration.py"


def submit_gated(job, script, mount, *options):
    """Returns when it runs. It goes on once the file `job` exists."""
    Path("migration.py").write_text(MIGRATION)
    shell(f"echo ready; {gate(job)}; {script}", "-d", "--id", job, "--files", "migration.py", "--volume", mount, "--commit-every", "0", *options)
    until(lambda: "ready" in peerd("logs", job))


def exclusive():
    """The app, which has committed nothing, a job and an upload all wait. No write of any is lost."""
    start("a", "--cpus", "4")
    start("b", "--worker")
    put("v", {"model": b"1"})
    deploy("--commit-every", "0", "--where", "node=b")
    ask("one")
    submit_gated("first", MIGRATE, "v=v:exclusive")
    assert "app web stops" in log_of("first")
    answers = []
    request = threading.Thread(target=lambda: answers.append(ask("two")), daemon=True)
    request.start()
    shell("test -e v/app.db; touch v/result", "-d", "--id", "second", "--volume", "v=v", "--where", "node=a")
    write_tree("source", {"uploaded": b""})
    upload = Process(PEERD, "volume", "put", "v", "source")
    upload.expect("(which job first has to itself)")
    for command in ("logs second", "app logs web"):
        until(lambda command=command: subprocess.getoutput(f"'{PEERD}' {command}"), lambda log: "which job first has to itself" in log)
    assert not answers and not {"result", "uploaded"} & set(fetch("v"))
    Path("first").touch()
    assert "losses" not in listing("wait", "first") and upload.child.wait(240) == 0
    peerd("wait", "second")
    request.join()
    assert answers == ["one migrated two"] and {"result", "uploaded"} <= set(fetch("v")) and not listing("volume", "kept")
    assert "job first (exclusive)" in peerd("volume", "history", "v")
    assert "is for jobs" in peerd("deploy", "--name", "other", "--volume", "v=v:exclusive", "/bin/true", code=1)
    assert "volume restore" in shell("true", "--volume", "v@1=v:exclusive", code=1)
    assert "one process" in shell("true", "-n", "2", "--volume", "v=v:exclusive", code=1)


def in_a_row():
    """A replica is stopped while it still waits for a job."""
    start("a", "--cpus", "4")
    deploy("--min", "1")
    ask("one")
    submit_gated("first", "true", "v=v:exclusive")
    answers = []
    request = threading.Thread(target=lambda: answers.append(ask()), daemon=True)
    request.start()
    until(lambda: subprocess.getoutput(f"'{PEERD}' app logs web"), lambda log: "which job first has to itself" in log)
    client().commit("app.reload", "web")  # as the next job would
    until(lambda: subprocess.getoutput(f"'{PEERD}' app logs web"), lambda log: log.count("which job first has to itself") > 1)
    Path("first").touch()
    request.join()
    assert answers == ["one"]
    until(lambda: [each["state"] for each in listing("app", "list")[0]["replicas"]] == ["running"])
    shell(MIGRATE, "--files", "migration.py", "--volume", "v=v:exclusive")
    assert ask() == "one migrated"


def uncommitted():
    """Whoever reads is told if the app does not commit."""
    start("a")
    deploy("--commit-every", "0")
    deploy("--commit-every", "0")
    ask("one")
    assert "may lack the last writes of app web" in said("submit", "--volume", "v=v:ro", "/bin/true")
    until(lambda: said("volume", "get", "--force", "v", "/", "got"), lambda errors: "app web has last committed" in errors)


def unwritten():
    """An app that has only read so far gets what an exclusive job has changed, with a kept version or the latest."""
    start("a")
    Path("reader.py").write_text(SERVER.replace('db.executescript("pragma journal_mode=wal; create table if not exists t(text)")', ""))
    peerd("submit", "--volume", "v=v", PYTHON, "-c", "import sqlite3; sqlite3.connect('v/app.db').execute('create table t(text)')")
    for count, volume in enumerate(("v", "v@latest"), 1):
        peerd("deploy", "--name", "web", "--volume", volume + "=v", "--health", "none", "--ready-limit", "4m", PYTHON, "reader.py")
        assert ask().split() == ["migrated"] * (count - 1)
        errors = said("submit", "--volume", "v=v:exclusive", PYTHON, "-c", MIGRATION)
        assert "warning: app" not in errors and "warning: this job" not in errors, errors
        assert ask().split() == ["migrated"] * count


def expiry():
    """The lock of a job whose daemon is gone for good ends by itself, and that of a job which is stopped ends at once."""
    start("a", "--no-jobs")
    worker = start("b", "--worker")
    put("v", {"f": b"1"})
    lock = Path("a/storage/volumes/v/lock")
    submit_gated("stopped", "true", "v=v:exclusive")
    assert lock.exists()
    peerd("stop", "stopped")
    peerd("wait", "stopped", code=143)
    assert not lock.exists()
    submit_gated("lost", "true", "v=v:exclusive")
    first = lock.read_bytes()
    until(lambda: lock.read_bytes() != first)
    worker.kill()
    put("v", {"f": b"2"})
    assert not lock.exists() and fetch("v") == {"f": b"2"}


def overrun():
    """Without :exclusive, the app's rows stay, also those that it has not committed, and the job fails with the remedy."""
    start("a")
    deploy("--commit-every", "1h")
    ask("one")
    submit_gated("job", MIGRATE, "v=v")
    ask("two")
    Path("job").touch()
    errors = peerd("wait", "job", code=1)
    assert "app web has written v/app.db" in errors and ":exclusive" in errors and ask() == "one two"
    [kept] = listing("volume", "kept")
    peerd("volume", "kept", kept["id"], "kept")
    peerd("volume", "put", "copy", "kept")
    assert rows("copy") == "one migrated"


def side_by_side():
    """A job that reads the app's database, calls the app and writes its own files does not disturb it. One that then writes does."""
    start("a")
    deploy("--commit-every", "1h")
    ask("one")
    shell("grep -q one v/app.db-wal", "--volume", "v=v:ro")
    [replica] = listing("app", "list")[0]["replicas"]
    Path("report.py").write_text("""import sqlite3
db = sqlite3.connect('v/app.db')
open('v/report', 'a').write(' '.join(row[0] for row in db.execute('select text from t')) + ';')
db.close()""")
    script = f"'{PYTHON}' report.py"
    shell(f"echo ready; {gate('go')}; {script}", "-d", "--id", "report", "--files", "report.py", "--volume", "v=v")
    until(lambda: "ready" in peerd("logs", "report"))
    assert ask("two") == "one two"
    Path("go").touch()
    assert "losses" not in listing("wait", "report") and fetch("v")["report"] == b"one;"
    assert listing("app", "list")[0]["replicas"] == [replica] and rows() == "one"

    Path("migration.py").write_text(MIGRATION)
    shell(f"{script}; {gate('on')}; {MIGRATE}", "-d", "--id", "late", "--files", "report.py", "--files", "migration.py", "--volume", "v=v",
          "--commit-every", "1")
    until(lambda: fetch("v")["report"] == b"one;one two;")
    peerd("app", "remove", "web")
    Path("on").touch()
    assert ":exclusive" in peerd("wait", "late", code=1) and rows() == "one two"


def upload():
    """The app stops before its database is replaced, so the history has its last rows, and it starts from exactly the upload."""
    start("a")
    deploy("--commit-every", "1h")
    ask("one")
    deploy("--commit-every", "1h")
    peerd("volume", "get", "v", "/", "saved")
    ask("two")
    errors = said("volume", "put", "v", "saved", "--mirror")
    assert "app web restarts" in errors and "warning" not in errors and not Path("a/storage/volumes/v/lock").exists()
    assert ask() == "one" and not listing("volume", "kept")
    assert "one two" in [rows(f"v@{each['version']}") for each in listing("volume", "history", "v", "--limit", "4")]


def running_writer():
    """An exclusive job and one that was running already are both told."""
    start("a", "--cpus", "4")
    put("v", {"f": b"1"})
    submit_gated("reader", "true", "v=v:ro")
    submit_gated("writer", "touch v/tag", "v=v")
    errors = said("submit", "--id", "cleanup", "--volume", "v=v:exclusive", "rm", "v/f")
    assert "job writer was already running" in errors and "reader" not in errors, errors
    Path("writer").touch()
    for job in ("cleanup", "writer"):
        assert [each["kind"] for each in listing("wait", job)["losses"]] == ["unseen_commit"]
    assert "warning" not in said("submit", "--volume", "v=v:exclusive", "touch", "v/next")


def returning_daemon():
    """What a lost job has written is kept, and not added to the work of an exclusive job that runs or has run."""
    start("a", "--cpus", "4")
    for name in ("during", "after"):
        worker = start("b", "--worker")
        put(name, {"folder/f": b"1"})
        shell(f"touch v/lost; echo ready; {gate('never')}", "-d", "--id", name + "-lost", "--where", "node=b", "--requeues", "0",
              "--commit-every", "0", "--volume", name + "/folder=v")
        until(lambda name=name: "ready" in peerd("logs", name + "-lost"))
        worker.kill()
        submit_gated(name, "touch v/own", name + "=v:exclusive", "--where", "node=a")
        if name == "after":
            Path(name).touch()
            peerd("wait", name)
        worker = start("b", "--worker")
        worker.expect("(in the folder folder are kept)")
        Path(name).touch()
        peerd("wait", name)
        assert set(fetch(name)) == {"folder/f", "own"}
        worker.stop()
    write_tree("only", {"own": b""})
    assert "--mirror removes 2 files or folders" in said("volume", "put", "--mirror", "after", "only")


def other_owner():
    """A person who may write a shared volume takes turns with its owner's app."""
    cluster = Cluster()
    alice, bob = cluster.add("alice"), cluster.add("bob")
    Path("server.py").write_text(SERVER)
    alice("deploy", "--name", "web", "--volume", "v=v", "--commit-every", "1h", "--health", "none", "--ready-limit", "4m",
          "/usr/bin/python3", "server.py")

    def ask_app(path=""):
        with OPENER.open(alice.json("app list")[0]["url"] + "/" + path, timeout=240) as answer:
            return answer.read().decode()

    ask_app("one")
    alice("volume", "share", "v", "bob")
    bob("submit", "--volume", "alice~v=v:ro", "grep", "-q", "one", "v/app.db-wal")
    request = json.dumps({"op": "app.reload", "name": "alice~web"}) + "\n"
    assert "error" in json.loads(bob.result("control", stdin=request).stdout.splitlines()[-1])
    alice("volume", "share", "--write", "v", "bob")
    ask_app("two")
    bob("submit", "--volume", "alice~v=v:exclusive", "/usr/bin/python3", "-c", MIGRATION)
    assert ask_app() == "one two migrated"
    bob("volume", "get", "alice~v", "/", "saved")
    ask_app("three")
    errors = bob.result("volume", "put", "--mirror", "alice~v", "saved").stderr
    assert "app alice~web restarts" in errors and "warning" not in errors, errors
    assert not list(Path("storage").rglob("lock"))
    assert ask_app() == "one two migrated" and not alice.json("volume kept")

    # Each sees the cached files as their own.
    cluster.admin("volume", "put", "common", "server.py")
    cluster.admin("volume", "share", "common", "everyone")
    for person, name in ((cluster.admin, "common"), (bob, "cluster~common"), (cluster.admin, "common")):
        person("submit", "--volume", name + "=v:ro", "test", "-O", "v/server.py")


def outage():
    """A job whose start finds the bucket down waits in the queue."""
    start("a", "--storage", use_s3())
    put("v", {"f": b"1"})
    peerd("submit", "-d", "--id", "gate", "--gpus", "1", "true")
    peerd("submit", "-d", "--id", "job", "--after-any", "gate", "--volume", "v=v", "true")
    s3_servers[-1].kill()
    peerd("stop", "gate")
    [job] = until(lambda: listing("ps", "job"), lambda jobs: "cannot" in (jobs[0]["reason"] or ""))
    assert job["state"] != "failed", job


if __name__ == "__main__":
    run_case(globals()[sys.argv[1]])
