"""Notices that values have changed in place, and tells a loaded model from other changes."""

import collections
import contextlib
import datetime
import enum
import hashlib
import io
import itertools
import logging
import numbers
import pickle
import sys
import types
import zlib
from collections.abc import Mapping
from typing import Any, NamedTuple

from . import _mapped, _pickling
from ._protocol import ATOMS

_MAX_PLAIN_SIZE = 1000
_MAX_COMPARED_ELEMENTS = 1 << 22  # of a loaded array
_MAX_VISITS = 10_000
_MAX_UNHASHED_BYTES = 1 << 16

_UNCHANGING = (
    *(*ATOMS, tuple, frozenset, range, type, enum.Enum, logging.Logger),
    *(types.CodeType, types.ModuleType, types.BuiltinFunctionType, types.MappingProxyType, types.GenericAlias, types.UnionType),
)
_UNCHANGING_MODULES = frozenset({"typing", "dataclasses", "re", "pathlib", "numpy.dtypes", "covey._objects", "covey._options"})
_UNCHANGING_NAMES = frozenset({"dtype", "ufunc", "device", "ActorHandle", "ActorClass", "Description", "_ArrayFunctionDispatcher"})
_GENERATORS = {"random": ("Random",), "numpy.random": ("RandomState", "BitGenerator", "Generator"), "torch": ("Generator",)}


def can_change(value: Any) -> bool:
    kind = type(value)
    if isinstance(value, _UNCHANGING) or kind.__module__ in _UNCHANGING_MODULES or kind.__name__ in _UNCHANGING_NAMES:
        return False
    return not callable(value) or not _pickling.is_importable(value, value)


def is_random_generator(value: Any) -> bool:
    module = type(value).__module__
    if not isinstance(module, str) or not module.startswith(("random", "numpy.random", "torch")):
        return False
    kinds = tuple(getattr(sys.modules[module], name) for module, names in _GENERATORS.items() if module in sys.modules for name in names)
    return isinstance(value, kinds) and type(value).__name__ != "SystemRandom" and not _pickling.is_hidden_generator(value)


def continue_sequence(new: Any, old: Any) -> None:
    """Gives a random generator the state of an earlier copy."""
    if type(new) is not type(old):
        return
    if hasattr(new, "set_state") and type(new).__module__.startswith("torch"):
        new.set_state(old.get_state())
    else:
        getattr(new, "bit_generator", new).__setstate__(getattr(old, "bit_generator", old).__getstate__())


def _array_size(value: Any) -> int | None:
    """Returns the number of elements, if it is an array or tensor of numbers in the main memory."""
    if type(value) is getattr(sys.modules.get("numpy"), "ndarray", None):
        return None if value.dtype.hasobject else int(value.size)
    if type(value) is getattr(sys.modules.get("torch"), "Tensor", None) and value.device.type == "cpu":
        return int(value.numel())
    return None


def _is_plain(value: Any) -> bool:
    """Returns whether it is a small amount of numbers and text, as a setting or a count is."""
    size, unseen = 0, [value]
    while unseen:
        value = unseen.pop()
        if isinstance(value, (str, list, tuple, set, frozenset, dict)):
            size += len(value)
            if size > _MAX_PLAIN_SIZE:
                return False
            unseen += () if isinstance(value, str) else value.values() if isinstance(value, dict) else value
        elif (elements := _array_size(value)) is not None:
            size += elements
            if size > _MAX_PLAIN_SIZE:
                return False
        elif type(value) is bytes or (can_change(value) and not isinstance(value, (numbers.Number, datetime.date, datetime.timedelta))):
            return False
    return True


def _attributes(value: Any) -> Mapping[str, Any]:
    """Runs no `__getattr__`. It leaves out what Python itself caches in a class."""
    if isinstance(value, type):
        return {name: each for name, each in vars(value).items() if name not in ("__slotnames__", "_abc_impl", "__annotations__")}
    try:
        return object.__getattribute__(value, "__dict__")  # type: ignore[no-any-return]
    except AttributeError:
        slots = [each for each in vars(type(value)).values() if type(each) is types.MemberDescriptorType]
        return {each.__name__: getattr(value, each.__name__, None) for each in slots} if hasattr(type(value), "__slots__") else {}


def _is_code(value: Any) -> bool:
    """Returns whether it is a function, a wrapper of one, or another descriptor."""
    return hasattr(type(value), "__get__") or type(value).__module__ in ("covey._remote", "covey._actors")


def _is_pickled_as_it_is(kind: type) -> bool:
    """Other classes may have private caches, as a data frame does, whose entries are no loaded values."""
    hooks = "__getstate__", "__reduce__", "__reduce_ex__"
    return kind is types.SimpleNamespace or all(getattr(kind, name, None) is getattr(object, name, None) for name in hooks)


class _Pickler(pickle.Pickler):
    """Writes only the addresses of code and of what has a state of its own in each process. Its pickles are never loaded."""

    dispatch_table = _pickling.Pickler.dispatch_table
    generators: list[Any]

    def reducer_override(self, value: Any) -> Any:
        if value is int:
            return NotImplemented
        if isinstance(value, type):
            return int, (id(value),)
        if hasattr(type(value), "_ndarray") and type(value).__module__.startswith("pandas"):  # its pickle has a cache that reading fills
            return int, (value._ndarray, value.dtype)
        if issubclass(type(value), getattr(sys.modules.get("torch"), "Tensor", ())) and value.is_leaf and value.grad is not None:
            return int, (value.detach(), value.grad)  # its own pickle lacks the gradient
        if _is_code(value):
            return int, (id(getattr(value, "__code__", type(value))),)
        if (file := _mapped.file_of(value)) is not None:
            return int, (file.origin,)
        if is_random_generator(value):
            self.generators.append(value)
            return int, (id(value),)
        return (int, (id(value),)) if _pickling.is_hidden_generator(value) else NotImplemented


class _PicklerWithout(_Pickler):
    left_out: Mapping[int, Any]

    def persistent_id(self, value: Any) -> int | None:
        return 0 if id(value) in self.left_out else None


class _Place(NamedTuple):
    """A dictionary, object or class into which a task may load something."""

    name: str
    owner: Any
    taken: frozenset[Any]  # the keys that have a value in the script
    empty: list[Any] | None  # the only keys that count, if there is such a limit


class Snapshot:
    """The state of some values and of the attributes of some classes, with what their functions have captured."""

    def __init__(self, values: list[Any], classes: list[type], has_own_globals: bool) -> None:
        """With `has_own_globals`, the globals of the functions are a part of the state."""
        self._has_own_globals = has_own_globals
        self._namespaces: dict[int, dict[str, Any]] = {}
        self.loaded_names: set[str] = set()  # of the attributes that hold loaded values
        self.cached_names: set[str] = set()  # of the functions with `functools.cache`
        self.size = 0
        self.is_load_doubtful = False  # it has added to an earlier one, or a setting has changed along with it
        tables = [each for each in values if isinstance(each, dict) and len(each) <= _MAX_PLAIN_SIZE]
        self._settings = [(table, key, each) for table in tables for key, each in table.items() if type(each) in ATOMS and each]
        self._classes = {each: _attributes(each) for each in classes if not issubclass(each, enum.Enum)}
        self._roots: list[Any] = []
        self._places = [self._place_of("", each, attributes) for each, attributes in self._classes.items()]
        self._loaded: dict[int, Any] = {}
        members = [each for attributes in self._classes.values() for each in attributes.items()]
        self._explore([("", each) for each in values] + [each for each in members if not each[0].startswith("__") or _is_code(each[1])])
        self.generators: list[Any] = []  # copies of the values have them in the same order
        self._state = self._read(self.generators)

    @staticmethod
    def _place_of(name: str, owner: Any, attributes: Mapping[str, Any]) -> _Place:
        return _Place(name, owner, frozenset(key for key, each in attributes.items() if each is not None), None)

    def _explore(self, named: list[tuple[str, Any]]) -> None:
        """A root is a value that the pickle of no other one includes."""
        unseen = collections.deque((name, value, True) for name, value in named)
        seen: dict[int, Any] = {}
        while unseen:
            name, value, is_root = unseen.popleft()
            if id(value) in seen or not (isinstance(value, tuple) or can_change(value)):
                continue
            seen[id(value)] = value
            if _is_code(value):
                unseen += [(name, each, True) for each in self._captured_by(value)]
                continue
            if is_root:
                self._roots.append(value)
            inner: Any = ((name, each) for each in value) if isinstance(value, (list, tuple)) else ()
            if isinstance(value, dict):
                self._places.append(_Place(name, value, frozenset(), [key for key in value if value[key] is None] if value else None))
                inner = ((name, each) for each in value.values())
            elif not inner and _is_pickled_as_it_is(type(value)):
                self._places.append(self._place_of(name, value, _attributes(value)))
                inner = _attributes(value).items()
            unseen += [(key, each, False) for key, each in itertools.islice(inner, max(_MAX_VISITS - len(seen) - len(unseen), 0))]

    def _captured_by(self, code: Any) -> list[Any]:
        if type(code).__name__ == "_lru_cache_wrapper":
            self.cached_names.add(getattr(code, "__name__", ""))
        if type(code) is not types.FunctionType:
            return [getattr(code, name, None) for name in ("__wrapped__", "fget", "func")]
        captured = [*(code.__defaults__ or ()), *(code.__kwdefaults__ or {}).values(), code.__dict__ or None]
        for cell in code.__closure__ or ():
            with contextlib.suppress(ValueError):  # it is empty
                captured.append(cell.cell_contents)
        variables = code.__globals__
        if self._has_own_globals and "__spec__" not in variables and id(variables) not in self._namespaces:
            self._namespaces[id(variables)] = variables
            self._places.append(_Place("", variables, frozenset(), [name for name in variables if variables[name] is None]))
            captured += [each for name, each in variables.items() if not name.startswith("__")]
        return captured

    def _read(self, generators: list[Any] | None = None) -> Any:
        state: list[Any] = [[(name, id(value)) for name, value in _attributes(each).items()] for each in self._classes]
        for variables in self._namespaces.values():
            state.append([id(value) for name, value in variables.items() if not name.startswith("__")])
        if not self._roots:
            return state
        file = io.BytesIO()
        buffers: list[pickle.PickleBuffer] = []
        pickler = (_PicklerWithout if self._loaded else _Pickler)(file, _pickling.PROTOCOL, buffer_callback=buffers.append)
        pickler.generators = [] if generators is None else generators
        if isinstance(pickler, _PicklerWithout):
            pickler.left_out = {
                key: each for key, each in self._loaded.items() if not 0 < (_array_size(each) or 0) <= _MAX_COMPARED_ELEMENTS
            }
        try:
            pickler.dump(self._roots)
        except Exception:  # noqa: BLE001
            return state  # which differs from the state of values that can be pickled
        self.size = file.tell()
        state.append(file.getvalue() if self.size <= _MAX_UNHASHED_BYTES else hashlib.sha256(file.getbuffer()).digest())
        for each in buffers:
            self.size += each.raw().nbytes
            state.append(zlib.crc32(each.raw()))
        return state

    def has_loaded(self) -> bool:
        return bool(self._loaded)

    def accept_loads(self) -> bool:
        """Returns whether empty places have new values other than plain data. The present state then counts as unchanged."""
        loaded = {}
        for name, owner, taken, empty in self._places:
            entries = owner if isinstance(owner, dict) else _attributes(owner)
            for key in entries.keys() - taken if empty is None else empty:
                if not _is_plain(value := entries.get(key)):
                    loaded[id(value)] = value
                    self.loaded_names.add(f".{name if entries is owner else key}")
        if not loaded.keys() > self._loaded.keys():  # replacing a loaded value is a change
            return False
        self.is_load_doubtful = bool(self._loaded) or any(table.get(key) is not each for table, key, each in self._settings)
        self._loaded = loaded
        self._state = self._read()
        return True

    def has_changed(self) -> bool:
        return bool(self._read() != self._state)

    def are_classes_reloaded(self) -> bool:
        """Returns whether all methods have become copies of themselves, as they do when a task unpickles an instance with cloudpickle."""
        pairs = [(each, vars(kind).get(name)) for kind, before in self._classes.items() for name, each in before.items()]
        methods = [(old, new) for old, new in pairs if type(old) is types.FunctionType and not _pickling.is_importable(old, old)]
        is_copy = (new is not old and getattr(new, "__code__", None) == old.__code__ for old, new in methods)
        return bool(methods) and all(is_copy) and all(old == new for old, new in pairs if type(old) is type(new) in ATOMS)

    def remove_new_attributes(self) -> None:
        """Loading a class again only sets the attributes that it has in the script."""
        for kind, before in self._classes.items():
            for name in _attributes(kind).keys() - before.keys():
                delattr(kind, name)
