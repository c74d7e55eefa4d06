"""What a worker keeps between tasks."""

from lazy_pytest import pytest
from support import PYTHON_FOR_CPP, RUN, script, write


def test_what_a_call_changes_stays_until_the_script_changes_a_value_or_the_executor_ends():
    done = script("""
        import functools, os, numpy, covey
        covey.init(1)
        rows, total, large, rate, other = [], 0, numpy.zeros(100_000), 1, 1
        class Registry:
            names = []
        def remember(item, items=[]):
            items.append(item)
            return len(items)
        @functools.cache
        def load():
            return os.urandom(8)
        def work(_=0):
            global total
            total += 1
            large[5] += 1
            rows.append(rate), Registry.names.append(1)
            Registry.extra = getattr(Registry, "extra", 0) + 1
            (count,) = {total, large[5], len(rows), len(Registry.names), Registry.extra, remember(0)}
            return count, load()
        remote = covey.remote(work)
        mark = remote.remote().result()[1]
        counts = lambda results: [count for count, each in results if each == mark]
        assert counts([remote.remote().result(), *remote.map([0]), covey.remote(lambda: work()).remote().result()]) == [2, 3, 4]
        for other in 2, 3:
            assert covey.remote(lambda: other).remote().result() == other
            with covey.Executor() as executor:
                executor.submit(abs, 1).result()
        assert counts([remote.remote().result()]) == [5]
        rate = 2
        assert covey.remote(lambda: rate).remote().result() == 2 and counts(remote.map([0])) == [1]
        rate = 3
        for _ in range(2):
            with covey.Executor(1) as executor:
                assert counts(executor.map(work, range(2))) == [1, 2]
                with covey.Executor() as inner:
                    inner.submit(abs, 1).result()
                assert counts([executor.submit(work).result()]) == [3]
        assert rows == Registry.names == [] and not large.any()
    """)
    assert not done.stderr


def test_what_a_cached_function_has_set_up_stays_or_goes_with_its_cache():
    script("""
        import functools, covey
        covey.init(1)
        units, table = [], None
        @functools.cache
        def append():
            units.append("m")
        @functools.cache
        def assign():
            global table
            table = [1]
        for _ in range(2):
            with covey.Executor() as executor:
                assert list(executor.map(lambda _: (append(), assign(), units, table)[2:], range(2))) == [(["m"], [1])] * 2
    """)


def test_a_cache_arrives_with_its_entries():
    script("""
        import functools, os, random, threading, covey
        covey.init(1)
        call = lambda function: covey.remote(function).remote().result()
        def draw(*args, **kwargs): return os.urandom(8)
        choose = random.Random(1)
        for size, typed in (None, False), (None, True), (5, False), (5, True):
            cached = functools.lru_cache(size, typed)(draw)
            values = [0, 1, "a", None, 2.5, (1, 2)]
            keys = [(choose.sample(values, choose.randrange(3)), dict(zip("xy", choose.sample(values, choose.randrange(3))))) for _ in range(4)]
            read = lambda: [cached(*args, **kwargs) for args, kwargs in [*keys, ([1], {})]]
            assert read() == call(read) == call(lambda: call(read)) and call(lambda: cached("new") == cached("new") != cached("other"))
        def enclosing(size):
            return functools.cache(lambda: os.urandom(size))
        lock, split = functools.cache(lambda: threading.Lock()), enclosing(1 << 20)
        @functools.cache
        def fibonacci(n): return n if n < 2 else fibonacci(n - 1) + fibonacci(n - 2)
        lock().acquire(), fibonacci(20), split()
        assert call(lambda: (lock().locked(), fibonacci(30), split())) == (False, 832040, split())
    """)


def test_an_unchanged_global_is_not_sent_again():
    script("""
        import covey
        covey.init(1)
        TABLE, rate, sizes, keys = {str(each): [each] for each in range(20_000)}, 0, [], set()
        native = covey._session.kept().native
        class Counting:
            def __getattr__(self, name):
                return lambda *args: note(name, args) or getattr(native, name)(*args)
        def note(name, args):
            if name != "publish" or args[0] not in keys:  # a worker fetches a key once
                sizes.extend(len(each) for each in args if type(each) is bytes)
            keys.update(args[:name == "publish"])
        def look(key): return TABLE[key][0] + rate
        session, remote = covey._session.kept(), covey.remote(look)
        session.native = session.code._session = Counting()
        assert remote.remote("1").result() == 1 and max(sizes) > 100_000
        sizes.clear()
        for rate in range(3):
            assert remote.remote("1").result() == covey.remote(lambda each: each("1")).remote(look).result() == 1 + rate
        assert max(sizes) < 5000, sizes
        TABLE["1"][0] = True
        assert remote.remote("1").result() == 3 and covey.remote(lambda: TABLE["1"][0]).remote().result() is True
    """)


def test_removed_methods_initializers_and_unpickled_classes():
    done = script("""
        import cloudpickle, dataclasses, covey
        from unittest import mock
        covey.init(1)
        class Base:
            def value(self): return 1
        class Derived(Base): pass
        read = covey.remote(lambda: Derived().value())
        with mock.patch.object(Derived, "value", lambda self: 2):
            assert read.remote().result() == 2
        assert read.remote().result() == 1
        RATE = None
        with covey.Executor(1, initializer=lambda given: globals().update(given), initargs=({"RATE": 5},)) as executor:
            assert [executor.submit(lambda: RATE).result() for _ in range(2)] == [5, 5]
        @dataclasses.dataclass(frozen=True)
        class Key:
            number: int
        assert covey.remote(lambda each: cloudpickle.loads(cloudpickle.dumps(Key(each)))).map(range(2)) == [Key(0), Key(1)]
    """)
    assert not done.stderr


def test_tasks_can_be_threads_that_share_their_modules():
    write("state.py", "import threading\nboth = threading.Barrier(2)")
    script(
        """
        import asyncio, os, time, covey, state
        covey.init(1, env={"COVEY_PYTHON_THREADS": "2", "COVEY_GPUS": "2"})

        @covey.remote(gpus=1)
        def meet(_):
            state.both.wait(100)
            return covey.gpus()
        assert sorted(meet.map(range(2))) == [[0], [1]]
        assert covey.remote(covey.gpus).options(cores=2).remote().result() == []

        class Box:
            def size(self):
                return SIZE
        @covey.remote
        def read():
            rows.append(Box().size())
            state.both.wait(100)
            return rate, rows
        rows, futures, SIZE = [], [], 7
        for rate in range(4):
            futures.append(read.remote())
        assert covey.get(futures) == [(each, [7]) for each in range(4)]

        async def items():
            for each in range(3):
                yield await asyncio.sleep(0, each)
        def spin():
            while True:
                time.sleep(0.01)
        pid = covey.remote(os.getpid).remote().result()
        assert list(zip(covey.remote(items).remote(), covey.remote(items).remote())) == [(0, 0), (1, 1), (2, 2)]
        assert isinstance(covey.remote(spin).options(time_limit=0.05).remote().exception(), covey.TimedOutError)
        assert covey.remote(lambda _: covey.remote(os.getpid).remote().result()).map(range(4)) == [pid] * 4
        assert isinstance(covey.remote(os._exit).remote(1).exception(), covey.WorkerLostError)
        assert sorted(meet.map(range(2))) == [[0], [1]]
        """,
        COVEY_PYTHON_SHARED="1",
    )


def test_what_the_script_clears_is_cleared():
    done = script("""
        import functools, os, types, covey
        covey.init(1)
        rate, model, models = 1, None, {}
        def load():
            return types.SimpleNamespace(rate=rate, mark=os.urandom(8))
        cached = functools.cache(load)
        class Shop:
            @staticmethod
            @functools.lru_cache(4)
            def prices():
                return load()
        @covey.remote
        def work():
            global model
            if model is None:
                model = load()
            try:
                other = models["a"]
            except KeyError:
                other = models["a"] = load()
            return [cached(), Shop.prices(), model, other]
        for rate in (1, 2, 3):
            cached.cache_clear(), Shop.prices.cache_clear(), models.clear()
            model, first = None, work.remote().result()
            assert [each.rate for each in first] == [rate] * 4 and work.remote().result() == first
        assert cached() is cached() and not cached.cache_clear() and cached.cache_info().currsize == 0
    """)
    assert done.stderr == ""


def test_a_name_in_a_query_is_sent():
    script("""
        import covey
        covey.init(1)
        query = lambda text: eval(text.replace("@", ""))
        named, queried = map(covey.remote, [lambda: LIMIT, lambda: query("1 + @LIMIT")])
        for LIMIT in range(3):
            assert queried.remote().result() == LIMIT + 1 and named.remote().result() == LIMIT
    """)


def test_the_methods_of_an_object_keep_their_model():
    script("""
        import os, covey
        covey.init(1)
        model, rate, rows = None, 1, []
        class Corpus:
            def embed(self):
                global model
                model = model or os.urandom(8)
                return model, rate
        class Table:
            def embed(self):
                global rate
                rate += 1
                rows.append(rate)
                return rows
        embed = covey.remote(lambda corpus: corpus.embed())
        assert len(set(embed.map([covey.put(Corpus()), covey.put(Corpus())] * 3))) == 1
        rate = 2
        assert embed.remote(covey.put(Corpus())).result()[1] == 2 and sorted(embed.map([covey.put(Table())] * 3)) == [[3], [3, 4], [3, 4, 5]]
    """)


@pytest.mark.parametrize(("launcher", "seed"), [([], "random"), ([], "7"), ([*RUN, "-n", "2"], "")], ids=["alone", "seeded", "peerd"])
def test_all_workers_hash_alike(launcher, seed):
    script(
        f"""
        import covey
        from support import kill_worker
        first = covey.remote(hash).remote("word").result()
        kill_worker()
        assert covey.remote(hash).remote("word").result() == first
        assert {seed != "7"} or first == hash("word")
        """,
        *launcher,
        PYTHONHASHSEED=seed,
        **PYTHON_FOR_CPP,
    )


def test_successive_executors_hash_alike():
    script(
        """
        import covey
        def hash_in_new_workers():
            with covey.Executor(1) as executor:
                return executor.submit(hash, "word").result()
        assert hash_in_new_workers() == hash_in_new_workers()
        """,
        PYTHONHASHSEED="random",
    )


@pytest.mark.parametrize("launcher", [[], [*RUN, "-n", "2"]], ids=["alone", "peerd"])
def test_local_workers_get_no_copy_of_a_large_mapped_file(launcher):
    script(
        """
        import tracemalloc, covey, numpy
        covey.init(1)
        def measure_call(array, value):
            tracemalloc.start()
            covey.remote(lambda mapped: mapped.put(0, value)).remote(array).result()
            return array[0] == value and tracemalloc.get_traced_memory()[1] < array.nbytes // 2
        mapped = numpy.memmap("mapped", "u1", "w+", shape=32 << 20)
        assert measure_call(mapped, 1)
        assert covey.remote(measure_call).remote(mapped, 2).result()
        """,
        *launcher,
    )


def test_a_mapped_file_stays_mapped_or_is_read_only():
    done = script("""
        import os, time, numpy, covey
        covey.init(1)
        def fill(array, value, *after):
            array[...] = value
            getattr(array, "flush", int)()
        remote = covey.remote(fill)
        output, expected = numpy.lib.format.open_memmap("out put.npy", "w+", "f8", (400, 400)), numpy.zeros((400, 400))
        for value, view in enumerate([lambda a: a, lambda a: a[300:], lambda a: a.T[::-3, 5], lambda a: numpy.asarray(a)[7]], 1):
            remote.remote(view(output), value).result()
            fill(view(expected), value)
        covey.remote(lambda row: remote.remote(output[row], row).result()).map([10, 11])
        remote.remote(numpy.memmap("out put.npy", "f8", "r+", output.offset + 3200 * 12, 400), 12).result()
        expected[10:13] = [[10], [11], [12]]
        covey.get([remote.remote(each, -1) for each in (output[0].copy(), numpy.load("out put.npy", "c"))])
        for each in (numpy.load("out put.npy", "r"), covey.put(output), covey.remote(lambda: output[0]).remote()):
            assert "read-only" in str(remote.remote(each, -1).exception())
        assert (numpy.load("out put.npy") == expected).all()

        late = remote.remote(output, -1, covey.remote(lambda: [time.sleep(0.01) for _ in iter(lambda: os.path.exists("go"), True)]).remote())
        os.remove("out put.npy")
        numpy.save("out put.npy", expected * 0)
        os.mkdir("go")
        assert "deleted or replaced" in str(late.exception()) and "read-only" in str(remote.remote(output, -1).exception())
        assert covey.remote(numpy.sum).remote(output).result() == expected.sum() and not numpy.load("out put.npy").any()
    """)
    assert not done.stderr


@pytest.mark.parametrize("width", [2, 100_000])
def test_a_subclass_of_a_mapped_array_is_mapped_or_read_only(width):
    done = script(f"""
        import covey, numpy
        covey.init(1)

        class Mapped(numpy.memmap): pass
        class Plain(numpy.ndarray): pass
        class Labelled(numpy.ndarray):
            def __reduce__(self):
                return *super().__reduce__()[:2], (super().__reduce__()[2], self.label)
            def __setstate__(self, state):
                super().__setstate__(state[0])
                self.label = state[1]

        @covey.remote
        def fill(array, value):
            array[...] = value
            return type(array)

        output = numpy.memmap("output", "f8", "w+", shape=(2, {width}))
        fill_global = covey.remote(lambda value: view.fill(value))
        views = [output.view(each) for each in (Mapped, Plain, numpy.recarray, numpy.matrix)] + [Mapped("output", "f8", "r+")]
        for value, view in enumerate(views, 1):
            assert fill.remote(view, value).result() is type(view) and (output == value).all()
            fill_global.remote(-value).result()
            assert (output == -value).all()
            assert "read-only" in str(fill.remote(covey.put(view), 0).exception())
            assert fill.remote(view.copy(), 0).result() is type(view) and (output == -value).all()
        records = output.view([("x", "f8")]).view(numpy.recarray)
        covey.remote(lambda array: array.x.fill(9)).remote(records).result()
        assert (output == 9).all()

        masked, named = numpy.ma.masked_array(output[:, 0], [True, False]), output.view(Labelled)
        named.label = "name"
        assert covey.remote(lambda a, b: (a.tolist(), b.label)).remote(masked, named).result() == ([None, 9], "name")
        assert all("read-only" in str(fill.remote(each, 0).exception()) for each in (masked, named))
    """)
    assert not done.stderr


def test_the_script_clears_the_cache_of_a_module():
    write("library.py", "import functools, os\n@functools.cache\ndef load(): return os.urandom(8)\ndef work(_): return load()")
    script("""
        import covey, library
        covey.init(1)
        seen = set()
        for count in (1, 2, 3):
            seen.update(covey.remote(library.work).map(range(3)))
            assert len(seen) == count
            library.load.cache_clear()
    """)


def test_lasting_state_is_replaced_only_when_the_script_changes_it():
    done = script("""
        import covey
        covey.init(1)
        columns = ["a"]
        state = {"columns": columns, "scale": 1}
        def prepare(given):
            given["scale"] = 10
            given["columns"].append("b")
        def read(_=None):
            return state["scale"], columns, state["columns"] is columns
        with covey.Executor(1, initializer=prepare, initargs=(state,)) as executor:
            assert [*executor.map(read, [0]), executor.submit(read, state).result()] == [(10, ["a", "b"], True)] * 2
        class Order:
            count, fields = 0, columns
        @covey.remote
        class Store:
            def add(self, *_):
                Order.count += 1
                return Order.count
        store = Store.remote()
        assert [store.add.remote(*each).result() for each in ([], [Order(), columns], [Order()])] == [1, 2, 3]
        Order.count = 10
        assert store.add.remote(Order()).result() == 11
    """)
    assert not done.stderr


def test_an_imported_object_is_the_module_s_unless_the_script_has_changed_it():
    write("shop.py", "class Unit: pass\nKM, rates = Unit(), {'a': 1}\ndef price(u): return rates['a'], u is KM\ndef setup(r): rates['a'] = r")
    done = script("""
        import covey
        from shop import KM, price, rates, setup
        covey.init(1)
        def prepare(rate):
            rates["a"] = rate
        assert covey.remote(lambda: price(KM)).remote().result() == (1, True)
        for initializer in (prepare, setup):
            with covey.Executor(1, initializer=initializer, initargs=(5,)) as executor:
                assert executor.submit(lambda: (rates["a"], price(KM))).result() == (5, (5, True))
        rates["a"] = 7
        assert covey.remote(lambda: rates["a"]).remote().result() == 7
    """)
    assert done.stderr == ""


def test_a_model_goes_when_its_loader_or_its_inputs_change():
    done = script("""
        import os, covey
        covey.init(1)
        class Config:
            path = 0
        model, folder, name = None, 0, 0
        def get(given):
            global model
            path = (folder or 0) + given
            if model is None:
                model = path + Config.path, os.urandom(8)
            return model
        work = covey.remote(lambda: get(name))
        for total, (Config.path, folder, name) in enumerate([(0, 0, 0), (1, 0, 0), (1, 1, 0), (1, 1, 1)]):
            first = work.remote().result()
            assert first[0] == total and work.remote().result() == first
        for version in "12":
            exec(f"other = None\\n@covey.remote\\ndef cell():\\n global other\\n if other is None: other = {version}\\n return other")
            assert cell.remote().result() == int(version)
    """)
    assert done.stderr == ""


def test_slots_aliases_and_registered_formats_are_as_in_the_script():
    script("""
        import csv, dataclasses, enum, covey, xml.etree.ElementTree as tree
        covey.init(1)
        @dataclasses.dataclass(slots=True)
        class Point:
            x: int = 1
        class Mode(enum.Flag):
            NONE, R, W, RW, READ = 0, 1, 2, 3, 1
        csv.register_dialect("pipes", delimiter="|"), tree.register_namespace("s", "urn:s")
        def work():
            return Point(4), dict(Mode.__members__), Mode.RW.name, *csv.reader(["a|b"], "pipes"), tree.tostring(tree.Element("{urn:s}a"))
        assert covey.remote(work).remote().result() == work()
    """)
