"""Values that plain pickles would refuse or alter."""

from support import script, write


def test_identities_and_subclasses_are_the_script_s():
    write("marks.py", "END = object()")
    done = script("""
        import dataclasses, marks, covey
        covey.init(1)
        class Rule: pass
        class First(Rule): pass
        class Second(Rule): pass
        covey.remote(Second().__repr__).remote().result()
        assert covey.remote(lambda: Rule.__subclasses__()).remote().result() == [First, Second]
        SKIP, rule = object(), Rule
        index = covey.remote(lambda value: [SKIP, rule, marks.END, dataclasses.MISSING].index(value))
        values = [SKIP, rule, marks.END, dataclasses.MISSING]
        assert index.map(values) == [index.remote(each).result() for each in values] == [0, 1, 2, 3]
        assert covey.remote(lambda: SKIP).remote().result() is SKIP
    """)
    assert not done.stderr


def test_what_only_a_child_process_can_use_is_refused_with_a_remedy():
    script("""
        import multiprocessing, covey, pytest
        covey.init(1)
        for shared in multiprocessing.Lock(), multiprocessing.Queue(), multiprocessing.Value("i"):
            with pytest.raises(covey.Error, match="multiprocessing.Manager"):
                covey.Executor(initializer=id, initargs=[shared])
        with (context := multiprocessing.get_context("fork")).Manager() as manager:
            with covey.Executor(mp_context=context, initializer=lambda lock: lock.acquire(), initargs=[lock := manager.Lock()]) as executor:
                assert executor.submit(abs, -1).result() == 1 and not lock.acquire(False)
    """)


def test_dispatchers_enumerations_modules_exceptions_and_executors_are_sent():
    write("special.py", "import sys\nclass Module(type(sys)):\n    size = 3\nsys.modules[__name__].__class__ = Module")
    done = script("""
        import enum, functools, special, covey
        class Planet(enum.Enum):
            EARTH = 5, 6
            def __init__(self, mass, radius): self.mass = mass
        class Bad(Exception):
            def __init__(self, key): super().__init__(f"bad {key}")
        @functools.singledispatch
        def weigh(value): return special.size
        weigh.register(Planet, lambda value: value.mass + weigh(0))
        with covey.Executor(1) as executor:
            assert list(executor.map(weigh, [0, Planet.EARTH])) == [3, 8]
            assert str(executor.submit(lambda: [Bad(1)]).result()[0]) == "bad 1"
            tools = {"map": executor.map, "size": 2}
            assert executor.submit(lambda: tools["size"]).result() == 2
            assert "only in the process" in str(executor.submit(lambda: tools["map"](abs, [1])).exception())
    """)
    assert not done.stderr


def test_annotations_arrive():
    """Python 3.14 computes them lazily."""
    script("""
        import dataclasses, sys, typing, covey
        from decimal import Decimal
        class Order:
            price: Decimal
        def hints():
            class Plain:
                price: Decimal
            @dataclasses.dataclass
            class Row:
                price: Decimal
            return [typing.get_type_hints(each) for each in (Order, Plain, Row)], dataclasses.fields(Row)[0].type
        assert covey.remote(hints).remote().result() == hints()
        if sys.version_info >= (3, 14):
            class Typed:
                rows: list[OnlyForCheckers]
            def typed(x: OnlyForCheckers, y: Decimal = 0) -> int:
                return list(typed.__annotations__), typed.__annotations__["y"], list(Typed.__annotations__)
            assert covey.remote(typed).remote(1).result() == (["x", "y", "return"], Decimal, ["rows"])
    """)
