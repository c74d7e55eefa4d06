"""covey.durable."""

import contextlib
import dataclasses
import json
import os
import pickle
import random
import re
import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import covey
from app_support import cluster, daemon, deploy, home  # noqa: F401
from lazy_pytest import pytest
from support import PEERD, is_running, run, script, started, until, write

pytestmark = pytest.mark.unsanitized


def descendants_of(pid):
    parents = {}
    for each in Path("/proc").glob("[0-9]*"):
        try:
            parents[int(each.name)] = int((each / "stat").read_text().rpartition(") ")[2].split()[1])
        except (OSError, IndexError):
            continue
    found = [pid]
    for each in found:
        found += [child for child, parent in parents.items() if parent == each]
    return found


@pytest.mark.usefixtures("home")
def test_a_submitted_script_skips_its_finished_steps_after_every_process_was_killed(tmp_path):
    text = f"""
        import dataclasses, os, time
        import covey

        @dataclasses.dataclass
        class Part:
            words: set

        def work(name, earlier=None):
            with open("{tmp_path}/trace", "a") as file:
                print(name, covey.durable.step_key(), file=file)
            while name == "third" and not os.path.exists("{tmp_path}/go"):
                time.sleep(0.02)
            return Part({{name, *(earlier.words if earlier else "abcdefgh")}})

        with covey.durable.Workflow() as workflow:
            part = None
            for name in ("first", "second", "third"):
                part = workflow.step(name, work, name, earlier=part)
                workflow.step("push " + name, covey.durable.Queue("names").push, name)
            print(len(part.words), len(covey.durable.Queue("names")))
    """
    with daemon(PEERD, "init", "--bind", "127.0.0.1:0") as first:
        job = covey.submit(sys.executable, write("job.py", text), id="steps", restarts=3)
        until(lambda: Path("trace").exists() and "third" in Path("trace").read_text())
        doomed = descendants_of(first.pid)
        for number in (signal.SIGSTOP, signal.SIGKILL):
            for pid in doomed:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, number)
        until(lambda: not any(map(is_running, doomed)))
    Path("go").touch()
    with daemon(PEERD, "up"):
        assert job.wait() == 0 and job.logs().endswith("11 3\n")
        names, keys = zip(*map(str.split, Path("trace").read_text().splitlines()), strict=True)
        assert names == ("first", "second", "third", "third") and len(set(keys)) == 3
        assert len(json.loads(run(PEERD, "journal", "get", "--json", "steps").stdout)) == 6

        changed = "import covey, os\nfor _ in 'ab':\n  with covey.durable.Workflow() as it: it.step('one', len, os.urandom(8))"
        job = covey.submit(sys.executable, write("changed.py", changed), restarts=3)
        assert (job.wait(), job.state()) == (75, "suspended") and 'the step "one" was recorded' in job.logs()


@dataclasses.dataclass
class Point:
    x: object


def first_of(*args, **kwargs):
    return args[0]


def test_a_step_is_recorded_once_and_compared_by_value():
    word = "a" * 50
    given = [[word, word], {"b": 1, "a": {2, 3}}, Point(b"x"), Path("in"), re.compile("a+"), 1 << 20_000]
    same = [[word, "a" * len(word)], {"a": {3, 2}, "b": 1}, *pickle.loads(pickle.dumps(given[2:]))]
    with covey.durable.Workflow("journal") as workflow:
        with pytest.raises(ZeroDivisionError):
            workflow.step("again", divmod, 1, 0)
        assert workflow.step("again", divmod, 7, 2) == (3, 1)
        drawn = workflow.step("draw", os.urandom, 8)
        assert workflow.step("same", first_of, given) == given
        with ThreadPoolExecutor(4) as pool:
            assert list(pool.map(lambda each: workflow.step(f"part {each}", abs, -each), range(20))) == list(range(20))
        workflow.sleep("pause", 0.01)
        for name, cause in (("draw", "used twice"), ("", "invalid step name"), ("a\nb", "invalid step name")):
            with pytest.raises(covey.Error, match=cause):
                workflow.step(name, abs, 1)
        with pytest.raises(TypeError, match="cannot be compared"):
            workflow.step("lock", first_of, threading.Lock())
        with pytest.raises(TypeError, match="pickle"):
            workflow.step("lock", threading.Lock)
    with pytest.raises(covey.Error, match="closed"):
        workflow.step("late", abs, 1)

    replaced, workflow = covey.durable.Workflow("journal"), covey.durable.Workflow("journal")
    with pytest.raises(covey.FencedError):
        replaced.step("new", abs, 1)
    assert workflow.step("draw", os.urandom, 8) == drawn and workflow.step("same", first_of, same) == given
    changes = [(divmod, (7, 2.0), "other arguments"), (divmod, (2, 7), "other arguments"), (pow, (7, 2), "another function")]
    for function, args, cause in changes:
        workflow = covey.durable.Workflow("journal")
        with pytest.raises(covey.SuspendedError, match=cause), workflow, contextlib.suppress(covey.SuspendedError):
            workflow.step("again", function, *args)
    with pytest.raises(covey.Error, match="no durable location"):
        covey.durable.Workflow()
    with pytest.raises(covey.Error, match="function of a step"):
        covey.durable.step_key()


def test_a_dictionary_equals_pythons_own():
    draw, stored, model = random.Random(1), covey.durable.Dict("model", "place"), {}
    for _ in range(200):
        key, value, other = draw.choice(["", "a", "é\0", "\udcff", "k" * 300]), *draw.choices([None, 1, "1", [Point({1, 2})]], k=2)
        match draw.randrange(5):
            case 0:
                stored[key] = model[key] = value
            case 1:
                assert stored.pop(key, "absent") == model.pop(key, "absent")
            case 2:
                assert stored.setdefault(key, value) == model.setdefault(key, value)
            case 3:
                is_expected = key in model and model[key] == other
                assert stored.replace(key, other, value) == is_expected
                model |= {key: value} if is_expected else {}
        assert (len(stored), key in stored, sorted(stored)) == (len(model), key in model, sorted(model))
    assert dict(pickle.loads(pickle.dumps(stored)).items()) == model
    stored.clear()
    assert not stored
    with pytest.raises(TypeError, match="a key must be a str"):
        stored[1] = 1
    with pytest.raises(covey.Error, match="invalid name"):
        len(covey.durable.Dict("../out", "place"))


def test_a_queue_delivers_until_an_item_is_acknowledged():
    items = covey.durable.Queue("items", "place", capacity=2)
    for timeout in (0, 0.01):
        with pytest.raises(TimeoutError):
            items.pop(timeout)
    text = """
        import time, covey
        items = covey.durable.Queue("items", "place")
        print(items.pop(visibility=0.2).value, flush=True)
        time.sleep(600)
    """
    with started(sys.executable, write("consumer.py", text)) as consumer:
        items.push({"n": 1})
        assert consumer.stdout.readline() == "{'n': 1}\n"
        processes = descendants_of(consumer.pid)
    until(lambda: not any(map(is_running, processes)))
    items.push(None)
    with pytest.raises(covey.ResourceError, match="full"):
        items.push(3)
    again, other = sorted((items.pop(visibility=600) for _ in range(2)), key=lambda each: each.id)
    assert (again.value, again.delivery, other.value, other.delivery) == ({"n": 1}, 2, None, 1)
    assert items.ack(again) and not items.ack(again) and items.postpone(other, 0) and items.pop(0).delivery == 2
    assert not items.postpone(other, 0) and len(items) == 1


def test_tasks_and_forked_children_share_a_dictionary():
    text = """
        import multiprocessing, covey

        counts = covey.durable.Dict("counts", "place")

        def add(counts):
            for _ in range(5):
                while not counts.replace("n", old := counts["n"], old + 1):
                    pass

        counts["n"] = 0
        child = multiprocessing.get_context("fork").Process(target=add, args=(counts,))
        child.start()
        add(counts)
        child.join()
        with covey.Executor(1) as pool:
            pool.submit(add, counts).result()
        print(counts["n"])
    """
    done = script(text)
    assert (done.stdout, done.stderr) == ("15\n", "")


@pytest.mark.usefixtures("cluster")
def test_the_functions_of_an_app_share_its_collections():
    text = """
        import covey

        app = covey.App("shared")
        words = covey.durable.Queue("words")

        @app.function()
        def give(word):
            words.push(word)
            return words

        @app.function()
        def take():
            return words.pop(0).value
    """
    deploy(write("app.py", text))
    with pytest.raises(covey.Error, match="belongs to the app shared"):
        covey.lookup("shared", "give").call("hello").pop(0)
    deploy("app.py")
    assert covey.lookup("shared", "take").call() == "hello"
