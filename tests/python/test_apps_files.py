"""A result comes with its files on every path, readers see their caller's writes, and a run waits for its calls."""

import json
import os

import pytest
from app_support import cluster, daemon, home  # noqa: F401
from support import PEERD, PYTHON_FOR_CPP, run, script, write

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


def test_a_reader_sees_what_its_caller_has_written_on_every_path():
    text = """
        import pathlib
        import covey
        volume, app, file = covey.Volume("vol"), covey.App("fresh"), pathlib.Path("data/input")

        @app.function(volumes={"data": volume})
        def write(text, reads=False):
            file.write_text(text)
            return reads and read.call()

        @app.function(volumes={"data": volume})
        def steps():
            for each in "xy":
                file.write_text(each)
                yield each
                while not pathlib.Path(f"data/{each}").exists():
                    pass

        @app.function(volumes={"data:ro": volume})
        def read(_=None):
            return file.read_text()

        @app.function()
        def outer(text=None, reads=True):
            text and write.call(text)
            return reads and read.call()

        if __name__ == "__main__":
            volume.write("input", b"old")
            with app.run():
                assert read.call() == "old"
                readers = read.call, outer.call, lambda: read.spawn().result(), lambda: read.map([0])[0]
                writers = write.call, lambda text: volume.write("input", text.encode()), lambda text: outer.call(text, False), write.spawn
                for number, (writer, reader) in enumerate([*zip(writers, readers), *zip(writers, reversed(readers))]):
                    getattr(writer(str(number)), "result", str)()
                    assert reader() == str(number), number
                assert outer.call("nested") == "nested" and write.call("own", reads=True) == "own"
                for each in steps.stream():
                    assert read.call() == each
                    volume.write(each, b"")
    """
    assert "covey: warning" not in script(text).stderr


def test_a_lost_process_loses_no_files_and_a_lost_machine_fails_the_commit():
    text = """
        import os, sys
        import covey
        app = covey.App("lost")

        @app.function(retries=1, volumes={"data": "vol"}, where={"kind": "worker"})
        def store(name, marker=None, victim=None):
            open(f"data/{name}", "w").close()
            if marker and not os.path.exists(marker):
                os.mkdir(marker)
                victim and os.kill(victim, 9)
                os._exit(1)

        with app.run():
            import pytest
            store.call("a")
            store.call("b", os.path.abspath("first"))
            store.commit()
            assert covey.Volume("vol").list() == ["a", "b"]
            store.call("c")
            pytest.raises(covey.WorkerLostError, store.options(retries=0).call, "d", os.path.abspath("second"), int(os.environ["WORKER"]))
            pytest.raises(covey.CommitError, store.commit)
            os._exit(0)
    """
    invitation = json.loads(run(PEERD, "invite", "--json", "--machines", "1").stdout)["invitation"]
    options = ["--worker", "--name", "two", "--label", "kind=worker", "--state-dir", "two", "--programs", "programs"]
    with daemon(PEERD, "join", invitation, "--bind", "127.0.0.1:0", *options) as worker:
        assert "covey: warning" not in script(text, WORKER=str(worker.pid)).stderr


def test_a_run_waits_for_all_calls_that_were_spawned_in_it():
    text = """
        import sys, time
        import covey
        app = covey.App("nested")

        @app.function(volumes={"out": "results"})
        def work(name, more=0):
            time.sleep(0.5)
            open(f"out/{name}", "x").close()
            more and work.spawn(f"{name}+", more - 1)

        @app.function(listen=0)
        def plan(name):
            work.spawn(name)

        if __name__ == "__main__":
            from app_support import request
            with app.run():
                work.spawn("own", 1)
                plan.call("nested")
            with app.run():
                assert request(plan.url + "?name=web")[0] == 200
                sys.exit()
    """
    script(text, **PYTHON_FOR_CPP)
    assert run(PEERD, "volume", "get", "results", "/", "files") and sorted(os.listdir("files")) == ["nested", "own", "own+", "web"]


@pytest.mark.parametrize("action", ["work.commit()", "work.reload()", "app.deploy()"])
def test_a_spawned_call_with_a_volume_finishes_before_its_replica_ends(action, tmp_path):
    text = f"""
        import os, threading, time
        import covey
        app = covey.App("once")

        @app.function(volumes=dict(data="vol"))
        def invoice():
            with open("data/sent", "a") as file:
                file.write("x")
            os.makedirs("{tmp_path}/began", exist_ok=True)
            while not os.path.exists("{tmp_path}/go"):
                time.sleep(0.02)

        if __name__ == "__main__":
            from app_support import apps, until
            app.deploy()
            work = covey.lookup("once", "invoice")
            call = work.spawn()
            until(lambda: os.path.exists("began"))

            def release():
                until(lambda: "stopping" in [each["state"] for each in apps()["once.invoice"]["replicas"]])
                time.sleep(1)
                os.mkdir("go")

            threading.Thread(target=release).start()
            {action}
            call.result()
            assert covey.Volume("vol").read("sent") == b"x"
    """
    script(text, **PYTHON_FOR_CPP)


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
    assert "covey: warning" not in script(text).stderr


def test_files_are_committed_before_a_read_a_step_and_an_acknowledgement():
    text = """
        import os, subprocess, sys
        import covey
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
    script(text)


def test_a_package_is_sent_with_the_folders_that_it_links_to():
    write("rules/__init__.py", "")
    write("shared/a.txt", "")
    os.symlink("../shared", "rules/linked")
    text = """
        import glob
        import covey, rules
        app = covey.App("links")

        @app.function()
        def names():
            return glob.glob("rules/*/*.txt")

        with app.run():
            assert names.call() == names() == ["rules/linked/a.txt"]
    """
    assert "covey: warning" not in script(text).stderr
    os.symlink("../rules", "shared/back")
    assert "rules/linked/back, a link to a folder that contains it; move it out" in script(text, code=1).stderr
