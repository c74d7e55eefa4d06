"""What the variables of the user's modules and the attributes of their classes were when this process last looked."""

import abc
import gc
import sys
import types
from collections.abc import Iterator
from typing import Any, NamedTuple

from . import _caches, _contents, _merging, _modules, _pickling
from ._changes import MISSING, entries_of
from ._protocol import ATOMS

Variable = tuple[str, str, str]  # a module, the name of its class or "", and a name
SMALL_BYTES = 16 << 10  # a quick look compares only the contents of smaller values
_MAX_WATCHED_ITEMS = 64
_MAX_WATCHED_CONTAINERS = 16  # in one variable

in_worker = False
_listed: set[str] = set()  # the libraries whose variables are in `_library_variables`
_library_variables: dict[int, tuple[dict[str, Any], str]] = {}  # by the id of the value


def _is_data(value: Any) -> bool:
    return type(value) not in ATOMS and not issubclass(type(value), (type, types.FunctionType, types.BuiltinFunctionType, types.ModuleType))


def _belongs_to_library(value: Any) -> bool:
    """Returns whether it is a variable of one, such as `os.environ`, which a module of the user's has only imported."""
    for name in sys.modules.copy().keys() - _listed if len(_listed) != len(sys.modules) else ():
        _listed.add(name)
        if type(module := sys.modules.get(name)) is types.ModuleType and not name.endswith("main__") and not _modules.is_users(name):
            _library_variables.update({id(each): (vars(module), key) for key, each in vars(module).copy().items() if _is_data(each)})
    variables, key = _library_variables.get(id(value), ({}, ""))
    return variables.get(key) is value


class Known(NamedTuple):
    value: Any
    contents: _contents.Contents | None  # None: only its identity counts, or it waits for `Namespace.complete`

    @classmethod
    def of(cls, value: Any) -> "Known":
        is_plain = type(value) in ATOMS or (_is_data(value) and _belongs_to_library(value))
        return cls(value, None if is_plain else _contents.Contents(value, in_module=True, in_worker=in_worker))

    def objects(self) -> dict[int, Any]:
        return {} if self.contents is None else self.contents.objects

    def containers(self) -> list[Any]:
        """Returns the small dictionaries and lists in it, whose changes each call can notice."""
        found, values = list[Any](), [self.value]
        for value in values:
            if len(found) < _MAX_WATCHED_CONTAINERS and not _merging.is_foreign(value) and not _contents.is_wrapper(value):
                entries = entries_of(value)
                if entries is not None and len(entries) <= _MAX_WATCHED_ITEMS:
                    found.append(entries)
                    values += list(dict.values(entries) if isinstance(entries, dict) else entries)
        return found


UNKNOWN = Known(MISSING, None)


class Namespace:
    """A module, or one of its classes."""

    def __init__(self, module: str, prefix: str, owner: Any, is_late: bool) -> None:
        """`is_late`: the script may have changed it since its import."""
        self.module, self.prefix, self.owner, self.is_late = module, prefix, owner, is_late
        self.entries: dict[str, Any] = gc.get_referents(vars(owner))[0] if prefix else vars(owner)
        values = self._values()
        self.known = {name: Known(each, None) if _merging.is_foreign(each) else Known.of(each) for name, each in values.items()}
        self.imported = dict(self.known)
        for name, value in values.items():
            if type(value) is object or self._is_definition(name, value):
                _pickling.note_original((module, prefix, name), value)

    def _is_definition(self, name: str, value: Any) -> bool:
        is_code = issubclass(type(value), (type, types.FunctionType)) or _caches.is_cache(value) or _contents.is_wrapper(value)
        return is_code and getattr(value, "__module__", "") == self.module and (not self.is_late or getattr(value, "__name__", "") == name)

    def _values(self) -> dict[str, Any]:
        def counts(name: Any, value: Any) -> bool:
            if type(name) is not str or name == "_abc_impl" or (type(value) is types.ModuleType and vars(value).get("__name__") == f"{self.module}.{name}"):
                return False
            return not name.startswith("__") or not name.endswith("__") or (type(value) is types.FunctionType and "annotate" not in name)

        return {name: value for name, value in self.entries.copy().items() if counts(name, value)}

    def complete(self) -> None:
        """Runs after the outermost import, whose modules may all have set up a library's object, as they do in each process."""
        for name, known in self.known.items():
            if known.contents is None and type(known.value) not in ATOMS:
                self.known[name] = self.imported[name] = Known.of(known.value)

    def differences(self, is_thorough: bool) -> dict[str, Known]:
        """Returns the present state of those that have changed."""
        values, found = self._values(), {}
        for name in {**self.known, **values}:
            value, known = values.get(name, MISSING), self.known.get(name, UNKNOWN)
            if value is not known.value:
                found[name] = Known.of(value)
            elif known.contents is not None and _may_change(known, is_thorough):
                now = Known.of(value)
                if now.contents is not None and now.contents.digest not in (known.contents.digest, 0):
                    found[name] = now
        return found

    def assign(self, name: str, value: Any) -> None:
        if value is MISSING and name in self.entries:
            delattr(self.owner, name)
        elif value is not MISSING and self.entries.get(name, MISSING) is not value:
            setattr(self.owner, name, value)


def _may_change(known: Known, is_thorough: bool) -> bool:
    value, contents = known
    assert contents is not None
    if contents.is_volatile or (_caches.is_cache(value) and not value.cache_info().currsize):
        return True
    is_code = issubclass(type(value), (type, types.ModuleType)) or (type(value) is types.FunctionType and not vars(value))
    return not is_code and (is_thorough or contents.size < SMALL_BYTES)


def namespaces_of(module: Any, is_late: bool) -> list[Namespace]:
    """Leaves out the classes of a library's metaclass, such as enumerations and models, whose attributes are that library's."""
    found = [Namespace(module.__name__, "", module, is_late)]
    for outer in found:
        for name, known in outer.known.items():
            kind = known.value.__wrapped__ if _contents.is_wrapper(known.value) else known.value
            path = f"{outer.prefix}.{name}".lstrip(".")
            is_own = issubclass(type(kind), type) and (kind.__module__, kind.__qualname__) == (module.__name__, path)
            if is_own and (type(kind) in (type, abc.ABCMeta) or _modules.is_users(type(kind).__module__)):
                found.append(Namespace(module.__name__, path, kind, is_late))
    return found


def loaded_modules() -> Iterator[Any]:
    """Yields those of the user's."""
    for name, module in sys.modules.copy().items():
        spec: Any = vars(module).get("__spec__") if type(module) is types.ModuleType and _modules.may_be_users(name) else None
        if _modules.is_users_source(spec) and spec.name == name == vars(module).get("__name__"):
            yield module


def is_being_imported(module: Any) -> bool:
    return bool(getattr(module.__spec__, "_initializing", False))


def _watch_end_of_import(module: Any, around: _modules.Around) -> None:
    """Python marks the end of a running import only in the module's spec."""
    kind = type(module.__spec__)

    def set_attribute(spec: Any, name: str, value: Any) -> None:
        object.__setattr__(spec, name, value)
        if name == "_initializing" and not value:
            spec.__class__ = kind
            with around(module):
                pass

    module.__spec__.__class__ = type(kind.__name__, (kind,), {"__setattr__": set_attribute})


def watch_imports(around: _modules.Around) -> None:
    """Also covers the modules that are importing covey at this moment."""
    _modules.around_imports[""] = around
    for module in filter(is_being_imported, loaded_modules()):
        _watch_end_of_import(module, around)
