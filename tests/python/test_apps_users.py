"""The functions of a user who is no administrator."""

import json
import os
import sys

import pytest
from app_support import daemon, home  # noqa: F401
from support import OWN_LIBRARIES, PEERD, PYTHON_FOR_CPP, TOP, run, script, until

pytestmark = [pytest.mark.unsanitized, pytest.mark.usefixtures("home")]


def test_a_daemon_stores_and_reads_spawned_calls_for_a_user_and_follows_no_links():
    text = """
        import concurrent.futures, os, pathlib, time
        import covey
        app = covey.App("cold")

        @app.cls(idle_timeout=1)
        class Slow:
            def __init__(self):
                while os.path.exists(os.environ["COVEY_JOB_STORAGE"] + "/held"):
                    time.sleep(0.05)

            @covey.method
            def run(self, name):
                os.mkdir(os.environ["COVEY_JOB_STORAGE"] + "/" + name)
                return name

        with app.run():
            import pytest
            from app_support import apps, until
            from covey._apps.routes import routes
            from covey._apps.stored_calls import ask_daemon

            top, outside = pathlib.Path("storage/users/alice"), pathlib.Path("outside").absolute()
            first = Slow.run.spawn("first")
            assert first.result() == "first"
            until(lambda: time.sleep(0.5) or any(each["state"] == "idle" for each in apps().values()))
            (top / "held").touch()
            [calls], [route], handle = top.glob("apps/*/calls"), routes.values(), first.id.rpartition("/")[2]
            assert ask_daemon(route, verb="done", handle=handle) == {"done": True}
            assert first.done() and first.result(0) == "first"

            calls.rename(outside)
            calls.symlink_to(outside)
            before = sorted(outside.rglob("*"))
            assert ask_daemon(route, verb="result", handle=handle) is None
            assert ask_daemon(route, verb="spawn", key="0" * 32, token="", function="run", main="", pickle="") is None
            assert sorted(outside.rglob("*")) == before
            calls.unlink()
            outside.rename(calls)

            second, cancelled = Slow.run.spawn("second"), Slow.run.spawn("cancelled")
            cancelled.cancel()
            assert not second.done()
            pytest.raises(concurrent.futures.CancelledError, cancelled.result)
            assert {each.stat().st_uid for each in calls.rglob("*")} == {top.stat().st_uid}
            (top / "held").unlink()
            until((top / "second").exists)
            assert second.result() == "second" and not (top / "cancelled").exists()
    """
    folders = {sys.prefix, sys.base_prefix, os.path.dirname(os.path.realpath(sys.executable)), str(TOP), *filter(os.path.isdir, sys.path[1:])}
    shares = [f"--share-path={each}" for each in folders | OWN_LIBRARIES if not each.startswith("/usr")]
    with daemon(PEERD, "init", "--bind", "127.0.0.1:0", "--storage", os.path.abspath("storage"), *shares):
        state = until(lambda: [each for each in json.loads(run(PEERD, "state", "--json").stdout) if each["role"] == "leader"])
        if state[0]["limits"]:
            pytest.skip(state[0]["limits"][0])
        run(PEERD, "login", json.loads(run(PEERD, "invite", "--json", "alice").stdout)["invitation"])
        script(text, **PYTHON_FOR_CPP)
