"""Makes a global that the script has imported from one of the user's modules the object of that module in a worker too.

That needs proof that the script has not changed the object, so it must be small and plain. Any other stays a copy of the script's.
"""

import contextlib
import enum
import functools
import importlib
import importlib.util
import logging
import sys
import types
from collections.abc import Iterator
from typing import Any, NamedTuple

from . import _modules, _pickling
from ._changes import _attributes, _is_pickled_as_it_is, can_change
from ._module_state import _WITH_TEXT, Variable, unchanged
from ._protocol import ATOMS

_MAX_ITEMS = 1000
_MAX_TEXT = 1 << 16

read_by_modules: set[Variable] = set()  # the variables that calls reach through their modules
_originals: dict[Variable, tuple[Any, bytes | None]] = {}  # in a worker, with their first checksums


class Source(NamedTuple):
    variable: Variable
    is_read: bool  # by calls, through the module
    may_import: bool  # the script uses the module's code too


def _variables() -> Iterator[tuple[Variable, Any]]:
    for module, fingerprint in _modules.listing()[1].items():
        if fingerprint.startswith("hash") and type(sys.modules.get(module)) is types.ModuleType and not _pickling.is_by_value(module):
            yield from (((module, name), each) for name, each in vars(sys.modules[module]).copy().items() if not name.startswith("__"))


def _value_of(variable: Variable) -> Any:
    return getattr(sys.modules.get(variable[0]), "__dict__", {}).get(variable[1])


@functools.lru_cache(maxsize=1)
def _places(generation: int) -> dict[int, list[Variable]]:
    found: dict[int, list[Variable]] = {}
    for variable, value in _variables():
        found.setdefault(id(value), []).append(variable)
    return found


def source_of(value: Any) -> Source | None:
    places = [each for each in _places(_modules.generation()).get(id(value), ()) if _value_of(each) is value]
    if not places or not can_change(value):
        return None
    if read := [each for each in places if each in read_by_modules]:
        return Source(read[0], True, True)
    named = list(vars(sys.modules["__main__"]).values())
    used = {each.__module__ for each in named if type(each) is types.FunctionType or issubclass(type(each), type)}
    used |= {each.__name__ for each in named if type(each) is types.ModuleType}
    place = next((each for each in places if each[0] in used), places[0])
    return Source(place, False, place[0] in used)


def _checksum(root: Any) -> bytes | None:
    """Returns None unless it covers the whole state. It is valid only in this process."""
    values = [root]
    state: list[Any] = []
    for value in values:
        kind: Any = type(value)
        size = len(value) if kind in (str, bytes, dict, list, tuple, set, frozenset) else 0
        if len(values) > _MAX_ITEMS or size > (_MAX_TEXT if kind in ATOMS else _MAX_ITEMS):
            return None
        state.append((id(kind), size))
        if kind in ATOMS or str(kind.__module__).partition(".")[0] in _WITH_TEXT:
            state.append(hex(value) if kind is int else value)
        elif kind is object or issubclass(kind, (type, enum.Enum, logging.Logger, types.FunctionType, types.BuiltinFunctionType)):
            state.append(id(value))
        elif kind in (dict, list, tuple):
            values += [*value, *value.values()] if kind is dict else value
        elif kind in (set, frozenset) and all(type(each) in ATOMS for each in value):
            values += sorted(value, key=hash)
        elif kind is types.SimpleNamespace or (kind.__new__ is object.__new__ and _is_pickled_as_it_is(kind)):
            if any(vars(base).get("__slots__") for base in kind.__mro__[0 if kind.__dictoffset__ else 1 :]):
                return None
            values.append(_attributes(value))
        else:
            return None
    return importlib.util.source_hash(ascii(state).encode())  # type: ignore[return-value]


def _original(variable: Variable) -> tuple[Any, bytes | None]:
    value = _value_of(variable)
    if variable not in _originals or _originals[variable][0] is not value:
        if (checksum := _checksum(value)) is None:
            return None, None
        _originals[variable] = value, checksum
    return _originals[variable]


def note_originals() -> None:
    """Runs before an initializer, which may change them through their modules."""
    for variable, _ in _variables():
        _original(variable)


def resolve(copy: Any, source: Source | None) -> Any:
    """Returns the module's object if it has started as the copy is now, and otherwise the copy."""
    if source is None or (wanted := _checksum(copy)) is None:
        return copy
    if source.may_import:
        with contextlib.suppress(Exception):  # a call that needs the module reports this
            importlib.import_module(source.variable[0])
    value, checksum = _original(source.variable)
    if checksum != wanted:
        return copy
    unchanged[source.variable] = value, copy
    return value


def is_original(value: Any) -> bool:
    return any(value is each for each, _ in unchanged.values())
