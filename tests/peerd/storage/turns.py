"""Who writes a volume where and when, by the rules of docs/reference/volume-rules.md: turns.py CASE"""

import json
import os
import subprocess
import sys
import threading
from pathlib import Path

from harness import PEERD, Process, peerd, run_case, until
from shared_cluster import Cluster
from storage.disk import PYTHON, start_unprivileged
from storage.handover import OPENER
from storage.manage import fetch, gate, listing, log_of, put, s3_servers, shell, start, use_s3, write_tree
from storage.state import MIGRATION, SERVER, ask, deploy, rows, said

MIGRATE = f"'{PYTHON}' migration.py"


def submit_gated(job, script, mount, *options, every="0"):
    """Returns when it runs. It goes on once the file `job` exists."""
    Path("migration.py").write_text(MIGRATION)
    shell(f"echo ready; {gate(job)}; {script}", "-d", "--id", job, "--files", "migration.py", "--volume", mount, "--commit-every", every, *options)
    until(lambda: "ready" in peerd("logs", job))


def held(job):
    """Returns why it waits."""
    return until(lambda: listing("ps", job)[0]["reason"] or "", lambda reason: "volume" in reason)


def one_folder():
    """Jobs, the tasks of an array and an app write side by side, with and without root, and also beside a larger mount."""
    start("a", "--no-jobs")
    start("b", "--worker", "--cpus", "8")
    start_unprivileged("c", "--cpus", "8", "--job-lease", "5min")
    for node in "bc":
        append = "flock v/d/lock sh -c 'echo $(wc -l < v/d/log) >> v/d/log'"
        put(node, {"d/log": b""})
        submit_gated(node + "1", append, node + "=v", "--where", "node=" + node)
        shell(append, "--volume", node + "=v", "--array", "1-6")
        shell("echo part > p/part", "--volume", node + "/d=p")
        put(node, {"added": b"1"})
        shell("test -e v/added -a -e v/d/part", "--volume", node + "=v")
        Path(node + "1").touch()
        peerd("wait", node + "1")
        assert fetch(node)["d/log"].split() == [b"%d" % each for each in range(7)]
    deploy("--commit-every", "1h", "--min", "2", "--max", "2")
    ask("one")
    shell(MIGRATE, "--files", "migration.py", "--volume", "v=v")
    assert rows() == "one migrated" and {ask() for _ in range(6)} == {"one migrated"}


def waits():
    """A writer that cannot join holds later ones back, and one that would wait for ever is refused."""
    start("a", "--cpus", "4")
    start("b", "--worker", "--cpus", "4")
    submit_gated("first", "echo first >> v/log", "v/x=v", "--where", "node=a")
    shell("touch v/apart", "--volume", "v/y=v", "--where", "node=b")
    shell("echo far >> v/log", "-d", "--id", "far", "--volume", "v/x=v", "--where", "node=b")
    assert "job first writes on a daemon where this cannot run" in held("far")
    shell("echo later >> v/log", "-d", "--id", "later", "--volume", "v/x=v")
    assert "job far has waited longer" in held("later")
    Path("first").touch()
    for job in ("far", "later"):
        peerd("wait", job)
    assert sorted(fetch("v")["x/log"].split()) == [b"far", b"first", b"later"]

    deploy("--where", "node=a")
    ask("one")
    shell(MIGRATE, "--files", "migration.py", "--volume", "v=v", "--where", "node=b")  # the idle replica stops for it
    assert ask() == "one migrated"
    deploy("--where", "node=a", "--min", "1")
    assert "always runs" in shell("true", "--volume", "v=v", "--where", "node=b", code=1)
    with_key = f"--cluster covey --address {os.environ['COVEY_ADDRESS']} --key-file '{os.environ['COVEY_KEY_FILE']}'"
    for child in (f"submit {with_key} --volume w=w:exclusive true", f"volume remove {with_key} w f"):
        assert "the job that has started it" in shell(f"touch w/f; '{PEERD}' {child}", "--volume", "w=w", code=1)
    refusal = peerd("deploy", "--name", "wide", "--min", "2", "--cpus", "3", "--volume", "w=v", "/bin/true", code=1)
    assert ":ro" in refusal and ":shared" in refusal


def drain():
    start("a", "--no-jobs")
    workers = {name: start(name, "--worker", "--cpus", "4") for name in "bc"}
    deploy("--min", "2", "--max", "2", "--commit-every", "1h")
    ask("one")

    def hosts():
        return [each["machine"] for each in listing("app", "list")[0]["replicas"] if each["state"] == "running"]

    [host] = set(until(hosts, lambda found: len(found) == 2))
    peerd("drain", "--timeout", "1", host)
    assert workers.pop(host).child.wait(240) == 0
    until(hosts, lambda found: found == [*workers] * 2)
    assert ask() == "one"


def shared():
    start("a", "--cpus", "4")
    start("b", "--worker", "--cpus", "4")
    put("v", {"old": b"0"})
    submit_gated("same", "echo blob > v/blob; touch v/a", "v=v:shared", "--where", "node=a")
    shell("true", "-d", "--id", "attached", "--volume", "v=v")
    assert "from several daemons" in held("attached")
    peerd("stop", "attached")
    shell("echo blob > v/blob; touch v/b", "--volume", "v=v:shared", "--where", "node=b")
    Path("same").touch()
    peerd("wait", "same")
    assert sorted(fetch("v")) == ["a", "b", "blob", "old"]
    submit_gated("loser", f"echo a > v/old; {gate('never')}", "v=v:shared", "--where", "node=a", every="1")
    shell("echo b > v/old", "--volume", "v=v:shared", "--where", "node=b")
    Path("loser").touch()
    errors = peerd("wait", "loser", code=137)
    assert "another host has changed" in errors and "peerd volume kept" in errors and fetch("v")["old"] == b"b\n"
    ranks = ["--ranks", "2", "--ranks-per-host", "1", "--volume", "v=v"]
    shell("echo equal > v/old; touch v/$RANK", *ranks)
    both_have_started = f"touch {os.getcwd()}/up$RANK; {gate('up0')}; {gate('up1')}"
    assert "another host has changed" in shell(f"{both_have_started}; echo $RANK > v/old", *ranks, "--max-restarts", "0", code=1)


def read_only():
    start("a")
    put("v", {"f": b"1"})
    assert subprocess.run([PEERD, "submit", "--volume", "v=v:ro", "sh", "-ec", "echo 2 > v/f"], capture_output=True, check=False).returncode != 0
    for mount in ("v@1=v", "v@1=v:exclusive", "v@1=v:shared"):
        assert "only a read-only mount" in shell("true", "--volume", mount, code=1)
    write_tree("source", {"f": b"2"})
    os.symlink(os.path.abspath("a"), "source/elsewhere")
    assert "elsewhere" in peerd("volume", "put", "v", "source", code=1) and fetch("v") == {"f": b"1"}


def exclusive():
    """The app, which has committed nothing, a job and an upload all wait. No write of any is lost."""
    start("a", "--cpus", "4")
    start("b", "--worker")
    put("v", {"model": b"1"})
    deploy("--commit-every", "0", "--where", "node=b")
    ask("one")
    submit_gated("first", MIGRATE, "v=v:exclusive")
    answers = []
    request = threading.Thread(target=lambda: answers.append(ask("two")), daemon=True)
    request.start()
    shell("test -e v/app.db; touch v/result", "-d", "--id", "second", "--volume", "v=v", "--where", "node=a")
    write_tree("source", {"uploaded": b"", "model": b"2"})
    upload = Process(PEERD, "volume", "put", "v", "source")
    upload.expect("(waits for the volume v)")
    held("second")
    assert not answers and not {"result", "uploaded"} & set(fetch("v"))
    Path("first").touch()
    assert listing("wait", "first")["state"] == "succeeded" and upload.child.wait(240) == 0
    peerd("wait", "second")
    request.join()
    assert answers == ["one migrated two"] and {"result", "uploaded"} <= set(fetch("v")) and not listing("volume", "kept")
    assert "job first (exclusive)" in peerd("volume", "history", "v")
    assert "is for jobs" in peerd("deploy", "--name", "other", "--volume", "v=v:exclusive", "/bin/true", code=1)


def upload():
    """The app stops before its database is replaced, so the history has its last rows, and it starts from exactly the upload."""
    start("a")
    deploy("--commit-every", "1h")
    ask("one")
    deploy("--commit-every", "1h")
    peerd("volume", "get", "v", "/", "saved")
    ask("two")
    errors = said("volume", "put", "v", "saved", "--mirror")
    assert "warning" not in errors
    assert ask() == "one" and not listing("volume", "kept")
    assert "one two" in [rows(f"v@{each['version']}") for each in listing("volume", "history", "v", "--limit", "4")]


def running_writer():
    """An exclusive job, a restore and a removal wait for a writer, and not for a reader. The hold of a killed command ends by itself."""
    start("a", "--cpus", "4")
    put("v", {"f": b"1"})
    submit_gated("reader", "true", "v=v:ro")
    submit_gated("writer", "touch v/tag", "v=v")
    shell("rm v/f v/tag", "-d", "--id", "cleanup", "--volume", "v=v:exclusive")
    assert "job writer" in held("cleanup")
    restore = Process(PEERD, "volume", "restore", "v@1")
    restore.expect("(waits for the volume v)")
    restore.kill()
    Path("writer").touch()
    peerd("wait", "cleanup")
    shell("touch v/next", "--volume", "v=v")
    submit_gated("last", "touch v/late", "v=v")
    removal = Process(PEERD, "volume", "remove", "v", "late")
    removal.expect("(which job last writes)")
    Path("last").touch()
    assert removal.child.wait(240) == 0 and list(fetch("v")) == ["next"]


def upload_across_folders():
    """A `put` into two attached folders waits for their writers, so it fails none that has the same new file."""
    start("a", "--cpus", "4")
    put("v", {"a/old": b"0", "b/old": b"0"})
    for name in "ab":
        submit_gated("in-" + name, "echo job > v/new", f"v/{name}=v")
    write_tree("both", {"a/new": b"put", "b/new": b"put"})
    upload = Process(PEERD, "volume", "put", "v", "both")
    upload.expect("(waits for the volume v)")
    for name in "ab":
        Path("in-" + name).touch()
        peerd("wait", "in-" + name)
    assert upload.child.wait(240) == 0
    assert fetch("v") == {"a/old": b"0", "b/old": b"0", "a/new": b"put", "b/new": b"put"}


def unreadable():
    """A daemon that is not root commits the files whose owner may not read them."""
    start("a", "--no-jobs")
    start_unprivileged("b", "--cpus", "4")
    shell("cd v; mkdir -p one/two; echo 1 | tee f > one/two/f; chmod 0 f one/two/f one/two; chmod 644 one", "--volume", "v=v")
    assert fetch("v") == {"f": b"1\n", "one/two/f": b"1\n"}
    shell(f"echo ready; {gate('never')}", "-d", "--id", "neighbour", "--volume", "v=v")
    until(lambda: "ready" in peerd("logs", "neighbour"))
    shell("echo 2 > v/beside; chmod 200 v/beside", "--volume", "v=v")
    assert fetch("v")["beside"] == b"2\n"
    # What no volume can hold fails the job, and the rest is committed.
    too_deep = "import os\nos.chdir('w')\nopen('f', 'w').close()\nfor _ in range(17):\n    os.mkdir('d' * 250)\n    os.chdir('d' * 250)"
    peerd("submit", "--id", "deep", "--volume", "w=w", PYTHON, "-c", too_deep, code=1)
    assert "longer than 4000 bytes; write it elsewhere" in log_of("deep")
    assert fetch("w") == {"f": b""}


def returning_daemon():
    """What a lost job has written is kept, and not added to the work of an exclusive job that runs or has run."""
    start("a", "--cpus", "4")
    for name in ("during", "after"):
        worker = start("b", "--worker", lease="5")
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
    cluster = Cluster("--share-path", str(Path(PEERD).parent))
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
    bob("submit", "--volume", "alice~v=v", "touch", "v/theirs")  # the idle replica stops for it
    bob("volume", "get", "alice~v", "/", "saved")
    ask_app("three")
    errors = bob.result("volume", "put", "--mirror", "alice~v", "saved").stderr
    assert "warning" not in errors, errors
    assert (found := (ask_app(), alice.json("volume kept"))) == ("one two migrated", []), found
    assert "the job that has started it" in bob("submit", "--volume", "w=w", "sh", "-c", '"$0" submit --volume w=w:exclusive true', PEERD, code=1)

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
