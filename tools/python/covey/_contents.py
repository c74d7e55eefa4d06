"""Notices that values have changed in place, at the cost of one pickle."""

import contextvars
import enum
import functools
import importlib.util
import io
import logging
import os
import pickle
import types
from typing import Any

from . import _caches, _draws, _mapped, _names, _pickling
from ._protocol import ATOMS

_UNCHANGING = (
    *(*ATOMS, tuple, frozenset, range, type, enum.Enum, logging.Logger),
    *(types.CodeType, types.ModuleType, types.BuiltinFunctionType, types.MappingProxyType, types.GenericAlias, types.UnionType),
)
_UNCHANGING_MODULES = frozenset({"typing", "dataclasses", "re", "pathlib", "numpy.dtypes", "covey._objects", "covey._options"})
_UNCHANGING_NAMES = frozenset({"dtype", "ufunc", "device", "ActorHandle", "ActorClass", "Description", "_ArrayFunctionDispatcher"})
_PYTHONS_OWN = frozenset({"__slotnames__", "__dict__", "__weakref__", "_abc_impl", "__annotations__", "__annotations_cache__"})
WRAPPERS = "covey._remote", "covey._actors"


def can_change(value: Any) -> bool:
    kind = type(value)
    if issubclass(kind, _UNCHANGING) or kind.__module__ in _UNCHANGING_MODULES or kind.__name__ in _UNCHANGING_NAMES:
        return False
    return not callable(value) or not _pickling.is_importable(value, value)


def is_wrapper(value: Any) -> bool:
    """Returns whether `covey.remote` has made it."""
    return type(value).__module__ in WRAPPERS and "__wrapped__" in getattr(value, "__dict__", ())


def hash_of(data: Any) -> int:
    return int.from_bytes(importlib.util.source_hash(data), "little")  # type: ignore[arg-type]


class _Hasher:
    """A file that keeps only a hash."""

    digest = size = 0

    def write(self, data: Any) -> None:
        data = data.raw() if type(data) is pickle.PickleBuffer else data
        self.digest, self.size = hash((self.digest, hash_of(data))), self.size + len(data)


class Contents(pickle.Pickler):
    """A digest of everything that a pickle of a value would have, which is valid in this process while this object lives.

    What cannot be pickled counts by its identity.
    """

    def __init__(self, value: Any, in_module: bool = False, in_worker: bool = False) -> None:
        """`in_module`: only the script's code is followed. `in_worker`: caches and random generators count as unchanged."""
        file = _Hasher()
        super().__init__(file, _pickling.PROTOCOL)
        self._in_module, self._in_worker = in_module, in_worker
        self.objects: dict[int, Any] = {}  # by id, those that are neither atoms nor Python's own containers
        self.generators: list[Any] = []
        self.is_complete = True  # nothing counts by its identity although it can change
        self.is_volatile = False  # it has code of the script, or a context variable
        try:
            self.dump(value)
        except Exception:  # noqa: BLE001  # it is too deep, or another thread is changing it
            self.is_complete, file.digest = False, 0
        self.clear_memo()
        self.digest, self.size = file.digest, file.size

    def _by_identity(self, value: Any, state: Any = None) -> Any:
        self.objects[id(value)] = value
        return int, (id(value),), state

    def _is_followed(self, value: Any, module: Any) -> bool:
        is_followed = _pickling.is_by_value(str(module)) if self._in_module else not _pickling.is_importable(value, value)
        self.is_volatile |= is_followed
        return is_followed

    def _state_of_function(self, function: types.FunctionType) -> Any:
        if not self._is_followed(function, function.__globals__.get("__name__")):
            registry = vars(function).get("registry")  # of singledispatch
            return dict(registry) if type(registry) is types.MappingProxyType else None
        self.is_complete &= not _names.lists_subclasses(function.__code__)
        used = [function.__globals__.get(name, NotImplemented) for name in _names.sent_names(function.__code__)]
        places = [self._by_identity(each)[1] for each in used if type(each) not in ATOMS]  # an equal but new object is a change
        own = function.__code__, function.__defaults__, function.__kwdefaults__, function.__dict__
        return *own, function.__closure__, used, places

    def _state_of_code(self, value: Any) -> Any:
        kind = type(value)
        if kind is types.FunctionType:
            return self._state_of_function(value)
        if issubclass(kind, type):
            is_followed = value.__module__ != "builtins" and self._is_followed(value, value.__module__)
            return (value.__bases__, [each for each in vars(value).items() if each[0] not in _PYTHONS_OWN]) if is_followed else None
        if issubclass(kind, types.ModuleType):
            self.is_complete &= self._in_module or not _pickling.is_by_value(value.__name__)
            return None
        if _caches.is_cache(value):
            is_sent = not self._in_worker and (self._in_module or not _pickling.is_importable(value, value))
            return (value.__wrapped__, _caches.count_clearings(value), _caches.entries_of(value)) if is_sent else None
        return None if _pickling.is_importable(value, value.__wrapped__) and not self._in_module else value.__wrapped__

    def reducer_override(self, value: Any) -> Any:
        kind: Any = type(value)
        if value is int:
            return NotImplemented
        if issubclass(kind, (types.FunctionType, type, types.ModuleType)) or _caches.is_cache(value) or is_wrapper(value):
            return self._by_identity(value, self._state_of_code(value))
        if kind is object or kind is types.CodeType or (value is os.environ and self._in_module) or _pickling.is_hidden_generator(value):
            return self._by_identity(value)
        self.objects[id(value)] = value
        if _draws.is_random_generator(value):
            self.generators.append(value)
            if self._in_worker:
                return self._by_identity(value)
        if kind is contextvars.ContextVar:
            self.is_volatile = True
            return self._by_identity(value, [contextvars.copy_context().get(value, NotImplemented)])
        if kind is functools.cached_property:
            return self._by_identity(value, value.func)
        try:
            # The pickles of files depend on more than the object, and those of Django's lazy objects would run queries.
            if kind is io.TextIOWrapper or kind.__module__.startswith("django.") or _mapped.file_of(value) is not None:
                raise TypeError
            if hasattr(kind, "_ndarray") and kind.__module__.startswith("pandas"):  # its pickle has a cache that reading fills
                return int, (value._ndarray, value.dtype)
            reducer = _pickling.Pickler.dispatch_table.get(kind)
            reduced = reducer(value) if reducer else kind.__reduce_ex__(value, _pickling.PROTOCOL)
        except Exception:  # noqa: BLE001
            self.is_complete = False
            return self._by_identity(value)
        return self._by_identity(value) if type(reduced) is str else reduced
