"""The time limits, periods and event loop of functions, without a daemon."""

import types

from covey._apps import scheduled
from support import script


def test_a_constructor_that_a_call_starts_has_the_start_timeout():
    text = """
        import threading, time
        from covey._apps.execution import Loop
        from covey._apps.instances import Instances
        from covey._apps.options import Policy
        from covey._apps.work import Handler, Work
        from covey._apps.workers import Workers

        class Model:
            def __init__(self, hangs):
                while hangs:
                    time.sleep(0.01)

            def answer(self):
                return 42

        instances = Instances(Model, 2, Loop().finish)
        workers = Workers(2, Loop(), instances, 1)
        threading.Thread(target=workers._keep_running, daemon=True).start()
        for hangs in (False, True, False):
            work = Work(Handler("answer", Model.answer), (), {}, lambda *outcome: outcome, Policy(), instances.choose((hangs,), {}))
            workers.add(work)
            work.take(None)
            print(*work.outcome)
    """
    late = "None the constructor of Model has not ended within its start_timeout of 1 s"
    assert script(text).stdout.splitlines() == ["42 None", late, "42 None"]


def test_a_job_makes_the_calls_of_its_minute_and_skips_those_that_are_due_during_another(monkeypatch):
    now, calls = [601.0], []

    def sleep(seconds):
        now[0] += seconds

    def call(*_):
        calls.append(now[0])
        sleep(12 if len(calls) == 2 else 1)
        return 3 if len(calls) == 3 else 0

    monkeypatch.setattr(scheduled, "time", types.SimpleNamespace(time=lambda: now[0], sleep=sleep))
    monkeypatch.setattr(scheduled, "_call", call)
    assert scheduled.run("app", "name", 0, "", 10) == 3 and calls == [601, 610, 630, 640, 650]


def test_an_exit_in_a_child_task_is_the_error_of_its_call_and_the_loop_goes_on():
    text = """
        import asyncio, sys
        import pytest
        from covey._apps.execution import Loop

        async def leave():
            sys.exit(3)

        async def parent(start):
            await start(leave())

        loop = Loop()
        for start in (asyncio.gather, asyncio.create_task):
            assert pytest.raises(SystemExit, loop.finish, parent(start)).value.code == 3
        print(loop.finish(asyncio.sleep(0, "alive")))
    """
    assert script(text).stdout == "alive\n"
