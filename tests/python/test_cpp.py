"""Calls between the languages."""

import copy
import math
import os
import random
import struct
from dataclasses import dataclass

import covey
import numpy as np
from helpers import mapped_file
from lazy_pytest import pytest
from support import PYTHON_FOR_CPP, RUN, program, run, write


@pytest.mark.parametrize("case", ["functions", "arrays", "actors"])
@pytest.mark.parametrize("peers", ["1", "2"])
def test_cpp_calls_python(case, peers):
    peers = "1" if case == "arrays" else peers  # it compares addresses
    done = run(*RUN, "-n", peers, "--threads", "1", program("python_kernels"), case, **PYTHON_FOR_CPP)
    assert done.stdout.count("ok: ") >= 5 and not any(each in done.stderr for each in ("partition", "untargeted"))


def test_an_actor_of_cpp_has_its_cores_and_gpus():
    done = run(*RUN, "--threads", "3", program("python_kernels"), "shares", CUDA_VISIBLE_DEVICES="4,5", **PYTHON_FOR_CPP)
    assert done.stdout.count("ok: ") == 5


def test_work_goes_only_to_peers_that_have_python():
    write("start", f"""\
        #!/bin/sh
        case $COVEY_NAME in *-2) export HAS_PYTHON=yes ;; *) export COVEY_PYTHON=/missing/python ;; esac
        exec {program("python_kernels")} uneven
    """)  # fmt: skip
    os.chmod("start", 0o755)
    done = run(*RUN, "-n", "3", "--threads", "1", "./start", **PYTHON_FOR_CPP)
    assert done.stdout.count("ok: ") == 6 and "a call goes to other peers than" in done.stderr


@dataclass
class Point:
    y: float
    x: float


def test_python_calls_cpp(kernels):
    assert kernels.scale([Point(x=1, y=2), {"x": 3, "y": 4}], factor=2) == [{"x": 2, "y": 4}, {"x": 6, "y": 8}]
    assert [kernels.greet("Ada"), kernels.greet(greeting="hi", name="Bo")] == ["hello Ada", "hi Bo"]
    assert kernels.total([1, 2.5]) == kernels.total(np.array([1, 2.5])) == kernels.total(covey.remote(sorted).remote([3.5])) == 3.5
    assert covey.remote(str.upper).remote(kernels.greet.remote("x")).result() == "HELLO X"
    assert covey.remote(lambda: kernels.greet("task")).remote().result() == "hello task"
    assert covey.Program().greet("member") == "hello member"
    with pytest.raises(covey.CppError, match="^too far$") as caught:
        kernels.fail("too far")
    assert caught.value.type_name == "std::out_of_range"


@pytest.mark.parametrize(
    ("args", "keywords", "message"),
    [
        (([{"x": 1, "y": "2"}], 1), {}, "argument 'points' of scale, at [0].y: expected a float, got a str"),
        (([{"x": 1}], 1), {}, "argument 'points' of scale, at [0].y: this field is missing"),
        (([{"x": 1, "y": 2, "z": 3}], 1), {}, "argument 'points' of scale, at [0].z: the struct has no such field, only: x, y"),
        (([], True), {}, "argument 'factor' of scale: expected a float, got a bool"),
        (([],), {}, "argument 'factor' of scale is missing"),
        (([], 1, 2), {}, "scale takes 2 arguments, not 3"),
        (([], 1), {"factor": 1}, "argument 'factor' of scale is given twice"),
        (([], 1), {"size": 1}, "scale has no argument 'size'"),
        (([object()], 1), {}, "argument 1 of scale, at [0]: C++ has no form of a object"),
    ],
)
def test_a_mismatch_names_the_argument(kernels, args, keywords, message):
    with pytest.raises(TypeError) as caught:
        kernels.scale(*args, **keywords)
    assert str(caught.value).startswith(message)


def test_arrays_are_shared(kernels):
    ramp = kernels.ramp(1000, 300)
    assert ramp.dtype == np.int32 and (ramp == np.arange(300_000).reshape(1000, 300)).all()
    assert "covey-objects" in mapped_file(ramp.ctypes.data)
    original = np.random.default_rng(0).random((500, 100), np.float32)
    ref = covey.put(original)
    assert (
        kernels.same(ref).ctypes.data == ref.get().ctypes.data and kernels.same(ref.get()[100:]).ctypes.data == ref.get()[100:].ctypes.data
    )
    for each in (original, original.T, original[:2, ::3], original[:0], original[0, 0, ...], original.astype(">f4")):
        assert np.array_equal(kernels.same(each), each)
    with pytest.raises(TypeError, match="'values' of same: expected an array of float32, got a 1-dimensional array of float64"):
        kernels.same(np.ones(3))


def test_what_no_peer_can_run_is_refused(kernels):
    for function, reason in (
        (kernels.missing, "exports no missing, only crash"),
        (covey.Program("./nothing").f, "cannot start"),
        (covey.Program("true").f, "must call covey::run"),
    ):
        with pytest.raises(covey.Error, match=reason):
            function()


def test_a_crashed_program_is_replaced(kernels):
    with pytest.raises(covey.Error, match="signal 9"):
        kernels.crash.options(retries=1)()
    assert kernels.process_id() != os.getpid()


def random_struct(choose):
    def several(make):
        return [make() for _ in range(choose.randrange(4))]

    def integer(bits=32):
        return choose.choice([0, -1, 2 ** (bits - 1) - 1, -(2 ** (bits - 1)), choose.randrange(2 ** (bits - 1))])

    def real():
        return choose.choice([0.0, math.inf, 5e-324, choose.uniform(-1e300, 1e300)])

    def text():
        return "".join(several(lambda: choose.choice(["a", "\0", "é", "\U0001f426", "\udcff"])))

    return {
        "flag": choose.random() < 0.5,
        "tiny": integer(8),
        "wide": integer(64),
        "huge": choose.choice([0, 2**63, 2**64 - 1]),
        "single": struct.unpack("f", struct.pack("f", choose.uniform(-1e30, 1e30)))[0],
        "real": real(),
        "text": text(),
        "bytes": choose.randbytes(choose.randrange(5)),
        "shade": choose.randrange(2),
        "maybe": choose.choice([None, integer()]),
        "points": several(lambda: {"x": real(), "y": real()}),
        "bits": several(lambda: choose.random() < 0.5),
        "couple": [integer(), integer()],
        "mixed": (integer(), text()),
        "distinct": sorted(set(several(integer))),
        "named": dict(several(lambda: (text(), several(real)))),
        "keyed": dict(several(lambda: ((integer(), integer()), text()))),
        "either": choose.choice([integer(), text()]),
    }


@pytest.mark.parametrize("seed", range(3))
def test_random_structs_survive_both_directions(kernels, seed):
    choose = random.Random(seed)
    for _ in range(100):
        value = random_struct(choose)
        assert kernels.echo(value) == value
        assert kernels.echo_through("helpers.echo", value) == value


def as_lists(value):
    if isinstance(value, dict):
        return {key: as_lists(each) for key, each in value.items()}
    return [as_lists(each) for each in value] if isinstance(value, (list, tuple)) else value


@pytest.mark.parametrize("seed", range(3))
def test_a_damaged_struct_is_unchanged_or_refused_by_its_field(kernels, seed):
    choose, refused = random.Random(seed), 0
    for _ in range(500):
        value = random_struct(choose)
        field = choose.choice(list(value))
        owner, key = value, field
        while isinstance(owner[key], (list, dict)) and owner[key] and choose.random() < 0.6:
            owner, key = owner[key], choose.choice(list(owner[key]) if isinstance(owner[key], dict) else range(len(owner[key])))
        owner[key] = copy.deepcopy(choose.choice([None, True, 300, 2**40, 2**70, 0.5, 1e300, "s", b"b", [], [1, 1], {}, {"x": 1}, {1: 2}]))
        try:
            echoed = kernels.echo(value)
        except TypeError as error:
            assert f"of echo, at .{field}" in str(error)
            refused += 1
            continue
        assert as_lists(echoed) == as_lists(value | {"distinct": sorted(value["distinct"])})
    assert 250 < refused < 500
