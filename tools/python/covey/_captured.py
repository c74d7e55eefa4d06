"""Finds out cheaply whether the pickle of a function is still right."""

import logging
import pickle
import sys
import types
import weakref
from typing import Any

from . import _names, _registries
from ._contents import Contents, is_wrapper
from ._pickling import PROTOCOL, is_by_value, is_importable
from ._protocol import ATOMS

_MISSING = object()


class Captured:
    """The variables that a function's pickle contains, and the contents of those that can change in place."""

    def __init__(self, root: Any) -> None:
        """It does not keep `root` alive, unless that refers to itself."""
        self._root = id(root)
        self._variables: list[tuple[dict[str, Any], str, Any]] = []
        self._attributes: list[tuple[Any, str, Any]] = []
        self._seen: set[int] = set()
        self.mutable: list[Any] = []
        self.has_own_state = False  # outside its globals, so each call needs a new copy of the function
        self.is_self_contained = True  # it reaches only plain data, so no module or library matters while its arguments are such too
        self.is_complete = self._add(root, is_global=False)
        self._contents = Contents(self.mutable) if self.mutable else None
        self._plain: bytes | None = None
        if self._contents is not None:
            self.is_complete &= self._contents.is_complete
            self.is_self_contained &= not self._contents.objects
            self._plain = None if self._contents.objects or not self.is_complete else pickle.dumps(self.mutable, PROTOCOL)

    def is_current(self) -> bool:
        for variables, name, value in self._variables:
            if variables.get(name, _MISSING) is not value:
                return False
        try:
            for owner, name, value in self._attributes:
                if getattr(owner, name) is not value:
                    return False
            if self._plain is not None:
                return pickle.dumps(self.mutable, PROTOCOL) == self._plain
        except Exception:  # noqa: BLE001  # a cell is emptied, or the data is no longer plain
            return False
        return self._contents is None or Contents(self.mutable).digest == self._contents.digest

    def _add(self, value: Any, is_global: bool) -> bool:
        """Returns False if the value could change unnoticed."""
        kind = type(value)
        if kind in ATOMS or value is _MISSING or id(value) in self._seen:
            return True
        self._seen.add(id(value))
        if kind is tuple or kind is frozenset:
            return ATOMS.issuperset(map(type, value)) or all(self._add(each, is_global) for each in value)
        named_as = value.__wrapped__ if is_wrapper(value) else value
        is_named = kind is logging.Logger or (callable(value) and is_importable(value, named_as))
        if is_named or (kind is types.ModuleType and sys.modules.get(value.__name__) is value and not is_by_value(value.__name__)):
            self.is_self_contained = False
            return True
        if named_as is not value:
            return self._add(named_as, is_global)
        if kind is types.FunctionType:
            return self._add_function(value, is_global)
        self.mutable.append(value)
        self.has_own_state |= not is_global
        return True

    def _add_function(self, function: types.FunctionType, is_global: bool) -> bool:
        code, names = function.__code__, _names.sent_names(function.__code__)
        self.is_self_contained &= _names.all_names(code) <= function.__globals__.keys() & names
        self.mutable += [each.registry for each in _registries.dispatchers_named_by(function)]
        same = weakref.proxy(function) if id(function) == self._root else function
        try:
            attributes: list[tuple[Any, str, Any]] = [(cell, "cell_contents", cell.cell_contents) for cell in function.__closure__ or ()]
        except ValueError:  # one is empty
            return False
        attributes.append((same, "__defaults__", function.__defaults__))
        own = [(each, name, value) for each in (function.__kwdefaults__ or {}, function.__dict__) for name, value in each.items()]
        used = [(function.__globals__, name, function.__globals__.get(name, _MISSING)) for name in names]
        self._attributes += [(same, "__code__", code), *attributes]
        self._variables += own + used
        is_complete = all(self._add(each[2], is_global) for each in [*attributes, *own]) and not _names.lists_subclasses(code)
        return is_complete and all(self._add(each[2], is_global=True) for each in used)
