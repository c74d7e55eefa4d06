"""A script's process: its workers, threads, signals, children and end."""

import os
import re
import signal
import subprocess
import sys
from pathlib import Path

from lazy_pytest import pytest
from support import LIMIT_S, RUN, TOP, is_running, run, sanitizer_options, script, started, until, write


@pytest.mark.parametrize("launcher", [[], RUN, [*RUN, "-n", "3"]], ids=["alone", "peerd", "three"])
def test_the_example_runs_alone_and_under_peerd(launcher):
    assert run(*launcher, sys.executable, TOP / "examples/python/map.py").stdout == "17984\n"


def test_the_code_of_the_guide():
    assert run(sys.executable, TOP / "docs/code/python_guide.py").stderr == ""


@pytest.mark.parametrize("launcher", [[], [*RUN, "-n", "2"]], ids=["alone", "peerd"])
def test_a_crashed_worker_is_replaced(launcher):
    """The parent of an interpreter forks them, and its parent is the peer."""
    done = script(
        """
        import os, signal, covey
        def peer():
            return int(open(f"/proc/{os.getppid()}/stat").read().rpartition(") ")[2].split()[1])
        with covey.Executor(1) as executor:
            pids = []
            for number in (signal.SIGKILL, signal.SIGSEGV, None):
                pids.append(executor.submit(peer).result())
                if number:
                    os.kill(pids[-1], number)
                    while os.path.exists(f"/proc/{pids[-1]}"):
                        pass
        print(len(set(pids)))
        """,
        *launcher,
        **sanitizer_options("handle_segv=0"),
    )
    assert done.stdout == "3\n" and done.stderr.count("restarting peer 1") == 2


def test_a_worker_may_first_import_covey_from_another_module():
    write("library.py", "import covey\n@covey.remote\ndef double(x): return 2 * x")
    assert script("import library\nprint(library.double.remote(4).result())", *RUN, "-n", "2").stdout == "8\n"


def test_a_task_waits_for_a_task_on_one_worker_in_any_way():
    script("""
        import asyncio, concurrent.futures as futures, time, covey
        covey.init(1)
        child = covey.remote(abs)

        def poll(future):
            while not future.done():
                time.sleep(0.001)

        async def await_it(future):
            await future

        def in_thread(future):
            with futures.ThreadPoolExecutor() as threads:
                threads.submit(future.result).result()

        @covey.remote
        def parent(wait):
            future = child.remote(-1)
            wait(future)
            return future.result(0)

        ways = [covey.get, poll, in_thread, lambda f: futures.wait([f]), lambda f: asyncio.run(await_it(f))]
        assert parent.map(ways) == [1] * 5
    """)


def test_tasks_have_signals_and_keep_thread_local_state():
    write("state.py", "import threading\nlocal = threading.local()")
    script("""
        import signal, time, covey, state
        covey.init(1)

        @covey.remote
        def interrupted():
            signal.signal(signal.SIGALRM, lambda *_: 1 / 0)
            signal.setitimer(signal.ITIMER_REAL, 0.01)
            time.sleep(600)

        @covey.remote
        def count():
            state.local.count = getattr(state.local, "count", 0) + 1
            return state.local.count

        assert isinstance(interrupted.remote().exception(), ZeroDivisionError)
        assert [count.remote().result() for _ in range(3)] == [1, 2, 3]
    """)


def test_a_worker_with_several_threads_and_gpus():
    script("""
        import os, time, covey
        covey.init(1, env={"COVEY_PYTHON_THREADS": "2", "COVEY_GPUS": "2"})

        @covey.remote(gpus=1, time_limit=120)
        def meet(number):
            open(str(number), "w").close()
            while not os.path.exists(str(1 - number)):
                time.sleep(0.01)
            return covey.gpus(), os.environ["CUDA_VISIBLE_DEVICES"]

        assert sorted(meet.map(range(2))) == [([0], "0"), ([0], "1")]
        assert covey.remote(covey.gpus).options(cores=2).remote().result() == []
    """)


@pytest.mark.parametrize("repetition", range(3))
def test_exit_while_threads_are_inside_the_module(repetition):
    done = script("""
        import concurrent.futures, threading, time, covey
        covey.init(2)
        sleep, ref = covey.remote(time.sleep), covey.put(bytes(100_000))

        def repeat(action):
            while True:
                try:
                    action()
                except (RuntimeError, concurrent.futures.CancelledError):
                    time.sleep(0.001)

        forever = covey.remote(covey.Queue().get).remote()
        for action in (forever.result, lambda: sleep.remote(0).result(), lambda: covey.put(bytes(1 << 20)), ref.get):
            threading.Thread(target=repeat, args=[action], daemon=True).start()
        time.sleep(0.2)
    """)
    assert re.fullmatch(r"(covey: waiting for unfinished calls.*\n)?", done.stderr)


def test_exit_waits_for_the_calls_of_actors():
    done = script("""
        import time, covey
        @covey.remote
        class Writer:
            def write(self):
                time.sleep(0.3)
                print("written")
        Writer.remote().write.remote()
    """)
    assert (done.stdout, done.stderr) == ("written\n", "")


def test_exit_deletes_the_actors_and_flushes_their_files():
    script("""
        import covey
        class Writer:
            def __init__(self, name):
                self.file = open(name, "w")
            def __del__(self):
                self.file.write("deleted")
        for shared in (False, True):
            covey.remote(name=str(shared), shared=shared)(Writer).remote(str(shared))
    """)
    until(lambda: Path("False").read_text() == Path("True").read_text() == "deleted")


def test_a_forked_child_is_refused_and_exits():
    done = script("""
        import multiprocessing, os, sys, time, covey
        f = covey.remote(abs)
        executor, pending, ref = covey.Executor(2), covey.remote(time.sleep).remote(1), covey.put(bytes(100_000))
        if (pid := os.fork()) == 0:
            for action in (lambda: f.remote(1), lambda: executor.submit(abs, 1), pending.result, ref.get, covey.Executor):
                try:
                    action()
                except RuntimeError as error:
                    print("spawn" in str(error))
            del pending, ref, action
            executor.shutdown()
            sys.exit(7)
        print(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]), f.remote(-1).result())

        def with_pool():
            with multiprocessing.get_context("fork").Pool(1) as pool:
                return pool.map(abs, [-2])
        print(executor.submit(with_pool).result())
    """)
    assert done.stdout == "True\n" * 5 + "7 1\n[2]\n"


def test_a_child_that_was_forked_before_the_first_use_has_its_own_workers():
    script("""
        import os, sys, covey
        if (pid := os.fork()) == 0:
            sys.exit(covey.remote(abs).remote(-7).result())
        assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 7
    """)


BLOCKED = """
    import os, time, covey
    def block():
        print(os.getpid())
        time.sleep(600)
    def blocked_items():
        yield block()
"""


@pytest.mark.parametrize(
    "wait",
    [
        "covey.remote(block).remote().result()",
        "next(covey.remote(blocked_items).remote())",
        "with covey.Executor(1) as executor: executor.submit(block).result()",
        "with covey.Executor(1) as executor: executor.submit(block)",
    ],
)
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_a_signal_ends_a_waiting_script_and_its_workers(wait, number):
    with started(sys.executable, write("script.py", f"{BLOCKED}    {wait}"), stderr=subprocess.PIPE, start_new_session=True) as child:
        worker = int(child.stdout.readline())
        os.killpg(child.pid, number)
        assert child.wait(LIMIT_S) == -number
        until(lambda: not is_running(worker))


def test_the_workers_survive_an_interrupt_that_is_caught():
    done = script("""
        import os, signal, threading, time, covey
        covey.init(1)
        actor, pid = covey.remote(list).remote([1]), covey.remote(os.getppid).remote().result()
        os.setpgid(0, 0)
        threading.Timer(0.1, os.killpg, [0, signal.SIGINT]).start()
        try:
            while True:
                covey.remote(time.sleep).remote(0.5).result()
        except KeyboardInterrupt:
            print(covey.remote(os.getppid).remote().result() == pid and actor.pop.remote().result() == 1)
    """)
    assert done.stdout == "True\n"


def test_workers_start_again_after_a_shutdown():
    done = script("""
        import time, covey
        ref, pending = covey.put(1), covey.remote(time.sleep).remote(600)
        covey.shutdown(wait=False)
        print(pending.exception().code, covey.remote(abs).remote(-1).result())
        try:
            covey.remote(abs).remote(ref)
        except covey.Error as error:
            print(error.code)
    """)
    assert done.stdout == "shut_down 1\nshut_down\n"
