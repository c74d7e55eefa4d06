"""Functions, generators and futures."""
# mypy: disable-error-code="func-returns-value"

import asyncio
import concurrent.futures
import itertools
import os
import signal
import sys
import threading
import time

import covey
from lazy_pytest import pytest
from support import first_time, script, until, wait_for_file

pytestmark = pytest.mark.usefixtures("two_workers")


@covey.remote
def apply(function, *args, **kwargs):
    return function(*args, **kwargs)


@covey.remote
def fibonacci(n):
    return n if n < 2 else sum(covey.get([fibonacci.remote(n - 1), fibonacci.remote(n - 2)]))


@covey.remote
def count(limit, closed=None):
    try:
        yield from itertools.islice(itertools.count(), limit)
    finally:
        if closed:
            first_time(closed)


def hold_workers(folder):
    """Returns futures that keep both workers busy until the file `go` exists."""
    until(lambda: len(covey.workers()) == 2)
    held = [apply.remote(lambda i=i: (first_time(folder / str(i)), wait_for_file(folder / "go"))) for i in range(2)]
    for i in range(2):
        wait_for_file(folder / str(i))
    return held


def test_calls_run_in_other_processes_at_the_same_time(tmp_path):
    held = hold_workers(tmp_path)
    assert all(each.running() and not each.done() and not each.cancel() for each in held)
    with pytest.raises(concurrent.futures.TimeoutError):
        held[0].result(0.01)
    first_time("go")
    covey.get(held)
    assert apply.remote(os.getpid).result() != os.getpid() == apply(os.getpid)


def test_a_cancelled_call_never_runs_and_cancels_its_dependents(tmp_path):
    held = hold_workers(tmp_path)
    queued = [apply.remote(first_time, tmp_path / f"ran{i}") for i in range(100)]
    dependent = apply.remote(str, queued[-1])
    seen: list[object] = []
    queued[-1].add_done_callback(seen.append)
    cancelled = [each.cancel() for each in queued]
    assert cancelled[-1] and seen == queued[-1:]
    first_time("go")
    assert not concurrent.futures.wait([*held, *queued, dependent], timeout=60).not_done
    assert [not os.path.exists(f"ran{i}") for i in range(100)] == cancelled == [each.cancelled() for each in queued]
    with pytest.raises(concurrent.futures.CancelledError):
        dependent.result()


def test_futures_are_arguments():
    import numpy as np  # here, because dozens of nested calls each import this module in a process of their own

    one, large = apply.remote(int, "1"), apply.remote(np.ones, 100_000)
    assert apply.remote(lambda a, b: (a, b), [one, {"k": one}], b=one).result() == ([1, {"k": 1}], 1)
    before = apply.remote(np.sum, large)
    assert large.result().flags.writeable
    assert before.result() == apply.remote(np.sum, large).result() == 100_000
    chain = one
    for _ in range(2000):
        chain = apply.remote(lambda x: x + 1, chain)
    assert chain.result() == 2001
    with pytest.raises(ZeroDivisionError):
        apply.remote(str, apply.remote(divmod, 1, 0)).result()
    assert apply.remote(lambda: apply.remote(int)).result().result() == 0


def test_futures_and_streams_can_be_awaited():
    @covey.remote
    async def later(x):
        return await apply.remote(abs, x)

    @covey.remote
    async def letters():
        for each in "ab":
            await asyncio.sleep(0)
            yield each

    async def main():
        return await asyncio.gather(later.remote(-1), later.remote(-2)), [each async for each in letters.remote()]

    assert asyncio.run(main()) == ([1, 2], ["a", "b"])


def test_tasks_wait_for_tasks():
    assert fibonacci.remote(13).result() == 233
    assert fibonacci.map([3] * 1000) == [2] * 1000
    holds_core = covey.remote(cores=1)(lambda: apply.options(cores=1).remote(abs, -1).result())
    assert covey.get([holds_core.remote() for _ in range(6)]) == [1] * 6


class TwoArguments(Exception):
    def __init__(self, left, right):
        super().__init__(f"{left} and {right}")
        self.left = left


class Prefixed(Exception):
    def __init__(self, text):
        super().__init__("prefix " + text)


def fail(make):
    raise make()


@pytest.mark.parametrize(
    "make",
    [
        lambda: KeyError("k"),
        lambda: TwoArguments(1, 2),
        lambda: Prefixed("x"),
        lambda: SystemExit(3),
        lambda: FileNotFoundError(2, "no", "f"),
    ],
)
def test_an_exception_keeps_its_type_text_and_traceback(make):
    caught, wanted = apply.remote(fail, make).exception(), make()
    assert (type(caught), str(caught), vars(caught)) == (type(wanted), str(wanted), vars(wanted))
    assert "in fail\n    raise make()" in str(caught.__cause__) and "_worker.py" not in str(caught.__cause__)


def test_what_cannot_be_pickled_is_refused():
    with pytest.raises(ValueError, match="lock"):
        apply.remote(fail, lambda: ValueError(threading.Lock())).result()
    with pytest.raises(TypeError, match="pickle"):
        apply.remote(threading.Lock).result()
    with pytest.raises(TypeError, match="pickle"):
        apply.remote(str, threading.Lock())
    with covey.Executor() as executor:
        assert isinstance(executor.submit(str, threading.Lock()).exception(), TypeError)


def test_print_reaches_the_caller_before_the_result(capsys):
    def talk():
        print("out", end="")
        print("err", file=sys.stderr)
        apply.remote(print, "nested").result()

    apply.remote(talk).result()
    assert capsys.readouterr() == ("nested\nout", "err\n")
    apply.remote(lambda: [print("x" * 100_000) for _ in range(50)]).result()
    assert len(capsys.readouterr().out) == 5_000_050


def test_map_keeps_the_order_shows_progress_and_stops_at_an_error(capsys):
    assert apply.map([pow] * 10_000, itertools.count(), itertools.repeat(2)) == [i * i for i in range(10_000)]
    assert fibonacci.map([1, 0, 1], progress=True) == [1, 0, 1]
    assert "fibonacci [" + "#" * 30 + "] 3/3" in capsys.readouterr().err
    with pytest.raises(ZeroDivisionError):
        covey.remote(lambda x: 1 / x).map(itertools.count(-5))


def test_generators_stream_and_close(tmp_path):
    assert list(count.remote(300)) == list(range(300)) and list(count.remote(0)) == []
    endless = count.remote(None, tmp_path / "closed")
    assert next(endless) == 0
    del endless
    wait_for_file("closed")

    @covey.remote
    def broken():
        yield 1
        raise KeyError("late")

    items = broken.remote()
    assert next(items) == 1
    with pytest.raises(KeyError, match="late"):
        next(items)
    assert list(items) == []
    with pytest.raises(TypeError, match="argument"):
        next(count.remote())


def test_an_item_arrives_while_the_next_is_computed_and_before_a_failure(tmp_path):
    @covey.remote
    def items():
        for each in range(5000):
            yield covey.put(each) if each % 1000 == 7 else bytes(each) if each % 100 == 9 else each
        wait_for_file(tmp_path / "go")
        yield from "abc"
        os._exit(1)

    stream = items.remote()
    found = [next(stream) for _ in range(5000)]
    assert [each.get() if type(each) is covey.Ref else len(each) if type(each) is bytes else each for each in found] == list(range(5000))
    assert covey.wait([stream], timeout=0.01) == ([], [stream])
    first_time(tmp_path / "go")
    assert [next(stream) for _ in "abc"] == list("abc")
    pytest.raises(covey.WorkerLostError, next, stream)


def test_resources_and_labels(tmp_path):
    def alone():
        marker = tmp_path / "licences"
        assert first_time(marker)
        apply.remote(time.sleep, 0.02).result()  # which frees the worker, but not the licence
        marker.unlink()

    assert covey.get([apply.options(resources={"licence": 2}, where={"zone": "a"}).remote(alone) for _ in range(8)]) == [None] * 8
    for options in ({"gpus": 64}, {"where": "zone=b"}, {"resources": {"licence": 3}}):
        assert apply.options(**options).remote(int).exception().code == "no_such_resources"


@pytest.mark.parametrize(
    "options", [{"retries": -1}, {"cores": "2"}, {"name": "f"}, {"timeout": 0}, {"retry_on": 3}, {"gpus": float("nan")}]
)
def test_bad_options_are_named(options):
    with pytest.raises((TypeError, ValueError), match=next(iter(options))):
        apply.options(**options)


def test_retries(tmp_path):
    def flaky(kind, log):
        with open(log, "a") as file:
            file.write("x")
        raise kind("again")

    retrying = apply.options(retries=2, retry_on=OSError)
    for kind, attempts in ((ConnectionError, "xxx"), (KeyError, "x")):
        with pytest.raises(kind, match="again"):
            retrying.remote(flaky, kind, tmp_path / kind.__name__).result()
        assert (tmp_path / kind.__name__).read_text() == attempts
    assert apply.remote(lambda: os.kill(os.getpid(), signal.SIGKILL) if first_time(tmp_path / "killed") else "second").result() == "second"
    with pytest.raises(covey.Error, match="signal 9"):
        apply.options(retries=0).remote(lambda: os.kill(os.getpid(), signal.SIGKILL)).result()


def test_a_task_that_always_crashes_fails_alone():
    futures = [apply.remote(os.abort) if i == 20 else apply.remote(abs, i) for i in range(200)]
    assert "signal 6" in str(futures.pop(20).exception())
    assert covey.get(futures) == [i for i in range(200) if i != 20]


def test_a_timeout_ends_the_task(tmp_path):
    until(lambda: len(covey.workers()) == 2)
    future = apply.options(timeout=3).remote(lambda: (first_time(tmp_path / str(os.getpid())), time.sleep(600)))
    assert future.exception().code == "timed_out" and "to the task within" in str(future.exception())
    until(lambda: not any(os.path.exists(f"/proc/{each.name}") for each in tmp_path.iterdir()))


def test_an_executor_limits_its_calls_on_shared_workers(tmp_path):
    def alone(_):
        assert first_time(tmp_path / "busy")
        time.sleep(0.01)
        os.unlink(tmp_path / "busy")

    with covey.Executor(1) as executor:
        assert list(executor.map(alone, range(20))) == [None] * 20
    assert apply.remote(abs, -1).result() == 1


@pytest.mark.parametrize("start", ["", "covey.init(2)"], ids=["own", "shared"])
def test_one_worker_starts_calls_in_the_order_of_submission(start):
    script(f"""
        import covey, random, time
        {start}

        def note(number, pause):
            time.sleep(pause)
            with open("order", "a") as file:
                print(number, file=file)
            return 1 // (number % 7)

        draw, futures = random.Random(1), []
        with covey.Executor(1) as executor:
            for number in range(300):
                futures.append(executor.submit(note, number, draw.choice([0] * 20 + [0.002, 0.02])))
                if draw.random() < 0.2:
                    draw.choice(futures[-5:]).cancel()
        kept = [number for number, each in enumerate(futures) if not each.cancelled()]
        assert all((futures[number].exception() is None) == bool(number % 7) for number in kept)
        assert list(map(int, open("order"))) == kept
    """)


def test_calls_of_one_worker_can_wait_for_later_ones():
    script("""
        import covey
        with covey.Executor(1) as executor:
            queue = covey.Queue()
            waiting = executor.submit(queue.get)
            dependent = executor.submit(abs, waiting)
            executor.submit(queue.put, -1)
            assert dependent.result() == 1
    """)


def test_cluster_resources_are_what_a_task_can_hold():
    total = covey.cluster_resources()
    assert total["licence"] == 2 and total["memory_mib"] > 0
    assert apply.options(cores=total["cores"], memory_mib=total["memory_mib"]).remote(covey.cluster_resources).result() == total
    assert isinstance(apply.options(cores=total["cores"] + 1).remote(int).exception(), covey.ResourceError)
