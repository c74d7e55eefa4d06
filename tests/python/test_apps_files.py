"""A result comes with its files on every path, and a script hears of stale copies and of calls that are dropped."""

import re

import pytest
from app_support import cluster, home  # noqa: F401
from support import script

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
        app = covey.App("doubts", volumes={"data": volume})

        @app.function(retries=1)
        def read(marker=None):
            if marker and not os.path.exists(marker):
                os.mkdir(marker)
                os._exit(1)
            return open("data/input").read()

        if __name__ == "__main__":
            with app.run():
                volume.write("input", b"old")
                assert read.call() == "old"
                volume.write("input", b"new")
                read.reload(restart=False)
                assert read.call() == "new"
                print("fresh", file=sys.stderr)
                volume.write("input", b"newest")
                assert read.call() == "new"
                read.map([os.path.abspath("crashed")])
    """
    before, after = script(text).stderr.split("fresh\n")
    assert "has answered without" not in before and after.count("has answered without what this script has written to the volume vol") == 1
    assert "has lost a replica" in after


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
