"""Functions that pass files to each other through a volume."""

import json

import covey
import pytest
from app_support import apps, cluster, daemon, deploy, home  # noqa: F401
from covey._control import Client
from support import LIMIT_S, PEERD, PYTHON_FOR_CPP, run, script, write

pytestmark = [pytest.mark.unsanitized, pytest.mark.usefixtures("cluster")]

APP = """
import os
import covey
app = covey.App("files")

@app.function(volumes={"data": "vol"}, OPTIONS)
def writer(name):
    open(f"data/{name}", "w").close()

@app.function(volumes={"data:ro": "vol"}, OPTIONS)
def reader(_=None):
    return sorted(os.listdir("data"))
"""


@pytest.mark.parametrize("folder", ["", "/inner"], ids=["whole", "folder"])
def test_a_reader_can_be_deployed_with_the_writer_of_a_new_volume(folder):
    deploy(write("app.py", APP.replace("OPTIONS", "").replace(':ro": "vol', f':ro": "vol{folder}')))
    covey.Volume("vol").write(f"{folder}/later".lstrip("/"), b"")
    assert covey.lookup("files", "reader").spawn().result() == ["later"]


@pytest.mark.parametrize("options", ["", "max_replicas=2"], ids=["local", "scheduled"])
def test_a_reader_sees_what_is_committed_at_its_first_call_and_after_a_reload(options):
    text = """
with app.run():
    from app_support import apps
    writer.call("a")
    writer.commit()
    assert "failed" not in [each["state"] for each in apps().values()], apps()
    assert covey.Volume("vol").list() == ["a"]
    assert reader.map(range(4)) == [["a"]] * 4
    writer.spawn("b").result()
    writer.commit()
    reader.reload()
    assert reader.call() == ["a", "b"]
"""
    assert "covey: warning" not in script(APP.replace("OPTIONS", options) + text, **PYTHON_FOR_CPP).stderr


def test_the_first_call_gets_the_latest_version_although_the_deployment_lacks_the_token():
    token = "0123456789abcdef0123"
    covey.Secret("OWN_TOKEN").set(token)
    assert "covey: warning" not in deploy(write("app.py", APP.replace("OPTIONS", "token_secret='OWN_TOKEN'"))).stderr
    run(PEERD, "volume", "put", "vol", write("later", ""))
    call = "import covey; print(covey.lookup('files', 'reader').call())"
    assert script(call, COVEY_HTTP_TOKEN=token).stdout == "['later']\n"


def test_functions_share_a_folder_on_a_machine_where_all_of_them_fit():
    text = """
        import sqlite3
        import covey
        app = covey.App("shop", volumes={"data": "ledger"})

        def insert():
            with sqlite3.connect("data/shop.db") as database:
                database.execute("create table if not exists entries(kind)")
                database.execute("insert into entries values(1)")
                return database.execute("select count(*) from entries").fetchone()[0]

        @app.function(FIRST)
        def order():
            return insert(), refund.call(), insert()

        @app.function(SECOND)
        def refund():
            return insert()
    """
    invitation = json.loads(run(PEERD, "invite", "--json", "--machines", "1").stdout)["invitation"]
    options = ["--worker", "--name", "two", "--label", "zone=b", "--gpus", "2", "--state-dir", "two", "--programs", "programs"]
    with daemon(PEERD, "join", invitation, "--bind", "127.0.0.1:0", *options):
        for number, needs in enumerate(["gpus=2", "where={'zone': 'b'}"]):
            deploy(write("app.py", text.replace("FIRST", "").replace("SECOND", needs)))
            assert covey.lookup("shop", "order").call() == tuple(range(3 * number + 1, 3 * number + 4))
            assert {each["machine"] for app in apps().values() for each in app["replicas"]} == {"two"}
    refused = deploy(write("app.py", text.replace("FIRST", "where={'zone': 'a'}").replace("SECOND", needs)), code=1)
    assert "no machine has both zone=a and zone=b" in refused.stderr and ":shared" in refused.stderr


def test_each_firing_of_a_schedule_sees_the_latest_version():
    text = """
        import os
        import covey
        app = covey.App("timed")

        @app.function(volumes={"data:ro": "vol"}, schedule="@yearly")
        def report():
            print(*sorted(os.listdir("data")))
    """
    covey.Volume("vol").write("a", b"")
    deploy(write("app.py", text))
    for name, seen in (("b", "a b\n"), ("c", "a b c\n")):
        covey.Volume("vol").write(name, b"")
        assert seen in run(PEERD, "schedule", "run", "--force", "timed.report").stdout

    # A replica that has started without a call, as after its daemon's restart.
    run(PEERD, "app", "scale", "timed.report", "--min", "1")
    Client(PEERD).commit("app.reload", "timed.report")
    Client(PEERD).wait_for_app("timed.report", "running", LIMIT_S)
    covey.Volume("vol").write("d", b"")
    assert "a b c d\n" in run(PEERD, "schedule", "run", "--force", "timed.report").stdout
