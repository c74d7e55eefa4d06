"""A function's files at the end of a call and of a replica, and spawned calls without a replica."""

import pytest
from app_support import cluster, home  # noqa: F401
from support import PYTHON_FOR_CPP, script

pytestmark = [pytest.mark.unsanitized, pytest.mark.usefixtures("cluster")]


def test_functions_commit_and_reload_in_place_and_an_outcome_includes_its_files():
    text = """
        import os, pathlib, shutil
        import covey
        volume, files = covey.Volume("vol"), []
        app = covey.App("inside", volumes={"data": volume})

        @app.function()
        def act(name, verb=None):
            if name:
                files.append(open(f"data/{name}", "w"))
                files[-1].write(name)
            verb and getattr(volume, verb)()
            return os.getpid(), sorted(os.listdir("data"))

        if __name__ == "__main__":
            import pytest
            with pytest.raises(covey.CommitError, match="the files of vol are kept"), app.run():
                pid, _ = act.call("a", "commit")
                assert volume.read("a") == b"a"
                act.spawn("b").result()
                assert volume.read("b") == b"b"
                act.map("c")
                assert volume.read("c") == b"c"
                volume.write("d", b"")
                assert act.call("", "reload") == (pid, list("abcd"))
                volume.write("e", b"")
                act.reload(restart=False)
                assert act.call("") == (pid, list("abcde"))
                pytest.raises(covey.InvalidRequestError, volume.commit)
                [chunks] = pathlib.Path().glob("state/*/*/storage/volumes/vol/chunks")
                shutil.rmtree(chunks)
                chunks.touch()
                pytest.raises(covey.CommitError, act.call, "f", "commit")
                pytest.raises(covey.CommitError, act.spawn("g").result)
                print("checked")
    """
    assert script(text).stdout == "checked\n"


@pytest.mark.parametrize(("kind", "concurrency"), [("", 1), ("", 2), ("async ", 1)], ids=["main", "thread", "coroutine"])
def test_a_replica_ends_in_order(kind, concurrency):
    sleep = "await asyncio.sleep" if kind else "time.sleep"
    text = f"""
        import asyncio, gzip, os, time
        import covey
        app, kept = covey.App("ending"), []

        @app.cls(volumes=dict(data="vol"), concurrency={concurrency})
        class Trainer:
            @covey.method
            {kind}def train(self, marker):
                kept.append(gzip.open("data/log.gz", "wt"))
                try:
                    os.mkdir(marker)
                    while True:
                        {sleep}(0.05)
                finally:
                    {sleep}(3.5)
                    kept[0].write("cleanup ")

            @covey.on_exit
            def close(self):
                kept[0].write("hook ")
                raise OSError("the hook's own")

            def __del__(self):
                kept[0].write("dropped")

        async def cancel_call():
            task = asyncio.create_task(Trainer.train.call_async(os.path.abspath("began")))
            while not os.path.exists("began") and not task.done():
                await asyncio.sleep(0.02)

        if __name__ == "__main__":
            import pytest
            with pytest.raises(covey.Error, match="the hook's own"), app.run():
                asyncio.run(cancel_call())
            print(gzip.decompress(covey.Volume("vol").read("log.gz")).decode())
    """
    assert script(text).stdout == "cleanup hook dropped\n"


def test_a_run_raises_if_a_call_or_a_thread_is_cut_off():
    text = """
        import threading, time
        import covey
        from covey._apps import workers
        app, workers.STOP_GRACE_S, workers._LAST_CALLS_S = covey.App("late"), 5, 1

        @app.function(concurrency=2)
        def work():
            threading.Thread(target=time.sleep, args=(600,), daemon=False).start()
            yield
            time.sleep(600)

        with app.run():
            next(items := work.stream())
            time.sleep(0.5)
    """
    errors = script(text, code=1).stderr.partition("covey.Error: ")[2]
    assert "a call of work is cut off 1 s after" in errors and "a thread or an atexit function is cut off" in errors


def test_spawned_calls_are_stored_and_read_while_no_replica_can_start(tmp_path):
    text = f"""
        import concurrent.futures, os, time
        import covey
        app = covey.App("cold")

        @app.cls(idle_timeout=1)
        class Slow:
            def __init__(self):
                while os.path.exists("{tmp_path}/held"):
                    time.sleep(0.05)

            @covey.method
            def run(self, name, seconds=0):
                print("runs", name)
                os.mkdir("{tmp_path}/" + name)
                time.sleep(seconds)
                return name

        @app.function()
        def front(id):
            return covey.SpawnedCall(id).result(), Slow.run.spawn("inner").id

        if __name__ != "__main__":
            app.deploy()  # which ends the import
        import pytest
        with pytest.raises(covey.Error, match="(?s)1 of its spawned calls have failed.*FileExistsError"), app.run():
            from app_support import apps, until
            first = Slow.run.spawn("first")
            assert first.result() == "first"
            until(lambda: time.sleep(0.5) or any(each["state"] == "idle" for each in apps().values()))
            os.mkdir("held")
            assert first.done() and first.result(0) == front.call(first.id)[0] == "first"
            second, cancelled = Slow.run.spawn("second"), Slow.run.spawn("cancelled")
            cancelled.cancel()
            assert not second.done()
            pytest.raises(TimeoutError, second.result, 0)
            pytest.raises(concurrent.futures.CancelledError, cancelled.result)
            os.rmdir("held")
            until(lambda: os.path.exists("second") and os.path.exists("inner"))
            assert second.result() == "second" and not os.path.exists("cancelled")
            until(Slow.run.spawn("first").done)
            Slow.run.spawn("last", 1)
    """
    done = script(text, **PYTHON_FOR_CPP)
    assert done.stdout.count("runs first") == 2 and "runs last" in done.stdout
