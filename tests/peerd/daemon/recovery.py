"""A cluster of `peerd init` after the loss of a state directory, a restore, or a wrong mount: recovery.py CASE"""

import contextlib
import os
import re
import shutil
import signal
import sqlite3
import sys
import time
from pathlib import Path

from harness import NO_ANSWER, PEERD, run_case, until
from shared_cluster import Cluster, Person, write


def start_cluster(machines=1):
    return Cluster("--job-lease", "300", machines=machines, isolates=False)


def first_machine():
    cluster = start_cluster(3)
    admin = cluster.admin
    job = ["submit", "--id", "once", "sh", "-c", f"echo ran >> '{Path('runs').resolve()}'"]
    admin(*job)
    cluster.daemons["one"].stop()
    Path("one").rename("lost")
    Path("one").mkdir(0o700)
    shutil.copytree("lost/cluster", "one/cluster")
    for _ in range(2):
        assert "has lost its cluster's records" in admin("up", "--state-dir", "one", code=1)
    cluster.start("one", "up", "--join", cluster.daemons["two"].address)
    until(lambda: admin.json("state"), lambda daemons: len(daemons) == 3 and len({each["store"] for each in daemons}) == 1)
    until(lambda: admin.attempt(*job), lambda result: "has already ended" in result.stderr)
    assert Path("runs").read_text() == "ran\n"
    until(lambda: admin.attempt("invite", "carol").returncode == 0)


def without_authority():
    cluster = Cluster("--share-path", str(Path(PEERD).parent), machines=3)
    admin = cluster.admin
    cluster.add("bob")
    admin("remove", "bob")
    alice, bob = cluster.add("alice"), cluster.add("bob")
    first = cluster.daemons["one"]
    admin("drain", "one")
    first.child.wait(240)
    for person in (alice, bob):
        assert person("submit", PEERD, "submit", "sh", "-c", "echo $USER") == person.name + "\n"
    assert "not allowed" in alice("submit", PEERD, "accounts", code=1)
    script = '"$0" accounts || exit 1'  # the harness would repeat the command for its own exit code
    assert "needs the daemon with the authority's key" in admin("submit", "sh", "-c", script, PEERD, code=1)
    assert alice("run", "--address", first.address, "--ranks", "1", "echo", "ran") == "ran\n"
    assert alice("submit", "--address", first.address, "echo", "ran") == "ran\n"
    assert "does not answer; using" in alice.result("secret", "list", "--address", first.address).stderr
    assert alice.attempt("state", "--address", first.address).returncode == 3
    assert b"PRIVATE KEY" not in b"".join(each.read_bytes() for each in Path("two").glob("state.db*"))


def restored_schedule():
    """The backup is made to look as if it were from before the latest firing."""
    cluster = start_cluster()
    admin = cluster.admin
    admin("schedule", "add", "--name", "pay", "--cron", "0 0 29 2 *", "--array", "1-2", "sh", "-c", 'echo $COVEY_JOB_ID >> "$0/runs"', str(Path.cwd()))
    admin("backup", "saved")
    cluster.daemons["one"].child.send_signal(signal.SIGINT)
    cluster.daemons["one"].child.wait(240)
    Path("one").rename("lost")
    Path("saved").rename("one")
    shutil.copytree("lost/cluster", "one/cluster")
    with contextlib.closing(sqlite3.connect("one/state.db")) as records, records:
        [(value,)] = records.execute("SELECT value FROM records WHERE key = ?", [b"schedule/pay"])
        records.execute("UPDATE records SET value = ? WHERE key = ?", [re.sub(rb'"handled":\d+', b'"handled":1', value), b"schedule/pay"])
    said = cluster.start("one", "up", "--recover").output()
    admin("submit", "sleep", "1")  # the schedule has been looked at meanwhile
    [held] = admin.json("ps", "--all", "pay-*")
    assert held["state"] == "suspended" and held["job"] in said and not Path("runs").exists(), said
    admin("rerun", held["job"])
    assert Path("runs").read_text().split() == [held["job"]] * 2


def restore():
    cluster = start_cluster()
    admin = cluster.admin
    cluster.add("bob")
    script = '[ $COVEY_TASK = 1 ] || [ -e "$0/go" ] || exec sleep 3600; echo $COVEY_TASK >> "$0/runs"'
    admin("submit", "-d", "--id", "sweep", "--array", "1-3", "--parallel", "1", "sh", "-c", script, str(Path.cwd()))
    admin("submit", "-d", "--id", "later", "--after", "sweep", "true")
    admin("submit", "-d", "--id", "last", "--after", "sweep", "true")
    until(lambda: admin.job("sweep")["tasks"], lambda tasks: tasks["succeeded"] == tasks["running"] == 1)
    admin("backup", "saved")
    cluster.daemons["one"].child.send_signal(signal.SIGINT)
    cluster.daemons["one"].child.wait(240)
    Path("one").rename("lost")
    Path("saved").rename("one")
    assert "`cluster` folder" in admin("up", "--state-dir", "one", "--bind", "127.0.0.1:0", "--recover", code=1)
    shutil.copytree("lost/cluster", "one/cluster")
    Path("go").touch()
    assert "names this machine" in admin("up", "--state-dir", "one", "--recover", "--removed", "bob,one", code=1)
    said = cluster.start("one", "up", "--recover").output()
    assert "held until `peerd rerun ID`: last, later, sweep\n" in said and "for any that were: admin, bob, one\n" in said
    assert [(each["job"], each["state"]) for each in admin.json("ps", "--all")] == [(each, "suspended") for each in ("last", "later", "sweep")]
    admin("rerun", "-d", "later")
    until(lambda: admin.job("later")["reason"], lambda reason: "only `peerd rerun` releases it" in reason)
    admin("rerun", "--dependents", "sweep")
    for each in ("later", "last"):
        admin("wait", each)
    assert Path("runs").read_text().split() == ["1", "2", "3"]


def restored_people():
    """The backup knows nothing of those who came later, and so nothing of their removal."""
    cluster = start_cluster()
    admin = cluster.admin
    bob, gone, late = cluster.add("bob"), cluster.add("gone"), cluster.add("late")
    for each in (bob, late):
        each("schedule", "add", "--name", "own", "--cron", "0 0 29 2 *", "true")
    admin("remove", "gone")
    admin("backup", "saved")
    [used] = admin.invite("carol")
    carol, dave = Person("carol"), cluster.add("dave", "--admin")
    carol("login", used)
    for name in ("carol", "dave", "late"):
        admin("remove", name)
    cluster.daemons["one"].stop()
    Path("one").rename("lost")
    Path("saved").rename("one")
    shutil.copytree("lost/cluster", "one/cluster")
    for options in (["--recover", "--removed", "late"], []):
        daemon = cluster.start("one", "up", *options)
        assert not options or "need a new invitation" in daemon.output()
        assert all("was removed" in each("ps", code=1) for each in (gone, late))
        for each in (carol, dave):
            assert f"has no account for {each.name}" in each("ps", code=1)
        until(lambda: bob.attempt("secret", "list").returncode == 0)
        if options:
            daemon.stop()
    again = Person("carol-again")
    assert "void, because the cluster was restored" in again("login", used, code=1)
    again("login", admin.invite("carol")[0])
    again("secret", "list")
    assert "was removed" in carol("ps", code=1)
    assert [each["name"] for each in admin.json("accounts") if not each["removed"]] == ["admin", "bob", "carol", "one"]
    assert [each["name"] for each in admin.json("accounts") if each["removed"]] == ["gone", "late"]
    assert [each["name"] for each in admin.json("schedule list")] == ["bob~own"]


def other_storage():
    cluster = start_cluster()
    admin = cluster.admin
    admin("volume", "put", "data", write("file", "text"))
    Path("storage").rename("mounted")
    Path("storage").mkdir()
    assert "not the cluster's shared one" in admin("submit", "--volume", "data=data", "true", code=1)
    until(lambda: admin.json("state")[0]["limits"], lambda limits: any("--storage" in each for each in limits))
    assert admin("submit", "printenv", "COVEY_JOB_STORAGE").startswith("/dev/null/is-not-the-shared-one")
    for kind in ("volume", "journal"):
        errors = admin(kind, "list", code=1)
        assert "one is left out: the --storage" in errors and "the list is incomplete" in errors, errors
    Path("storage").rename("mount-point")
    Path("mounted").rename("storage")
    assert admin("submit", "--volume", "data=data", "cat", "data/file") == "text"
    assert admin("submit", "printenv", "COVEY_JOB_STORAGE") == f"{Path('storage').absolute()}\n"


def absent_daemons():
    cluster = start_cluster(3)
    admin = cluster.admin
    admin("drain", "three")
    cluster.start("three", "up")

    admin("members")
    first = (admin.login_folder() / "addresses").read_text().split()[0]
    [hung] = [each for each in cluster.daemons.values() if each.address == first]
    hung.child.send_signal(signal.SIGSTOP)
    admin("members")

    hung.kill()
    next(each for each in cluster.daemons.values() if each is not hung).kill()
    until(lambda: admin.attempt("state").stderr, lambda text: "no majority, because only 1 of 3 voters answer" in text)
    [survivor] = [name for name, each in cluster.daemons.items() if each.child.poll() is None]
    cluster.daemons[survivor].kill()
    lost = sorted(cluster.daemons.keys() - {survivor})
    daemon = cluster.start(survivor, "up", "--recover", "--removed", ",".join(lost))
    assert f"for any that were: admin, {survivor}\n" in daemon.output()
    assert [each["name"] for each in admin.json("accounts", "--address", daemon.address) if each["removed"]] == lost


def reports():
    cluster = start_cluster()
    admin, other = cluster.admin, cluster.add("other", "--admin")
    admin("submit", "-d", "--id", "train", "--gpus", "1", "true")
    other("stop", "train")
    assert "stopped by other\n" in admin("wait", "train", code=143)
    admin("deploy", "--name", "web", "--min", "1", "false", code=1)
    assert [each["action"] for each in admin.json("audit") if each["object"] == "web"][-2:] == ["app deploy", "app deploy failed"]


def early_commands():
    """A daemon reads the autoscaler's file when it already answers calls, so a pipe in its place holds it at that point."""
    cluster = start_cluster()
    admin = cluster.admin
    cluster.daemons["one"].stop()
    os.mkfifo("scaling.toml")
    daemon = admin.start("up", "--state-dir", "one", "--autoscale", "scaling.toml")

    def open_pipe():
        assert daemon.child.poll() is None
        with contextlib.suppress(OSError):  # it has no reader yet
            return os.open("scaling.toml", os.O_WRONLY | os.O_NONBLOCK)

    with os.fdopen(until(open_pipe), "w") as pipe:
        commands = [admin.start(*each) for each in (["ps"], ["submit", "true"], ["invite", "alice"], ["volume", "list"])]
        time.sleep(2)
        pipe.write('name = "lab"\n[provider]\nkind = "local"\ndirectory = "nodes"\n[node.small]\ncpus = 1\nmax = 1\n')
    for each in commands:
        assert each.child.wait(240) in (0, NO_ANSWER) and "--state-dir" not in each.output(), each.output()
    assert admin("submit", "echo", "works") == "works\n"


cases = (first_machine, without_authority, restore, restored_schedule, restored_people, other_storage, absent_daemons, reports, early_commands)
run_case({each.__name__: each for each in cases}[sys.argv[1]])
