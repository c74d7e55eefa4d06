"""Hashes the code and data that a value uses.

A pickle would not do, because it has line numbers, paths, random names of classes and the order of sets, and lacks imported code.
"""

import contextlib
import ctypes
import dis
import hashlib
import importlib.machinery
import importlib.util
import io
import itertools
import marshal
import os
import pickle
import sys
import types
import warnings
from collections.abc import Container, Iterable
from typing import Any

from .. import _pickling
from .settings import DATA_TYPES, settings_in
from .versions import installed_versions

_PLAIN = frozenset({type(None), bool, int, float, complex, str})
_IGNORED_ATTRIBUTES = frozenset({"__dict__", "__doc__", "__firstlineno__", "__slotnames__", "__weakref__", "_abc_impl"})
_MAX_OWN_MODULES = 1000
_END = object()


def _own_source(name: str) -> str | None:
    """Returns the file of a module that is neither installed nor part of Python, and imports nothing."""
    top, *inner = name.split(".")
    if top in sys.stdlib_module_names or top in ("__main__", "covey"):
        return None
    try:
        spec = importlib.util.find_spec(top)
        for part in inner:
            spec = spec and importlib.machinery.PathFinder.find_spec(part, list(spec.submodule_search_locations or ()))
    except (ImportError, ValueError):
        return None
    return spec.origin if spec and spec.origin and spec.origin.endswith(".py") and "-packages/" not in spec.origin else None


def _is_constant(value: Any, depth: int = 4) -> bool:
    if type(value) in (tuple, list, dict) and depth:
        return all(_is_constant(each, depth - 1) for each in (value.items() if type(value) is dict else value))
    return type(value) in _PLAIN


def _data_in(value: Any, own: Container[str], seen: set[int], depth: int = 32) -> Any:
    """Returns what a module's variable may have from a file or the environment. Other objects, such as generators, differ in each run."""
    kind = type(value)
    if kind is str:
        return value.removeprefix(os.getcwd())  # a project may move
    if issubclass(kind, str | bytes | int | float | complex | None):
        return value
    if not DATA_TYPES.isdisjoint(each.__name__ for each in kind.__mro__):
        return value
    if issubclass(kind, set | frozenset):
        return {each for each in value if _is_constant(each)}
    if not depth or id(value) in seen:
        return None
    if not issubclass(kind, tuple):  # whether equal ones are shared is up to the compiler
        seen.add(id(value))
    parts: Iterable[Any] = ()
    if issubclass(kind, list | tuple):
        parts = value
    elif issubclass(kind, dict):
        parts = value.items()
    elif kind is types.FunctionType:
        parts = (value.__defaults__, value.__kwdefaults__) if value.__module__ in own else ()
    elif (value if issubclass(kind, type) else kind).__module__ in own or kind.__name__ in ("SimpleNamespace", "Namespace"):
        parts = [each for each in getattr(value, "__dict__", {}).items() if not each[0].startswith("__")]
    return [_data_in(each, own, seen, depth - 1) for each in list(parts)]


class Fingerprint:
    """`digest` is the same in each process for the same code and data. It leaves out the `written` variables, by module and name.

    Studies store it, so it must not begin to cover more. They compare `details` only if they have it.
    """

    def __init__(self, value: Any, written: Container[tuple[str, str]] = ()) -> None:
        self.referenced: set[str] = set()  # the modules that its pickle imports
        self.imported: set[str] = set()  # those that its code may import, among other names
        self.names: set[str] = set()  # the globals and attributes in that code
        self.files: set[str] = set()  # of the own modules among them
        self._pickler = _pickling.Pickler(io.BytesIO(), protocol=_pickling.PROTOCOL)
        self._open_sets: set[int] = set()
        own = self._hash(value)
        self._refer_to_inner_modules()
        sources = self._module_sources()
        self._own_modules = sources.keys()
        self._variables = self._module_variables(written)
        seen: set[int] = set()
        data = [(module, name, _data_in(vars(sys.modules[module])[name], sources, seen)) for module, name in self._variables]
        self.digest = self._hash([own, sources, data])

    def details(self, changed_attributes: Container[str], has_versions: bool) -> str:
        """Hashes the other data of own modules, and the versions of the packages that any of the code imports."""
        versions = installed_versions(self.referenced | self.imported) if has_versions else []
        return Fingerprint([settings_in(self._variables, self._own_modules, changed_attributes), versions]).digest

    def _hash(self, root: Any) -> str:
        hashed = hashlib.sha256()
        seen: dict[int, tuple[int, Any]] = {}  # keeps the values alive, so that no id is used twice
        stack = [iter([root])]
        while stack:
            value: Any = next(stack[-1], _END)
            kind = type(value)
            if value is _END:
                stack.pop()
                hashed.update(b")")
            elif kind in _PLAIN or (kind in (list, tuple) and _PLAIN.issuperset(map(type, value))):
                hashed.update(marshal.dumps(value, 2))  # later versions depend on reference counts
            elif kind in (bytes, bytearray, pickle.PickleBuffer):
                hashed.update(hashlib.sha256(pickle.PickleBuffer(value).raw()).digest())
            elif id(value) in seen:
                hashed.update(b"@%d," % seen[id(value)][0])
            else:
                if kind not in (tuple, frozenset, types.CodeType):  # whether equal ones are shared is up to the compiler
                    seen[id(value)] = len(seen), value
                hashed.update(b"%a(" % kind.__name__)
                stack.append(iter(self._parts_of(value)))
        return hashed.hexdigest()[:16]

    def _parts_of(self, value: Any) -> Iterable[Any]:
        kind = type(value)
        if kind in (list, tuple):
            return list(value)
        if kind is dict:
            return list(itertools.chain.from_iterable(value.items()))
        if kind in (set, frozenset):
            return self._parts_of_set(value)
        if kind is types.CodeType:
            counts = value.co_argcount, value.co_kwonlyargcount
            return value.co_code, value.co_consts, value.co_names, value.co_varnames, counts, getattr(value, "co_exceptiontable", b"")
        if isinstance(value, types.ModuleType):
            return self._refer_to(value.__name__, "")
        if isinstance(value, type | types.FunctionType):
            return self._parts_of_definition(value)
        if kind.__name__ in ("TypedStorage", "UntypedStorage") and kind.__module__.startswith("torch"):  # its pickle has its address
            storage = getattr(value, "_untyped_storage", value).cpu()
            data = (ctypes.c_char * storage.nbytes()).from_address(storage.data_ptr())
            return [str(getattr(value, "dtype", "")), hashlib.sha256(data).hexdigest()]
        return self._parts_of_object(value)

    def _parts_of_set(self, value: Any) -> list[str]:
        if id(value) in self._open_sets or len(self._open_sets) > 1:  # its elements lead back to it, or to ever more sets
            return [str(len(value)), *sorted(self._hash(each) for each in value if _is_constant(each))]
        self._open_sets.add(id(value))
        parts = sorted(map(self._hash, value))
        self._open_sets.remove(id(value))
        return parts

    def _parts_of_definition(self, value: Any) -> list[Any]:
        if _pickling.is_importable(value, value) or value.__module__ == "builtins":
            if isinstance(value, types.FunctionType) and _own_source(value.__module__):
                self._scan(value.__code__, value.__globals__.get("__package__"))
            return self._refer_to(value.__module__, value.__qualname__)
        if isinstance(value, type):
            attributes = sorted(each for each in vars(value).items() if each[0] not in _IGNORED_ATTRIBUTES)
            return [value.__name__, type(value), value.__bases__, attributes]
        names = self._scan(value.__code__, value.__globals__.get("__package__")) - {"__file__"}
        parts = [value.__code__, value.__defaults__, value.__kwdefaults__, vars(value)]
        for cell in value.__closure__ or ():
            with contextlib.suppress(ValueError):  # it is empty
                parts.append(cell.cell_contents)
        return [*parts, *((each, value.__globals__[each]) for each in sorted(names) if each in value.__globals__)]

    def _parts_of_object(self, value: Any) -> list[Any]:
        if value is os.environ or type(value).__name__ == "TypeVar":
            return []
        try:
            reduced = self._pickler.reducer_override(value)
            if reduced is NotImplemented:
                reducer = self._pickler.dispatch_table.get(type(value))
                reduced = reducer(value) if reducer else value.__reduce_ex__(_pickling.PROTOCOL)
        except (TypeError, pickle.PicklingError):  # so a trial does not get it either
            return []
        if isinstance(reduced, str):
            return self._refer_to(getattr(value, "__module__", None) or type(value).__module__, reduced)
        return [*reduced[:3], *(list(each or ()) for each in reduced[3:5])]

    def _refer_to(self, module: str, name: str) -> list[Any]:
        self.referenced.add(module)
        top = module.partition(".")[0]
        if top in ("covey", "cloudpickle"):
            return [name]
        return [module, name, str(getattr(sys.modules.get(top), "__dict__", {}).get("__version__"))]

    def _scan(self, code: types.CodeType, package: str | None) -> set[str]:
        """Notes the names and imports of the code, and returns the globals that it uses."""
        self.names.update(code.co_names)
        steps = [each for each in dis.get_instructions(code) if each.opname != "EXTENDED_ARG"]
        for level, members, step in zip(steps, steps[1:], steps[2:], strict=False):
            if step.opname == "IMPORT_NAME":
                with contextlib.suppress(ImportError):
                    module = importlib.util.resolve_name("." * level.argval + step.argval, package)
                    self.imported.update([module, *(f"{module}.{each}" for each in members.argval or ())])
        used = {each.argval for each in steps if each.opname in ("LOAD_GLOBAL", "LOAD_NAME")}
        return used.union(*(self._scan(each, package) for each in code.co_consts if isinstance(each, types.CodeType)))

    def _refer_to_inner_modules(self) -> None:
        """`package.inner.f()` also uses a module that it does not name."""
        modules = [each for each in sorted(self.referenced) if each in sys.modules]
        for module in modules:
            for name in sorted(self.names & vars(sys.modules[module]).keys()):
                if (inner := f"{module}.{name}") in sys.modules and inner not in self.referenced:
                    self.referenced.add(inner)
                    modules.append(inner)

    def _module_variables(self, written: Container[tuple[str, str]]) -> list[tuple[str, str]]:
        """An own module may take its values from a file or a variable. Needs the names in the code of all these modules."""
        modules = sorted(sys.modules.keys() & self._own_modules)
        found = [(module, name) for module in modules for name in sorted(self.names & vars(sys.modules[module]).keys())]
        return [each for each in found if not each[1].startswith("__") and each not in written]

    def _module_sources(self) -> dict[str, Any]:
        """Returns the code of the own modules that are imported, also by each other, as their files have it now."""
        codes: dict[str, Any] = {}
        visited: set[str] = set()
        while pending := sorted((self.referenced | self.imported) - visited):
            for name in pending:
                visited.add(name)
                self.imported.add(name.rpartition(".")[0] or name)
                if len(codes) == _MAX_OWN_MODULES or (path := _own_source(name)) is None:
                    continue
                self.files.add(path)
                with contextlib.suppress(OSError, SyntaxError, ValueError), open(path, "rb") as file, warnings.catch_warnings():
                    warnings.simplefilter("ignore")
                    codes[name] = compile(file.read(), path, "exec", dont_inherit=True)
                    self._scan(codes[name], name if path.endswith("/__init__.py") else name.rpartition(".")[0])
        return codes
