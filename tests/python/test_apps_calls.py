"""Maps, generators, timeouts, retries and the parameters of classes."""

import pytest
from app_support import cluster, home  # noqa: F401
from support import PYTHON_FOR_CPP, script

pytestmark = [pytest.mark.unsanitized, pytest.mark.usefixtures("cluster")]


def test_maps_and_generators():
    text = """
        import asyncio, itertools, os, sys, time
        import covey
        app = covey.App("maps")

        @app.cls(concurrency=4)
        class Work:
            @covey.method
            def invert(self, number, scale=1):
                while isinstance(number, str) and not os.path.exists(number):
                    time.sleep(0.01)
                return sys.exit(0) if number is None else number if isinstance(number, str) else scale / number

            @covey.method
            def count(self, limit=None, marker=None):
                try:
                    yield from itertools.islice(itertools.count(), limit)
                finally:
                    marker and os.mkdir(marker)

            @covey.method
            async def broken(self):
                yield 1
                raise KeyError("late")

        @app.function()
        @covey.batched(max_size=3, max_wait=60)
        def sizes(items):
            return [len(items)] * len(items)

        async def listed(items):
            return [each async for each in items]

        with app.run():
            import pytest
            from support import until
            invert, gate = Work.invert, os.path.abspath("gate")
            with pytest.raises(ZeroDivisionError) as raised:
                invert.map([1, 2, 0])
            assert (raised.value.map_index, raised.value.__notes__) == (2, ["in the map of invert, at input 2: 0"])
            one, zero, left, unsent = invert.map([2, 0, None, lambda: 0], kwargs={"scale": 2}, return_exceptions=True, progress=True)
            assert (one, type(zero), type(left), unsent.map_index) == (1, ZeroDivisionError, covey.Error, 3) and "sys.exit(0)" in str(left)
            assert list(itertools.islice(invert.imap(itertools.count(1)), 2)) == [1, 0.5]
            completed = invert.imap([gate, 4], ordered=False)
            assert next(completed) == 0.25
            os.mkdir(gate)
            assert list(completed) == [gate]
            assert asyncio.run(listed(invert.imap_async([1, 2, 4], Work.count.stream_async(3)))) == [0, 0.5, 0.5]
            assert Work.count.call(2) == Work.count.spawn(2).result() == [0, 1] and list(Work.count.stream(500)) == list(range(500))
            endless = Work.count.stream(marker=os.path.abspath("closed"))
            assert next(endless) == 0
            endless.close()
            until(lambda: os.path.exists("closed"))
            assert next(broken := Work.broken.stream()) == 1
            pytest.raises(KeyError, next, broken)
            pytest.raises(TypeError, next, invert.stream(1))
            assert sizes.map(range(3)) == [3, 3, 3]
    """
    errors = script(text, **PYTHON_FOR_CPP).stderr
    assert "] 4/4 in " in errors and ", 3 failed" in errors and "covey: warning" not in errors


def test_timeouts_retries_and_overrides():
    text = """
        import asyncio, collections, os, re, time
        import covey
        app, attempts = covey.App("limits", env={"COLOR": "red"}), collections.Counter()

        @app.function(retries=2, retry_on=OSError, retry_delay=0)
        def work(how, failures=()):
            if how == "sleep":
                time.sleep(600)
            if how == "match":
                re.match("(a+)+b", "a" * 100)
            if how == "await":
                return asyncio.sleep(600)
            while how == "deaf":
                try:
                    time.sleep(600)
                except BaseException:
                    pass
            attempts[how] += 1
            if failures and attempts[how] <= failures.pop():
                raise OSError(attempts[how])
            return attempts[how], os.getpid(), os.environ["COLOR"]

        with app.run():
            import pytest
            _, pid, color = work.call("first")
            for how in ("sleep", "match", "await"):
                pytest.raises(covey.TimedOutError, work.options(timeout=0.2).call, how)
            pytest.raises(covey.TimedOutError, work.options(timeout=0.2).spawn("sleep").result)
            assert work.call("a", [2]) == work.spawn("b", [2]).result() == (3, pid, "red")
            assert pytest.raises(OSError, work.call, "c", [9]).value.args == (3,)
            assert pytest.raises(OSError, work.options(retry_on=KeyError).call, "d", [9]).value.args == (1,)
            assert [work.options(env={"COLOR": "blue"}).call("a")[::2] for _ in "12"] == [(1, "blue"), (2, "blue")]
            pytest.raises(covey.TimedOutError, work.options(timeout=1).call, "deaf")
            assert work.call("next")[1] != pid
    """
    script(text)


def test_a_class_has_an_instance_for_each_set_of_parameters():
    text = """
        import covey
        app, events = covey.App("sized"), []

        @app.cls(max_instances=2)
        class Model:
            def __init__(self, size, unit="m"):
                self.size = size
                events.append(size)

            @covey.on_exit
            async def close(self):
                events.append(-self.size)

            @covey.method
            def history(self):
                return events

        with app.run():
            import pytest
            assert Model.history.bind(1).call() == Model.history.bind(size=1, unit="m").spawn().result() == [1]
            assert [Model.history.bind(size).call() for size in (2, 1, 3)][-1] == [1, 2, -2, 3]
            pytest.raises(TypeError, Model.history.call).match("bind")
    """
    script(text)


def test_a_failed_batch_fails_its_items_and_none_runs_again():
    text = """
        import covey
        app, runs = covey.App("again"), []

        @app.cls()
        class Model:
            @covey.batched(max_size=4, max_wait=60)
            def halve(self, rows):
                runs.append(len(rows))
                return [each[0] / each[1] for each in rows]

            @covey.method
            def history(self):
                return runs

            @covey.batched(max_size=1)
            def columns(self, rows):
                return {"label": rows}

        if __name__ == "__main__":
            import pytest
            with app.run():
                results = Model.halve.map([[8, 1], [8, 2], [8, 4], [8, 0]], return_exceptions=True)
                assert list(map(type, results)) == [ZeroDivisionError] * 4 and Model.history.call() == [4]
                pytest.raises(TypeError, Model.columns.call, 1).match("not a dict")
    """
    script(text)


def test_a_retry_waits_for_the_attempt_that_has_timed_out():
    text = """
        import time
        import covey
        app, events = covey.App("serial"), []

        @app.function(concurrency=2, timeout=0.2, retries=1, retry_on=covey.TimedOutError, retry_delay=0)
        def work():
            events.append("start")
            try:
                time.sleep(1.5 if len(events) == 1 else 0)
            finally:
                events.append("end")
            return events

        with app.run():
            print(*work.call())
    """
    assert script(text).stdout == "start end start end\n"


def test_a_function_that_waits_for_itself_gets_another_replica_or_an_error():
    text = """
        import asyncio, os
        from concurrent.futures import ThreadPoolExecutor
        import covey
        app = covey.App("nested")

        @app.function()
        def alone(how):
            if how == "thread":
                return ThreadPoolExecutor().submit(alone.call, "end").result()
            return {"call": alone.call, "other": other.call, "spawn": lambda _: alone.spawn("end").result()}.get(how, str)("call")

        @app.function()
        async def other(how):
            return await alone.call_async(how)

        @app.function(max_replicas=2)
        def pids(depth):
            return [os.getpid(), *(pids.call(depth - 1) if depth else [])]

        @app.function(concurrency=3)
        async def tree(depth):
            return sum(await asyncio.gather(*(tree.call_async(depth - 1) for _ in range(3)))) if depth else 1

        with app.run():
            import pytest
            for how in ("call", "other", "thread", "spawn"):
                pytest.raises(covey.DeadlockError, alone.call, how).match("alone waits for a call of itself.*max_replicas")
            assert other.call("end") == "call" and len(set(pids.call(1))) == 2
            pytest.raises(covey.DeadlockError, pids.call, 2)
            assert tree.call(1) == 3
            try:
                assert tree.call(2) == 9  # if the leaves of one branch come before the next branch
            except covey.DeadlockError:
                pass
    """
    script(text)
