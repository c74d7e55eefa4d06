"""Converts values for C++, and those from C++ to the types that a function's annotations name."""

import collections.abc
import dataclasses
import enum
import os
import sys
import types
import typing
from typing import Any

from . import _native, _objects, _session, _tensors
from ._future import Future

_ELEMENTS = ("float32", "float64", *(f"{sign}int{bits}" for sign in ("", "u") for bits in (8, 16, 32, 64)))
_ABSTRACT = (collections.abc.Mapping, collections.abc.Sequence, collections.abc.Set, collections.abc.Collection)
_CONTAINERS = (list, tuple, set, frozenset, dict, *_ABSTRACT)
_MAX_COPIED_BYTES = 64 << 10
_MAX_DEPTH = 200
_NAMES: dict[Any, str] = {type(None): "None", bool: "a bool", int: "an int", float: "a float", str: "a str", bytes: "bytes"}


class Path:
    """Where a value is within an argument or result."""

    def __init__(self, name: str, steps: str = "", depth: int = 0) -> None:
        self._name, self._steps, self._depth = name, steps, depth

    def at(self, key: Any) -> "Path":
        if self._depth == _MAX_DEPTH:
            raise Path(self._name).error("it contains itself, or is nested too deeply")
        return Path(self._name, self._steps + (f".{key}" if isinstance(key, str) else f"[{key!r}]"), self._depth + 1)

    def error(self, why: str) -> TypeError:
        return TypeError(f"{self._name}{', at ' + self._steps if self._steps else ''}: {why}")

    def mismatch(self, wanted: str, value: Any) -> TypeError:
        found = f"an array of {value.dtype}" if hasattr(value, "dtype") else _NAMES.get(type(value), f"a {type(value).__name__}")
        return self.error(f"expected {wanted}, got {found}")


def make_array(element: str, shape: list[int], memory: Any, offset: int) -> Any:
    """`memory` is bytes or an object."""
    import numpy

    if element not in _ELEMENTS:
        raise TypeError(f"C++ has sent an array of {element}")
    return numpy.ndarray(shape, element, memory if isinstance(memory, bytes) else _objects.fetch(memory, _session.kept()), offset)


def _array_for_cpp(array: Any, path: Path) -> _native.Array:
    import numpy

    if array.dtype.name not in _ELEMENTS or isinstance(array, numpy.ma.MaskedArray):
        raise path.error(f"C++ has no array of {array.dtype} in a {type(array).__name__}; use a plain one of integers, float32 or float64")
    shape, element = list(array.shape), array.dtype.name
    array = numpy.require(array, element, "CA")
    flat = array.reshape(-1).view(numpy.uint8)
    if array.nbytes < _MAX_COPIED_BYTES:
        return _native.Array(element, shape, flat, 0)
    found = _tensors.memory_under(flat)
    if found is not None and found[0].blob is not None:
        return _native.Array(element, shape, found[0].blob, found[1] - found[0].address)
    session = _session.kept()
    return _native.Array(element, shape, _objects.store(session, [(0, flat)], array.nbytes), 0)


def for_cpp(value: Any, path: Path) -> Any:
    """Returns the value as numbers, text, bytes, lists, tuples, dictionaries and _native.Array. Raises TypeError."""
    numpy, torch = sys.modules.get("numpy"), sys.modules.get("torch")
    if isinstance(value, (_objects.Ref, Future)):
        return for_cpp(_objects.get(value), path)
    if isinstance(value, enum.Enum):
        return for_cpp(value.value, path)
    if isinstance(value, int) and not -(2**63) <= value < 2**64:
        raise path.error("the int has more than 64 bits")
    if value is None or isinstance(value, (int, float, str, bytes)):
        return value
    if isinstance(value, (bytearray, memoryview)):
        return bytes(value)
    if isinstance(value, os.PathLike):
        return os.fsdecode(value)
    if numpy is not None and isinstance(value, numpy.ndarray):
        return _array_for_cpp(value, path)
    if numpy is not None and isinstance(value, (numpy.integer, numpy.float16, numpy.float32, numpy.bool_)):
        return value.item()
    if torch is not None and isinstance(value, torch.Tensor):
        return _array_for_cpp(value.numpy(force=True), path)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        value = {each.name: getattr(value, each.name) for each in dataclasses.fields(value)}
    elif isinstance(value, tuple) and hasattr(value, "_asdict"):
        value = value._asdict()
    if isinstance(value, collections.abc.Mapping):
        keys = [for_cpp(key, path) for key in value]
        if unfit := [key for key, plain in zip(value, keys) if not isinstance(plain, collections.abc.Hashable)]:
            raise path.error(f"a {type(unfit[0]).__name__} cannot be a key for C++; use a number, a str or a tuple")
        return {plain: for_cpp(each, path.at(key)) for plain, (key, each) in zip(keys, value.items())}
    if isinstance(value, (collections.abc.Sequence, collections.abc.Set)):
        items = [each if type(each) in (float, str) else for_cpp(each, path.at(index)) for index, each in enumerate(value)]
        return tuple(items) if isinstance(value, tuple) else items
    raise path.error(f"C++ has no form of a {type(value).__name__}; use numbers, text, containers, arrays or a dataclass")


def hints_of(owner: Any) -> dict[str, Any]:
    """Leaves out the annotations that cannot be evaluated, as those under TYPE_CHECKING."""
    try:
        return typing.get_type_hints(owner)
    except (NameError, AttributeError, TypeError):
        hints: dict[str, Any] = {}
        variables = getattr(owner, "__globals__", None) or vars(sys.modules.get(getattr(owner, "__module__", ""), types))
        for name, annotation in getattr(owner, "__annotations__", {}).items():
            try:
                hints |= typing.get_type_hints(types.SimpleNamespace(__annotations__={name: annotation}), variables)
            except (NameError, AttributeError, TypeError):
                continue
        return hints


def _fields_of(kind: Any) -> tuple[list[str], set[str]] | None:
    """Returns the names of a record's fields, and those that are required."""
    if dataclasses.is_dataclass(kind):
        fields = [each for each in dataclasses.fields(kind) if each.init]
        required = {each.name for each in fields if each.default is dataclasses.MISSING and each.default_factory is dataclasses.MISSING}
        return [each.name for each in fields], required
    if typing.is_typeddict(kind):
        return list(kind.__annotations__), set(kind.__required_keys__)
    if isinstance(kind, type) and issubclass(kind, tuple) and hasattr(kind, "_fields"):
        return list(kind._fields), set(kind._fields) - set(getattr(kind, "_field_defaults", ()))
    return None


def _record(value: Any, kind: Any, names: list[str], required: set[str], path: Path) -> Any:
    if not isinstance(value, dict):
        raise path.mismatch(f"a struct for {kind.__name__}", value)
    for name in value:
        if name not in names:
            raise path.at(name).error(f"{kind.__name__} has no such field, only: {', '.join(names)}")
    if missing := required - set(value):
        raise path.at(min(missing)).error("this field is missing")
    hints = hints_of(kind)
    return kind(**{name: from_cpp(each, hints.get(name, Any), path.at(name)) for name, each in value.items()})


def _container(value: Any, kind: Any, parts: tuple[Any, ...], path: Path) -> Any:
    if issubclass(kind, collections.abc.Mapping):
        if not isinstance(value, dict):
            raise path.mismatch("a map", value)
        key_type, item_type = parts if len(parts) == 2 else (Any, Any)
        return {from_cpp(key, key_type, path.at(key)): from_cpp(each, item_type, path.at(key)) for key, each in value.items()}
    is_abstract = kind in _ABSTRACT
    if is_abstract and hasattr(value, "dtype"):
        return value
    if not isinstance(value, (list, tuple)):
        raise path.mismatch("a list", value)
    if kind is tuple and parts and parts[-1] is not Ellipsis:
        if len(parts) != len(value):
            raise path.error(f"expected {len(parts)} elements, got {len(value)}")
        return tuple(from_cpp(each, part, path.at(index)) for index, (each, part) in enumerate(zip(value, parts, strict=True)))
    items = [from_cpp(each, parts[0] if parts else Any, path.at(index)) for index, each in enumerate(value)]
    return (set(items) if issubclass(kind, collections.abc.Set) else items) if is_abstract else kind(items)


def _array(value: Any, kind: Any, parts: tuple[Any, ...], path: Path) -> Any:
    numpy = sys.modules["numpy"]
    element = next(iter(typing.get_args(parts[1])), None) if len(parts) == 2 else None
    element = element if isinstance(element, type) and issubclass(element, numpy.generic) else numpy.generic
    if not isinstance(value, kind) or not issubclass(value.dtype.type, element):
        raise path.mismatch("a python::array" + (f" of {element.__name__}" if element is not numpy.generic else ""), value)
    return value


def from_cpp(value: Any, annotation: Any, path: Path) -> Any:
    """Converts a plain value to the annotated type, or raises TypeError. An annotation that it does not know leaves the value as it is."""
    annotation = type(None) if annotation is None else annotation
    kind, parts = typing.get_origin(annotation) or annotation, typing.get_args(annotation)
    if type(kind).__name__ == "TypeAliasType":
        return from_cpp(value, kind.__value__[parts] if parts else kind.__value__, path)
    if kind is typing.Union or kind is types.UnionType:
        errors = []
        for part in sorted(parts, key=lambda each: (each is not type(value), each is type(None))):
            try:
                return from_cpp(value, part, path)
            except TypeError as error:
                errors.append(error)
        raise errors[0] if len(parts) == 2 and type(None) in parts else path.mismatch(str(annotation), value)
    if kind is typing.Literal:
        if value not in parts:
            raise path.error(f"expected one of {parts}, got {value!r}")
    elif not isinstance(kind, type):
        pass
    elif kind in _NAMES:
        if kind is float and type(value) is int:
            return float(value)
        if type(value) is not kind:
            raise path.mismatch(_NAMES[kind], value)
    elif (fields := _fields_of(kind)) is not None:
        return _record(value, kind, *fields, path)
    elif issubclass(kind, enum.Enum):
        try:
            return kind(value)
        except ValueError as error:
            raise path.error(str(error)) from None
    elif kind in _CONTAINERS:
        return _container(value, kind, parts, path)
    elif "numpy" in sys.modules and kind is sys.modules["numpy"].ndarray:
        return _array(value, kind, parts, path)
    return value
