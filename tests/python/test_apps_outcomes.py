"""What a script learns of failures and losses."""

import json
import os
import signal
from pathlib import Path

import covey
import pytest
from app_support import apps, cluster, deploy, home  # noqa: F401
from covey._control import Client, Commit, Loss
from support import PEERD, run, script, until, write

pytestmark = [pytest.mark.unsanitized, pytest.mark.usefixtures("cluster")]

APP = """
import atexit, os, pathlib, shutil
import covey
app = covey.App("files")

@app.function(volumes={"data": "vol"})
def store(name, closes=True):
    file = open(f"data/{name}", "w")
    file.write(name)
    file.close() if closes else atexit.register(file.close)
    return os.getpid()
"""


def test_a_commit_keeps_the_replica_and_reports_what_is_lost():
    text = """
import pytest
with pytest.raises(covey.CommitError, match="the files of vol are kept"), app.run():
    pid = store.call("a")
    store.commit()
    assert covey.Volume("vol").read("a") == b"a" and store.call("buffered", closes=False) == pid
    store.commit()
    assert covey.Volume("vol").read("buffered") == b"buffered"
    store.call("b")
    covey.Volume("vol").write("c", b"other")
    store.call("c")
    store.commit()
    store.call("a")
    [chunks] = pathlib.Path().glob("state/*/*/storage/volumes/vol/chunks")
    shutil.rmtree(chunks)
    chunks.touch()
    store.call("lost")
    with pytest.raises(covey.CommitError, match="cannot commit the volume vol"):
        store.commit()
    store.call("lost")
    pytest.raises(covey.CommitError, covey.Volume("vol").list)
    print("the block has ended")
"""
    done = script(APP + text)
    assert done.stdout == "the block has ended\n" and not apps()


def test_a_run_that_cannot_remove_its_apps_raises_that_files_may_be_missing():
    text = """
from unittest import mock
import pytest
from covey._apps.cluster import Cluster
with mock.patch.object(Cluster, "remove_apps", side_effect=covey.Error("it is gone", "unreachable")):
    with pytest.raises(covey.CommitError, match="no daemon has confirmed") as raised, app.run():
        store.call("a")
        raise KeyError
raised.match("cannot end the run of files: it is gone; use `peerd app remove files-")
assert type(raised.value.__context__) is KeyError
"""
    assert "covey: warning" not in script(APP + text).stderr


@pytest.mark.parametrize("step", ["app.remove", "notes", "end_run"])
def test_a_run_that_may_leave_something_behind_raises(step):
    text = f"""
        from unittest import mock
        import covey
        from covey._apps.cluster import Cluster
        app = covey.App("plain")

        @app.function()
        def work(): pass

        def ask(self, op, *more, real=Cluster._ask, **fields):
            if "{step}" in op + fields.get("request", ""):
                raise covey.Error("it is gone", "unreachable")
            return real(self, op, *more, **fields)

        with mock.patch.object(Cluster, "_ask", ask), app.run():
            work.call()
    """
    errors = script(text, code=1).stderr
    assert "covey.Error: cannot end the run of plain: it is gone; use `peerd app remove plain-" in errors and "covey: warning" not in errors


def test_a_run_that_cannot_delete_its_state_still_reports_its_losses():
    text = """
import pytest
from unittest import mock
from covey._apps.cluster import Cluster

def ask(self, name, request, asks_all=False, real=Cluster.ask_about_function):
    if request["verb"] == "end_run":
        raise covey.Error("it is gone", "unreachable")
    return real(self, name, request, asks_all)

with pytest.raises(covey.CommitError, match="(?s)files of vol are kept.*cannot end the run"), mock.patch.object(Cluster, "ask_about_function", ask):
    with app.run():
        store.spawn("a").result()
        [chunks] = pathlib.Path().glob("state/*/*/storage/volumes/vol/chunks")
        shutil.rmtree(chunks)
        chunks.touch()
        store.call("lost")
"""
    assert "covey: warning" not in script(APP + text).stderr


def test_a_removal_deletes_and_then_raises_if_the_calls_cannot_be_committed():
    text = """
from unittest import mock
import pytest
from covey._apps.cluster import Cluster
from covey._control_errors import error_for
with app.run():
    store.map(["old"])
    store.call("new")
    with mock.patch.object(Cluster, "commit", side_effect=error_for("commit_failed", "it is full", "free some space")):
        raised = pytest.raises(covey.CommitError, covey.Volume("vol").remove, "old")
    raised.match("old is deleted, but the volume vol lacks what calls have written: it is full; see `peerd volume kept`")
    assert covey.Volume("vol").list() == ["new"]
"""
    assert "covey: warning" not in script(APP + text).stderr


def test_the_last_commit_of_a_replica_fails_a_later_scripts_commit_and_the_functions_removal():
    deploy(write("app.py", APP))
    store = covey.lookup("files", "store")
    store.map(["a"])
    [chunks] = Path().glob("state/*/*/storage/volumes/vol/chunks")
    moved = chunks.rename(chunks.with_name("moved"))
    chunks.touch()
    os.kill(store.call("lost"), signal.SIGTERM)
    until(lambda: "vol" in run(PEERD, "volume", "kept").stdout.split())
    chunks.unlink()
    moved.rename(chunks)
    errors = script("import covey; covey.lookup('files', 'store').commit()", code=1).stderr
    assert "covey.CommitError: app files.store: " in errors and "covey: warning" not in errors
    errors = deploy(write("app.py", APP.replace("def store", "def other")), code=1).stderr
    assert "peerd: app files.store: " in errors and "the files of vol are kept" in errors and list(apps()) == ["files.other"]


def test_a_jobs_commit_that_is_not_confirmed_raises(monkeypatch):
    monkeypatch.setattr(Client, "commit", lambda *_: Commit({}, [Loss("unconfirmed", "daemon two has not confirmed the last commit")]))
    pytest.raises(covey.CommitError, covey.Job("first").commit).match("job first: daemon two has not confirmed")


def test_a_deployment_names_the_schedules_that_it_cannot_add():
    text = """
        from unittest import mock
        import covey, pytest
        from covey._apps.cluster import Cluster
        app = covey.App("timed")

        @app.function(schedule="@yearly")
        def first(): pass

        @app.function(schedule="@yearly")
        def second(): pass

        def add(self, schedule, real=Cluster.add_schedule):
            if schedule.options["name"] == "timed.first":
                raise covey.Error("there are 256 schedules already", "overloaded")
            real(self, schedule)

        if __name__ == "__main__":
            with mock.patch.object(Cluster, "add_schedule", add):
                print(pytest.raises(covey.DeploymentError, app.deploy).value, Cluster().schedules())
    """
    cause, state = script(text).stdout.splitlines()
    assert cause == "script.py:7: first: there are 256 schedules already" and len(apps()) == 2
    assert state == "All apps are deployed, but not these schedules: timed.first is missing. Deploy again. {'timed.second'}"


def test_a_failure_has_a_class_a_cause_and_a_remedy():
    with pytest.raises(covey.NotFoundError) as raised:
        covey.Volume("none").list()
    assert vars(raised.value) == {"code": "not_found", "cause": "there is no volume none", "remedy": "`peerd volume list` lists them"}
    with pytest.raises(covey.StartError):
        covey.submit("./missing")
    job = covey.submit("true")
    assert job.wait() == 0
    with pytest.raises(covey.ConflictError):
        job.commit()
    refused = run(PEERD, "deploy", "--json", write("bad.py", APP.replace('"data"', '"data:ro"')), code=1)
    assert json.loads(refused.stderr.splitlines()[0])["error"]["cause"] == "there is no volume vol"


def test_a_dry_run_creates_nothing():
    covey.Volume("other").write("file", b"")
    write("app.py", APP + '@app.function(volumes={"data:ro": "vol"}, schedule="@daily")\ndef read(): pass\n')
    audit = run(PEERD, "audit").stdout
    assert "nothing was changed" in run(PEERD, "deploy", "--dry-run", "app.py").stdout
    assert not apps() and run(PEERD, "audit").stdout == audit and "vol " not in run(PEERD, "volume", "list").stdout


def test_a_script_learns_and_chooses_what_is_sent(capfd):
    write("app.py", APP)
    listed = json.loads(run(PEERD, "deploy", "--dry-run", "--json", "app.py").stdout)["sent"]
    assert ("files.store", "app.py") in {(each["app"], Path(each["name"]).name) for each in listed}
    write(".env", "WORD='a b'")
    job = covey.submit("sh", "-c", "echo $WORD", ".env", "app.py", env_file=".env", exclude=[".env"])
    assert job.wait() == 0 and "a b" in job.logs()
    assert "sends what the arguments name: app.py\n" in capfd.readouterr().err


def test_an_interrupted_run_leaves_no_replica_and_a_usable_client(tmp_path):
    text = f"""
        import os, signal, time
        import covey
        app = covey.App("slow")

        @app.cls(env=dict(SCRIPT=str(os.getpid())))
        class Slow:
            def __init__(self):
                with open("{tmp_path}/pid", "w") as file:
                    print(os.getpid(), end="", file=file)
                os.kill(int(os.environ["SCRIPT"]), signal.SIGINT)
                time.sleep(600)

            @covey.method
            def work(self): pass

        signal.signal(signal.SIGINT, signal.default_int_handler)
        try:
            with app.run():
                pass
        except KeyboardInterrupt:
            print(covey.Secret("NONE").exists())
    """
    assert script(text).stdout == "False\n"
    until(lambda: not Path("/proc", Path("pid").read_text()).exists())


def test_the_log_of_a_job_that_was_run_directly():
    address = json.loads(run(PEERD, "members", "--json").stdout)[0]["address"]
    run(PEERD, "run", "--address", address, "--ranks", "1", "printf", "first\\nlast")
    [job] = json.loads(run(PEERD, "ps", "--all", "--json").stdout)
    assert covey.Job(job["job"]).logs() == "first\nlast\n"
    with pytest.raises(covey.NotFoundError):
        covey.Job("0123abcd").logs()
