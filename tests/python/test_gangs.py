"""Gangs and their collectives. With --threads, each peer of a job keeps its share, and so stands for a host."""
# mypy: disable-error-code="attr-defined"

import os
import signal
import time
from pathlib import Path

import covey
import numpy as np
from lazy_pytest import pytest
from support import PYTHON_FOR_CPP, RUN, first_time, is_running, kill_worker, script, until

ON_THREE_PEERS = [*RUN, "-n", "4", "--threads", "2"]


@covey.remote(cores=0.25)
class Rank:
    def __init__(self, at_start=int):
        at_start()

    def run(self, function, *args):
        return function(*args)


def check_collectives():
    """Compares each with NumPy, on values that every rank can compute."""
    rank, ranks = covey.context()[4:]
    for shape in ((), (0,), (7, 3), (40_000,)):
        for kind in ("float16", "float32", "float64", "int8", "int64", "uint64", "bool", "complex64", ">i4"):
            everyones = np.random.default_rng(len(shape)).integers(0, 3, (ranks, *shape)).astype(kind)
            own = lambda everyones=everyones: np.array(everyones[rank], kind, order="F")  # noqa: B023
            for op, function in (("sum", np.add), ("product", np.multiply), ("minimum", np.minimum), ("maximum", np.maximum)):
                if op == "sum" or (kind != "complex64" and shape == (7, 3)):
                    expected = function.reduce(everyones).astype(kind)
                    assert np.array_equal(covey.collective.all_reduce(own(), op), expected), (shape, kind, op)
            if kind in ("float32", "int8"):
                assert np.array_equal(covey.collective.all_gather(own()), everyones)
                assert np.array_equal(covey.collective.broadcast(own(), ranks - 1), everyones[-1])
                assert not shape or np.array_equal(covey.collective.reduce_scatter(own()), np.array_split(everyones.sum(0), ranks)[rank])
    covey.collective.barrier()
    return rank


@pytest.mark.usefixtures("two_workers")
def test_ranks_have_their_variables_and_collectives():
    with covey.Gang(Rank, 3) as gang:
        names = "RANK", "LOCAL_RANK", "WORLD_SIZE", "LOCAL_WORLD_SIZE", "GLOO_SOCKET_IFNAME", "ACCELERATE_USE_CPU"
        assert gang.run.remote(lambda: [os.environ[each] for each in names]).result() == [[n, n, "3", "3", "lo", "true"] for n in "012"]
        assert gang.run.remote(check_collectives).result() == [0, 1, 2]
        assert gang[1].run.remote(covey.context).result()[2:] == ({"cores": 0.25}, "Rank", 1, 3)
        pids = covey.get(gang.run.remote(os.getpid))
    assert not any(map(is_running, pids))
    with pytest.raises(covey.Error, match="actors of a covey.Gang"):
        covey.collective.barrier()


def test_collectives_between_peers_and_their_failures():
    done = script(
        """
        import covey, os, numpy
        from test_gangs import Rank, check_collectives
        gang = covey.Gang(Rank, 5, layout="spread")
        print(len({each.worker for each in gang.run.remote(covey.context).result()}), gang.run.remote(check_collectives).result())
        differing = gang.run.remote(lambda: covey.collective.all_reduce(numpy.ones((2, 3) if covey.context().rank < 4 else (3, 2))))
        print({type(each.exception()).__name__ for each in differing}, "(3, 2) float64" in str(differing[4].exception()))
        gang.reform()
        waiting = [each.run.remote(covey.collective.barrier) for each in list(gang)[1:]] if gang.run.remote(covey.collective.barrier).result() else []
        covey.kill(gang[0])
        print({type(each.exception()).__name__ for each in waiting})
        """,
        *ON_THREE_PEERS,
        PYTHONPATH=str(Path(__file__).parent),
    )
    assert done.stdout.splitlines() == ["3 [0, 1, 2, 3, 4]", "{'GroupBrokenError'} True", "{'GroupBrokenError'}"]


@pytest.mark.parametrize(("size", "named"), [(3, "rank 2"), (6, "one of the ranks 4 to 5")])
def test_a_broken_collective_names_the_gangs_own_ranks_and_operation(size, named):
    done = script(
        f"""
        import covey, numpy
        from test_gangs import Rank
        gang = covey.Gang(Rank, {size}, layout="spread")
        gang.run.remote(covey.collective.barrier).result()
        *others, last = gang
        waiting = [each.run.remote(lambda: covey.collective.all_reduce(numpy.ones(2))) for each in others]
        covey.kill(last)
        print([each.exception() for each in waiting][0])
        """,
        *ON_THREE_PEERS,
        PYTHONPATH=str(Path(__file__).parent),
    )
    assert f"all_reduce (sum) of (2,) float64 cannot finish, because {named} (peer " in done.stdout


@pytest.mark.usefixtures("two_workers")
def test_a_gang_starts_whole_or_not_at_all():
    def fail_last():
        first_time(f"pid {os.getpid()}")
        until(lambda: len(os.listdir()) >= 3)
        return divmod(1, 0) if covey.context().rank == 2 else time.sleep(600)

    with pytest.raises(ZeroDivisionError):
        covey.Gang(Rank, 3, args=[fail_last])
    until(lambda: not any(is_running(each.split()[1]) for each in os.listdir() if each.startswith("pid ")))
    with pytest.raises(covey.ResourceError, match="capacity for 2"):
        covey.Gang(Rank.options(cores=None, resources={"licence": 1}), 3)
    with pytest.raises(covey.ResourceError, match="separate machines"):
        covey.Gang(Rank, 2, layout="strict_spread")
    with covey.Gang(Rank.options(resources={"licence": 1}), 2):
        needs_one = covey.remote(abs).options(resources={"licence": 1}).remote(0)
        assert not covey.wait([needs_one], timeout=0.2)[0]
    assert needs_one.result() == 0


@pytest.mark.usefixtures("two_workers")
def test_a_failure_is_raised_while_other_ranks_wait_and_the_gang_forms_again():
    with covey.Gang(Rank, 3) as gang:
        with pytest.raises(ZeroDivisionError):
            gang.run.remote(lambda: divmod(1, 0) if covey.context().rank == 2 else covey.collective.barrier()).result()
        gang.reform(2)
        futures = gang.run.remote(lambda: os.kill(os.getpid(), signal.SIGKILL) if covey.context().rank else time.sleep(600))
        assert all(isinstance(each.exception(), covey.ActorLostError) for each in futures)
        gang.reform()
        kill_worker()
        with pytest.raises(covey.Error):
            gang.run.remote(int).result()
        gang.reform()
        assert gang.run.remote(lambda: covey.collective.all_reduce(np.ones(1))[0]).result() == [2, 2]
        mismatched = gang.run.remote(lambda: covey.collective.broadcast(np.ones(1), covey.context().rank))
        assert all("broadcast from 0" in str(each.exception()) for each in mismatched)


@pytest.mark.parametrize("launcher", [[], ON_THREE_PEERS], ids=["one peer", "three peers"])
def test_a_collective_fails_when_an_idle_rank_is_lost(launcher):
    script(
        f"""
        import itertools, os, signal, covey
        from support import _peer_of_interpreter
        @covey.remote(cores=0.25)
        class Rank:
            def run(self, function): return function()
        def kill_interpreter(rank): os.kill(rank.run.remote(os.getpid).result(), signal.SIGKILL)
        def kill_peer(rank): os.kill(rank.run.remote(_peer_of_interpreter).result(), signal.SIGKILL)
        for kill, is_first in itertools.product([kill_interpreter, covey.kill, *[kill_peer][:{len(launcher)}]], [True, False]):
            gang = covey.Gang(Rank, 2 if kill is kill_peer else 3, layout="spread")
            if not is_first:
                gang.run.remote(covey.collective.barrier).result()
            waiting = [each.run.remote(covey.collective.barrier) for each in list(gang)[1:]]
            kill(gang[0])
            for each in waiting:
                assert isinstance(each.exception(), covey.GroupBrokenError), (kill, is_first, each.exception())
            covey.kill(gang)
        """,
        *launcher,
        **PYTHON_FOR_CPP,
    )


def test_tasks_and_actors_run_within_reserved_slots():
    script(
        """
        import covey, os
        covey.init(2)
        devices = covey.remote(lambda: os.environ["CUDA_VISIBLE_DEVICES"])
        class Actor:
            def run(self, function): return function()
        with covey.Reservation(2, gpus=1) as slots:
            outside = devices.options(gpus=1).remote()
            actor = covey.remote(Actor).options(within=slots[1]).remote()
            seen = covey.remote(lambda all_slots: covey.get([devices.options(within=each).remote() for each in all_slots])).remote(slots).result()
            assert sorted(seen) == ["4", "5"] and actor.run.remote(devices.__wrapped__).result() == seen[1] and not outside.done()
        assert outside.result() == seen[0]
        assert "released" in str(devices.options(within=slots[0]).remote().exception()) and actor.run.remote(int).result() == 0
        try:
            covey.Reservation(3, gpus=1)
            raise AssertionError
        except covey.ResourceError:
            pass
        """,
        CUDA_VISIBLE_DEVICES="4,5",
        COVEY_GPUS="2",
    )


@pytest.mark.parametrize("launcher", [[], ON_THREE_PEERS], ids=["one peer", "three peers"])
def test_collectives_belong_to_one_call(launcher):
    script(
        """
        import covey
        @covey.remote(cores=0.25)
        class Rank:
            def __init__(self, fault=None):
                self.step(fault)
            def step(self, fault=None):
                covey.collective.barrier()
                if fault == "all raise" or (fault == "raise" and covey.context().rank == 1):
                    raise ValueError("a bad batch")
                if fault != "return" or covey.context().rank != 1:
                    covey.collective.barrier()
        def failure_of(action):
            try:
                action()
            except Exception as error:
                return error
        gang = covey.Gang(Rank, 3, layout="spread")
        assert all(type(each.exception()) is ValueError for each in gang.step.remote("all raise"))
        assert [each.result() for each in [gang.step.remote() for _ in range(20)]] == [[None] * 3] * 20
        for fault, kind, cause in (("raise", ValueError, "raised ValueError: a bad batch in"), ("return", covey.GroupBrokenError, "returned from")):
            futures = gang.step.remote(fault)
            assert type(failure_of(futures.result)) is kind
            errors = [futures[rank].exception() for rank in (0, 2)]
            assert all(f"rank 1 has {cause} Rank.step" in str(each) for each in errors), errors
            gang.reform()
        first, second = gang.step.remote("return"), gang.step.remote()
        assert all(type(each.exception()) is covey.GroupBrokenError for each in [first[0], first[2], *second])
        assert "rank 1 has returned from Rank" in str(failure_of(lambda: gang.reform(args=["return"])))
        """,
        *launcher,
    )
