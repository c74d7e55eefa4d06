"""The values that the function of a step has besides its arguments: its closure, its defaults and its object."""

import contextlib
import functools
import inspect
from collections.abc import Iterator
from typing import Any

from .digest import digest_of

# Packages whose handles and tensors have another pickle in each run.
_UNSTABLE = ("covey", "torch")
# Where a value is kept: its cell, function, object or module, and its name there.
Holder = tuple[int, str]


def _values_of(function: Any) -> Iterator[tuple[str, Holder, Any]]:
    while isinstance(function, functools.partial):
        function = function.func
    owner = getattr(function, "__self__", None) if inspect.isroutine(function) else function
    if owner is not None and not inspect.ismodule(owner) and not inspect.isclass(owner) and not type(owner).__module__.startswith("covey."):
        for name, value in list((getattr(owner, "__dict__", None) or {"": owner}).items()):
            yield f"self.{name}".rstrip("."), (id(owner), name), value
    if not inspect.isfunction(function):
        return
    code = function.__code__
    for name, cell in zip(code.co_freevars, function.__closure__ or (), strict=True):
        with contextlib.suppress(ValueError):  # it is not assigned yet
            yield name, (id(cell), name), cell.cell_contents
    if function.__name__ == "<lambda>" or "<locals>" in function.__qualname__:
        defaults = dict(zip(reversed(code.co_varnames[: code.co_argcount]), reversed(function.__defaults__ or ()), strict=False))
        for name, value in (defaults | (function.__kwdefaults__ or {})).items():
            yield name, (id(value), name), value
    if function.__name__ == "<lambda>":  # at the top of a script, it captures globals
        for name in code.co_names:
            if name in function.__globals__:
                yield name, (id(function.__globals__), name), function.__globals__[name]


class Captures:
    """A value that a step changes, such as a counter, differs after a restart has skipped that step. Later steps leave it out."""

    def __init__(self) -> None:
        self._changed: set[Holder] = set()

    def of(self, function: object) -> dict[tuple[str, Holder], str]:
        """Returns their digests. A value that cannot be pickled, such as a connection, has none."""
        found = {}
        for name, holder, value in _values_of(function):
            if holder not in self._changed and not inspect.isroutine(value) and not inspect.isclass(value):
                with contextlib.suppress(Exception):
                    found[name, holder] = digest_of(value, opaque=_UNSTABLE).hex()[:24]
        return found

    def note_run(self, function: object, before: dict[tuple[str, Holder], str]) -> None:
        after = self.of(function) if before else {}
        self._changed.update(key[1] for key, digest in before.items() if after.get(key) != digest)


def as_names(digests: dict[tuple[str, Holder], str]) -> str:
    """Returns them in the form in which a journal records the names of fields."""
    return "".join(sorted({f"captured ={' '.join(name.split())} {digest}\n" for (name, _), digest in digests.items()}))
