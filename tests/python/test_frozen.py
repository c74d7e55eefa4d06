"""The frozen programs of tests/compat. test_cluster.py runs the one that needs daemons."""

import sys

from support import PYTHON_FOR_CPP, TOP, program, run


def check(name, *arguments, **variables):
    assert run(sys.executable, TOP / "tests/compat" / name, *arguments, **variables).stdout == "ok\n"


def test_tasks_actors_and_objects():
    check("python_api.py")


def test_executors():
    check("python_executors.py")


def test_calls_of_cpp():
    check("python_cpp.py", program("python_kernels"), **PYTHON_FOR_CPP)
