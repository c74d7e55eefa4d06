"""A result comes with its files on every path, and a script hears of stale copies and of calls that are dropped."""

import os
import re

import pytest
from app_support import cluster, home  # noqa: F401
from support import script, write

pytestmark = [pytest.mark.unsanitized, pytest.mark.usefixtures("cluster")]


def test_every_kind_of_map_and_variant_commits():
    text = """
        import os
        import covey
        volume, files = covey.Volume("vol"), {}
        app = covey.App("paths", volumes={"data": volume})

        @app.function()
        def append(name):
            if name not in files:
                files[name] = open(f"data/{name}", "w")
            files[name].write("x")

        @app.function()
        def driver():
            append.map(["nested"] * 5)
            volume.reload()
            return open("data/nested").read()

        @app.function()
        def names():
            return os.listdir("data")

        if __name__ == "__main__":
            with app.run():
                assert driver.call() == "xxxxx"
                rows = ["zip", "zip", "other", "zip"]
                assert len(list(zip(rows, append.imap(rows)))) == 4 and volume.read("zip") == b"xxx" and volume.read("other") == b"x"
                other = names.options(env={"A": "b"})
                assert "variant" not in other.call()
                append.options(env={"A": "b"}).call("variant")
                append.commit()
                names.reload()
                assert "variant" in other.call()
    """
    script(text)


def test_a_map_warns_of_a_lost_replica_and_a_call_of_a_stale_copy():
    text = """
        import os, sys
        import covey
        volume = covey.Volume("vol")
        app = covey.App("doubts")

        @app.function(retries=1, volumes={"data": "other"})
        def crash(marker):
            if not os.path.exists(marker):
                os.mkdir(marker)
                os._exit(1)

        @app.function(volumes={"data:ro": volume})
        def read():
            return open("data/input").read()

        @app.function()
        def outer():
            return read.call()

        if __name__ == "__main__":
            volume.write("input", b"old")
            with app.run():
                assert read.call() == "old"
                volume.write("input", b"new")
                read.reload(restart=False)
                assert read.call() == "new"
                print("fresh", file=sys.stderr)
                volume.write("input", b"newest")
                for call in (read.call, outer.call, lambda: read.spawn().result()):
                    covey._apps.notices._shown.clear()
                    assert call() == "new"
                crash.map([os.path.abspath("crashed")])
    """
    before, after = script(text).stderr.split("fresh\n")
    assert "has answered without" not in before and after.count(".read has answered without what this script has written") == 3
    assert "has lost a replica" in after


def test_a_commit_and_the_end_of_a_run_warn_of_a_replica_that_a_call_has_lost():
    text = """
        import os, sys
        import covey
        app = covey.App("lost")

        @app.function(retries=1, volumes={"data": "vol"})
        def crash(marker):
            if not os.path.exists(marker):
                os.mkdir(marker)
                os._exit(1)

        with app.run():
            crash.call(os.getcwd())
            crash.call(os.path.abspath("first"))
            for _ in range(2):
                crash.commit()
                print("committed", file=sys.stderr)
            crash.call(os.path.abspath("second"))
    """
    assert [each.count("has lost a replica") for each in script(text).stderr.split("committed\n")] == [1, 0, 1]


def test_a_run_reports_the_calls_that_its_functions_have_spawned():
    text = """
        import time
        import covey
        app = covey.App("nested")

        @app.function()
        def work(seconds):
            time.sleep(seconds)

        @app.function()
        def plan():
            work.spawn(0).result()
            work.spawn(600)

        @app.function()
        def top():
            plan.call()

        if __name__ == "__main__":
            with app.run():
                top.call()
    """
    assert re.findall(r"\.(\w+): (\d+) of its spawned calls end unfinished", script(text).stderr) == [("work", "1")]


def test_names_parameters_threads_and_variants_keep_what_the_file_says():
    write("helper.py", "FACTOR = 2")
    text = """
        import asyncio, decimal, os, pathlib
        import covey, helper
        app = covey.App("exact")
        decimal.getcontext().prec = 50

        class Scaler:
            def __init__(self, factor):
                self.factor = factor

            def apply(self, number):
                return self.factor * number

        class Model:
            def __init__(self, prepare=abs):
                self.prepare = prepare

            @covey.method
            def size(self):
                return os.environ["SIZE"], self.prepare(helper.FACTOR), decimal.getcontext().prec

            @covey.method
            async def save(self):
                pathlib.Path("model.bin").touch()
                os.utime("helper.py", (1, 1))
                pathlib.Path("data/kept").touch()
                return decimal.getcontext().prec

        Small = app.cls(name="small", env={"SIZE": "small"}, concurrency=2)(Model)
        Large = app.cls(name="large", env={"SIZE": "large"}, volumes={"data": "vol"}, max_replicas=2)(Model)

        if __name__ == "__main__":
            with app.run():
                assert asyncio.run(Small.size.call_async()) == ("small", 2, 50) and Large.size.call() == ("large", 2, 50) and Large.save.call() == 50
                assert [Small.size.bind(Scaler(each).apply).call()[1] for each in (3, 10)] == [6, 20]
                pathlib.Path("helper.py").write_text("FACTOR = 300")
                assert Small.size.options(env={"SIZE": "other"}).call() == ("other", 2, 50)
    """
    errors = script(text).stderr
    assert "decimal's precision" not in errors
    assert "large has written helper.py, model.bin outside its volumes" in errors and "does not see" not in errors


def test_files_are_committed_before_a_read_a_step_and_an_acknowledgement():
    write("rules/__init__.py", "")
    write("shared/a.txt", "")
    os.symlink("../shared", "rules/linked")
    text = """
        import os, subprocess, sys
        import covey, rules
        volume, app, items = covey.Volume("vol"), covey.App("records"), covey.durable.Queue("items")

        def touch(name):
            open(f"data/{name}", "w").close()

        @app.function(volumes={"data": volume})
        def store(name):
            if name == "step":
                with covey.durable.Workflow(name=name) as workflow:
                    workflow.step(name, touch, name)
            else:
                touch(name)
            if name == "ack":
                items.push(0)
                items.ack(items.pop())

        @app.function()
        def outer(name):
            store.call(name)

        if __name__ == "__main__":
            with app.run():
                for name in ("step", "ack"):
                    store.call(name)
                    assert name in covey._control.Client().files("vol", "")
                for name, function in (("direct", store), ("nested", outer)):
                    function.call(name)
                    assert name in volume.list()
                outer.spawn("spawned").result()
                assert "spawned" in volume.list()
                outer.map(["mapped"])
                assert "mapped" in covey._control.Client().files("vol", "")
                store.call("submitted")
                assert covey.submit("test", "-e", "data/submitted", volumes={"data:ro": volume}).wait() == 0
                store.call("last")
            assert volume.read("last") == b""
    """
    assert "rules/linked is a link to a folder, which is not sent" in script(text).stderr
