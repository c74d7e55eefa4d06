"""Sends a function once, instead of with every call, where that cannot change a result."""

import dis
import functools
import importlib.util
import logging
import os
import pickle
import sys
import types
import weakref
from collections.abc import Callable, Iterator
from typing import Any

from . import _assignments, _globals, _guards, _libraries, _modules, _native, _pickling, _set_order, _settings
from ._pickling import is_by_value, is_importable
from ._protocol import ATOMS

REUSABLE = 1  # this bit of a key says that a worker may keep the loaded function, and not only its pickle
_MISSING = object()
_MAX_FUNCTIONS = 512
_MAX_REPEATED_BYTES = 16 << 10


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


def _is_self_contained(function: Any) -> bool:
    """Returns whether it can reach only its arguments, so that no module or library matters while those are numbers and text."""
    function = function.__wrapped__ if isinstance(function, Wrapper) else function
    if type(function) is not types.FunctionType or function.__closure__ or function.__defaults__ or function.__kwdefaults__:
        return False
    return not any(each.co_names for each in _guards.with_inner_code(function.__code__))


class _Captured:
    """The variables that a function's pickle contains. Their values cannot change, so it stays right until one is assigned."""

    def __init__(self, root: Any = None) -> None:
        """It does not keep `root` alive, unless that refers to itself."""
        self._root = id(root)
        self.is_self_contained = _is_self_contained(root)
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
        if kind in ATOMS or kind is logging.Logger or value is _MISSING or id(value) in self._seen:
            return True
        self._seen.add(id(value))
        if kind is tuple or kind is frozenset:
            return all(map(self.add, value))
        if kind is types.ModuleType:
            return sys.modules.get(value.__name__) is value and not is_by_value(value.__name__)
        if isinstance(value, Wrapper):
            return value._is_importable() or self.add(value.__wrapped__)
        return is_importable(value, value) or (kind is types.FunctionType and self._add_function(value))

    def _add_function(self, function: types.FunctionType) -> bool:
        if _globals.lists_subclasses(function.__code__):
            return False
        names = {*_global_names(function.__code__), *(_globals.names_in_queries(function.__code__) or ())}
        variables = [(function.__globals__, name) for name in names]
        variables += [(each, name) for each in (function.__kwdefaults__ or {}, function.__dict__) for name in each]
        attributes = [(cell, "cell_contents") for cell in function.__closure__ or ()]
        same = weakref.proxy(function) if id(function) == self._root else function
        if function.__defaults__ is not None:
            attributes.append((same, "__defaults__"))  # type: ignore[arg-type]
        try:
            new_attributes = [(owner, name, getattr(owner, name)) for owner, name in attributes]
        except ValueError:
            return False
        new_variables = [(owner, name, owner.get(name, _MISSING)) for owner, name in variables]
        self._attributes += [(same, "__code__", function.__code__), *new_attributes]
        self._variables += new_variables
        return all(self.add(each[2]) for each in [*new_attributes, *new_variables])


class Published:
    """A function as it was pickled once, for all calls of a map."""

    def __init__(self, code: _native.Code, function: Any, instances: dict[int, Any] | None = None, is_small: bool = False) -> None:
        """`instances` are as for `_globals.dump`. A small function can be sent with each call."""
        self.code, self.function, self.instances, self._is_small = code, function, instances or {}, is_small

    def for_arguments(self, args: tuple[Any, ...]) -> Any:
        """Returns the function itself if it has captured one of the arguments, which only a common pickle preserves."""
        if self.instances.keys().isdisjoint(map(id, args)):
            return self
        if not self._is_small:
            _globals.warn_once(
                "map()",
                "an argument of this map is also in the function's globals, and arrives as a copy that does not equal the one there; "
                "pass an index or key instead",
            )
        return self.function if self._is_small else self


class Publisher:
    """Keeps the code that the workers of one session fetch from this process."""

    def __init__(self, session: _native.Session) -> None:
        self._session = session
        self._functions: dict[int, tuple[Any, _Captured | None, _native.Code | None]] = {}
        self._context: tuple[int, _settings.Settings, _native.Code, bytes] | None = None

    def context(self) -> _native.Code:
        """Returns the modules and settings of this process."""
        generation, settings, known = _modules.generation(), _settings.current(), self._context
        if known is None or known[0] != generation or known[1] is not settings:
            data = pickle.dumps((_modules.listing(), settings), _pickling.PROTOCOL)
            known = self._context = generation, settings, self._publish(data, None, REUSABLE), data
        return known[2]

    def pickled_context(self) -> tuple[int, bytes]:
        """Returns the same with its key, for an actor, which may restart when this process has gone."""
        self.context()
        assert self._context is not None
        return self._context[2].key, self._context[3]

    def code_of(self, function: Callable[..., Any] | Published) -> _native.Code | None:
        """Returns None if the function is to be pickled with the arguments, as a lambda or closure is when it is used for the first time."""
        if isinstance(function, Published):
            return function.code
        known = self._functions.get(id(function))
        is_current = known is not None and known[1] is not None and known[1].is_current()
        if not is_current or not known[1].is_self_contained:  # type: ignore[index, union-attr]
            if _assignments.check(function):
                return None
            _libraries.refresh()
        if known is not None and is_current:
            return known[2]
        if not isinstance(function, (types.FunctionType, types.BuiltinFunctionType, type, Wrapper)):
            return None
        if len(self._functions) >= _MAX_FUNCTIONS:
            self._functions.clear()
        captured = _Captured(function)
        is_transient = not isinstance(function, Wrapper) and "<" in getattr(function, "__qualname__", "<")
        if (known is None and is_transient) or not captured.add(function):
            self._remember(function, None, None)
            return None
        code = self._publish(*_globals.dump_code(function), REUSABLE)
        self._remember(function, captured, code)
        return code

    def _remember(self, function: Any, captured: _Captured | None, code: _native.Code | None) -> None:
        """The entry ends with the function, so that it keeps neither data nor actors alive."""
        self._functions[id(function)] = weakref.ref(function, functools.partial(self._functions.pop, id(function))), captured, code

    def for_map(self, function: Callable[..., Any]) -> Published:
        _set_order.check(function)
        # Pickling takes a millisecond, and a program may map the same function in each of its steps.
        if "<" not in getattr(function, "__qualname__", "<") and (code := self.code_of(function)) is not None:
            return Published(code, function)
        has_entries = _assignments.check(function)
        _libraries.refresh()
        instances: dict[int, Any] = {}
        data, handles = _globals.dump_code(function, instances)
        code = self._publish(data, handles, REUSABLE if not has_entries and _Captured().add(function) else 0)
        return Published(code, function, instances, len(data) < _MAX_REPEATED_BYTES)

    def initializer(self, function: Callable[..., Any], args: tuple[Any, ...]) -> _native.Code:
        """Its key is new, so the interpreters that have run it serve no other executor."""
        _assignments.note_initializer(function)
        return self._publish(*_globals.dump_code((function, args, os.urandom(8)), named=args), 0)

    def _publish(self, data: bytes, handles: list[Any] | None, reusable: int) -> _native.Code:
        identity = os.urandom(8) if handles else importlib.util.source_hash(data)
        return self._session.publish(int.from_bytes(identity, "little") & ~1 | 2 | reusable, data, handles)  # type: ignore[arg-type]
