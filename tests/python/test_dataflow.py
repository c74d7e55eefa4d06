"""Results that stay on the workers, futures that travel, and arguments that are sent once."""
# mypy: disable-error-code="attr-defined, func-returns-value"

import asyncio
import concurrent.futures
import gc
import itertools
import os
import signal
import time
from pathlib import Path

import covey
import numpy as np
from lazy_pytest import pytest
from support import IS_SANITIZED, errors_so_far, first_time, is_running, kill_worker, script, until, wait_for_file

pytestmark = pytest.mark.usefixtures("two_workers")
LARGE = 1 << 17  # of 8 bytes each


@covey.remote
def apply(function, *args):
    return function(*args)


def noted(name, value):
    with open(name, "a") as file:
        file.write("x")
    return value


def runs(name):
    return len(Path(name).read_text())


@covey.remote
def filled(name, value):
    return noted(name, np.full(LARGE, float(value)))


@covey.remote
class Store:
    def __init__(self, first=None):
        self.items = [] if first is None else [first]

    def add(self, item):
        self.items.append(item)

    def read(self):
        return self.items

    def run(self, function, *args):
        return function(*args)

    def each(self, array):
        yield from array[:2].tolist()


@pytest.mark.parametrize("size", [10, 3000, LARGE])
def test_results_are_copies_that_can_be_written(size):
    def make():
        frozen = np.arange(size)
        frozen.flags.writeable = False
        return {
            "c": np.ones(size),
            "f": np.ones((size, 2), order="F"),
            "frozen": frozen,
            "bytes": b"x" * 8 * size,
            "strided": np.ones(2 * size)[::2],
        }

    def change(value):
        value["c"] += 1
        return value["c"].sum(), value["f"].flags.f_contiguous, value["frozen"].flags.writeable, len(value["bytes"])

    made, expected = apply.remote(make), (2 * size, True, False, 8 * size)
    assert covey.get([apply.remote(change, made), Store.remote().run.remote(change, made), apply.remote(change, made)]) == [expected] * 3
    assert change(made.result()) == apply.remote(change, made).result() == expected


def test_a_large_result_keeps_the_objects_and_actors_in_it():
    made = apply.remote(lambda: (np.ones(LARGE), covey.put("text"), Store.remote(1)))
    assert apply.remote(lambda parts: (parts[1].get(), parts[2].read.remote().result()), made).result() == ("text", [1])
    assert made.result()[1].get() == "text"


@pytest.mark.skipif(IS_SANITIZED, reason="a sanitizer keeps freed memory")
@pytest.mark.parametrize(
    "work",
    [
        "covey.get([first.remote(add.remote(make.remote(n))) for n in range(24)])",
        "covey.wait([make.remote(n) for n in range(24)], 24)",
        "concurrent.futures.wait([make.remote(n) for n in range(24)])",
        "covey.get([first.remote(each) for each in covey.remote(lambda: [make.remote(n) for n in range(24)]).remote().result()])",
        "covey.get([actor.extend.remote(make.remote(n), []) for actor in [covey.remote(Sink).remote()] for n in range(24)])",
        "covey.get([covey.remote(lambda n, a: time.sleep(0.02)).remote(n, array) for n in range(24)])",
        "covey.get([covey.remote(lambda n, a: time.sleep(0.02)).remote(n, text) for n in range(24)])",
        "list(itertools.islice(make.map_as_completed(itertools.count()), 24, 25))",
    ],
)
def test_large_values_do_not_pile_up_in_the_caller(work):
    done = script(f"""
        import concurrent.futures, itertools, resource, time, covey, numpy
        class Sink:
            def extend(self, array, other): pass
        covey.init(2)
        make, add, first = covey.remote(lambda n: numpy.full(1 << 20, float(n))), covey.remote(lambda a: a + 1), covey.remote(lambda a: a[0])
        array, text = numpy.ones(1 << 20), "x" * (8 << 20)
        before = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        {work}
        print((resource.getrusage(resource.RUSAGE_SELF).ru_maxrss - before) >> 10)
    """)
    assert int(done.stdout) < 140  # of 24 times 8 MiB


def test_a_shared_argument_is_the_value_at_the_call():
    array, numbers = np.zeros(4 * LARGE), list(range(400_000))
    futures = []
    for step in range(1, 9):
        futures.append(apply.remote(lambda n, a, b, m: (n, a.sum(), sum(b), m), 255 + step % 2, array, numbers, "x" * step))
        if step % 2 == 0:
            array[step * 1001] += 1
            numbers[step * 49_000] += 1
    total = sum(range(400_000))
    assert covey.get(futures) == [(255 + n % 2, (n - 1) // 2, total + (n - 1) // 2, "x" * n) for n in range(1, 9)]
    assert apply.remote(lambda a, b: a is b and np.add(a, 1, out=a).sum(), array, array).result() == len(array) + 4
    assert apply.remote(np.sum, array).result() == 4


def test_lost_results_are_computed_again_for_every_kind_of_reader(capfd):
    source = filled.remote("source", 1)
    names = ["script", "task", "method", "generator", "generator method", "constructor", "pool", "await"]
    made = {name: apply.remote(lambda a, name=name: noted(name, a + 1), source) for name in names}
    covey.wait(made.values(), len(made))
    del source
    kill_worker()
    store = Store.remote()
    store.add.remote(made["method"])
    store.add.remote("later")
    first, second = store.read.remote().result()
    assert (first[0], second) == (2, "later")
    assert made["script"].result()[0] == apply.remote(lambda a: a[0], made["task"]).result() == 2
    assert list(covey.remote(lambda a: (yield a[0])).remote(made["generator"])) == [2]
    assert list(store.each.remote(made["generator method"])) == [2, 2]
    assert Store.remote(made["constructor"]).read.remote().result()[0][0] == 2
    with covey.Pool(Store, 1) as pool:
        assert pool.run.remote(np.max, made["pool"]).result() == 2

    async def read():
        return await made["await"]

    assert asyncio.run(read())[0] == 2
    assert [runs(name) for name in names] == [2] * len(names) and runs("source") > 1
    assert "runs again, because a result was lost" in errors_so_far(capfd)


def test_a_result_that_must_not_be_computed_again_is_kept():
    store = Store.remote()
    once = filled.options(retries=0).remote("once", 1)
    of_method = store.run.remote(lambda: noted("method", np.full(LARGE, 2.0)))
    of_actors_user = apply.remote(lambda actor: noted("user", np.full(LARGE, 3.0)), store)
    kept = [once, of_method, of_actors_user]
    derived = apply.remote(lambda *all_of_them: sum(all_of_them), *kept)
    covey.wait([derived])
    kill_worker()
    assert derived.result()[0] == 6 and [each[0] for each in covey.get(kept)] == [1, 2, 3]
    assert [runs(name) for name in ("once", "method", "user")] == [1, 1, 1]


def test_a_recomputation_that_fails_is_the_readers_failure():
    made = apply.remote(lambda: np.ones(LARGE) if first_time("ran") else divmod(1, 0))
    covey.wait([made])
    kill_worker()
    assert isinstance(apply.remote(len, made).exception(), ZeroDivisionError) and isinstance(made.exception(), ZeroDivisionError)


@pytest.mark.parametrize(
    "end",
    [
        "with covey.Executor(1) as executor: futures = start(executor.submit)",
        "futures = start(covey.remote(call).remote); covey.wait(futures, 3); covey.shutdown()",
    ],
)
def test_results_can_be_read_when_the_workers_have_gone(end):
    script(f"""
        import covey, numpy
        call = lambda function, *args: function(*args)
        start = lambda submit: [submit(numpy.full, 1 << 17, n) for n in range(3)]
        {end}
        assert covey.remote(max).remote(futures[1]).result() == 1
        assert [each.result()[-1] for each in futures] == [0, 1, 2]
    """)


@pytest.mark.parametrize("limit", ["COVEY_OBJECT_MEMORY=4MiB", "COVEY_LIMITS=lineage_bytes_max=4096"])
def test_small_limits_cost_no_result(limit):
    done = script(
        """
        import covey, numpy, os, signal
        from support import kill_worker
        covey.init(2)
        make = covey.remote(lambda n, size: numpy.full(size, float(n)))
        parts = [make.remote(n, 1 << 17) for n in range(12)] + [make.remote(12, 1 << 20)]
        covey.wait(parts, len(parts))
        kill_worker()
        total = covey.remote(lambda extra, *all_parts: sum(each[0] for each in all_parts) + extra[0])
        print(total.remote(numpy.ones(1 << 20), *parts).result(), sum(each[0] for each in covey.get(parts)))
        """,
        PYTHONPATH=str(Path(__file__).parent),
        **dict([limit.split("=", 1)]),
    )
    assert done.stdout == "79.0 78.0\n"


def test_dropped_futures_run_and_a_cancelled_input_cancels_its_readers():
    for each in range(20):
        filled.remote(f"dropped {each}", each)
    gc.collect()
    until(lambda: all(os.path.exists(f"dropped {each}") for each in range(20)))
    blocked = apply.remote(lambda: first_time("started") and time.sleep(600))
    readers = [apply.remote(str, blocked), Store.remote().add.remote(blocked)]
    wait_for_file("started")
    assert covey.cancel(blocked)
    concurrent.futures.wait(readers)
    assert all(each.cancelled() for each in readers)


def test_a_long_first_task_holds_back_no_later_ones():
    apply.remote(int).result()
    waiting = covey.remote(wait_for_file).remote("end")
    assert len(covey.get([filled.remote("many", each) for each in range(40)])) == 40 and not waiting.done()
    first_time("end")
    waiting.result()


def test_futures_can_be_returned_yielded_and_put():
    late = apply.remote(lambda: apply.remote(lambda: wait_for_file("go") or np.ones(LARGE))).result()
    consumer = apply.remote(np.sum, late)
    assert isinstance(late, covey.Future) and not late.done()
    first_time("go")
    assert consumer.result() == late.result().sum() == LARGE
    assert covey.get(list(covey.remote(lambda: (yield from (apply.remote(abs, -n) for n in range(3)))).remote())) == [0, 1, 2]
    assert Store.remote().run.remote(lambda: apply.remote(int, "4")).result().result() == 4
    assert isinstance(apply.remote(lambda: apply.remote(divmod, 1, 0)).result().exception(), ZeroDivisionError)
    assert apply.remote(lambda futures: covey.get(futures)[0].sum(), covey.put([late])).result() == LARGE
    with pytest.raises(TypeError, match="pass that as an argument"):
        covey.remote(lambda _: late).map([0])


def test_a_returned_future_fails_with_its_host():
    inner = apply.remote(lambda: apply.remote(time.sleep, 600)).result()
    kill_worker()
    assert isinstance(inner.exception(), covey.WorkerLostError)


def test_several_results():
    small, large = apply.options(returns=2).remote(lambda: noted("pair", (1, np.ones(LARGE))))
    assert concurrent.futures.wait([small, large]).done == {small, large}
    kill_worker()
    assert small.result() == 1 and runs("pair") == 1
    assert apply.remote(np.sum, large).result() == large.result().sum() == LARGE and runs("pair") == 2
    assert covey.get(covey.remote(lambda: (yield from "abc")).options(returns=3).remote()) == ["a", "b", "c"]
    assert covey.get(Store.remote().run.options(returns=2).remote(divmod, 7, 2)) == [3, 1]
    for function, problem in ((lambda: (1,), "returned 1 values"), (itertools.count, "returned more"), (int, "not a int")):
        assert [problem in str(each.exception()) for each in apply.options(returns=2).remote(function)] == [True, True]
    with pytest.raises(ValueError, match="returns must be"):
        apply.options(returns=1)


def test_wait():
    slow, quick, failed, stored = covey.remote(wait_for_file).remote("go"), apply.remote(int), apply.remote(divmod, 1, 0), covey.put(1)
    assert covey.wait([slow, failed, stored, quick], 3) == ([failed, stored, quick], [slow])
    assert covey.wait([slow, quick, failed]) == ([quick], [slow, failed]) and failed.exception()
    assert covey.wait([slow], timeout=0.05) == ([], [slow]) and covey.wait([]) == ([], [])
    first_time("go")
    assert apply.remote(lambda: len(covey.wait([apply.remote(int) for _ in range(5)], 2)[0])).result() == 2
    with pytest.raises(ValueError, match="count must be"):
        covey.wait([quick], 2)
    assert covey.wait([slow, quick], 2) == ([slow, quick], [])


def test_a_lazy_map_reads_no_more_than_it_needs():
    taken = []
    results = covey.remote(lambda n: wait_for_file("go") if n == 0 else n).map_as_completed(
        (taken.append(n) or n for n in itertools.count()), in_flight=3
    )
    assert not taken
    assert min(itertools.islice(results, 10)) == 1 and len(taken) <= 13
    first_time("go")
    assert None in results
    results.close()
    with pytest.raises(ZeroDivisionError):
        list(covey.remote(divmod).map_as_completed([1, 1], [1, 0]))


def test_the_context_counts_every_kind_of_attempt():
    def fail_in_turn():
        attempt = covey.context().attempt
        if attempt == 0:
            raise ConnectionError
        if attempt == 1:
            os.kill(os.getpid(), signal.SIGKILL)
        return covey.context()

    found = apply.options(retry_on=ConnectionError, cores=0.5, resources={"licence": 1}).remote(fail_in_turn).result()
    assert found[1:] == (2, {"cores": 0.5, "licence": 1}, None, None, None) and covey.workers()[0].startswith(found.worker)
    interrupted = apply.remote(lambda: covey.context().attempt or (first_time("started") and time.sleep(600)))
    wait_for_file("started")
    kill_worker()
    assert interrupted.result() == 1
    named = Store.options(name="context", memory_mib=5).remote()
    assert named.run.remote(covey.context).result()[2:4] == ({"memory_mib": 5}, "context")
    covey.stop(named)


def test_a_value_with_a_future_in_it_outlives_the_workers():
    script("""
        import covey, numpy
        with covey.Executor(1) as executor:
            outer = executor.submit(lambda: (numpy.ones(1 << 17), covey.remote(abs).remote(1)))
        array, inner = outer.result()
        assert array.sum() == 1 << 17 and isinstance(inner.exception(), covey.ShutdownError)
    """)


def test_finished_futures_keep_no_actor_alive():
    store = Store.remote()
    futures = [store.run.remote(os.getpid), apply.remote(lambda _: np.ones(LARGE), store)]
    covey.wait(futures, 2)
    del store
    until(lambda: not is_running(futures[0].result()))
    assert futures[1].result().sum() == LARGE


def test_a_timeout_that_was_met_does_not_apply_to_a_recomputation():
    made = apply.options(timeout=3).remote(lambda: (first_time("ran") or time.sleep(3.1), np.ones(LARGE)))
    if covey.wait([made]) and made._call.result()[0] != 0:
        pytest.skip("the machine is too busy for the first run")
    kill_worker()
    assert made.result()[0] is None


def test_a_cancelled_method_does_not_wait_for_its_input():
    store, endless = Store.remote(), apply.remote(time.sleep, 600)
    store.read.remote().result()
    assert covey.cancel(store.add.remote(endless)) and store.read.remote().result() == []
    covey.cancel(endless)


def test_the_values_before_a_generators_failure_hold():
    def two_of_three():
        yield from "ab"
        raise KeyError("third")

    first, second, third = covey.remote(two_of_three).options(returns=3).remote()
    assert covey.get([first, second]) == ["a", "b"] and isinstance(third.exception(), KeyError)
    assert isinstance(apply.remote(str, third).exception(), KeyError)


def test_streams_and_objects_in_waits_and_asyncio():
    stream = covey.remote(lambda: (yield from (wait_for_file("go") or each for each in itertools.count()))).remote()
    assert covey.wait([stream], timeout=0.05) == ([], [stream])

    async def main():
        slow, quick = covey.remote(wait_for_file).remote("go"), apply.remote(int)
        assert await asyncio.wait([slow, quick], return_when="FIRST_COMPLETED") == ({quick}, {slow})
        first_time("go")
        assert await asyncio.wait([slow, quick]) == ({slow, quick}, set()) and await covey.put(1) == 1
        with pytest.raises(RuntimeError, match="StopIteration"):
            await apply.remote(next, iter(()))

    first_time("go")
    assert covey.wait([stream]) == ([stream], []) and next(stream) == 0
    assert covey.cancel(stream) and not list(stream)
    os.remove("go")
    asyncio.run(main())
