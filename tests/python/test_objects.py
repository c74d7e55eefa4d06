"""put and get."""

import os
import pickle
import random
import signal

import covey
import numpy as np
from helpers import mapped_file
from lazy_pytest import pytest
from support import RUN, is_running, script, until

pytestmark = pytest.mark.usefixtures("two_workers")


@covey.remote
def apply(function, *args):
    return function(*args)


def is_shared(address):
    return "covey-objects" in mapped_file(address)


def test_an_array_is_shared_and_read_only():
    array = np.arange(1_000_000.0)
    ref = covey.put({"a": array})
    assert apply.remote(lambda got: (is_shared(got["a"].ctypes.data), got["a"].sum()), ref).result() == (True, array.sum())
    assert ref.get()["a"].ctypes.data == covey.get(ref)["a"].ctypes.data and ref.get()["a"].ctypes.data % 64 == 0
    with pytest.raises(ValueError, match="read-only"):
        apply.remote(lambda got: got["a"].fill(0), ref).result()
    kept = ref.get()["a"]
    del ref
    covey.put(np.zeros(1_000_000))
    assert (kept == array).all()


@pytest.mark.parametrize("seed", range(30))
def test_random_arrays_equal_their_originals(seed):
    choose = random.Random(seed)
    shape = [choose.choice([0, 1, 3, 70]) for _ in range(choose.randrange(4))]
    array = np.asarray(np.random.default_rng(seed).uniform(0, 100, shape)).astype(choose.choice(["f2", "f8", "i1", "c8", "?"]))
    for view in (array, array.swapaxes(0, -1), array[1::2]) if shape else (array,):
        for copy in (covey.put(view).get(), apply.remote(np.asarray, covey.put(view)).result()):
            assert copy.dtype == array.dtype and np.array_equal(copy, view)


def test_a_reference_that_is_an_argument_by_itself_arrives_as_its_value():
    assert covey.remote(lambda first, second: (first, second)).remote(covey.put(1), second=covey.put(2)).result() == (1, 2)


def test_get_refuses_a_second_value_in_place_of_the_timeout():
    for make in (covey.put, covey.remote(abs).remote):
        first, second = make(1), make(2)
        for arguments in ((first, second), (first, [second]), ([first], (second,))):
            with pytest.raises(TypeError, match="as a list"):
                covey.get(*arguments)
        assert covey.get([first, second]) == [1, 2]


def test_a_reference_inside_a_value_stays_one():
    outer = covey.put([covey.put("inner")])
    assert apply.remote(lambda refs: refs[0].get(), outer).result() == "inner"
    assert apply.remote(lambda refs: type(refs[0]).__name__, [outer]).result() == "Ref"
    with pytest.raises(TypeError, match="through covey"):
        pickle.dumps(outer)


def test_an_object_outlives_the_interpreter_that_has_put_it():
    pid, small, large = apply.remote(lambda: (os.getpid(), covey.put(1, replicas=1), covey.put(np.arange(1e6)))).result()
    os.kill(pid, signal.SIGKILL)
    until(lambda: not is_running(pid))
    assert small.get() == 1 and (large.get() == np.arange(1e6)).all() and apply.remote(np.sum, large).result() == large.get().sum()


def test_fewer_replicas_than_were_asked_for_cause_a_warning():
    with pytest.warns(RuntimeWarning, match="makes 1 of 2 replicas"):
        assert covey.put(1, replicas=2).get() == 1


def test_the_workers_know_each_other_before_the_first_task():
    script(
        """
        import covey
        seen = covey.get([covey.remote(lambda: covey.workers()).options(cores=1).remote() for _ in range(10)])
        assert len(covey.workers()) == 5 and all(each == covey.workers() for each in seen), seen
        """,
        *(*RUN, "-n", "6", "--threads", "1"),
    )


def test_an_object_is_lost_with_its_host_unless_it_has_a_replica():
    """Each of these peers stands for a host."""
    script(
        """
        import os, signal, time, covey
        def make():
            peer = int(open(f"/proc/{os.getppid()}/stat").read().rpartition(") ")[2].split()[1])
            return peer, covey.put(1), covey.put(2, replicas=1)
        pid, plain, replicated = covey.remote(make).remote().result()
        os.kill(pid, signal.SIGKILL)
        while os.path.exists(f"/proc/{pid}"):
            time.sleep(0.01)
        assert replicated.get() == 2
        try:
            raise AssertionError(plain.get())
        except covey.ObjectLostError as error:
            assert error.code == "object_lost"
        """,
        *(*RUN, "-n", "3", "--threads", "1"),
    )
