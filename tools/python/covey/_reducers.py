"""Pickles values of the standard library that cloudpickle refuses or alters."""

import functools
import importlib
import io
import os
import pickle
import sys
import threading
import types
from typing import Any

from ._classes import SetState
from ._exceptions import _rebuild

_MAX_SENTINELS = 1 << 14

_lock = threading.RLock()
_sentinels: dict[bytes, object] = {}  # by token, in the order of their last use; they allow no weak references
_tokens: dict[int, bytes] = {}


@functools.lru_cache(maxsize=1)
def _named_sentinels(module_count: int) -> dict[int, tuple[object, tuple[str, str]]]:
    """Returns those of the user's modules, by id."""
    found: dict[int, tuple[object, tuple[str, str]]] = {}
    for name, module in sys.modules.copy().items():
        if type(module) is not types.ModuleType or name.endswith("main__") or name.partition(".")[0] in sys.stdlib_module_names:
            continue
        if "-packages/" not in str(vars(module).get("__file__", "-packages/")):
            for key, value in vars(module).copy().items():
                if type(value) is object:
                    found.setdefault(id(value), (value, (name, key)))
    return found


def _sentinel(token: bytes, place: tuple[str, str] | None, new: object = None) -> object:
    if place is not None:
        try:
            if type(named := getattr(importlib.import_module(place[0]), place[1], None)) is object:
                return named
        except ImportError:
            pass  # so no code here has another one to compare it with
    with _lock:
        value = _sentinels[token] = _sentinels.pop(token, None) or new or object()
        _tokens[id(value)] = token
        if len(_sentinels) > _MAX_SENTINELS:
            del _tokens[id(_sentinels.pop(next(iter(_sentinels))))]
        return value


def reduce_sentinel(value: object) -> Any:
    """An `object()` has nothing but its identity, so each process has one copy of it."""
    if type(value) is not object:
        return NotImplemented
    with _lock:
        token = _tokens.get(id(value)) or os.urandom(12)
        _sentinel(token, None, value)
    return _sentinel, (token, _named_sentinels(len(sys.modules)).get(id(value), (None, None))[1])


def reduce_marker(value: Any) -> Any:
    """For `dataclasses.MISSING` and its like."""
    module = sys.modules.get("dataclasses")
    names = [name for name in ("MISSING", "KW_ONLY", "_HAS_DEFAULT_FACTORY") if getattr(module, name, None) is value]
    return (getattr, (module, names[0])) if names else NotImplemented


def reduce_module(module: types.ModuleType) -> Any:
    """For a module that has a class of its own."""
    is_special = type(module) is not types.ModuleType and sys.modules.get(module.__name__) is module
    return (importlib.import_module, (module.__name__,)) if is_special else NotImplemented


def reduce_exception(exception: BaseException) -> Any:
    """pickle would pass the stored arguments to a constructor that has made them from others."""
    kind: Any = type(exception)
    if type(kind.__init__) is not types.FunctionType or type(kind.__new__) is types.FunctionType:
        return NotImplemented
    members = (each for base in kind.__mro__ if base is not BaseException for each in vars(base).values())
    has_fields = types.MemberDescriptorType in map(type, members)
    if has_fields or kind.__reduce__ is not BaseException.__reduce__ or kind.__reduce_ex__ is not object.__reduce_ex__:
        return NotImplemented
    return _rebuild, (kind, exception.args, {}), vars(exception) or None


def without_slots_in_dict(value: Any, reduced: Any) -> Any:
    """cloudpickle's copy of a class keeps the slots in a `__dict__`, which the instances of the original may lack."""
    state = reduced[2] if type(reduced) is tuple and len(reduced) > 2 else None
    if type(state) is not tuple or list(map(type, state)) != [dict, dict] or hasattr(type(value), "__setstate__"):
        return reduced
    attributes, slots = state
    return *reduced[:2], ({name: each for name, each in attributes.items() if name not in slots} or None, slots), *reduced[3:]


class _TextCopy(io.TextIOWrapper):
    """The contents of a text file, with its offsets."""

    def __init__(self, name: Any, data: bytes, encoding: str, errors: str | None, newline: str | None, position: int) -> None:
        buffer = io.BytesIO(data)
        buffer.name = name
        super().__init__(buffer, encoding, errors, newline)
        self._args = name, data, encoding, errors, newline
        self.seek(position)

    def __reduce_ex__(self, protocol: Any) -> tuple[Any, ...]:
        return _TextCopy, (*self._args, self.tell())


def reduce_text_file(file: Any) -> Any:
    """cloudpickle makes a StringIO, whose offsets count characters instead of bytes."""
    if type(file) is io.TextIOWrapper and not file.closed and file.writable() and file.readable():
        raise pickle.PicklingError("a call's writes to an open file would not reach it; pass its path instead")
    try:
        if type(file) is not io.TextIOWrapper or file is sys.stdin or file.writable():
            return NotImplemented
        name, position = file.name, file.tell()
        try:
            file.seek(0)
            data = file.buffer.read()
            file.seek(0)
            text = file.read()
        finally:
            file.seek(position)
    except (AttributeError, OSError, ValueError):  # cloudpickle gives the cause
        return NotImplemented
    if len(text) == len(data):
        return NotImplemented
    return _TextCopy, (name, data, file.encoding, file.errors, "" if "\r" in text else None, position)


def base_of_view(value: Any) -> Any:
    """Returns None unless it is a view that `reduce_view` can rebuild on a copy of its NumPy array."""
    kind = getattr(sys.modules.get("numpy"), "ndarray", None)
    if type(value) is not kind or type(value.base) is not kind or value.dtype.kind not in "biufc" or not value.size:
        return None
    return value.base if value.base.flags.forc and value.base.flags.writeable and value.flags.writeable else None


def reduce_view(view: Any) -> Any:
    return type(view), (view.shape, view.dtype, view.base, view.ctypes.data - view.base.ctypes.data, view.strides)


def _register(function: Any, registry: dict[type, Any]) -> None:
    for kind, implementation in registry.items():
        function.register(kind, implementation)


def reduce_dispatcher(function: Any) -> Any:
    """Returns None unless `functools.singledispatch` has made the function."""
    if function.__globals__ is not vars(functools) or "registry" not in vars(function):
        return None
    return functools.singledispatch, (function.__wrapped__,), dict(function.registry), None, None, _register


def _fill_enum(kind: Any, parts: tuple[SetState, Any, dict[str, dict[str, Any]]]) -> None:
    setter, state, members = parts
    setter(kind, state)
    for name, attributes in members.items():
        vars(kind[name]).update(attributes)


def with_members(kind: Any, setter: SetState, state: Any) -> tuple[SetState, Any]:
    """Adds what the constructor of an enumeration has stored in its members."""
    members = {each.name: {key: value for key, value in vars(each).items() if not key[0] == key[-1] == "_"} for each in kind.__members__.values()}
    return (_fill_enum, (setter, state, members)) if any(members.values()) else (setter, state)
