"""Gives random generators streams of their own."""

import os
import sys
from typing import Any

_GENERATORS = {"random": ("Random",), "numpy.random": ("RandomState", "Generator"), "torch": ("Generator",)}


def is_generator(value: Any) -> bool:
    module = type(value).__module__
    if not isinstance(module, str) or not module.startswith(("random", "numpy.random", "torch")):
        return False
    kinds = tuple(getattr(sys.modules.get(module), name, ()) for module, names in _GENERATORS.items() for name in names)
    return isinstance(value, kinds) and type(value).__name__ != "SystemRandom"


def reseed(generator: Any) -> None:
    """Gives it a stream of its own."""
    if hasattr(generator, "bit_generator"):
        generator.bit_generator.__init__()  # which also renews the seeds that `spawn` hands out
    elif hasattr(generator, "_bit_generator"):
        generator._bit_generator.__init__()
        generator.set_state({**generator.get_state(legacy=False), "has_gauss": 0})
    else:
        generator.seed()


def seeded_libraries() -> dict[str, Any]:
    found = {name: sys.modules.get(name) for name in _GENERATORS}
    return {name: each for name, each in found.items() if hasattr(each, "seed")}


def reseed_libraries() -> None:
    for name, library in seeded_libraries().items():
        library.manual_seed(int.from_bytes(os.urandom(7), "little")) if name == "torch" else library.seed()
