"""At an orderly end, work finishes or its loss is reported."""

from pathlib import Path

from lazy_pytest import pytest
from support import RUN, script


@pytest.mark.parametrize(
    ("ending", "launcher"),
    [("", []), ("", [*RUN, "-n", "2"]), ("covey.stop(actors[1]); del actors, pool; covey.shutdown()", [])],
    ids=["exit", "peerd", "stop"],
)
def test_destructors_exit_handlers_and_threads_have_time(ending, launcher):
    """Each takes longer than the launcher waits for a worker."""
    done = script(
        f"""
        import atexit, os, threading, time, covey
        covey.init(1)
        def save(name):
            time.sleep(4)
            os.mkdir(name + ".saved")
        class Saver:
            def prepare(self, name):
                self.name, self.cycle = name, self if name == "cycle" else None
                if name == "handler":
                    atexit.register(save, name)
                if name == "thread":
                    threading.Thread(target=save, args=[name]).start()
            def __del__(self):
                if self.name not in ("handler", "thread"):
                    save(self.name)
        names = "destructor", "handler", "thread", "cycle", "shared"
        actors, pool = [covey.remote(shared=name == "shared")(Saver).remote() for name in names], covey.Pool(Saver, 1)
        covey.get([each.prepare.remote(name) for each, name in zip([*actors, pool], [*names, "pool"])])
        covey.remote(lambda: atexit.register(save, "task") and None).remote().result()
        {ending}
        """,
        *launcher,
        COVEY_PYTHON_STOP_GRACE="100",
    )
    assert {each.stem for each in Path().glob("*.saved")} == {"destructor", "handler", "thread", "cycle", "shared", "pool", "task"}
    assert done.stderr == ""


def test_a_process_that_does_not_exit_is_killed_and_reported():
    done = script(
        """
        import time, covey
        class Stuck:
            def __del__(self):
                time.sleep(600)
        covey.remote(name="stuck")(Stuck).remote()
        """,
        COVEY_PYTHON_STOP_GRACE="1",
    )
    assert "the process that has run Stuck did not exit: it was killed after 1 s" in done.stderr


def test_what_tasks_and_actors_leave_unfinished_is_reported():
    done = script("""
        import asyncio, os, subprocess, time, covey
        covey.init(2)
        class Server:
            async def upload(self):
                try:
                    await asyncio.sleep(600)
                finally:
                    os.mkdir("closed")
            async def start(self):
                self.task, self.failed = asyncio.create_task(self.upload()), covey.remote(divmod).remote(1, 0)
                subprocess.Popen(["sleep", "600"])
                await asyncio.wait([self.failed])
        server = covey.remote(Server).remote()
        server.start.remote().result()
        covey.remote(lambda: covey.remote(time.sleep).remote(600) and None).remote().result()
    """)
    for text in ("are unfinished, and drop them: 1", "background tasks: Server.upload", "kills the program sleep", "ZeroDivisionError"):
        assert text in done.stderr
    assert Path("closed").exists()
