"""At an orderly end, work finishes or its loss is reported."""

import zipfile
from pathlib import Path

from lazy_pytest import pytest
from support import RUN, script, write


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


def test_an_actor_ends_although_it_is_referred_to_and_other_objects_are_reported():
    write(
        "library.py",
        """
        import os
        class Cache:
            def __del__(self, owner=int(os.environ.setdefault("OWNER", str(os.getpid()))), getpid=os.getpid, mkdir=os.mkdir):
                if getpid() != owner:
                    mkdir("stale.saved")
        kept, cache = [], Cache()
        """,
    )
    done = script("""
        import functools, os, signal, zipfile, covey, library
        covey.init(1)
        SUFFIX = ".saved"
        class Saver:
            instances = []
            def __init__(self, name):
                self.name, self.archive = name, zipfile.ZipFile(name + ".zip", "w")
                if name == "cache":
                    self.cached()
                elif name == "signal":
                    signal.signal(signal.SIGTERM, self.handle)
                elif name == "module":
                    library.kept.append(self)
                else:
                    Saver.instances.append(self)
            @functools.lru_cache
            def cached(self):
                pass
            def handle(self, *arguments):
                pass
            def __del__(self):
                self.archive.writestr("entry", "")
                os.mkdir(self.name + SUFFIX)
        actors = [covey.remote(shared=name == "shared")(Saver).remote(name) for name in ("cache", "signal", "module", "class", "shared")]
        covey.get([each.handle.remote() for each in actors])
    """)
    names = {"cache", "signal", "module", "class", "shared"}
    assert {each.stem for each in Path().glob("*.saved")} == names
    assert not done.stderr
    for name in names:
        with zipfile.ZipFile(f"{name}.zip") as archive:
            assert archive.namelist() == ["entry"]


def test_an_actor_that_a_daemon_thread_uses_ends_without_its_destructor():
    done = script("""
        import sys, threading, time, covey
        covey.init(1)
        class Slow:
            def __del__(self, sleep=time.sleep):
                sleep(0.2)  # so that the thread misses its globals
        class Poller:
            def start(self):
                sys.modules["__main__"].slow = [Slow()]
                self.thread = threading.Thread(target=self.poll, daemon=True)
                self.thread.start()
            def poll(self):
                while self.thread:
                    time.sleep(0.01)
            def __del__(self):
                self.thread.join()
        poller = covey.remote(Poller).remote()
        poller.start.remote().result()
    """)
    assert not done.stderr


@pytest.mark.parametrize(("ending", "launcher"), [("", []), ("", [*RUN, "-n", "2"]), ("covey.shutdown()", [])], ids=["exit", "peerd", "shutdown"])
def test_the_end_waits_for_every_call_and_says_for_which(ending, launcher):
    done = script(
        f"""
        import os, time, covey
        covey.init(2)
        def save(name, seconds=0.1):
            time.sleep(seconds)
            os.mkdir(f"{{name}}.saved")
        class Saver:
            def save(self, name): save(name)
        covey.remote(save).remote("task", 3)
        covey.remote(lambda: covey.remote(save).remote("nested") and None).remote()
        covey.remote(Saver).remote().save.remote("actor")
        covey.Executor().submit(save, "executor").add_done_callback(lambda _: covey.remote(save).remote("callback"))
        covey.ActorPool([covey.remote(Saver).remote()]).map(lambda actor, name: actor.save.remote(name), "abc")
        {ending}
        """,
        *launcher,
    )
    assert {each.stem for each in Path().glob("*.saved")} == {"task", "nested", "actor", "executor", "callback", *"abc"}
    assert done.stderr.startswith("covey: waiting for unfinished calls: ") and "1 of save" in done.stderr and done.stderr.count("\n") == 1


def test_a_call_that_only_waits_on_an_empty_queue_is_cancelled_when_no_item_can_come():
    done = script("""
        import os, time, covey
        covey.init(2)
        items = covey.Queue()
        def consume():
            try:
                while True: os.mkdir(f"{items.get()}.saved")
            finally:
                os.mkdir(f"{os.getpid()}.ended")
        class Plain:
            def run(self): consume()
            def flush(self): os.mkdir("flushed.saved")
        class Concurrent:
            async def run(self):
                while True: os.mkdir(f"{await items.get_async()}.saved")
        plain = covey.remote(Plain).remote()
        plain.run.remote(), plain.flush.remote()
        covey.remote(Concurrent).remote().run.remote()
        covey.remote(max_concurrency=2)(Plain).remote().run.remote()
        covey.remote(lambda: covey.remote(consume).remote().result()).remote()
        covey.remote(lambda: time.sleep(2) or items.put("late")).remote()
    """)
    assert {each.stem for each in Path().glob("*.saved")} == {"late", "flushed"} and len(list(Path().glob("*.ended"))) == 3
    assert "error" not in done.stderr and "warning" not in done.stderr


@pytest.mark.parametrize(
    ("text", "code"),
    [
        ("fail.remote(0)", 1),
        ("fail.remote(0); sys.exit(3)", 3),
        ("covey.remote(lambda: fail.remote(0) and None).remote().result()", 1),
        ("covey.remote(lambda: fail.remote(0) and None).remote().result(); time.sleep(2.5)", 1),
        ("covey.Executor().submit(abs, type('Unsendable', (), {'__reduce__': lambda _: 1 / 0})())", 1),
        ("covey.cancel(covey.remote(time.sleep).remote(600))", 0),
        ("event = covey.remote(__import__('threading').Event).remote(); event.wait.remote(), event.wait.remote(); covey.kill(event)", 0),
        ("try: fail.map([0] * 9)\nexcept ZeroDivisionError: pass", 0),
        ("covey.remote(time.sleep).remote(600); covey.shutdown(wait=False)", 0),
    ],
    ids=["unread", "own_code", "nested", "nested_earlier", "unsent", "cancelled", "killed", "map", "no_wait"],
)
def test_a_failure_that_nobody_has_read_fails_the_script(text, code):
    start = "import sys, time, covey\ncovey.init(1)\nfail = covey.remote(lambda x: 1 / x)\nlog = open('log', 'w')\nlog.write('flushed')\n"
    done = script(start + text, code=code)
    assert ("ZeroDivisionError" in done.stderr) == bool(code) and Path("log").read_text() == "flushed"


def test_a_process_that_does_not_exit_is_killed_and_fails_the_script():
    done = script(
        """
        import time, covey
        class Stuck:
            def __del__(self):
                time.sleep(600)
        covey.remote(name="stuck")(Stuck).remote()
        """,
        code=1,
        COVEY_PYTHON_STOP_GRACE="1",
    )
    assert "error: the process that has run Stuck did not exit: it was killed after 1 s" in done.stderr


def test_what_tasks_and_actors_leave_unfinished_is_reported():
    text = """
        import asyncio, os, covey
        covey.init(2)
        class Server:
            async def upload(self):
                try:
                    await asyncio.sleep(600)
                finally:
                    os.mkdir("closed")
            async def start(self):
                self.task, self.failed = asyncio.create_task(self.upload()), covey.remote(divmod).remote(1, 0)
                await asyncio.wait([self.failed])
        server = covey.remote(Server).remote()
        server.start.remote().result()
    """
    done = script(text, code=1)
    for text in ("background tasks: Server.upload", "ZeroDivisionError"):
        assert text in done.stderr
    assert Path("closed").exists()


def test_a_cancelled_method_ends_although_it_has_missed_the_signal():
    """Python misses a signal that arrives just before a blocking call. This method takes the first one away instead."""
    script("""
        import os, signal, time, covey
        covey.init(1)
        class Sleeper:
            def sleep(self):
                interruption = {signal.SIGRTMIN + 2}
                signal.pthread_sigmask(signal.SIG_BLOCK, interruption)
                os.mkdir("started")
                signal.sigwait(interruption)
                signal.pthread_sigmask(signal.SIG_UNBLOCK, interruption)
                time.sleep(600)
            def answer(self):
                return 42
        sleeper = covey.remote(Sleeper).remote()
        call = sleeper.sleep.remote()
        while not os.path.exists("started"):
            time.sleep(0.01)
        covey.cancel(call)
        assert sleeper.answer.remote().result() == 42
    """)
