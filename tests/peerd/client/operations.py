"""The typed client on real daemons. Usage: operations.py CASE"""

import json
import os
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from client_support import SERVER, check_all_or_none, failure_of, fetch, put, shell, writer
from harness import MAX_WAIT_S, PEERD, Process, client, peerd, run_case, until, wait_for_app, wait_for_job


def start(name="one", *options, address="127.0.0.1:0", shares_storage=True):
    if not Path("key").exists():
        peerd("keygen", "key")
    os.environ.update(COVEY_KEY_FILE=os.path.abspath("key"), XDG_CACHE_HOME=os.getcwd())
    daemon = Process(PEERD, "up", "--json", "--bind", address, "--name", name, "--state-dir", name, "--secrets-key", "key",
                     "--job-lease", "300", *(["--storage", os.path.abspath("storage")] if shares_storage else []), *options)
    os.environ["COVEY_ADDRESS"] = daemon.address = daemon.wait_for("up")["address"]
    return daemon


def break_volume(name):
    chunks = Path("storage/volumes", name, "chunks")
    shutil.rmtree(chunks, ignore_errors=True)
    chunks.touch()
    return chunks


def failures():
    daemon = start()
    for words, exit_code, code, cause, remedy in [
        ("wait --json none", 1, "not_found", "no job none was submitted", "`peerd ps --all` lists the jobs"),
        ("submit --json --after none true", 1, "not_found", "--after: no job none is known", "`peerd ps --all` lists the jobs"),
        ("wait --json", 2, "bad_argument", "JOB is required", "see peerd wait --help"),
    ]:
        fields, text = peerd(*words.split(), code=exit_code).splitlines()
        assert json.loads(fields)["error"] == {"code": code, "cause": cause, "remedy": remedy, "message": f"{cause}; {remedy}"}, fields
        assert f"{text}\n" == f"peerd: {cause}; {remedy}\n" == peerd(*words.replace("--json", "").split(), code=exit_code)
    [outcome] = failure_of(client().deploy, [shell("echo 'no; use less' >&2; exit 1", name="bad")]).outcomes
    assert outcome["error"]["cause"].endswith("no; use less"), outcome  # a program's words are no remedy
    with writer("busy"):
        error = failure_of(client().remove_files, "busy", None)
        assert type(error).__name__ == "ConflictError"
        assert (error.cause, error.remedy) == ("the volume busy is used by job busy", "stop or remove that first")
    for options in ({"cpus": -1}, {"typo": 1}, {"id": ""}, {"id": "a\0b"}, {"help": True}):
        assert failure_of(client().submit, shell(":", **options)).code == "bad_argument", options
    # The code comes from where a failure is thrown, in the daemon or the client, and not from its wording.
    for command, code, cause in [
        (["submit", "--id", "app:web:0"], "bad_argument", "job ids that begin with app: are for the replicas of apps"),
        (["deploy", "--name", "late", "--listen", daemon.address], "conflict", "one: cannot listen at "),
    ]:
        error = json.loads(peerd(*command, "--json", "true", code=1).splitlines()[-2])["error"]
        assert error["code"] == code and error["cause"].startswith(cause), error
    variables = {name: value for name, value in os.environ.items() if name != "HOME" and not name.startswith("XDG_")}
    homeless = subprocess.run([PEERD, "init", "--json"], env=variables, capture_output=True, text=True, timeout=MAX_WAIT_S, check=False)
    error = json.loads(homeless.stderr.splitlines()[0])["error"]
    assert error["code"] == "failed" and error["cause"].startswith("there is no place for "), error
    lines = ["{", "[]", "{}", '{"op": "job.wait", "name": 1}', '{"op": "volume.remove", "name": "busy", "dry_run": true}', '{"op": "new"}']
    answers = map(json.loads, peerd("control", stdin="\n".join(lines) + "\n").splitlines())
    assert [each["error"]["code"] for each in answers] == ["bad_argument"] * 5 + ["too_old"]
    daemon.kill()
    assert type(failure_of(client().apps)).__name__ == "UnreachableError"


def dry_runs():
    start()
    peerd("secret", "set", "WORD", stdin="text")
    audit = peerd("audit")
    schedule = ["schedule", "add", "--name", "a", "--cron", "@daily"]
    for command in (["submit"], ["deploy", "--name", "a"], schedule):
        assert "nothing was changed" in peerd(*command, "--dry-run", "--volume", "new=v", "--secret", "WORD", "true")
        assert "there is no secret OTHER" in peerd(*command, "--dry-run", "--secret", "OTHER", "true", code=1)
        assert "there is no volume new" in peerd(*command, "--dry-run", "--volume", "new=v:ro", "true", code=1)
    assert "no job none" in peerd("submit", "--dry-run", "--after", "none", "true", code=1)
    assert "time zone" in peerd(*schedule, "--dry-run", "--zone", "Nowhere/City", "true", code=1)
    assert "--max must be at least" in peerd("deploy", "--dry-run", "--name", "a", "--min", "2", "--max", "1", "true", code=2)
    assert not client().apps() | client().schedules() | client().volumes()
    assert json.loads(peerd("ps", "--all", "--json")) == [] and peerd("audit") == audit


def waiting():
    start()
    events = client().events(job="work", timeout=MAX_WAIT_S)
    assert next(events).state == "absent"
    with writer("work", last="exit 3"):
        assert wait_for_job("work", "running").state == "running" and any(each.state == "running" for each in events)
        assert failure_of(client().wait_for_job, "work", timeout=0).code == "timed_out"
    assert any(each.state == "failed" for each in events) and wait_for_job("work", "running")[:2] == ("failed", 3)
    client().deploy([shell(SERVER, name="web", idle=1)])
    wait_for_app("web", "idle")
    events = client().events(timeout=MAX_WAIT_S)
    assert [next(events)[:3] for _ in range(2)] == [("job", "work", "failed"), ("app", "web", "idle")]
    client().remove_apps(["web"])
    assert any(each[:3] == ("app", "web", "absent") for each in events)


def commits():
    first = start()
    with writer("work", commit_every=0):
        chunks = break_volume("work")
        assert type(failure_of(client().commit, "job.commit", "work")).__name__ == "CommitError"
        chunks.unlink()
        done = client().commit("job.commit", "work")
        assert client().read_file(f"work@{done.versions['work']}", "file") == b"own\n" and not done.losses
    assert wait_for_job("work").exit_code == 0 and failure_of(client().commit, "job.commit", "work").code == "conflict"

    [app] = client().deploy([shell(f"echo $$ > v/pid; {SERVER}", name="web", volume="site@latest=v", commit_every=0)])
    client().commit("app.refresh", "web")
    pid = client().read_file("site", "pid")
    assert fetch(app["url"] + "/v/pid") == pid
    put("site", "page", "new")
    client().commit("app.commit", "web")
    assert fetch(app["url"] + "/v/pid") == pid and fetch(app["url"] + "/v/page") == b"new"
    client().commit("app.reload", "web")
    assert fetch(app["url"] + "/v/pid") != pid

    start("two", "--join", first.address)
    with writer("ranks", 'echo > v/$RANK; touch "$TOP/rank$RANK"', ranks=2, ranks_per_host=1, commit_every=0):
        until(lambda: Path("rank0").exists() and Path("rank1").exists())
        client().commit("job.commit", "ranks")
        assert client().files("ranks") == ["0", "1"]
    assert wait_for_job("ranks").exit_code == 0


def losses():
    start()
    with writer("broken", commit_every=0):
        break_volume("broken")
        client().stop_job("broken")
        assert wait_for_job("broken").state == "stopped" and "cannot commit the volume broken" in client().job_log("broken")

    app = shell(f"echo $$ > v/pid; {SERVER}", name="web", volume="site=v", commit_every=0)
    client().deploy([app])
    break_volume("site")
    assert [each["kind"] for each in client().deploy([app])[0]["losses"]] == ["failed_commit"]
    removal = peerd("app", "remove", "web", code=1)
    assert "app web: cannot commit the volume site" in removal and "app web is removed, but" in removal, removal
    client().deploy([shell(f"echo $$ > v/pid; {SERVER}", name="web", volume="other=v", commit_every=0)])
    break_volume("other")
    without_volume = peerd("deploy", "--name", "web", "--unset", "volume", "--", "sh", "-c", SERVER, code=1)
    assert without_volume.count("app web: cannot commit the volume other") == 1 and "app web is deployed, but" in without_volume, without_volume


def outage():
    """A daemon has the only copy of a volume and the replica that writes it, and is killed."""
    host = start("host", "--label", "name=host", shares_storage=False)
    put("site", "page", "text")
    start("two", "--join", host.address, shares_storage=False)
    start("three", "--join", host.address, shares_storage=False)
    until(lambda: json.loads(peerd("state", "--json")), lambda daemons: [len(each["voters"]) for each in daemons] == [3] * 3)
    client().deploy([shell(SERVER, name="web", volume="site=v", on="three", where="name=host", min=1)])
    host.kill()
    assert [each.kind for each in client().remove_apps(["web"])[0]] == ["unconfirmed"]
    error = until(lambda: failure_of(client().read_file, "site", "page"), lambda each: "default storage of daemon host" in each.cause)
    assert type(error).__name__ == "UnreachableError", error


def groups():
    start()
    check_all_or_none()


def sessions():
    def children():
        return {each.parent.name for each in Path("/proc").glob("[0-9]*/stat") if parent_in(each) == os.getpid()}

    def parent_in(file):
        try:
            return int(file.read_bytes().rpartition(b")")[2].split()[1])
        except OSError:
            return 0

    start()
    value, name = b"\xef\xbb\xbf\xff\r\n", os.fsdecode(b"\xff-name")
    peerd("secret", "set", "--exact", "LINE", stdin="line\n")
    client().set_secret("WORD", value)
    before = children()
    wait_for_job(client().submit(shell('printf %s "$WORD$LINE" > "$TOP/seen"', secret=["WORD", "LINE"])))
    assert Path("seen").read_bytes() == value + b"line\n" and children() == before and len(before) == 2
    os.mkdir("inner")
    os.chdir("inner")
    put("files", name, "text")
    os.chdir("..")
    with ThreadPoolExecutor(3) as pool:
        assert list(pool.map(client().read_file, ["files"] * 6, [name] * 6)) == [b"text"] * 6

    with client().scope() as scoped:
        scoped.deploy([shell(f"echo here > text; {SERVER}", name="brief", disposable_files=True)], temporary=True)
        assert fetch(f"http://{scoped.forward('brief')}/text") == b"here\n"
    assert not client().apps()
    # A caller that is killed during a deployment leaves no replica.
    slow = """shell('echo $$ > "$TOP/pid"; exec sleep 600', name='slow', ready_limit=600)"""
    caller = Process(sys.executable, "-B", "-c", f"from client_support import *; client().deploy([{slow}], temporary=True)")
    pid = until(lambda: Path("pid").exists() and Path("pid").read_text().strip())
    caller.kill()
    until(lambda: not Path("/proc", pid).exists())


run_case({each.__name__: each for each in (failures, dry_runs, waiting, commits, losses, outage, groups, sessions)}[sys.argv[1]])
