"""Pickles values of the standard library that cloudpickle refuses or alters."""

import functools
import importlib
import os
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
    members = {each.name: {key: value for key, value in vars(each).items() if not key[0] == key[-1] == "_"} for each in kind}
    return (_fill_enum, (setter, state, members)) if any(members.values()) else (setter, state)
