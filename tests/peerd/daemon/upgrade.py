"""Daemons and commands of an older release and of this build share one cluster. Usage: upgrade.py OLD_PEERD [CASE]"""

import itertools
import json
import os
import subprocess
import sys
from pathlib import Path

from app_clients import Load, addresses, deploy, get, settled
from client_support import SERVER, check_all_or_none, check_replaced_file, failure_of, fetch, put, shell, writer
from harness import PEERD, Process, client, peerd, run_case, until, wait_for_job

OLD = os.path.abspath(sys.argv[1])
HAS_RANKS = "--ranks" in peerd("submit", "--help", program=OLD)  # and replicas and volumes
HAS_RANKS_PER_HOST = "--ranks-per-host" in peerd("submit", "--help", program=OLD)  # and prefixes
HAS_FUNCTIONS = "functions-key" in peerd("secret", "--help", program=OLD)  # and sessions and access logs


def start(program, name, *options):
    daemon = Process(
        program,
        "up",
        "--json",
        "--bind",
        "127.0.0.1:0",
        "--name",
        name,
        "--label",
        f"name={name}",
        "--state-dir",
        name,
        "--storage",
        os.path.abspath("storage"),
        "--secrets-key",
        "key",
        *options,
    )
    daemon.address = daemon.wait_for("up")["address"]
    return daemon


def wait_for_voters(program):
    def are_three(daemons):
        return sorted(each["role"] for each in daemons) == ["leader", "voter", "voter"] and all(len(d["voters"]) == 3 for d in daemons)

    until(lambda: json.loads(peerd("state", "--json", program=program)), are_three)


def use_everything(program, daemon, target):
    """`program` asks `daemon`, and the work runs on the daemon named `target`."""
    os.environ["COVEY_ADDRESS"] = daemon.address

    def run(*arguments, stdin=""):
        return peerd(*arguments, program=program, stdin=stdin)

    wait_for_voters(program)
    run("secret", "set", "TOKEN", stdin=daemon.address)
    assert daemon.address in run("submit", "--where", f"name={target}", "--secret", "TOKEN", "sh", "-c", "echo $TOKEN")
    script = Path(f"script-{daemon.address}.py")
    script.write_text("print('a script')")
    assert run("submit", "--where", f"name={target}", "--files", str(script), "python3", str(script)) == "a script\n"
    if HAS_RANKS:
        run("volume", "put", "shared", str(script))
        for host in "abc":
            run(
                "submit",
                "--where",
                f"name={host}",
                "--volume",
                "shared=v",
                "sh",
                "-ec",
                f"cat v/{script}; mkdir -p v/d; echo >> v/d/{host}",
            )
        assert {"d/a", "d/b", "d/c"} <= set(peerd("volume", "list", "shared", program=OLD).split())
    job = run("submit", "--detach", "--where", f"name={target}", "sh", "-c", "echo started; sleep 3600").strip()
    until(lambda: run("logs", job), lambda text: "started" in text)
    assert job in run("top")
    run("stop", job)
    assert wait_for_job(job).state == "stopped"
    assert {each["job"]: each.get("state") for each in json.loads(run("ps", "--all", "--json"))}[job] == "stopped"
    run("schedule", "add", "--name", "yearly", "--cron", "0 0 1 1 *", "true")
    assert "yearly" in run("schedule", "list")
    run("deploy", "--name", "web", "--on", target, "sh", "-c", f"exec '{sys.executable}' -m http.server --bind 127.0.0.1 $PORT")
    assert [app["machine"] for app in json.loads(run("app", "list", "--json"))] == [target]
    run("app", "remove", "web")


def upgrade():
    peerd("keygen", "key")
    os.environ.update(COVEY_KEY_FILE=os.path.abspath("key"), XDG_CACHE_HOME=os.getcwd())
    first = start(OLD, "a")
    new = start(PEERD, "b", "--join", first.address)
    old = start(OLD, "c", "--join", first.address)
    use_everything(OLD, new, "b")
    use_everything(PEERD, old, "b")
    for daemon in () if HAS_RANKS_PER_HOST else (old, new):
        ranks = ["submit", "--address", daemon.address, "--ranks", "2"]
        assert "too old for --ranks" in peerd(*ranks, "--ranks-per-host", "1", "true", code=1)
        if not HAS_RANKS:
            assert "too old for --ranks" in peerd(*ranks, "true", code=1)
        assert "need a newer peerd" in peerd("deploy", "--address", daemon.address, "--name", "web", "--prefix", "/a", "true", code=1)
    sizes = peerd("run", "--address", old.address, "--ranks", "1:3", "sh", "-c", "[ $RANK != 0 ] || echo $WORLD_SIZE")
    assert sizes == ("3\n" if HAS_RANKS else "1\n")

    # The old leader is drained and upgraded in place. The other old daemon is drained too, once a new one leads.
    peerd("drain", "a")
    assert first.child.wait(240) == 0
    upgraded = start(PEERD, "a", "--join", new.address)
    for _ in range(20):
        wait_for_voters(PEERD)
        if {each["name"]: each["role"] for each in json.loads(peerd("state", "--json"))}["c"] != "leader":
            break
        peerd("drain", "c", program=OLD)
        assert old.child.wait(240) == 0
        os.environ["COVEY_ADDRESS"] = new.address
        until(lambda: peerd("state"), lambda text: " leader " in text)
        old = start(OLD, "c", "--join", new.address)
    else:
        raise AssertionError("no new daemon became the leader")
    use_everything(OLD, old, "c")
    use_everything(PEERD, upgraded, "c")
    assert len(json.loads(peerd("ps", "--all", "--json"))) == (25 if HAS_RANKS else 13)


def upgrade_app():
    """Requests fail only while the app's one gateway is down. That is upgraded first, so it serves under an old leader."""
    peerd("keygen", "key")
    os.environ.update(COVEY_KEY_FILE=os.path.abspath("key"), XDG_CACHE_HOME=os.getcwd())
    daemons = {"a": start(OLD, "a")}
    os.environ["COVEY_ADDRESS"] = daemons["a"].address
    daemons.update({name: start(OLD, name, "--join", daemons["a"].address) for name in "bc"})
    wait_for_voters(OLD)
    for text in ("previous", "current"):
        deploy(text, "--on b", program=OLD)
    port = addresses()

    def replace(name, other):
        os.environ["COVEY_ADDRESS"] = daemons[other].address
        assert daemons[name].stop() == 0
        daemons[name] = start(PEERD, name, "--join", daemons[other].address)
        wait_for_voters(PEERD)

    replace("b", "a")
    until(lambda: json.loads(peerd("app", "list", "--json", program=OLD)), lambda apps: apps[0]["state"] != "down")
    load = Load(port)
    assert HAS_RANKS or "need a newer peerd" in deploy("replicated", "--min 3", code=1)
    for name in "ac":
        replace(name, "b")
        assert load.texts() == {"current"}
    peerd("app", "rollback", "web", program=OLD)
    assert load.texts() == {"previous"}
    deploy("replicated", "--min 3")
    settled(3)
    assert load.texts() == {"replicated"}
    assert "running" in peerd("app", "list", program=OLD)
    load.finish()


def mixed_app():
    """Old and new gateways agree on a key's replica, wherever that runs, and options that an old one would ignore are refused."""
    peerd("keygen", "key")
    os.environ.update(COVEY_KEY_FILE=os.path.abspath("key"), XDG_CACHE_HOME=os.getcwd())
    old = start(OLD, "a")
    os.environ["COVEY_ADDRESS"] = old.address
    new = start(PEERD, "b", "--join", old.address)
    start(PEERD, "c", "--join", old.address)
    wait_for_voters(PEERD)
    users = itertools.count(step=30)
    for text, program in (("one", OLD), ("two", PEERD)):
        deploy(text, "--on a=0,b=0 --min 3 --route-by query:user --drain-timeout 1", program=program)
        settled(3)
        until(lambda: [[get(each, f"/?user={i}")["pid"] for i in range(first, first + 30)] for first in [next(users)] for each in addresses()],
              lambda pids: pids[0] == pids[1] and len(set(pids[0])) == 3)
    for daemon in () if HAS_FUNCTIONS else (old, new):
        for option in ("--access-log", "--route-by cookie"):
            assert "need a newer peerd" in deploy("three", f"--address {daemon.address} {option}", code=1)
    assert "running" in peerd("app", "list", program=OLD)


def mixed_client():
    """What the client asks of an old daemon falls back, or says to upgrade. The first daemon leads."""
    peerd("keygen", "key")
    os.environ.update(COVEY_KEY_FILE=os.path.abspath("key"), XDG_CACHE_HOME=os.getcwd())
    old = start(OLD, "a", "--job-lease", "300")
    os.environ["COVEY_ADDRESS"] = old.address
    schedule = shell(":", name="yearly", cron="@yearly", zone="Nowhere/City")
    error = failure_of(client().add_schedule, schedule)
    assert (error.code, error.cause) == ("bad_argument", 'unknown time zone "Nowhere/City"') and error.remedy.startswith("use a name")
    assert failure_of(client().check, "schedule.add", schedule).cause == error.cause
    checked = subprocess.run([PEERD, "submit", "--dry-run", "true"], capture_output=True, text=True, check=True)
    assert "too old to check a request" in checked.stderr and json.loads(peerd("ps", "--all", "--json")) == []
    check_all_or_none()
    check_replaced_file()
    with writer("periodic", commit_every=2):
        client().commit("job.commit", "periodic")
        assert client().files("periodic") == ["file"]
    with writer("final", commit_every=0):
        error = failure_of(client().commit, "job.commit", "final")
        assert (error.code, error.remedy) == ("too_old", "upgrade its peerd")
    client().deploy([shell(SERVER, name="local", volume="site@latest=v", commit_every=1)])
    assert client().commit("app.reload", "local").has_stale_replica

    start(PEERD, "b", "--job-lease", "300", "--join", old.address)
    until(lambda: len(json.loads(peerd("state", "--json"))) == 2)
    for host in "ab":
        [app] = client().deploy([shell(SERVER, name=host, volume="site@latest=v", commit_every=1, where=f"name={host}")])
        put("site", f"page-{host}", "new")
        assert not client().commit("app.reload", host).has_stale_replica and fetch(f"{app['url']}/v/page-{host}") == b"new"
    client().submit(shell("yes $(seq 200) | head -c 12000000", id="loud", where="name=b"))
    assert [each.kind for each in wait_for_job("loud").losses] == ["dropped_output"]  # the old leader has kept it
    peerd("wait", "loud", program=OLD)


FUNCTIONS = """
import os, covey
app = covey.App("files")

@app.function(volumes={"v": "files"})
def write(name):
    open(f"v/{name}", "w").close()

@app.function(volumes={"v:ro": "files"})
def read():
    return sorted(os.listdir("v"))

with app.run():
    for names in (["a"], ["a", "b"]):
        write.call(names[-1])
        write.commit()
        read.reload()
        assert read.call() == names
"""


def old_daemon_with_functions():
    """This build's Python package commits and reloads on an old daemon."""
    python = Path(PEERD).parents[1] / "python/bin/python"
    if not python.exists():
        print("SKIPPED: functions on an old daemon, because this build has no Python package")
        return
    peerd("keygen", "key")
    os.environ.update(COVEY_KEY_FILE=os.path.abspath("key"), XDG_CACHE_HOME=os.getcwd())
    os.environ["COVEY_ADDRESS"] = start(OLD, "a").address
    Path("functions.py").write_text(FUNCTIONS)
    subprocess.run([python, "functions.py"], check=True, timeout=240)
    assert not client().apps()


CASES = [upgrade, upgrade_app] + [mixed_app] * HAS_RANKS + [mixed_client, old_daemon_with_functions] * HAS_FUNCTIONS
for each in CASES:
    if sys.argv[2:] in ([], [each.__name__]):
        run_case(each)
