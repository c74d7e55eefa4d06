"""Each actor and running task has a process, with its own state, cores and GPUs."""

import os
import sys

from fake_driver import install_fake_driver
from lazy_pytest import pytest
from support import RUN, script, write

FOUR_GPUS = {"CUDA_VISIBLE_DEVICES": "4,5,6,7"}


def test_an_actor_has_its_own_state_on_its_main_thread():
    script("""
        import os, random, threading, time, covey
        covey.init(1)
        total = 0

        @covey.remote
        class Actor:
            lines = []
            def __init__(self, seed):
                random.seed(seed)
            def step(self, other=None):
                global total
                total += 1
                self.lines.append(total)
                return random.random(), self.lines, threading.current_thread() is threading.main_thread()

        actors = [Actor.remote(seed) for seed in range(3)]
        assert covey.get([each.step.remote() for each in actors]) == [(random.Random(seed).random(), [1], True) for seed in range(3)]
        assert isinstance(covey.remote(time.sleep).options(timeout=0.2).remote(600).exception(), covey.TimedOutError)
        assert isinstance(covey.remote(os._exit).remote(1).exception(), covey.WorkerLostError)

        def intrude(actor):
            global total
            total, Actor.lines = 100, ["wrong"]
            return actor.step.remote((Actor(0), lambda: total)).result()[1]
        assert covey.remote(intrude).remote(actors[0]).result() == [1, 2]
        busy = covey.remote(time.sleep).remote(600)
        while not busy.running():
            time.sleep(0.01)
        assert actors[1].step.remote().result()[1] == [1, 2] and Actor.remote(0).step.remote().result()[1] == [1]
        covey.cancel(busy)
    """)


def test_a_new_actor_inherits_the_modules_that_covey_needs():
    """The finder does what the standard one does from Python 3.11.9 on, which is to import a library when its caches are cleared."""
    write("hooks/library.py", "import os\nimporter = os.getpid()")
    write("hooks/sitecustomize.py", """
        import sys
        class Finder:
            find_spec = staticmethod(lambda *arguments: None)
            invalidate_caches = staticmethod(lambda: __import__("library"))
        sys.meta_path.append(Finder)
    """)
    script("""
        import os, sys, covey
        covey.init(1)

        @covey.remote
        class Cell:
            def has_inherited(self):
                return sys.modules["library"].importer == os.getppid()

        assert covey.get(Cell.remote().has_inherited.remote())
    """, PYTHONPATH=os.path.abspath("hooks"))


@pytest.mark.unsanitized
@pytest.mark.parametrize("kind", ["small", "shared", "large"])
def test_a_thousand_actors(kind):
    """The large ones claim a 1,024th of the host's memory each."""
    done = script(f"""
        import os, random, covey
        covey.init(2)

        @covey.remote(shared={True if kind == "shared" else None})
        class Cell:
            def __init__(self, value):
                self.value = value
                if {kind == "large"}:
                    kib = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGESIZE") >> 20
                    covey._interpreter._COPIED_KIB = kib
            def get(self):
                return self.value, os.getpid(), random.random()

        cells = [Cell.remote(number) for number in range(1000)]
        values, pids, draws = zip(*covey.get([each.get.remote() for each in cells]))
        assert values == tuple(range(1000)) and len(set(draws)) == 1000
        print(len(set(pids)))
    """)
    processes, has_warned = int(done.stdout), "share processes" in done.stderr
    # Actors get an eighth of the memory, and each needs more with conda's interpreter.
    needed_gib = 32 if os.path.isdir(f"{sys.base_prefix}/conda-meta") else 20
    has_memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGESIZE") > needed_gib << 30
    # On a busy host, so many processes can take longer to exit than the launcher waits.
    errors = done.stderr.replace("peerd: killing the processes that have not ended within --stop-grace\n", "")
    if kind == "shared":
        assert (processes, done.stderr) == (2, "")
    elif kind == "small" and has_memory:
        assert (processes, errors) == (1000, "")
    else:
        assert processes >= 128 and has_warned == (processes < 1000) and (has_warned or kind == "small")


@pytest.mark.parametrize("launcher", [[], [*RUN, "-n", "5"]], ids=["alone", "peerd"])
def test_resources_belong_to_the_host(launcher):
    script(
        """
        import ctypes, os, covey
        covey.init(4)
        def variable(name):
            getenv = ctypes.CDLL(None).getenv
            getenv.restype = ctypes.c_char_p
            return getenv(name.encode()).decode()
        seen = covey.remote(variable)
        assert len(covey.workers()) == 4
        assert seen.options(gpus=4).remote("CUDA_VISIBLE_DEVICES").result() == "4,5,6,7"
        assert [seen.options(cores=cores).remote("OMP_NUM_THREADS").result() for cores in (3, 0.5)] == ["3", "1"]
        assert seen.remote("CUDA_VISIBLE_DEVICES").result() in list("4567"), "a task without GPUs sees a worker's share"

        class Model:
            def devices(self):
                return variable("CUDA_VISIBLE_DEVICES"), covey.gpus()
        models = [covey.remote(Model).options(gpus=gpus).remote() for gpus in (0, 2, 1, 0.5, 0.5)]
        devices, indices = zip(*covey.get([each.devices.remote() for each in models]))
        assert indices == ([], [0, 1], [0], [0], [0]) and devices[0] == "" and devices[3] == devices[4]
        assert sorted(",".join(devices[1:4]).split(",")) == list("4567")
        """,
        *launcher,
        **FOUR_GPUS,
    )


def test_a_process_serves_one_holder_of_a_gpu():
    install_fake_driver()
    done = script(
        """
        import os, covey, cuda
        covey.init(1)
        def is_gone(pid):
            return not os.path.exists(f"/proc/{pid}")
        on_gpu = covey.remote(gpus=4)
        first = on_gpu(os.getpid).remote().result()
        assert on_gpu(is_gone).remote(first).result()
        (mapped,) = set(on_gpu(lambda _: os.getpid()).map(range(5)))
        assert on_gpu(is_gone).remote(mapped).result()

        def fail():
            cuda.launch(710)
            raise RuntimeError(f"CUDA error: device-side assert triggered in {os.getpid()}")
        assert covey.remote(fail).remote().exception().args != covey.remote(fail).remote().exception().args

        class Model:
            def run(self, function):
                return function()
        for restarts in (0, 1):
            model = covey.remote(gpus=4, restarts=restarts)(Model).remote()
            pid = model.run.remote(os.getpid).result()
            assert "CUDA error" in str(model.run.remote(fail).exception())
            after = model.run.remote(os.getpid)
            assert after.result() != pid if restarts else "CUDA had reported an error" in str(after.exception())
        """,
        **FOUR_GPUS,
    )
    assert "constructed again" in done.stderr


@pytest.mark.parametrize("options", ["", "name='mailbox'", "shared=True"])
def test_async_methods_interleave_and_start_in_order(options):
    script(f"""
        import asyncio, covey
        covey.init(2)

        @covey.remote({options})
        class Mailbox:
            def __init__(self):
                self.items, self.log = asyncio.Queue(), []
            async def put(self, item):
                self.log.append(item)
                await self.items.put(item)
            async def get(self):
                return await self.items.get()
            async def each(self):
                while True:
                    yield await self.items.get()
            def read(self):
                return asyncio.run(asyncio.sleep(0, self.log))
            async def later(self):
                self.task = asyncio.create_task(asyncio.sleep(0.05))
                self.task.add_done_callback(lambda _: self.items.put_nowait("background"))
            async def through(self, itself):
                return await itself.read.remote()

        mailbox = Mailbox.remote()
        taken = [mailbox.get.remote() for _ in range(2000)]
        for number in range(2000):
            mailbox.put.remote(number)
        assert mailbox.read.remote().result() == covey.get(taken) == list(range(2000))
        assert len(mailbox.through.remote(mailbox).result()) == 2000
        items = mailbox.each.remote()
        mailbox.later.remote()
        assert next(items) == "background"
    """)


def test_max_concurrency_allows_threads_and_limits_coroutines():
    script("""
        import asyncio, threading, covey
        covey.init(1)
        barrier = covey.remote(max_concurrency=3)(threading.Barrier).remote(3)
        assert sorted(covey.get([barrier.wait.remote(60) for _ in range(3)])) == [0, 1, 2]

        class Gauge:
            now = most = 0
            async def visit(self):
                self.now += 1
                self.most = max(self.most, self.now)
                await asyncio.sleep(0.02)
                self.now -= 1
                return self.most
        for limit in (1, 3):
            gauge = covey.remote(max_concurrency=limit)(Gauge).remote()
            assert max(covey.get([gauge.visit.remote() for _ in range(30)])) == limit
    """)


@pytest.mark.parametrize("kind", ["def", "async def"])
def test_an_interrupted_method_is_repeated_only_with_a_warning(kind):
    done = script(f"""
        import os, covey
        covey.init(1)
        class Actor:
            {kind} crash_once(self, marker):
                if not os.path.exists(marker):
                    open(marker, "w").close()
                    os._exit(3)
                return "again"
        actor = covey.remote(restarts=2)(Actor).remote()
        assert isinstance(actor.crash_once.options(retries=0).remote("a").exception(), covey.WorkerLostError)
        assert actor.crash_once.remote("b").result() == "again"
        assert "no restarts left" in str(actor.crash_once.remote("c").exception())
        strict = covey.remote(restarts=1, retries=0, name="strict")(Actor).remote()
        assert "not repeated" in str(covey.get_actor("strict").crash_once.remote("d").exception())
        assert isinstance(strict.crash_once.remote("e").exception(), covey.ActorLostError)
        covey.remote(name="strict")(Actor).remote()
    """)
    assert done.stderr.count("during Actor.crash_once: exit code 3; the call runs again") == 1


@pytest.mark.parametrize("names", [(None, None), ("a", "b")])
def test_a_cycle_of_actors_is_reported(names):
    script(f"""
        import covey
        covey.init(2)
        class Actor:
            def ask(self, first, *rest):
                return first.ask.remote(*rest).result() if rest else first.answer.remote().result()
            def ask_through_task(self, itself):
                return covey.remote(lambda: itself.answer.remote().result()).remote().result()
            def answer(self):
                return 1
        a, b = (covey.remote(name=name)(Actor).remote() for name in {names})
        assert isinstance(a.ask.remote(b, a).exception(), covey.DeadlockError)
        assert isinstance(a.ask_through_task.remote(a).exception(), covey.DeadlockError)
        assert "give the class async methods" in str(a.ask.remote(b, a).exception())
        assert a.ask.remote(b).result() == 1
    """)


def test_a_cycle_through_await_is_reported():
    script("""
        import covey
        covey.init(2)
        class Async:
            async def wait(self, itself):
                return await covey.remote(lambda: itself.answer.remote().result()).remote()
            def answer(self):
                return 1
        serial = covey.remote(max_concurrency=1)(Async).remote()
        assert isinstance(serial.wait.remote(serial).exception(), covey.DeadlockError)
    """)


def test_a_wait_for_resources_is_reported():
    script(
        """
        import io, sys, time, covey
        covey.init(1)
        class Model:
            def ping(self):
                return 1
        first = covey.remote(gpus=4)(Model).remote()
        first.ping.remote().result()
        sys.stderr = log = io.StringIO()
        second, task = covey.remote(gpus=1)(Model).remote(), covey.remote(gpus=2)(abs).remote(-1)
        while "Model needs gpus=1" not in log.getvalue() or "abs needs gpus=2" not in log.getvalue():
            time.sleep(0.05)
        sys.stderr = sys.__stderr__
        covey.kill(covey.remote(gpus=1)(Model).remote())
        assert "all that time waiting" in str(covey.remote(gpus=1, timeout=0.1)(abs).remote(1).exception())
        queued = covey.remote(gpus=1)(abs).remote(1)
        time.sleep(0.2)  # it may be sent to the busy worker, and then comes back
        while not queued.cancel():
            time.sleep(0.01)
        del first
        assert second.ping.remote().result() == task.result() == 1 and "gpus=4" not in log.getvalue()
        """,
        **FOUR_GPUS,
    )


def test_short_tasks_do_not_wait_behind_a_long_one():
    """They go to an interpreter together."""
    script("""
        import os, time, covey
        covey.init(2)
        @covey.remote
        def work(number, what=None):
            if what == "crash" and not os.path.exists("crashed"):
                open("crashed", "w").close()
                os._exit(1)
            if what == "block":
                time.sleep(600)
            with open("log", "a") as log:
                log.write(f"{number} ")
            return work.remote(-number).result() if what == "wait" else number
        special = {1000: "block", 1500: "crash", 2000: "wait"}
        futures = [work.remote(number, special.get(number)) for number in range(3000)]
        blocked = futures.pop(1000)
        wanted = [number for number in range(3000) if number != 1000]
        assert covey.get(futures) == [-number if number == 2000 else number for number in wanted] and covey.cancel(blocked)
        assert sorted(map(int, open("log").read().split())) == [-2000, *wanted]
    """)


def test_a_task_that_resumes_takes_a_worker_again():
    """A task goes on without one after 5 s, which a slow host can reach."""
    script("""
        import asyncio, os, threading, time, covey
        covey.init(1)
        async def await_it(future):
            await future
        def poll(future):
            while not future.done():
                time.sleep(0.01)
        @covey.remote
        def work(barrier, wait):
            asked = time.monotonic()
            wait(barrier.wait.remote())
            start = time.monotonic()
            time.sleep(0.1)
            return start, time.monotonic(), asked
        ways = [covey.get, covey.get, poll, lambda f: covey.wait([f]), lambda f: asyncio.run(await_it(f))]
        barrier = covey.remote(max_concurrency=5)(threading.Barrier).remote(5)
        spans = sorted(work.map([barrier] * 5, ways))
        opened = max(each[2] for each in spans)
        assert all(later[0] >= min(earlier[1], opened + 5) for earlier, later in zip(spans, spans[1:])), spans

        @covey.remote
        def meet(barrier, number):
            barrier.wait.remote().result()
            os.mkdir(str(number))
            while not os.path.exists(str(1 - number)):
                time.sleep(0.05)
            return number
        assert meet.map([covey.remote(max_concurrency=2)(threading.Barrier).remote(2)] * 2, range(2)) == [0, 1]
    """)


@pytest.mark.parametrize("way", ["wait", "timeout", "map"])
def test_a_task_that_resumes_with_unfinished_calls_takes_a_worker(way):
    """A task goes on without one, or frees its own, after 5 s, which a slow host can reach."""
    script(f"""
        import threading, time, covey
        covey.init(1)
        @covey.remote
        def wait_at(place):
            return place.wait.remote().result()
        @covey.remote
        def work(barrier, gate):
            asked = time.monotonic()
            if {way == "map"}:
                results = wait_at.map_as_completed([gate, barrier], in_flight=2)
                next(results)
            else:
                futures = [gate.wait.remote(), barrier.wait.remote()]
                while not covey.wait(futures, timeout={0.01 if way == "timeout" else None})[0]:
                    pass
            start = time.monotonic()
            time.sleep(0.2)
            return start, time.monotonic(), asked
        barrier = covey.remote(max_concurrency=3)(threading.Barrier).remote(3)
        gate = covey.remote(max_concurrency=4)(threading.Event).remote()
        spans = sorted(work.map([barrier] * 3, [gate] * 3))
        gate.set.remote().result()
        opened = max(each[2] for each in spans)
        assert all(later[0] >= min(earlier[1], opened + 5) for earlier, later in zip(spans, spans[1:])), spans
    """)


def test_a_task_that_has_resumed_can_wait_for_its_other_calls_in_any_way():
    """Each call that it waits for needs the only worker."""
    script("""
        import concurrent.futures, os, threading, time, covey
        covey.init(1)
        def watch_file(future, name):
            while not os.path.exists(name):
                time.sleep(0.02)
        def call_back(future, name):
            event = threading.Event()
            future.add_done_callback(lambda _: event.set())
            event.wait()
        @covey.remote
        def work(gate, name, wait):
            late = covey.remote(lambda _: os.mkdir(name)).remote(gate.wait.remote())
            quick = covey.remote(abs).remote(1)
            assert covey.wait([late, quick]) == ([quick], [late])
            gate.set.remote()
            wait(late, name)
            return os.path.exists(name)
        ways = [watch_file, call_back, lambda f, _: concurrent.futures.wait([f]), lambda f, _: covey.wait([f])]
        for number, way in enumerate(ways):
            assert work.remote(covey.remote(max_concurrency=2)(threading.Event).remote(), str(number), way).result()

        @covey.remote
        def items():
            yield from covey.remote(abs).map_as_completed(range(6), in_flight=2)
        assert sorted(items.remote()) == list(range(6))
    """)


def test_max_calls_replaces_a_process():
    done = script("""
        import collections, os, covey
        covey.init(1)
        pid = lambda _: os.getpid()
        assert list(collections.Counter(covey.remote(max_calls=3)(pid).map(range(9))).values()) == [3, 3, 3]
        with covey.Executor(max_tasks_per_child=1) as executor:
            assert len(set(executor.map(pid, range(3)))) == 3
    """)
    assert done.stderr == ""


def test_a_crash_in_a_constructor_is_a_lost_actor():
    script("""
        import os, covey
        covey.init(1)
        class Crashing:
            def __init__(self):
                os._exit(3)
            def run(self):
                pass
        def failure_of(start):
            try:
                start().run.remote().result()
            except covey.ActorLostError as error:
                return str(error)
        kind = covey.remote(Crashing)
        for start in (kind.remote, kind.options(name="named").remote, lambda: covey.Pool(kind, 1), lambda: covey.Gang(kind, 1)):
            assert (text := failure_of(start)) == "actor lost: the process of Crashing has ended: exit code 3", text
    """)


@pytest.mark.unsanitized
def test_actors_that_find_no_free_descriptor_say_so():
    script("""
        import resource
        resource.setrlimit(resource.RLIMIT_NOFILE, (80, 80))
        import covey
        covey.init(1)
        actors = [covey.remote(list).remote() for _ in range(90)]
        failures = list(filter(None, [each.exception() for each in [actor.copy.remote() for actor in actors]]))
        assert failures and all("too many open files" in str(each).lower() for each in failures), set(map(str, failures))
    """)
