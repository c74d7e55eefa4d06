"""Pools, queues and actors that are found or created."""
# mypy: disable-error-code="func-returns-value"

import asyncio
import contextlib
import itertools
import os
import queue
import signal
import threading
import time

import covey
from lazy_pytest import pytest
from support import errors_so_far, first_time, is_running, kill_worker, until, wait_for_file

pytestmark = pytest.mark.usefixtures("two_workers")


class Model:
    def __init__(self, offset=0):
        self.offset = 1 // offset if offset == 0.0 and isinstance(offset, float) else offset

    def add(self, number):
        return number + self.offset

    def run(self, function, *args):
        return function(*args)


def meet(name, count):
    """Returns when so many calls run at once."""
    first_time(f"{name} {os.getpid()} {threading.get_ident()}")
    until(lambda: sum(each.startswith(name) for each in os.listdir()) >= count)
    return os.getpid()


def die():
    os.kill(os.getpid(), signal.SIGKILL)


def test_a_pool_shares_its_calls_and_ends_its_processes():
    with covey.Pool(Model, 3, args=[covey.remote(abs).remote(10)]) as pool:
        pids = pool.run.map([meet] * 3, ["all"] * 3, [3] * 3)
        assert len(set(pids)) == len(pool) == 3
        assert sorted(pool.add.map_as_completed(range(50))) == list(range(10, 60))
        queued = [pool.add.remote(pool.add.remote(each)) for each in range(20)]
    assert covey.get(queued) == list(range(20, 40)) and not any(map(is_running, pids))
    assert isinstance(pool.add.remote(1).exception(), covey.ShutdownError)
    pid = covey.Pool(Model, 1).run.remote(os.getpid).result()
    until(lambda: not is_running(pid))


def test_a_pool_grows_with_its_load_and_runs_threads():
    with covey.Pool(covey.remote(Model).options(max_concurrency=2), (0, 2)) as pool:
        assert len(pool) == 0 and len(set(pool.run.map([meet] * 4, ["all"] * 4, [4] * 4))) == 2


def test_a_pool_replaces_lost_instances(capfd):
    with covey.Pool(Model, 2, args=[1]) as pool:
        assert pool.run.remote(lambda: die() if first_time("died") else covey.context().attempt).result() == 1
        assert "runs again" in errors_so_far(capfd)
        assert isinstance(pool.run.options(retries=0).remote(die).exception(), covey.WorkerLostError)
        pids = pool.run.map([meet] * 2, ["first"] * 2, [2] * 2)
        for each in pids:
            os.kill(each, signal.SIGKILL)
        assert pool.add.remote(1).result() == 2
        running = pool.run.remote(lambda: time.sleep(600) if first_time("started") else "again")
        wait_for_file("started")
        kill_worker()
        assert running.result() == "again" and len(set(pool.run.map([meet] * 2, ["second"] * 2, [2] * 2))) == 2


def test_the_calls_of_a_pool_can_be_stopped():
    pool = covey.Pool(Model, 1)
    running = pool.run.remote(lambda: first_time("started") and time.sleep(600))
    wait_for_file("started")
    with pytest.raises(covey.TimedOutError, match="waiting for a free instance"):
        pool.add.options(timeout=0.05).remote(1).result()
    assert covey.cancel(running) and pool.add.remote(1).result() == 1
    endless = [pool.run.remote(time.sleep, 600) for _ in range(2)]
    covey.kill(pool)
    assert all(each.cancelled() for each in endless)


def test_a_pool_that_cannot_start_says_why():
    with pytest.raises(ZeroDivisionError):
        covey.Pool(Model, 1, args=[0.0]).add.remote(1).result()
    with pytest.raises(covey.ResourceError):
        covey.Pool(covey.remote(Model).options(gpus=64), 1).add.remote(1).result()
    for size in (0, (2, 1), 1.5):
        with pytest.raises(ValueError, match="size of a pool"):
            covey.Pool(Model, size)
    with pytest.raises(ValueError, match="option name"):
        covey.Pool(covey.remote(Model).options(name="one"), 2)


def test_a_queue_passes_each_item_once():
    def consume(items):
        return list(iter(items.get, None))

    items = covey.Queue(3)
    consumers = [covey.remote(consume).remote(items) for _ in range(4)]
    for each in [*range(60), None, None, None, None]:
        items.put(each)
    taken = covey.get(consumers)
    assert sorted(each for some in taken for each in some) == list(range(60)) and all(some == sorted(some) for some in taken)


def test_the_limits_of_a_queue():
    items = covey.Queue(1, name="limits")
    for attempt in (items.get_nowait, lambda: items.get(timeout=0.01)):
        with pytest.raises(queue.Empty):
            attempt()
    items.put_nowait(covey.put(5))
    for attempt in (lambda: items.put_nowait(1), lambda: items.put(1, timeout=0.01)):
        with pytest.raises(queue.Full):
            attempt()
    assert items.full() and covey.Queue(name="limits").get().get() == 5 and items.empty()
    asyncio.run(items.put_async(6))
    assert asyncio.run(items.get_async()) == 6


def test_a_queue_passes_many_items_at_once():
    items = covey.Queue(3)
    producer = covey.remote(lambda: items.put_many(range(20))).remote()
    taken: list[int] = []
    while len(taken) < 20:
        some = items.get_many(2)
        assert 1 <= len(some) <= 2
        taken += some
    assert taken == list(range(20)) and producer.result() is None
    with pytest.raises(queue.Empty):
        items.get_many(2, block=False)
    with pytest.raises(ValueError, match="count"):
        items.get_many(0)
    asyncio.run(items.put_many_async([covey.put(5), None, [7]]))
    reference, *others = asyncio.run(items.get_many_async(99))
    assert (reference.get(), others) == (5, [None, [7]])

    items.put_many("abc")
    assert items._actor.get.remote(2, None, b"token").result() == ["a", "b"]
    items._actor.settle.remote(b"token", True).result()  # as for a coroutine that was cancelled too late
    assert items.get_many(3) == ["a", "b", "c"]


def test_a_coroutine_that_gives_up_takes_no_item():
    async def consume():
        taken: list[int] = []
        while len(taken) < 40:
            with contextlib.suppress(asyncio.TimeoutError):
                taken.append(await asyncio.wait_for(items.get_async(), 0.0005 * 1.5 ** next(tries)))
        return taken

    items, tries = covey.Queue(), itertools.cycle(range(20))
    producer = covey.remote(lambda: [items.put(each) or time.sleep(0.002) for each in range(40)]).remote()
    assert asyncio.run(consume()) == list(range(40)) and producer.result() and items.empty()


def test_a_constructor_can_be_a_coroutine():
    class Server:
        async def __init__(self, port):
            await asyncio.sleep(0.01)
            self.number = port

        def port(self):
            return self.number

    assert covey.remote(Server).remote(80).port.remote().result() == 80


def test_a_consumer_that_is_killed_while_it_waits_takes_no_item():
    items = covey.Queue()
    consumer = covey.remote(lambda: first_time("started") and items.get()).remote()
    wait_for_file("started")
    until(lambda: items._actor.waiting.remote().result() == 1)
    covey.cancel(consumer)
    until(lambda: items._actor.waiting.remote().result() == 0)
    items.put(1)
    assert items.get() == 1


def test_of_many_callers_one_creates_the_actor():
    kind = covey.remote(Model).options(name="only")
    find = covey.remote(lambda offset: covey.get_or_create(kind, offset).add.remote(0).result())
    assert len(set(find.map(range(8)))) == 1
    with pytest.raises(covey.NameTakenError, match="is a Model"):
        covey.get_or_create(covey.remote(list).options(name="only"))
    covey.stop(covey.get_actor("only"))
    assert covey.get_or_create(kind, 99).add.remote(0).result() == 99


def never_stop(marker):
    while True:
        with contextlib.suppress(BaseException):
            first_time(marker)
            time.sleep(600)


def test_a_pool_replaces_an_instance_that_does_not_stop(capfd):
    with covey.Pool(Model, 1) as pool:
        pid, stuck = pool.run.remote(os.getpid).result(), pool.run.remote(never_stop, "started")
        wait_for_file("started")
        assert covey.cancel(stuck) and pool.run.options(retries=0).remote(os.getpid).result() != pid
        assert not is_running(pid) and "its pool replaces the instance" in errors_so_far(capfd)


@pytest.mark.parametrize("options", [{}, {"max_concurrency": 2}, {"shared": True}], ids=str)
def test_kill_does_not_wait_for_a_method_that_does_not_stop(options):
    kind, pids = covey.remote(Model).options(**options), set()
    for marker, target in (("pool", covey.Pool(kind, 1)), ("actor", kind.remote())):
        pids.add(target.run.remote(os.getpid).result())
        calls = [target.run.remote(never_stop, marker) for _ in range(3)]
        wait_for_file(marker)
        covey.kill(target)
        assert all(each.cancelled() or isinstance(each.exception(), covey.ActorLostError) for each in calls)
    until(lambda: not any(map(is_running, pids)))


def test_a_pool_of_existing_actors():
    def run(actor, function):
        return actor.run.remote(function)

    pool = covey.ActorPool(covey.remote(Model).remote(10) for _ in range(2))
    for function in (lambda: wait_for_file("go") or "slow", lambda: "quick", lambda: divmod(1, 0), lambda: "last"):
        pool.submit(run, function)
    assert pool.get_next_unordered() == "quick"
    with pytest.raises(TimeoutError):
        pool.get_next(0.01)
    with pytest.raises(RuntimeError, match="earlier calls"):
        pool.map(run, [int])
    first_time("go")
    assert pool.get_next() == "slow"
    with pytest.raises(ZeroDivisionError):
        pool.get_next()
    assert pool.get_next() == "last" and not pool.has_next()
    actors = [pool.pop_idle() for _ in range(3)]
    assert actors[2] is None and not pool.has_free()
    pool.push(actors[0])
    assert sorted(pool.map_unordered(lambda actor, value: actor.add.remote(value), range(5))) == list(range(10, 15))
    with pytest.raises(StopIteration):
        pool.get_next()


def test_a_task_gets_the_futures_of_a_map():
    values = [1, "text", (2, 3), {"a": 4}, None]
    futures = covey.remote(lambda value: wait_for_file("go") or value).map_futures(values)
    gathered = covey.remote(lambda some: (covey.get(some), covey.get(some[2]), covey.wait(some, 5)[1])).remote(futures)
    first_time("go")
    assert gathered.result() == (values, (2, 3), []) and covey.get(covey.Pool(Model, 1).add.map_futures([1, 2])) == [1, 2]
    assert covey.remote(covey.get).remote(covey.remote(lambda: [covey.put(5)]).remote()).result() == [5]
    assert isinstance(covey.remote(covey.get).remote([1]).exception(), TypeError)


def test_an_actor_pool_takes_its_arguments_at_submit(two_workers):
    import numpy

    gate = covey.remote(max_concurrency=2)(threading.Event).remote()
    pool, given = covey.ActorPool([gate]), []
    pool.submit(lambda actor, _: actor.wait.remote(), None)
    changed, same = {"depth": 0, "rows": numpy.zeros(100_000), "actor": gate}, [threading.Lock]
    for changed["depth"] in range(3):
        changed["rows"][0] = changed["depth"]
        pool.submit(lambda actor, value: given.append(value) or actor.is_set.remote(), changed)
    pool.submit(lambda actor, value: given.append(value) or actor.is_set.remote(), same)
    gate.set.remote()
    assert [pool.get_next() for _ in range(5)] == [True] * 5 and given[3] is same
    assert [(each["depth"], each["rows"][0], each["actor"]) for each in given[:3]] == [(each, each, gate) for each in range(3)]
