"""Sends a function once, instead of with every call, where that cannot change a result."""

import dis
import importlib.util
import os
import pickle
import sys
import types
from collections.abc import Callable, Iterator
from typing import Any

import cloudpickle

from . import _modules, _native, _pickling
from ._protocol import ATOMS

REUSABLE = 1  # this bit of a key says that a worker may keep the loaded function, and not only its pickle
_MISSING = object()
_MAX_FUNCTIONS = 512


def _is_by_value(module: str) -> bool:
    registered = cloudpickle.list_registry_pickle_by_value()
    return module == "__main__" or any(module == each or module.startswith(each + ".") for each in registered)


def look_up(module: str, name: str) -> Any:
    found = importlib.import_module(module)
    for part in name.split("."):
        found = getattr(found, part)
    return found


def is_importable(value: Any, named_as: Any) -> bool:
    """Returns whether workers find `value` under the name of `named_as`."""
    module, name = getattr(named_as, "__module__", None), getattr(named_as, "__qualname__", None)
    if not isinstance(module, str) or not isinstance(name, str) or module not in sys.modules or _is_by_value(module):
        return False
    try:
        return look_up(module, name) is value
    except AttributeError:
        return False


class Wrapper:
    """The base of what `@covey.remote` returns, which takes the name of the original in its module."""

    __wrapped__: Any

    def _is_importable(self) -> bool:
        return is_importable(self, self.__wrapped__)


def _global_names(code: types.CodeType) -> Iterator[str]:
    yield from (each.argval for each in dis.get_instructions(code) if each.opname.endswith(("_GLOBAL", "_NAME")))
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            yield from _global_names(constant)


class _Captured:
    """The variables that a function's pickle contains. Their values cannot change, so it stays right until one is assigned."""

    def __init__(self) -> None:
        self._variables: list[tuple[dict[str, Any], str, Any]] = []
        self._attributes: list[tuple[Any, str, Any]] = []
        self._seen: set[int] = set()

    def is_current(self) -> bool:
        for variables, name, value in self._variables:
            if variables.get(name, _MISSING) is not value:
                return False
        try:
            for owner, name, value in self._attributes:
                if getattr(owner, name) is not value:
                    return False
        except ValueError:  # an emptied cell
            return False
        return True

    def add(self, value: Any) -> bool:
        """Returns False if the value could change unnoticed."""
        kind = type(value)
        if kind in ATOMS or value is _MISSING or id(value) in self._seen:
            return True
        self._seen.add(id(value))
        if kind is tuple or kind is frozenset:
            return all(map(self.add, value))
        if kind is types.ModuleType:
            return sys.modules.get(value.__name__) is value and not _is_by_value(value.__name__)
        if isinstance(value, Wrapper):
            return value._is_importable() or self.add(value.__wrapped__)
        return is_importable(value, value) or (kind is types.FunctionType and self._add_function(value))

    def _add_function(self, function: types.FunctionType) -> bool:
        variables = [(function.__globals__, name) for name in set(_global_names(function.__code__))]
        variables += [(each, name) for each in (function.__kwdefaults__ or {}, function.__dict__) for name in each]
        attributes = [(cell, "cell_contents") for cell in function.__closure__ or ()]
        if function.__defaults__ is not None:
            attributes.append((function, "__defaults__"))  # type: ignore[arg-type]
        try:
            new_attributes = [(owner, name, getattr(owner, name)) for owner, name in attributes]
        except ValueError:
            return False
        new_variables = [(owner, name, owner.get(name, _MISSING)) for owner, name in variables]
        self._attributes += [(function, "__code__", function.__code__), *new_attributes]
        self._variables += new_variables
        return all(self.add(each[2]) for each in [*new_attributes, *new_variables])


class Published:
    """A function as it was pickled once, for all calls of a map."""

    def __init__(self, code: _native.Code) -> None:
        self.code = code


class Publisher:
    """Keeps the code that the workers of one session fetch from this process."""

    def __init__(self, session: _native.Session) -> None:
        self._session = session
        self._functions: dict[int, tuple[Any, _Captured | None, _native.Code | None]] = {}
        self._modules: tuple[int, _native.Code] | None = None

    def modules(self) -> _native.Code:
        generation, known = _modules.generation(), self._modules
        if known is None or known[0] != generation:
            known = self._modules = generation, self._publish(pickle.dumps(_modules.listing(), _pickling.PROTOCOL), None, REUSABLE)
        return known[1]

    def code_of(self, function: Callable[..., Any] | Published) -> _native.Code | None:
        """Returns None if the function is to be pickled with the arguments, as a lambda or closure is when it is used for the first time."""
        known = self._functions.get(id(function))
        if known is not None and known[1] is not None and known[1].is_current():
            return known[2]
        if isinstance(function, Published):
            return function.code
        if not isinstance(function, (types.FunctionType, types.BuiltinFunctionType, type, Wrapper)):
            return None
        if len(self._functions) >= _MAX_FUNCTIONS:
            self._functions.clear()
        captured = _Captured()
        # A worker keeps what a function assigns to its globals, and that must hold from the first call.
        is_transient = not isinstance(function, Wrapper) and "<" in getattr(function, "__qualname__", "<")
        if (known is None and is_transient) or not captured.add(function):
            if isinstance(function, Wrapper) or not getattr(function, "__closure__", None) or _Captured().add(function):
                self._functions[id(function)] = function, None, None  # unless that would keep its data alive
            return None
        code = self._publish(*_pickling.dump_result(function), REUSABLE)
        self._functions[id(function)] = function, captured, code
        return code

    def for_map(self, function: Callable[..., Any]) -> Published:
        return Published(self._publish(*_pickling.dump_result(function), REUSABLE if _Captured().add(function) else 0))

    def _publish(self, data: bytes, handles: list[Any] | None, reusable: int) -> _native.Code:
        identity = os.urandom(8) if handles else importlib.util.source_hash(data)
        return self._session.publish(int.from_bytes(identity, "little") & ~1 | 2 | reusable, data, handles)  # type: ignore[arg-type]
