"""Imports libraries once for all trials that a server forks."""

import contextlib
import importlib
import sys
from collections.abc import Iterable

# Importing these starts no Python thread, opens no GPU and does not depend on the working directory.
SAFE_PACKAGES = frozenset({"joblib", "numpy", "pandas", "scipy", "sklearn", "torch"})


def preload(named: Iterable[str], found: Iterable[str]) -> None:
    """`named` are the user's choice. The function may import those in `found`, and then sees any error itself."""
    for name in named:
        importlib.import_module(name)
    for name in found:
        package, _, member = name.rpartition(".")
        with contextlib.suppress(Exception):
            if not package or member not in vars(importlib.import_module(package)):  # as in `from package import member`
                importlib.import_module(name)


def reseed() -> None:
    """Gives a forked trial the unpredictable generators of a new interpreter. The module `random` does that itself."""
    if "numpy.random" in sys.modules:
        sys.modules["numpy.random"].seed()
    if "torch" in sys.modules:
        sys.modules["torch"].default_generator.seed()
