"""Imports libraries once for all trials that a server forks."""

import contextlib
import importlib
import os
import sys
from collections.abc import Iterable

# Importing these starts no Python thread, opens no GPU and does not depend on the working directory.
SAFE_PACKAGES = frozenset({"joblib", "numpy", "pandas", "scipy", "sklearn", "torch"})


def safe_among(modules: Iterable[str]) -> list[str]:
    return [each for each in list(modules) if each.partition(".")[0] in SAFE_PACKAGES]


def variables() -> dict[str, str]:
    """Returns those with which a trial may configure a library before it imports that. scikit-learn sets some itself."""
    return {name: value for name, value in os.environ.items() if not name.startswith(("KMP_", "_COVEY_"))}


def preload(named: Iterable[str], found: Iterable[str]) -> None:
    """`named` are the user's choice. The function may import those in `found`, and then sees any error itself."""
    for name in named:
        importlib.import_module(name)
    for name in sorted(found, key=lambda each: each.count(".")):
        with contextlib.suppress(Exception):
            if name not in sys.modules:
                importlib.import_module(name)


def reseed() -> None:
    """Gives a forked trial the unpredictable generators of a new interpreter. The module `random` does that itself."""
    if "numpy.random" in sys.modules:
        sys.modules["numpy.random"].seed()
    if "torch" in sys.modules:
        sys.modules["torch"].default_generator.seed()
