"""A task gives the answer of the script alone, or the script is warned. A right program gets no warning."""

import re
import textwrap

from lazy_pytest import pytest
from support import script, write

START = """\
import functools, os, random, numpy, covey
covey.init(1)
def call(function, *args):
    return covey.remote(function).remote(*args).result()
"""


def errors_of(text, **variables):
    return script(START + textwrap.dedent(text), **variables).stderr


def test_a_seed_at_import_is_reported():
    write("common.py", "import numpy\ndef prepare(): numpy.random.seed(1)\nprepare()")
    write("seeded.py", "import random, common, numpy\nrandom.seed(2)\ndef trial(): return numpy.random.normal(), random.random()")
    write("shared.py", "import random\nrng = random.Random(1)\ndef noise(): return rng.random()\ndef trial(): return noise()")
    write("owned.py", "import random\nclass Die:\n def __init__(s): s.rng = random.Random(1)\n def roll(s): return s.rng.random()\ndie = Die()")
    errors = errors_of("""
        import seeded, shared, owned
        call(seeded.trial), call(lambda: shared.trial()), call(lambda: owned.die.roll())
    """)
    for part in ("common seeds numpy.random", "seeded seeds random", "generator shared.rng,", "generator owned.die.rng,"):
        assert part in errors


@pytest.mark.parametrize(
    "line",
    [
        "list(covey.Executor().map(Sampler().draw, range(2)))",
        "covey.remote(functools.partial(draw, rng=random.Random(1))).map(range(2))",
        "rng = numpy.random.RandomState(1); [call(draw, each, rng) for each in range(2)]",
        "rng = random.Random(1); [covey.remote(Sampler).remote(rng).draw.remote(0).result() for _ in range(2)]",
    ],
    ids=["method", "partial", "argument", "actor"],
)
def test_copies_of_a_generator_are_reported(line):
    assert "copies of one random generator" in errors_of(f"""
        class Sampler:
            def __init__(self, rng=None): self.rng = rng or numpy.random.default_rng(0)
            def draw(self, _): return self.rng.random()
        def draw(_, rng): return rng.random()
        {line}
    """)


def test_right_uses_of_generators_get_no_warning():
    write(
        "library.py",
        """
        import random, numpy
        numpy.random.seed(1)
        fresh = numpy.random.default_rng()
        def own(seed): return numpy.random.default_rng(seed).random()
        def unseeded(): return fresh.random(), random.random()
        def draw(): return numpy.random.normal()
        if __name__ == "__main__":
            random.seed(1)
        """,
    )
    assert not errors_of("""
        import library
        class Model:
            def __init__(self): self.rng = numpy.random.default_rng(0)
            def predict(self, x): return x
            def draw(self, _): return self.rng.random()
        def seeded(seed):
            numpy.random.seed(seed)
            return library.draw()
        assert [call(library.own, 1), call(seeded, 1)] == [library.own(1), seeded(1)] and call(library.unseeded)
        assert covey.remote(Model().predict).map(range(3)) == [0, 1, 2]
        draw = lambda rng: rng.random()
        assert len({call(draw, numpy.random.default_rng(1)) for _ in range(3)}) == 1
        for rng in random.Random(), numpy.random.RandomState():
            assert all(rng.seed(seed) or call(draw, rng) == draw(rng) for seed in range(3))
        def reseed(rng, seed):
            rng.seed(seed)
            return rng.random()
        assert [call(reseed, rng, seed) for seed in range(3)] == [reseed(rng, seed) for seed in range(3)]
    """)


SETTINGS = """
    import functools
    class Settings:
        shared = None
        def __init__(self): self.rate, self.calls, self.table = 1, 0, None
        def set_rate(self, rate): self.rate = rate
        def price(self):
            self.calls += 1
            if self.table is None:
                self.table = [1]
            return self.rate
        @classmethod
        def instance(cls):
            if cls.shared is None:
                cls.shared = cls()
            return cls.shared
    class Config:
        rate = 1
        @classmethod
        def configure(cls, rate): cls.rate = rate
    _lazy, model, FEE = None, Settings(), 1
    def lazy():
        global _lazy
        if _lazy is None:
            _lazy = Settings()
        return _lazy
    @functools.lru_cache
    def cached(): return Settings()
    def _fee(): return FEE
    HANDLERS = {"fee": [_fee]}
    def read():
        assert isinstance(model, Settings)
        return lazy().price(), cached().rate, Settings.instance().rate, Config.rate, model.price(), HANDLERS["fee"][0]()
"""


def test_settings_of_a_module_are_reported_only_if_they_differ():
    write("conf.py", SETTINGS)
    errors = errors_of("""
        import sys, conf
        assert call(conf.read) == conf.read() == call(conf.read) == call(lambda each: each.price(), conf.model) * (1,) * 6
        covey._session.kept().print_output()
        print("changes", file=sys.stderr)
        conf.lazy().rate = conf.cached().rate = conf.Settings.instance().rate = conf.FEE = 2
        conf.Config.configure(2), conf.model.set_rate(2)
        covey.remote(conf.read).options(max_calls=1).remote().result()
        call(conf.read)
    """)
    assert errors.startswith("changes")
    for name in ("_lazy.rate", "cached().rate", "Settings.shared.rate", "Config.rate", "model.rate", "FEE"):
        assert f"conf.{name}" in errors


def test_a_setting_is_reported_for_a_function_among_the_arguments():
    write("conf.py", "RATE = 1")
    assert "changed conf.RATE" in errors_of("""
        import conf
        def read(): return conf.RATE
        for conf.RATE in 1, 2:
            call(functools.reduce, lambda _, each: each(), [read], 0)
    """)


def test_the_order_of_a_set_is_reported_where_it_matters():
    write("words.py", "KNOWN = {'a', 'b'}\ndef first(): return next(iter(KNOWN))")
    errors = errors_of(
        """
        import words
        VOCAB, STOP, NUMBERS, PASSED = {"a", "b"}, frozenset("ab"), {1, 2}, {"a", "b"}
        class Model:
            def __init__(self): self.columns = {"a", "b"}
            def row(self, _): return self.index()
            def index(self): return {word: at for at, word in enumerate(self.columns)}
        def counts(text): return [text.count(word) for word in VOCAB]
        def joined(inner): return "".join(inner)
        def loop(items, given):
            for each in given:
                items.append(each)
        def harmless(items, others):
            for word in STOP:
                items = [each for each in items if each != word and each not in others]
            return sorted(STOP), sum(len(each) for each in STOP), {each for each in others}, list(NUMBERS), max(map(len, STOP))
        call(counts, "a"), call(lambda: joined(PASSED)), call(loop, [], VOCAB), call(words.first), call(harmless, ["a"], VOCAB)
        covey.remote(Model().row).map([0])
        """,
        PYTHONHASHSEED="random",
    )
    assert sorted(re.findall(r"the set (\S+),", errors)) == ["KNOWN", "VOCAB", "given", "inner", "self.columns"]


def test_a_lost_assignment_is_reported_and_a_load_is_not():
    errors = errors_of("""
        total, best, found, results, VERBOSE = 0, None, False, {}, False
        model, path, is_ready, table, current, unused = None, None, False, [1], 0, None
        def helper(): return current
        def right(name):
            global model, path, is_ready, table, current, unused
            if path != name:
                model, path = object(), name
            if not is_ready:
                table = table + [2]
                is_ready = True
            current = name
            unused = object()
            return helper(), table
        def lose(cost):
            global total, best, found
            total += cost
            if best is None or cost < best:
                best = cost
            found = True
            results[cost] = numpy.ones(2000)
            if VERBOSE:
                print(cost)
        def counter(count=0):
            def step():
                nonlocal count
                count += 1
            return step
        assert covey.remote(right).map("aab") == [(each, [1, 2]) for each in "aab"]
        call(lose, 1), call(counter())
    """)
    assert sorted(re.findall(r"(?:variable|global) '(\w+)'", errors)) == ["best", "count", "found", "results", "total"]


def test_a_cache_arrives_with_its_entries():
    errors = errors_of("""
        import threading
        def draw(*args, **kwargs): return os.urandom(8)
        choose = random.Random(1)
        for size, typed in (None, False), (None, True), (5, False), (5, True):
            cached = functools.lru_cache(size, typed)(draw)
            values = [0, 1, "a", None, 2.5, (1, 2)]
            keys = [(choose.sample(values, choose.randrange(3)), dict(zip("xy", choose.sample(values, choose.randrange(3))))) for _ in range(4)]
            read = lambda: [cached(*args, **kwargs) for args, kwargs in [*keys, ([1], {})]]
            assert read() == call(read) == call(lambda: call(read)) and call(lambda: cached("new") == cached("new") != cached("other"))
            assert call(lambda: cached.__wrapped__.__name__) == "draw"
        @functools.cache
        def lock(): return threading.Lock()
        @functools.cache
        def fibonacci(n): return n if n < 2 else fibonacci(n - 1) + fibonacci(n - 2)
        @functools.cache
        def split(): return numpy.random.permutation(100_000)
        @functools.cache
        def process(): return os.getpid()
        assert process() != call(lambda: process())
        lock().acquire(), fibonacci(20), split()
        assert call(lambda: (lock().locked(), fibonacci(30), len(split()))) == (False, 832040, 100_000)
    """)
    assert "cached for split" in errors and errors.count("arning") == 1


def test_removed_methods_initializers_and_unpickled_classes():
    assert not errors_of("""
        import cloudpickle, dataclasses
        from unittest import mock
        class Base:
            def value(self): return 1
        class Derived(Base): pass
        read = lambda: Derived().value()
        with mock.patch.object(Derived, "value", lambda self: 2):
            assert call(read) == 2
        assert call(read) == 1
        RATE = None
        with covey.Executor(1, initializer=lambda given: globals().update(given), initargs=({"RATE": 5},)) as executor:
            assert [executor.submit(lambda: RATE).result() for _ in range(2)] == [5, 5]
        @dataclasses.dataclass(frozen=True)
        class Key:
            number: int
        assert covey.remote(lambda each: cloudpickle.loads(cloudpickle.dumps(Key(each)))).map(range(2)) == [Key(0), Key(1)]
    """)
