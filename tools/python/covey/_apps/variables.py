"""Finds the variables that a function uses, and compares and sends their values. Functions and classes count only by their names."""

import contextlib
import copyreg
import functools
import hashlib
import importlib
import inspect
import io
import os
import pickle
import sys
import types
from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

from .. import _caches, _names
from .._changes import DATA_MODULES, MISSING, Describer, Entries, Whole
from .._library_settings import LIBRARIES, copy_sign
from .._protocol import ATOMS
from .loading import main_name

# A module, or "" for the function itself, and the attributes and indices that lead from there to a value. Or a library, None and a setting.
Place = tuple[Any, ...]
_MAX_STEPS = 16
_HOLDERS = "__wrapped__", "__func__", "fget", "fset", "func", "function"  # of the code in a wrapper or descriptor


def is_users(module: object) -> bool:
    file, package = getattr(sys.modules.get(str(module)), "__dict__", {}).get("__file__"), str(module).partition(".")[0]
    return isinstance(file, str) and "-packages/" not in file and package != "covey" and package not in sys.stdlib_module_names


def _is_users_module(value: Any) -> bool:
    return isinstance(value, types.ModuleType) and is_users(value.__name__)


def _imported_name(module: object) -> str:
    return main_name() if module == "__main__" else str(module)


def _member(owner: Any, step: str | int) -> Any:
    if step == "cache_clear" and _caches.is_cache(owner):
        return _caches.count_clearings(owner)
    try:
        return owner[step] if isinstance(step, int) else vars(owner)[step] if isinstance(owner, type) else getattr(owner, step)
    except (AttributeError, LookupError, TypeError, ValueError):
        return MISSING


def read(place: Place, function: Any = None) -> Any:
    """For a process that has imported the file. Raises what the import of another module does."""
    start = importlib.import_module(place[0]) if place[0] else function
    return LIBRARIES[place[0]].read(start).get(place[2], MISSING) if None in place else functools.reduce(_member, place[1:], start)


def _is_code(value: Any) -> bool:
    """Also for what a decorator has made of a function."""
    kind = type(value)
    is_wrapper = kind.__module__ == "covey._apps.function" or (kind.__module__ == "functools" and hasattr(value, "__wrapped__"))
    return issubclass(kind, (type, types.FunctionType, types.ModuleType)) or (is_wrapper and hasattr(value, "__qualname__"))


def _name_of(code: Any) -> tuple[str, str, int]:
    if isinstance(code, types.ModuleType):
        return _imported_name(code.__name__), "", 0
    inner = getattr(None if isinstance(code, type) else inspect.unwrap(code), "__code__", None)
    return _imported_name(code.__module__), code.__qualname__, inner.co_firstlineno if inner and is_users(code.__module__) else 0


def _own_place(code: Any) -> Place:
    """Returns that of its name, which unlike another variable always leads to it, or nothing."""
    place = tuple(code.__qualname__.split("."))
    found = functools.reduce(_member, place, sys.modules.get(code.__module__))
    while found is not code and len(place) < _MAX_STEPS and (step := next((each for each in _HOLDERS if hasattr(found, each)), None)):
        found, place = getattr(found, step), (*place, step)
    return (_imported_name(code.__module__), *place) if found is code else ()


def _definition(module: str, name: str, line: int) -> Any:
    if (found := read((module, *filter(None, name.split("."))))) is MISSING or _name_of(found) != (module, name, line):
        raise ImportError(f"importing {module} does not define this {name}")
    return found


class _Sender(pickle.Pickler):
    def reducer_override(self, value: Any) -> Any:
        if isinstance(value, types.ModuleType):
            return _definition, _name_of(value)
        if not _is_code(value) or not is_users(value.__module__):
            return NotImplemented
        if functools.reduce(_member, value.__qualname__.split("."), sys.modules[value.__module__]) is not value:
            raise pickle.PicklingError(f"replicas get no code, and importing the file does not define {value.__qualname__}")
        return _definition, _name_of(value)


class _Digest(pickle.Pickler):
    """Also finds the code in a value. What cannot be pickled counts by its type."""

    _is_strict = False

    def __init__(self, value: Any, skips_arrays: bool = False) -> None:
        digest = hashlib.sha256()
        super().__init__(types.SimpleNamespace(write=digest.update), 5, buffer_callback=lambda _: not skips_arrays)
        self.code: list[Any] = []
        self._root = value
        with contextlib.suppress(Exception):  # it is too deep, or another thread is changing it
            self.dump(value)
            self._root = None
        self.text, self.is_whole = digest.hexdigest(), self._root is None

    def reducer_override(self, value: Any) -> Any:
        if value is str:
            return NotImplemented
        if _is_code(value):
            self.code.append(value)
            if value is self._root or not inspect.isfunction(value) or "<" not in value.__qualname__ or not is_users(value.__module__):
                return str, _name_of(value)
            return str, _name_of(value), [value.__defaults__, *(_member(each, "cell_contents") for each in value.__closure__ or ())]
        if type(value).__module__ in ("covey.durable", "covey._apps.app"):  # the rest describes its process
            return str, (value.name, vars(value).get("_location"))
        if self._is_strict or type(value) in copyreg.dispatch_table:
            return NotImplemented
        try:
            reduced = value.__reduce_ex__(5)
        except Exception:  # noqa: BLE001
            return str, (type(value).__name__,)
        return (str, (reduced,)) if isinstance(reduced, str) else reduced


def code_in(arguments: Sequence[Any]) -> list[Any]:
    """Returns the user's functions and classes that their pickle names."""
    found = [] if ATOMS.issuperset(map(type, arguments)) else _Digest(arguments, skips_arrays=True).code
    return [each for each in found if is_users(getattr(each, "__module__", None))]


class _Fingerprint(_Digest):
    """Is the same in every process, whichever of the `folders` its files are in, and whether its module is the script.

    It gives up at what cannot be pickled.
    """

    _is_strict = True

    def __init__(self, value: Any, folders: Sequence[str], script: str) -> None:
        self._folders, self._script = folders, script
        super().__init__(value)

    def persistent_id(self, value: Any) -> bytes | None:
        if type(value) is str or issubclass(type(value), os.PathLike):
            text = functools.reduce(lambda text, folder: text.replace(folder, "."), self._folders, str(value))
            return text.replace("__main__", self._script).encode(errors="surrogatepass")
        if type(value) in (set, frozenset):
            return "".join(sorted(_Fingerprint(each, self._folders, self._script).text for each in value)).encode()
        return None


def _describe(value: Any, whole: Any, is_original: bool) -> Any:
    def is_foreign(each: Any) -> bool:
        return type(each).__module__ not in DATA_MODULES and not is_users(type(each).__module__)

    return Describer(whole, lambda _: True, is_foreign).describe(value, is_original)


def fingerprint_of(value: Any, folders: Sequence[str], script: str) -> list[str]:
    """Returns its type, and a digest. Of a library's object that cannot be pickled, only the public settings count."""

    def whole(each: Any, _: bool) -> str:
        if not (found := _Fingerprint(each, folders, script)).is_whole:
            raise TypeError
        return found.text

    return [type(value).__qualname__, hashlib.sha256(repr(_describe(value, whole, True)).encode()).hexdigest()]


def dump_change(value: Any, has_same_type: bool) -> bytes:
    def whole(each: Any, _: bool) -> Whole:
        _Sender(file := io.BytesIO(), 5).dump(each)
        return Whole(file.getvalue(), False)

    return pickle.dumps(_describe(value, whole, has_same_type and not _is_code(value)) or Entries({}, False))


class Variable(NamedTuple):
    title: str
    value: Any
    digest: str  # empty if it cannot change in place


class Reach:
    """What a function or class uses, also through the user's other functions, classes and modules, at one moment.

    `given` has the functions and classes that its arguments have brought.
    """

    def __init__(self, function: Any, given: Sequence[Any] = ()) -> None:
        self.variables: dict[Place, Variable] = {}
        self.packages = {"decimal"}  # that it uses; it may compute with numbers of which it names no class
        self._home = function.__module__
        self._members: dict[Place, tuple[Any, str | int, Variable]] = {}
        self._seen: dict[int, Any] = {}
        self._unvisited: list[tuple[Any, Place]] = [*((each, ()) for each in given), (function, ("",))]
        self._names: set[str] = set()  # of attributes too; one function may pass a module to another
        while self._unvisited:
            self._visit(*self._unvisited.pop())
            for module in [] if self._unvisited else list(filter(_is_users_module, self._seen.values())):
                self._add_globals(module, self._names & vars(module).keys())
        self._libraries = [name for name in LIBRARIES if name.partition(".")[0] in self.packages or name not in sys.stdlib_module_names]
        self._signs = copy_sign(self._signs_of_libraries())
        for name in filter(sys.modules.__contains__, self._libraries):
            with contextlib.suppress(AttributeError, TypeError, ValueError):  # it is another module of that name
                for key, each in LIBRARIES[name].read(sys.modules[name]).items():
                    self.variables[name, None, key] = Variable(f"the setting {key} of {name}", each, _Digest(each).text)

    def _signs_of_libraries(self) -> dict[str, Any]:
        signs = {}
        for name in filter(sys.modules.__contains__, self._libraries):
            try:
                signs[name] = (LIBRARIES[name].sign or LIBRARIES[name].read)(sys.modules[name])
            except (AttributeError, TypeError, ValueError):
                continue
        return signs

    def is_current(self) -> bool:
        """Costs one pickle of each value that can change in place."""
        for owner, step, (_, value, digest) in self._members.values():
            if _member(owner, step) is not value or (digest and _Digest(value).text != digest):
                return False
        return bool(self._signs == self._signs_of_libraries())

    def _add(self, place: Place, owner: Any, title: str) -> None:
        if place in self._members:
            return
        value = _member(owner, place[-1])
        is_fixed = type(value) in ATOMS or value is MISSING or _is_code(value)
        found = None if is_fixed else _Digest(value)
        self._members[place] = owner, place[-1], (variable := Variable(title, value, found.text if found else ""))
        self._unvisited += [(each, ()) for each in found.code] if found else [(value, place)] if _is_code(value) else []
        if value is not MISSING:
            self.variables[place] = variable

    def _add_globals(self, module: Any, names: Iterable[str]) -> None:
        for name in sorted(each for each in names if not each.startswith("__")):
            title = name if module.__name__ == self._home else f"{module.__name__}.{name}"
            self._add((_imported_name(module.__name__), name), module, title)

    def _visit(self, code: Any, place: Place) -> None:
        """Without a place, only the globals that it names count."""
        if id(code) in self._seen:
            return
        self._seen[id(code)] = code
        module = code.__name__ if isinstance(code, types.ModuleType) else code.__module__ if _is_code(code) else ""
        self.packages.add(str(module).partition(".")[0])
        if isinstance(code, type):
            if is_users(module) or module == self._home:
                self._visit_class(code, _own_place(code) or place)
        elif not isinstance(code, types.ModuleType):
            self._unvisited += [(each, place and (*place, name)) for name in _HOLDERS if callable(each := getattr(code, name, None))]
            if _caches.is_cache(code) and is_users(module) and (own := _own_place(code)):
                self._add((*own, "cache_clear"), code, f"the cache of {code.__name__}")
            if inspect.isfunction(code) and (is_users(module := code.__globals__.get("__name__")) or module == self._home):
                self._visit_function(code, sys.modules[module], _own_place(code) or place)

    def _visit_class(self, kind: type, place: Place) -> None:
        """The attributes of an enumeration or a model belong to the library that has made it."""
        self._unvisited += [(each, ()) for each in kind.__bases__]
        for name, each in list(vars(kind).items()):
            if hasattr(type(each), "__get__") or _is_code(each):
                self._unvisited.append((each, place and (*place, name)))
            elif place and not name.startswith(("__", "_abc_", "_covey_")) and type(kind).__module__ in ("builtins", "abc"):
                self._add((*place, name), kind, f"{kind.__name__}.{name}")

    def _visit_function(self, function: Any, home: Any, place: Place) -> None:
        names, own = _names.all_names(function.__code__), _names.sent_names(function.__code__)
        self.packages.update(each.partition(".")[0] for each in names.difference(own))  # those that it imports are among them
        self._names |= names
        self._add_globals(home, own)
        imported = [sys.modules.get(prefix + name) for name in sorted(names) for prefix in ("", f"{home.__package__}.")]
        for module in filter(_is_users_module, [*map(vars(home).get, own), *imported]):
            self._unvisited.append((module, ()))
            if not names.isdisjoint(("getattr", "vars")):
                self._add_globals(module, [name for name, each in list(vars(module).items()) if not _is_code(each)])
        cells = list(zip(function.__code__.co_freevars, function.__closure__ or (), strict=True))
        if not place:
            self._unvisited += [(each, ()) for _, cell in cells for each in _Digest(_member(cell, "cell_contents")).code]
            return
        for name in filter(lambda each: getattr(function, each), ("__defaults__", "__kwdefaults__")):
            self._add((*place, name), function, f"the defaults of {function.__name__}")
        for name in [each for each in vars(function) if not each.startswith("_")]:
            self._add((*place, name), function, f"{function.__name__}.{name}")
        for index, (name, cell) in enumerate(cells):
            self._add((*place, "__closure__", index, "cell_contents"), cell, f"{name} of {function.__name__}")
