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

ARE_ANNOTATIONS_LAZY = sys.version_info >= (3, 14)  # cloudpickle drops those from classes, and fails to compute them for functions
_MAX_SENTINELS = 1 << 14

_lock = threading.RLock()
_sentinels: dict[bytes, object] = {}  # by token, in the order of their last use; they allow no weak references
_tokens: dict[int, bytes] = {}


def _sentinel(token: bytes, new: object = None) -> object:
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
        _sentinel(token, value)
    return _sentinel, (token,)


def reduce_cached_property(value: Any) -> Any:
    return (type(value), (value.func,), {"attrname": value.attrname}) if type(value) is functools.cached_property else NotImplemented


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


def reduce_text_file(file: Any) -> Any:
    """cloudpickle would make a StringIO, which loses writes and has other offsets."""
    if type(file) is io.TextIOWrapper and file not in (sys.stdout, sys.stderr):
        raise pickle.PicklingError(f"cannot send the open file {getattr(file, 'name', '')}; pass its path instead")
    return NotImplemented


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


def annotations_of(owner: Any) -> dict[str, Any]:
    """A name that does not exist at run time becomes a forward reference."""
    library = importlib.import_module("annotationlib")
    return dict(library.get_annotations(owner, format=library.Format.FORWARDREF))


def with_annotations(function: types.FunctionType) -> types.FunctionType:
    """Returns a copy of the function whose annotations can be read."""
    copy = types.FunctionType(function.__code__, function.__globals__, function.__name__, function.__defaults__, function.__closure__)
    for name in ("__qualname__", "__module__", "__doc__", "__kwdefaults__", "__dict__"):
        setattr(copy, name, getattr(function, name))
    copy.__annotations__ = annotations_of(function)
    return copy


def reduce_reference(reference: Any) -> Any:
    """Leaves out the namespaces that it holds."""
    is_lazy = type(reference).__module__ == "annotationlib"
    return (type(reference), (getattr(reference, "__resolved_str__", reference.__forward_arg__),)) if is_lazy else NotImplemented
