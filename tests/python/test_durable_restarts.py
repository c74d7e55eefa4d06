"""What a restarted workflow does with caught failures and captured values, and collections that are sent to another host."""

import asyncio
import pickle
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor

import covey
from lazy_pytest import pytest

pytestmark = pytest.mark.unsanitized

effects: list[str] = []
broken: set[str] = set()


class DeclinedError(Exception):
    pass


def act(name):
    if name in broken:
        raise DeclinedError(name)
    effects.append(name)
    return name


async def act_async(name):
    return act(name)


def begin(*failing):
    effects.clear()
    broken.clear()
    broken.update(failing)


def test_a_caught_failure_is_replayed_once_a_later_step_has_begun():
    def pay(location, step, **options):
        with covey.durable.Workflow(location, **options) as workflow:
            try:
                return step(workflow, "card")
            except DeclinedError:
                return step(workflow, "invoice")

    ways = {
        "plain": lambda workflow, name: workflow.step(name, act, name),
        "async": lambda workflow, name: asyncio.run(workflow.step_async(name, act_async, name)),
    }
    for location, step in ways.items():
        begin("card")
        assert pay(location, step) == "invoice"
        broken.clear()
        assert pay(location, step) == "invoice" and effects == ["invoice"]
        assert pay(location, step, retry_failed_steps=True) == pay(location, step) == "card"


def test_a_failure_that_ends_the_workflow_is_retried_unless_a_step_has_compensated_for_it():
    def in_pool():
        with covey.durable.Workflow("pool") as workflow, ThreadPoolExecutor(1) as pool:
            return [each.result() for each in [pool.submit(workflow.step, name, act, name) for name in "ab"]]

    def compensated():
        with covey.durable.Workflow("saga") as workflow:
            try:
                workflow.step("a", act, "a")
            except DeclinedError:
                workflow.step("refund", act, "refund")
                raise

    begin("a")
    for each in (in_pool, compensated):
        with pytest.raises(DeclinedError):
            each()
    broken.clear()
    assert in_pool() == ["a", "b"]
    for _ in range(2):
        with pytest.raises(DeclinedError) as replayed:
            compensated()
        assert "retry_failed_steps" in str(replayed.value.__cause__)
    assert effects == ["b", "refund", "a"]


class Scaler:
    def __init__(self, factor):
        self.factor, self.lock = factor, threading.Lock()

    def __call__(self):
        return self.factor

    def apply(self):
        return self.factor


def with_global(factor):
    return eval("lambda: factor", {"factor": factor})


def test_a_step_is_suspended_if_what_its_function_has_captured_differs():
    makers = [lambda x: lambda: x, lambda x: lambda y=x: y, with_global, Scaler, lambda x: Scaler(x).apply, lambda x: [x].copy]
    for number, make in enumerate(makers):

        def run(value, number=number, make=make, **options):
            with covey.durable.Workflow(f"journal-{number}", **options) as workflow:
                return workflow.step("scale", make(value))

        first = run(2)
        assert run(2) == first == run(3, compare_captured=False)
        with pytest.raises(covey.SuspendedError, match="another value of"):
            run(3)


def test_captured_values_that_steps_change_do_not_suspend_a_restart():
    def run(steps):
        seen = []
        with covey.durable.Workflow("journal") as workflow:
            for each in range(steps):
                workflow.step(str(each), lambda each=each: seen.append(each))
        return seen

    assert [run(2), run(4), run(5), run(5)] == [[0, 1], [2, 3], [4], []]


def test_a_collection_refuses_a_process_that_has_another_directory_at_its_path():
    words = covey.durable.Queue("words", "place")
    sent = pickle.dumps(words)
    pickle.loads(sent).push("shared")
    assert len(words) == 1
    shutil.rmtree("place")
    with pytest.raises(covey.Error, match="use a shared directory"):
        pickle.loads(sent).push("lost")
