"""Ordinary scripts give the answers of their serial runs, or say why not."""

import doctest
import inspect

import covey
from lazy_pytest import pytest
from support import script, write


def test_what_a_task_loads_into_a_global_stays_loaded():
    done = script("""
        import functools, logging, os, numpy, covey
        covey.init(1)
        log, table, threshold = logging.getLogger("job"), numpy.arange(3), 0
        model, models, state = None, {}, {"model": None}
        class Holder:
            shared = None
            def __init__(self):
                self.model = None
        holder = Holder()
        @functools.cache
        def cached():
            return os.urandom(8)

        def predict(extra):
            global model
            log.debug("%s %s", table, threshold)
            model = model or os.urandom(8)
            state["model"] = state["model"] or os.urandom(8)
            holder.model = holder.model or os.urandom(8)
            Holder.shared = Holder.shared or os.urandom(8)
            return model, models.setdefault("a", os.urandom(8)), state["model"], holder.model, Holder.shared, cached()

        seen = set(covey.remote(predict).map([numpy.arange(2)] * 5))
        for _ in range(3):
            seen.add(covey.remote(predict).remote(numpy.arange(2)).result())
            seen.add(covey.remote(lambda: predict(0)).remote().result())
        assert len(seen) == 1, seen
        model, models = "new", {}
        (old,), new = seen, covey.remote(predict).remote(0).result()
        assert new[0] == "new" and not set(new[:5]) & set(old) and new[5] == old[5]
    """)
    assert done.stderr == ""


def test_globals_keep_their_identities_and_load_in_order():
    script("""
        import abc, dataclasses, enum, functools, pickle, typing, covey
        covey.init(1)
        MISSING, SCALE = object(), 3
        weights = [1]
        optimizer = {"weights": weights}
        class Colour(enum.Enum):
            RED = 1
            def scaled(self):
                return self.value * SCALE
        class Base(abc.ABC):
            @abc.abstractmethod
            def key(self): ...
            def __hash__(self):
                return 7 * SCALE
        @dataclasses.dataclass(eq=False)
        class Point(Base):
            x: int = 1
            def __setstate__(self, state):
                self.x = state["x"] * SCALE
            @functools.cached_property
            def key(self):
                return ORIGIN.x
        class Pair(typing.NamedTuple):
            a: int
        ORIGIN = Point(2)
        def helper(): ...
        TABLE = {helper: 1, Point(0): 2}

        def check(function, pair, default=MISSING):
            assert default is MISSING and optimizer["weights"] is weights and TABLE[function] == 1
            return ORIGIN.x, Point().key, Colour.RED.scaled(), pickle.loads(pickle.dumps(pair))

        assert covey.remote(lambda: weights).remote().result() == [1]
        assert [covey.remote(check).remote(helper, Pair(1)).result() for _ in range(2)] == [(6, 6, 3, Pair(1))] * 2
    """)


def test_the_generators_of_random_and_numpy_are_each_process_s_own():
    done = script("""
        import covey
        from random import randrange, seed
        from numpy.random import rand
        covey.init(2)
        draws = covey.remote(lambda _: (randrange(2**60), rand())).map(range(200))
        assert len({each for pair in draws for each in pair}) == 400
        seeded = lambda: seed(1) or randrange(2**60)
        assert covey.remote(seeded).remote().result() == seeded()
    """)
    assert done.stderr == ""


def test_classes_are_the_script_s_and_a_result_never_changes_them():
    script("""
        import covey
        covey.init(1)
        RATE, subclasses = 1, []
        class Base:
            def __init_subclass__(cls):
                subclasses.append(cls)
        class Order(Base):
            made = 0
            def __init__(self):
                Order.made += 1
            def price(self):
                return RATE * self.made
        class Refused(Exception):
            count = 0
        def refuse():
            Refused.count = 5
            raise Refused

        future = covey.remote(lambda order: [order, Order()]).remote(Order())
        local, returned = Order(), future.result()
        assert isinstance(covey.remote(refuse).remote().exception(), Refused) and Refused.count == 0
        RATE = 10
        assert Order.made == 2 and local.price() == returned[1].price() == 20 and subclasses == [Order]
        price = covey.remote(lambda order: order.price())
        assert price.remote(covey.put(local)).result() == price.remote(local).result() == 20
        Order.price = lambda self: -RATE
        assert price.remote(local).result() == -10
    """)


def test_a_remote_class_works_with_super_and_class_attributes():
    script("""
        import covey
        class Base:
            def __init__(self):
                self.value = 1
            def get(self):
                return self.value
        @covey.remote
        class Derived(Base):
            count = 0
            def __init__(self):
                super(Derived, self).__init__()
                Derived.count += 1
            def get(self):
                return super().get() + self.count + Derived.count
        assert Derived.remote().get.remote().result() == Derived().get() == 3 and issubclass(type(Derived()), Derived)
    """)


@pytest.mark.parametrize("method", ["fork", "spawn", "forkserver"])
@pytest.mark.unsanitized
def test_multiprocessing_works_in_a_task(method):
    script(f"""
        import multiprocessing, covey
        OFFSET = 1
        class Box:
            def __init__(self, value):
                self.value = value
        def square(box):
            return Box(box.value**2 + OFFSET)
        def job(queue):
            with multiprocessing.get_context({method!r}).Pool(2) as pool:
                queue.put([each.value for each in pool.map(square, map(Box, range(3)))])
        with multiprocessing.get_context("fork").Manager() as manager, covey.Executor(1) as executor:
            queue = manager.Queue()
            executor.submit(job, queue).result()
            assert queue.get() == [1, 2, 5]
    """)


def test_a_task_can_terminate_a_process_that_it_has_just_forked():
    script("""
        import multiprocessing, signal, time, covey
        def job():
            for _ in range(100):
                child = multiprocessing.get_context("fork").Process(target=time.sleep, args=[30])
                child.start()
                child.terminate()
                child.join()
                assert child.exitcode == -signal.SIGTERM, child.exitcode
            assert not {signal.SIGTERM, signal.SIGINT} & signal.pthread_sigmask(signal.SIG_BLOCK, [])
        with covey.Executor(1) as executor:
            executor.submit(job).result()
    """)


def test_logging_is_the_script_s():
    write(
        "library.py", "import logging\nlog = logging.getLogger('library')\nlog.addHandler(logging.StreamHandler())\nlog.propagate = False"
    )
    done = script("""
        import logging, covey, library
        covey.init(1)
        say = covey.remote(lambda name, text: library and logging.getLogger(name).info("%s", text))
        say.remote("job", "hidden").result()
        logging.basicConfig(filename="log", level=logging.INFO, format="%(name)s %(message)s")
        say.remote("job", "first").result()
        say.remote("library", "once").result()
        covey.remote(lambda: say.remote("", "nested").result()).remote().result()
        logging.getLogger("job").setLevel(logging.ERROR)
        say.remote("job", "hidden").result()
        class Actor:
            def fail(self):
                try:
                    1 / 0
                except ZeroDivisionError:
                    logging.exception("caught")
        covey.remote(Actor).remote().fail.remote().result()
        lines = open("log").read().splitlines()
        assert lines[:3] == ["job first", "root nested", "root caught"] and lines[-1].startswith("ZeroDivisionError"), lines
    """)
    assert done.stderr == "[1] once\n" or done.stderr == "once\n"


def test_filters_folders_and_temporary_files_are_the_script_s():
    script("""
        import os, tempfile, warnings, covey
        class Imprecise(UserWarning): pass
        with covey.Executor(1) as executor:
            warn = lambda kind: executor.submit(warnings.warn, "text", kind).exception()
            with warnings.catch_warnings():
                warnings.simplefilter("ignore")
                warnings.simplefilter("error", Imprecise)
                assert isinstance(warn(Imprecise), Imprecise) and warn(UserWarning) is None
            warnings.simplefilter("ignore")
            assert warn(Imprecise) is None
            for folder in ("inner", "../other", "/"):
                os.makedirs(folder, exist_ok=True)
                os.chdir(folder)
                assert executor.submit(os.getcwd).result() == os.getcwd()
                executor.submit(os.chdir, "/usr").result()
                assert executor.submit(os.getcwd).result() == os.getcwd()
            path = executor.submit(lambda: tempfile.mkstemp()[1]).result()
        os.remove(path)
    """)


def test_an_initializer_prepares_the_processes_of_its_executor():
    done = script("""
        import os, sqlite3, covey
        covey.init(2)
        database = None
        def connect(name):
            global database, label
            database, label = sqlite3.connect(":memory:"), name
            print("connected", name)
        def query(number):
            return database and database.execute("select ?, ?", [label, number]).fetchone()
        with covey.Executor(1, initializer=connect, initargs=["a"]) as a, covey.Executor(1, initializer=connect, initargs=["b"]) as b:
            assert list(a.map(query, range(9))) + [b.submit(query, 0).result()] == [("a", n) for n in range(9)] + [("b", 0)]
        assert covey.remote(query).remote(0).result() is None
        with covey.Executor(initializer=divmod, initargs=(1, 0)) as broken:
            assert "initializer has raised ZeroDivisionError" in str(broken.submit(abs, 1).exception())
    """)
    assert (done.stdout, done.stderr) == ("connected a\nconnected b\n", "")


def test_a_traceback_has_the_lines_of_a_script_that_the_worker_cannot_read():
    done = script("""
        import linecache, covey
        source = "def divide(number):\\n    return 1 / number\\n"
        linecache.cache["<cell>"] = len(source), None, source.splitlines(True), "<cell>"
        exec(compile(source, "<cell>", "exec"))
        print(covey.remote(lambda: divide(0)).remote().exception().__cause__)
    """)
    assert (
        'script.py", line 6' in done.stdout and done.stdout.count("divide(0)") == 1 and "in divide\n    return 1 / number\n" in done.stdout
    )


def test_failures_that_nobody_has_seen_fail_the_script():
    text = """
        import concurrent.futures, sys, covey
        covey.init(2)
        @covey.remote
        def fail(text):
            raise KeyError(text)
        class Broken:
            def __init__(self):
                raise KeyError("constructor")
        broken = covey.remote(Broken).remote()
        fail.remote("dropped")
        kept, seen = fail.remote("kept"), fail.remote("seen")
        concurrent.futures.wait([kept, seen])
        covey.remote(repr).remote(seen).exception()
        for wait in (lambda: covey.get([fail.remote("seen") for _ in range(3)]), lambda: fail.map(["seen"] * 3)):
            try:
                wait()
            except KeyError:
                pass
        with covey.Executor() as executor:
            late = executor.submit(fail, "seen")
        late.exception()
        broken._native.creation.wait(None, False)
        covey.remote(sys.exit).remote(0).result()
    """
    done = script(text, code=1)
    assert sorted(line for line in done.stderr.splitlines() if line.startswith("KeyError")) == [
        f"KeyError: {each!r}" for each in ("constructor", "dropped", "kept")
    ]
    assert "a task has called sys.exit(0)" in done.stderr and "has not handled 3 failures" in done.stderr


@pytest.mark.parametrize(("theirs", "works"), [("1.0+cu128", True), ("1.1+cpu", False)])
def test_builds_of_one_version_work_together(theirs, works):
    write("own-packages/tensors.py", "__version__ = '1.0+cpu'\ndef work(): return 42")
    write("other-packages/tensors.py", f"__version__ = {theirs!r}\ndef work(): return 42")
    write("other-packages/sitecustomize.py", "import cloudpickle\ncloudpickle.__version__ = '3.99.0'")
    done = script("""
        import os, sys, covey
        covey.init(1, env={"PYTHONPATH": os.path.abspath("other-packages")})
        sys.path.append(os.path.abspath("own-packages"))
        import tensors
        print(type(covey.remote(tensors.work).remote().exception()).__name__)
    """)
    assert done.stdout == ("NoneType\n" if works else "CodeMismatchError\n")


def test_the_public_names_have_docstrings_whose_examples_work():
    public = {name: getattr(covey, name) for name in covey.__all__ if name != "__version__"}
    errors = [each for each in public.values() if isinstance(each, type) and issubclass(each, Exception)]
    assert all(issubclass(each, covey.Error) or each is covey.RemoteTraceback for each in errors)
    runner = doctest.DocTestRunner()
    for name, value in public.items():
        assert value.__doc__, name
        if inspect.isfunction(value):
            assert "Examples:" in value.__doc__, name
            assert all(f"{each}:" in value.__doc__ for each in inspect.signature(value).parameters if each != "options"), name
    covey.init(2)
    try:
        modules = {each: __import__(each) for each in ("covey", "collections", "itertools", "threading", "time")}
        for name, value in public.items():
            for test in doctest.DocTestFinder().find(value, name, module=False, globs=modules) if name != "shutdown" else ():
                if not test.name.startswith(f"{name}.") or test.name.split(".")[1] in getattr(value, "__all__", dir(value)):
                    runner.run(test)  # not those of what a module has imported
    finally:
        covey.shutdown(wait=False)
    assert runner.failures == 0 and runner.tries > 25
