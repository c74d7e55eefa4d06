"""Cancelling, killing, time limits and Ctrl-C free the workers, and end what the work has started."""
# mypy: disable-error-code="attr-defined, func-returns-value"

import asyncio
import concurrent.futures
import os
import subprocess
import time

import covey
from lazy_pytest import pytest
from support import is_running, script, until

pytestmark = pytest.mark.usefixtures("two_workers")


def block(folder):
    """Writes its pid, and that of a daemon that it has started."""
    daemon = subprocess.check_output(["setsid", "sh", "-c", "sleep 600 > /dev/null 2>&1 & echo $!"], text=True)
    (folder / f"pids-{os.getpid()}-{int(daemon)}").touch()
    time.sleep(600)


def pids_in(folder, count=1):
    until(lambda: len(list(folder.glob("pids-*"))) == count)
    return [pid for each in folder.glob("pids-*") for pid in each.name.split("-")[1:]]


def wait_for_end(pids):
    until(lambda: not any(map(is_running, pids)))


class Actor:
    def __init__(self, folder=None):
        self.log = []
        if folder:
            block(folder)

    def run(self, function, *args):
        try:
            return function(*args)
        finally:
            self.log.append("left")

    def spin(self, marker):
        try:
            marker.touch()
            while True:
                time.sleep(0.01)
        finally:
            self.log.append("left")

    def read(self):
        return self.log


class AsyncActor(Actor):
    async def spin(self, marker):
        try:
            marker.touch()
            await asyncio.sleep(600)
        finally:
            self.log.append("left")


def test_cancelling_ends_a_task_with_its_programs_and_tasks(tmp_path):
    inner = covey.remote(block)
    running = [inner.remote(tmp_path), covey.remote(lambda: inner.remote(tmp_path).result()).remote()]
    pids = pids_in(tmp_path, 2)
    dependent, finished = covey.remote(repr).remote(running[0]), concurrent.futures.Future[int]()
    assert not running[0].cancel() and covey.cancel(running) and all(each.cancelled() for each in running)
    wait_for_end(pids)
    with pytest.raises(concurrent.futures.CancelledError):
        dependent.result()
    with pytest.raises(TypeError, match="futures of covey"):
        covey.cancel(finished)
    done = covey.remote(abs).remote(-1)
    assert done.result() == 1 and not covey.cancel(done) and done.result() == 1


@pytest.mark.parametrize("kind", [Actor, AsyncActor])
@pytest.mark.parametrize("options", [{}, {"restarts": 1}, {"shared": True}, {"max_concurrency": 2}], ids=str)
def test_a_method_is_stopped_and_its_actor_lives_on(tmp_path, kind, options):
    actor = covey.remote(kind).options(**options).remote()
    running = actor.spin.remote(tmp_path / "started")
    until((tmp_path / "started").exists)
    assert covey.cancel(running) and running.cancelled()
    until(lambda: actor.read.remote().result() == ["left"])
    with pytest.raises(covey.TimedOutError, match="spin was stopped after running for 0.2 s"):
        actor.spin.options(time_limit=0.2).remote(tmp_path / "started").result()
    until(lambda: actor.read.remote().result() == ["left"] * 2)


def test_a_cancelled_generator_frees_its_actor(tmp_path):
    class Producer(Actor):
        def items(self, marker):
            yield 1
            self.spin(marker)

    actor = covey.remote(Producer).remote()
    for number in range(1, 31):  # the interruption and the closing arrive in either order
        stream = actor.items.remote(marker := tmp_path / str(number))
        assert next(stream) == 1
        until(marker.exists)
        assert covey.cancel(stream) and actor.read.remote().result() == ["left"] * number and list(stream) == []


def test_a_cancelled_method_that_is_queued_never_runs(tmp_path):
    actor = covey.remote(Actor).remote()
    calls = [actor.spin.remote(tmp_path / str(number)) for number in range(20)]
    until((tmp_path / "0").exists)
    assert covey.cancel(calls) and actor.read.remote().result() == ["left"] and os.listdir(tmp_path) == ["0"]


def test_a_timeout_lets_a_method_finish():
    actor = covey.remote(Actor).remote()
    actor.read.remote().result()
    first, second = (actor.run.options(timeout=0.3).remote(time.sleep, 2) for _ in range(2))
    assert first.exception().code == second.exception().code == "timed_out" and "behind earlier calls" in str(second.exception())
    assert actor.read.remote().result() in (["left"], ["left"] * 2)


@pytest.mark.parametrize("options", [{}, {"restarts": 3, "name": "killed"}], ids=str)
def test_killing_ends_an_actor_with_its_programs(tmp_path, options):
    actor = covey.remote(Actor).options(resources={"licence": 2}, **options).remote()
    calls = [actor.run.remote(block, tmp_path), actor.read.remote()]
    pids = pids_in(tmp_path)
    covey.kill(covey.get_actor("killed") if options else actor)
    assert not any(map(is_running, pids))
    assert all(isinstance(each.exception(), covey.ActorLostError) for each in [*calls, actor.read.remote()])
    covey.kill(actor)
    covey.stop(covey.remote(Actor).options(resources={"licence": 2}, **options).remote())


@pytest.mark.parametrize("options", [{}, {"restarts": 1}], ids=str)
def test_killing_ends_a_constructor(tmp_path, options):
    actor = covey.remote(Actor).options(**options).remote(tmp_path)
    pids = pids_in(tmp_path)
    covey.kill(actor)
    wait_for_end(pids)
    assert isinstance(actor.read.remote().exception(), covey.ActorLostError)


def test_killing_a_shared_actor_spares_the_others(tmp_path):
    actors = [covey.remote(Actor).options(shared=True).remote() for _ in range(4)]
    running = actors[0].spin.remote(tmp_path / "started")
    until((tmp_path / "started").exists)
    covey.kill(actors[0])
    assert isinstance(running.exception(), covey.ActorLostError) and covey.get([each.read.remote() for each in actors[1:]]) == [[]] * 3


def test_killing_a_shared_actor_ends_its_process_or_warns():
    done = script("""
        import covey, os, subprocess, sys, time
        covey.init(1)

        @covey.remote(shared=True)
        class Stuck:
            def pids(self):
                return os.getpid(), subprocess.Popen(["sleep", "600"]).pid
            def block(self, marker):
                os.mkdir(marker)
                time.sleep(600)

        def kill(actor, marker):
            pids, running = actor.pids.remote().result(), actor.block.remote(marker)
            while not os.path.exists(marker):
                time.sleep(0.01)
            covey.kill(actor)
            assert isinstance(running.exception(), covey.ActorLostError)
            return [os.path.exists(f"/proc/{each}") for each in pids]

        assert kill(Stuck.remote(), "alone") == [False, False]
        pool = covey.Pool(Stuck, 1)
        pids = pool.pids.remote().result()
        covey.kill(pool)
        assert not any(os.path.exists(f"/proc/{each}") for each in pids)
        print("no warning so far", file=sys.stderr, flush=True)

        first, second, third = Stuck.remote(), Stuck.remote(), Stuck.remote()
        assert len({each.pids.remote().result()[0] for each in (first, second, third)}) == 1
        assert kill(first, "first") == [True, True]
        covey.stop(second)
        assert kill(third, "last") == [True, True]  # the second may have left exit handlers
        assert Stuck.remote().pids.remote().result()
    """)
    assert done.stderr.startswith("no warning so far")
    assert "Stuck was killed, but not its process" in done.stderr


def test_killing_ends_the_constructor_of_a_shared_actor():
    script("""
        import covey, os, time
        covey.init(1)

        class Stuck:
            def __init__(self):
                os.symlink(f"/proc/{os.getpid()}", "process")
                time.sleep(600)

        actor = covey.remote(shared=True)(Stuck).remote()
        while not os.path.exists("process"):
            time.sleep(0.01)
        covey.kill(actor)
        while os.path.exists("process"):
            time.sleep(0.01)
    """)


def test_a_time_limit_counts_only_running_time(tmp_path):
    sleep = covey.remote(time.sleep)
    assert covey.get([sleep.options(time_limit=2).remote(0.1) for _ in range(60)]) == [None] * 60
    assert sleep.options(timeout=2).map([0.1] * 60) == [None] * 60
    with pytest.raises(covey.TimedOutError, match="block was stopped"):
        covey.remote(block).options(time_limit=3).remote(tmp_path).result()
    wait_for_end(pids_in(tmp_path))

    @covey.remote(time_limit=0.5)
    def slow_items():
        while True:
            yield time.sleep(0.2)

    with pytest.raises(covey.TimedOutError):
        list(slow_items.remote())


def test_closing_a_stream_stops_a_generator_that_is_stuck(tmp_path):
    @covey.remote
    def items():
        try:
            yield (tmp_path / "started").touch()
            time.sleep(600)
        finally:
            (tmp_path / "closed").touch()

    stream = items.remote()
    next(stream)
    stream.close()
    until((tmp_path / "closed").exists)


@pytest.mark.parametrize(
    "wait",
    [
        "f.remote(0).result()",
        "covey.get([f.remote(number) for number in range(9)])",
        "f.map(range(9))",
        "list(covey.Executor().map(block, range(9)))",
        "with covey.Executor() as executor: executor.submit(block, 0)",
    ],
)
def test_ctrl_c_frees_the_workers(wait):
    done = script(f"""
        import os, signal, time, covey
        covey.init(1)
        script = os.getpid()
        def block(_):
            time.sleep(0.2)
            os.kill(script, signal.SIGINT)
            time.sleep(600)
        f = covey.remote(block)
        signal.signal(signal.SIGINT, signal.default_int_handler)
        try:
            {wait}
        except KeyboardInterrupt:
            print(covey.remote(abs).remote(-1).result())
    """)
    assert (done.stdout, done.stderr) == ("1\n", "")
