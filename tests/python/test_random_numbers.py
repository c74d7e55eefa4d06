"""Tasks do not repeat each other's random numbers, and a right program is not refused."""

import textwrap

from lazy_pytest import pytest
from support import script, write

START = """\
import functools, random, numpy, covey
covey.init(1)
def call(function, *args):
    return covey.remote(function).remote(*args).result()
def in_new_processes(function):
    return covey.remote(function).options(max_calls=1).map(range(3))
"""
SEEDED = """
    import random, types, numpy
    random.seed(1), numpy.random.seed(1)
    rng, box = numpy.random.default_rng(1), types.SimpleNamespace(own=random.Random(1), old=numpy.random.RandomState(1))
    TABLE = rng.random(), random.random()
    def draw(_=0): return random.random(), numpy.random.rand(), rng.random(), rng.spawn(1)[0].random(), box.own.random(), box.old.normal()
"""


def run(text, **options):
    return script(START + textwrap.dedent(text), **options).stderr


def test_each_process_has_its_own_stream_of_every_global_generator():
    write("seeded.py", SEEDED)
    assert not run(f"""
        import seeded
        exec({textwrap.dedent(SEEDED)!r})
        def seed_and_import(_):
            random.seed(5)
            import seeded
            return random.random(), seeded.TABLE
        for function in seeded.draw, draw, lambda _: __import__("seeded").draw():
            assert len({{each for found in in_new_processes(function) for each in found}}) == 18
        seeded.rng.random()
        assert len({{each for found in in_new_processes(seeded.draw) for each in found}}) == 18
        assert in_new_processes(seed_and_import) == [(random.Random(5).random(), seeded.TABLE)] * 3
    """)


def test_actors_and_ranks_keep_their_seeds():
    write("seeded.py", SEEDED)
    assert not run("""
        import seeded
        rng = random.Random(2)
        class Player:
            def __init__(self, given): self.first = given.random()
            def draw(self, given=None): return self.first, seeded.draw(), rng.random(), given and given.random()
        given = random.Random(3)
        found = [covey.remote(Player).remote(given).draw.remote().result() for _ in range(2)]
        assert found[0] == found[1] and found[0][:3:2] == (random.Random(3).random(), random.Random(2).random())
        assert len(set(covey.Gang(covey.remote(cores=0.5)(Player), 2, args=[given]).draw.remote(given).result())) == 1
    """)


@pytest.mark.parametrize(
    "line",
    [
        "list(covey.Executor().map(Sampler().draw, range(2)))",
        "covey.remote(functools.partial(draw, rng=random.Random(1))).map(range(2))",
        "rng = numpy.random.RandomState(1); [call(draw, each, rng) for each in range(2)]",
        "stored = covey.put(Sampler()); [call(Sampler.draw, stored, each) for each in range(2)]",
        "covey.remote((lambda own: lambda _: own.random())(random.Random(1))).map(range(2))",
    ],
    ids=["method", "partial", "argument", "put", "closure"],
)
def test_draws_from_copies_of_a_generator_raise(line):
    assert not run(f"""
        class Sampler:
            def __init__(self): self.rng = numpy.random.default_rng(0)
            def draw(self, _): return self.rng.random()
        def draw(_, rng): return rng.random()
        try:
            {line}
        except covey.Error as error:
            assert "pass each call a seed" in str(error)
        else:
            assert False
    """)


def test_such_draws_fail_the_script_if_nobody_reads_their_results():
    assert "copies of one random generator" in run("rng = random.Random()\nfor _ in 'ab': covey.remote(rng.random).remote()", code=1)


def test_right_uses_of_generators_are_not_refused():
    assert not run("""
        class Model:
            def __init__(self): self.rng = numpy.random.default_rng(0)
            def predict(self, x): return x
            def fit(self): return self.rng.random()
        model = Model()
        assert covey.remote(model.predict).map(range(3)) == [0, 1, 2] and call(model.fit) == model.fit()
        draw = lambda rng: rng.random()
        assert len({call(draw, numpy.random.default_rng(1)) for _ in range(3)}) == 1
        assert len(set(covey.remote(draw).map(model.rng.spawn(3)))) == 3
        def reseed(rng, seed):
            rng.seed(seed)
            return rng.random()
        for rng in random.Random(), numpy.random.RandomState():
            assert all(rng.seed(seed) or call(draw, rng) == draw(rng) for seed in range(3))
            assert [call(reseed, rng, seed) for seed in range(3)] == [reseed(rng, seed) for seed in range(3)]
    """)
