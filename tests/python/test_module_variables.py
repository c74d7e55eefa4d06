"""Calls get what the script has changed in the user's modules, as those of a forked pool do."""

import textwrap

from lazy_pytest import pytest
from support import script, write

CONFIG = """
    import contextvars, functools, os, sqlite3, threading
    from os import environ
    from urllib.parse import urlsplit
    RATE, FOLDER, SIZES, PID = 1, None, {"batch": 8}, os.getpid()
    TABLE, LOCK, MODE = dict.fromkeys(range(5000), 0), threading.Lock(), contextvars.ContextVar("mode")
    _connection, _model, pool = None, None, {}
    class Ledger:
        fee = 1
        def __init__(self): self.lock, self.rate = threading.Lock(), 1
        def price(self):
            with self.lock: return self.rate * self.fee
    ledger = Ledger()
    @functools.lru_cache
    def settings(): return {"token": os.urandom(8)}
    def configure(folder):
        global FOLDER
        FOLDER = folder
    def scale(x): return x * RATE
    def connect():
        global _connection
        _connection = _connection or sqlite3.connect(":memory:")
        return _connection.execute("select 1").fetchone()
    def read(_=0, sizes=SIZES):
        with LOCK: return scale(2), FOLDER, sizes, ledger.price(), MODE.get("a"), connect(), globals().get("NEW")
"""


def check(text, start="import covey, config"):
    write("config.py", CONFIG)
    done = script(f"{start}\ncovey.init(1)\ndef call(function, *args): return covey.remote(function).remote(*args).result()\n{textwrap.dedent(text)}")
    assert not done.stderr


@pytest.mark.parametrize("start", ["import covey, config", "import config, covey", "import tasks, config, covey"])
def test_each_call_sees_assignments_and_small_changes(start):
    write("tasks.py", "import covey\nLIMIT = 1\ndef limit(): return LIMIT")
    check(
        """
        import functools, tasks
        from unittest import mock
        actor = covey.remote(type("Reader", (), {"read": lambda self: config.read()})).remote()
        def same():
            assert [call(config.read), actor.read.remote().result(), call(lambda: call(config.read))] == [config.read()] * 3
            assert list(covey.remote(lambda: (yield config.read())).remote()) == [config.read()]
        tasks.LIMIT = 2
        assert call(tasks.limit) == 2
        for line in (
            "", "config.RATE = 2", "config.RATE = 2.0", "config.configure('data')", "config.SIZES['batch'] = [2]", "config.SIZES['batch'].append(3)",
            "config.ledger.rate = 5", "config.Ledger.fee = 3", "token = config.MODE.set('b')", "config.MODE.reset(token)", "config.NEW = 1", "del config.NEW",
            "config.Ledger.price = lambda self: -self.rate",
        ):
            exec(line)
            same()
            assert type(call(config.scale, 1)) is type(config.RATE)
        original, bonus = config.scale, 1
        with mock.patch.object(config, "scale", functools.wraps(original)(lambda x: original(x) + bonus)):
            for bonus in 1, 2:
                same()
            assert (call(config.scale, 1), call(original, 1)) == (4, 2)
        same()
        """,
        start,
    )


def test_what_was_changed_before_covey_was_imported_reaches_local_workers():
    check("assert call(config.read) == config.read()", "import config\nconfig.RATE = config.ledger.rate = config.SIZES['a'] = 3\nimport covey")


def test_a_large_value_is_compared_for_each_map_and_executor():
    check("""
        total = lambda _: sum(config.TABLE.values())
        for config.TABLE[7] in 1, 2:
            assert covey.remote(total).map([0]) == [total(0)]
            config.TABLE[8] += 1
            with covey.Executor() as executor:
                assert executor.submit(total, 0).result() == total(0)
    """)


def test_a_change_in_place_reaches_all_that_hold_the_object():
    write(
        "held.py",
        """
        import dataclasses, numpy
        @dataclasses.dataclass(slots=True)
        class Limits:
            size: int = 1
            name: str = "a"
        limits, weights = Limits(), numpy.zeros(3)
        def read(_, limits=limits, weights=weights): return limits.size, hasattr(limits, "name"), weights.sum()
        """,
    )
    check("""
        import held
        assert covey.remote(held.read).map([0]) == [(1, True, 0)]
        held.limits.size, held.weights[1] = 5, 2
        del held.limits.name
        assert covey.remote(held.read).map([0]) == [(5, False, 2)]
    """)


def test_an_unchanged_variable_is_the_worker_s_and_is_not_sent():
    check("""
        import os
        config.RATE, config.environ["KEY"] = 2, config.urlsplit("secret").path
        assert call(lambda: config.PID == os.getpid())
        assert list(covey._module_variables.state.values) == [("config", "", "RATE")]
    """)


def test_a_value_that_cannot_be_sent_keeps_none_or_raises_when_it_is_used():
    check("""
        import sqlite3
        config.connect()
        config.FOLDER, config.pool["main"], config.pool["size"] = "data", sqlite3.connect(":memory:"), 2
        assert call(lambda: (config._connection, config.pool["size"])) == (None, 2) and call(config.read) == config.read()
        config.RATE = sqlite3.connect(":memory:")
        for name, use in ("config.RATE", lambda: config.scale(1)), ("config.pool['main']", lambda: config.pool["main"].cursor()):
            failure = covey.remote(use).remote().exception()
            assert isinstance(failure, covey.Error) and name in str(failure) and "initializer" in str(failure)
    """)


def test_a_module_is_imported_with_the_values_that_it_found_in_the_script():
    for name in "early", "late":
        write(f"{name}.py", "import config\nfrom config import RATE\nconfig.SIZES[__name__] = config.SIZES.get(__name__, 0) + 1")
    check("""
        import early
        config.RATE = 2
        import late
        assert call(config.scale, 1) == 2
        assert call(lambda: (late.RATE, early.RATE, config.RATE, config.SIZES)) == (2, 1, 2, {"batch": 8, "early": 1, "late": 1})
    """)


@pytest.mark.parametrize("order", ["registry first second", "registry second first", "second registry", "first"])
def test_an_import_registers_once_whatever_the_worker_has_imported_before(order):
    write("registry.py", "TABLE = {}\ndef add(f):\n    assert f.__name__ not in TABLE\n    TABLE[f.__name__] = f")
    for name in "first", "second", "only_in_task":
        write(f"{name}.py", f"from registry import TABLE, add\nFOUND = list(TABLE)\ndef {name}(): pass\nadd({name})")
    check(f"""
        import first, second
        for name in {order.split()}:
            assert call(lambda: list(__import__(name).TABLE)) == ["first", "second"]
        assert call(lambda: (first.FOUND, second.FOUND)) == ([], ["first"])
        assert call(lambda: (__import__("only_in_task").FOUND, list(first.TABLE))) == (["first", "second"], ["first", "second", "only_in_task"])
    """)


def test_an_import_finds_what_an_earlier_one_has_added():
    write("options.py", "import config\nconfig.SIZES['rows'] = 2")
    write("reader.py", "import config, options\nROWS = config.SIZES['rows']")
    check("""
        import reader
        assert [call(config.scale, 1), call(lambda: bool(__import__("options"))), call(lambda: reader.ROWS)] == [1, True, 2]
    """)


def test_a_module_finds_the_values_from_the_time_of_its_import():
    for name in "in_script", "only_in_task":
        write(f"{name}.py", "from config import RATE")
    check("""
        config.RATE = 2
        import in_script
        config.RATE = 3
        assert call(config.scale, 1) == 3
        assert call(lambda: (in_script.RATE, __import__("only_in_task").RATE, config.RATE)) == (2, 3, 3)
    """)


def test_a_cache_of_a_module_has_the_script_s_entries():
    check("""
        own = call(config.settings)
        assert call(config.settings) == own
        config.settings.cache_clear()
        assert call(config.settings) != own
        assert config.settings() == call(config.settings)
        config.settings()["token"] = 1
        assert call(config.settings) == {"token": 1}
    """)


def test_a_module_s_functions_classes_and_locks_are_the_worker_s():
    check("""
        from config import LOCK, Ledger, SIZES, scale
        config.scale = config.Ledger = None
        assert call(lambda: (LOCK is config.LOCK, SIZES is config.SIZES, scale.__globals__ is vars(config), type(config.ledger) is Ledger)) == (True,) * 4
    """)


def test_a_module_starts_again_after_a_change_or_an_executor_and_its_caches_stay():
    write(
        "models.py",
        """
        import functools, os
        PATH, _model, _table, seen = "a", None, None, []
        def predict(_=0):
            global _model
            _model = _model or open(PATH).read()
            prepare()
            return _model, _table, load()
        @functools.cache
        def prepare():
            global _table
            _table = "ready"
        @functools.cache
        def load(): return os.urandom(8)
        def note(x): return seen.append(x) or len(seen)
        """,
    )
    check("""
        import models
        marks = set()
        for text in "12":
            with open("a", "w") as a, open("b", "w") as b: a.write(text), b.write("b")
            with covey.Executor() as executor:
                (found,) = set(executor.map(models.predict, range(3)))
            marks.add(found[2])
            assert found[:2] == (text, "ready")
        assert call(models.predict)[0] == "2"
        models.PATH = "b"
        assert call(models.predict) == ("b", "ready", *marks)
        for _ in range(2):
            with covey.Executor() as executor:
                assert sorted(executor.map(models.note, range(3))) == [1, 2, 3]
    """)


def test_a_cache_goes_when_the_script_changes_a_variable_that_it_uses():
    write(
        "models.py",
        """
        import config, functools, os
        class Model:
            def __init__(self): self.rate = config.scale(1)
        @functools.cache
        def load(): return Model().rate
        @functools.cache
        def other(): return os.urandom(8)
        """,
    )
    check("""
        import functools, models
        own = functools.cache(lambda: config.RATE)
        mark = call(models.other)
        for config.RATE in 1, 2, 3:
            assert call(lambda: (models.load(), own(), models.other())) == (config.RATE, config.RATE, mark)
    """)


@pytest.mark.parametrize("start", ["import covey, config", "import config, covey"])
def test_a_call_that_runs_after_a_later_one_has_its_own_values(start):
    check(
        """
        import threading
        gate = covey.remote(max_concurrency=2)(threading.Event).remote()
        earlier = covey.remote(lambda _: config.scale(1)).remote(gate.wait.remote())
        config.RATE = 3
        assert call(config.scale, 1) == 3
        gate.set.remote()
        assert earlier.result() == 1
        """,
        start,
    )


def test_an_earlier_call_does_not_make_another_function_start_again():
    check("""
        import threading
        seen, gate = [], covey.remote(max_concurrency=2)(threading.Event).remote()
        count = lambda: seen.append(0) or len(seen)
        config.RATE = 2
        earlier = covey.remote(lambda _: config.scale(1)).remote(gate.wait.remote())
        config.RATE = 3
        assert (call(config.scale, 1), call(count)) == (3, 1)
        gate.set.remote()
        assert (earlier.result(), call(count)) == (2, 2)
        config.RATE = 4
        assert call(count) == 1
    """)


def test_an_initializer_s_value_stays():
    check("""
        config.configure("script")
        with covey.Executor(1, initializer=config.configure, initargs=["own"]) as executor:
            config.RATE = 3
            assert executor.submit(config.read).result()[:2] == (6, "own")
    """)
