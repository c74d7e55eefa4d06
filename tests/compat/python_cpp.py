"""Calls C++ functions. Usage: python_cpp.py KERNELS, the program of tests/python/programs/kernels.cpp.

Frozen at commit 22a8d5b8, version 0.4. Never edit it: if it fails, the package has broken its users.
"""

import sys
from pathlib import Path

import covey

covey.init(1, resources={"licence": 1}, labels={"zone": "a"})
kernels = covey.Program(Path(sys.argv[1]))
assert kernels.greet("Ada") == "hello Ada" and kernels.greet.remote(name="Bo", greeting="hi").result() == "hi Bo"
assert kernels.scale([{"x": 1, "y": 2}], factor=2) == [{"x": 2, "y": 4}]
placed = kernels.greet.options(cores=1, gpus=0, memory_mib=1, resources={"licence": 1}, where={"zone": "a"}, retries=1, timeout=600)
assert placed("Cy") == "hello Cy"
assert covey.Program("env", sys.argv[1]).greet("Di") == "hello Di" and covey.Program().greet("Ed") == "hello Ed"
failure = kernels.fail.remote("too far").exception()
assert isinstance(failure, covey.CppError) and (str(failure), failure.type_name) == ("too far", "std::out_of_range")
assert covey.CppError(message="text", type_name="kind").type_name == "kind"
print("ok")
