"""Calls see what the script has set up: variables, registrations and log files."""

from support import script, write


def test_caches_class_bodies_and_variables_follow_the_script():
    done = script("""
        import decimal, functools, os, covey
        covey.init(1)
        @functools.cache
        def price(): return RATE
        def read():
            class Local: size = SIZE
            return price(), Local.size, os.environ.get("MODE"), decimal.getcontext().prec
        def spoil(): decimal.getcontext().prec = 3
        pids = set()
        for RATE, SIZE, mode in (1, 4, "a"), (2, 5, "b"), (3, 6, None):
            os.environ.update(MODE=mode) if mode else os.environ.pop("MODE")
            with covey.Executor(1) as pool:
                assert pool.submit(read).result() == (RATE, SIZE, mode, 28)
                pids.add(pool.submit(os.getpid).result())
        assert len(pids) == 1
        for change in spoil, lambda: os.environ.update(MODE="task"):
            with covey.Executor(1) as pool: pool.submit(change).result()
            with covey.Executor(1) as pool: assert pool.submit(read).result() == (3, 6, None, 28)
    """)
    assert not done.stderr


def test_calls_carry_registrations():
    write("base.py", "import functools\nclass Base: pass\n@functools.singledispatch\ndef show(x): return 0")
    write("plugin.py", "import base\nclass Plugin(base.Base): pass\nbase.show.register(float, lambda x: -1)")
    done = script("""
        import json, sqlite3, base, plugin, covey
        covey.init(1)
        @covey.remote
        def read(_=0):
            row = sqlite3.connect(":memory:", detect_types=2).execute("select '[1]' as 'a [J]'").fetchone()
            return base.show(1), base.show(1.5), len(base.Base.__subclasses__()), row
        assert read.remote().result() == read()
        base.show.register(int, lambda x: RATE)
        sqlite3.register_converter("J", json.loads)
        for RATE in 1, 2:
            assert [read.remote().result(), *read.map([0])] == [(RATE, -1, 1, ([1],))] * 2
        RATE = 3
        assert covey.remote(base.show).remote(1).result() == 3
    """)
    assert not done.stderr


def test_a_worker_s_import_empties_no_file():
    write("logs.py", "import logging\nlogging.basicConfig(filename='log', filemode='w')\ndef say(x): logging.error(x)")
    write("report.py", "out = open('out', 'w')\ndef add(x): print(x, file=out, flush=True)")
    done = script("""
        import logs, report, covey
        logs.say("a"), report.add("kept")
        with covey.Executor(1) as pool:
            pool.submit(logs.say, "b").result()
            assert "mode 'a'" in str(pool.submit(report.add, "b").exception())
            for mode in "w+", "r":
                with open("both", mode) as file:
                    assert "pass its path" in str(pool.submit(print, "lost", file=file).exception())
        logs.say("c")
        assert open("log").read().split() == ["ERROR:root:" + each for each in "abc"] and open("out").read() == "kept\\n"
    """)
    assert not done.stderr


def test_an_assignment_on_a_handle_is_refused():
    script("""
        import covey
        covey.init(2)
        @covey.remote
        class Model:
            def __init__(self): self.rate = 1
        for handle in Model.remote(), covey.Pool(Model, 1), covey.Gang(Model, 1):
            try:
                handle.rate = 2
            except AttributeError as error:
                assert "Model.rate on a handle" in str(error)
            else:
                assert False
    """)


def test_a_view_of_a_global_stays_one():
    done = script("""
        import numpy, covey
        table = numpy.zeros((2, 3), order="F")
        row = table[1, ::-1]
        def work(value):
            table[1, 0] = value
            return list(row)
        with covey.Executor(1, initializer=int) as pool:
            assert list(pool.map(work, [3, 7])) == [work(3), work(7)]
    """)
    assert not done.stderr
