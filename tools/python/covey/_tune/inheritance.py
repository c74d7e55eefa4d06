"""Gives a trial what the script has set up outside its function, and warns of what differs, by the same means as for a task."""

import contextlib
import importlib
import sys
from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from .. import _assignments, _libraries, _module_state
from . import seeds

Constants = dict[_module_state.Variable, Any]


class Inheritance(NamedTuple):
    """Plain data, so loading it imports nothing."""

    arguments: list[str]
    libraries: _libraries.State
    seeds: dict[str, str]
    variables: Mapping[_module_state.Variable, Any]
    written: set[_module_state.Variable]  # by the function

    def changed_attributes(self) -> set[str]:
        """Returns the names of those that the function sets."""
        return {name.removeprefix(_module_state.LAZY) for _, left_out in self.variables.values() for name in left_out}

    def compare_late_imports(self, earlier: set[str]) -> None:
        _module_state.compare({key: each for key, each in self.variables.items() if key[0] not in earlier and key not in self.written})


def _is_plain(value: Any, depth: int = 8) -> bool:
    if type(value) in (tuple, list, set, dict) and depth:
        return all(_is_plain(each, depth - 1) for each in (value.items() if type(value) is dict else value))
    return type(value) in (type(None), bool, int, float, complex, str, bytes)


def capture(definitions: Iterable[Any]) -> tuple[Inheritance, Constants]:
    """Takes the functions and classes that a trial gets. Also returns the constants of modules that the script has changed."""
    constants: Constants = {}
    variables, written = {}, set()
    for reach in map(_assignments._Reach, definitions):
        for each in filter(_assignments._has_changed, reach.constants):
            key, value = (each.variables["__name__"], each.name), each.variables[each.name]
            if _is_plain(value):
                constants[key] = value
            else:
                reach.variables.add(key)
        written |= reach.written
        left_out = frozenset(reach.attributes)
        for key in reach.variables:
            with contextlib.suppress(RuntimeError):  # another thread is changing it
                variables[key] = _module_state._summary(key, left_out), left_out
    arguments = [] if "ipykernel" in sys.modules else [str(each) for each in sys.argv[1:]]  # a kernel's are not the user's
    return Inheritance(arguments, _libraries.refresh(), seeds.of_script(), variables, written), dict(sorted(constants.items()))


def assign(constants: Constants) -> None:
    for (module, name), value in constants.items():
        setattr(importlib.import_module(module), name, value)
