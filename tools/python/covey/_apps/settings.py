"""Finds the globals and variables that a function reads, and reports those that differ between the script and a replica.

A replica imports the file anew, without the script's arguments, its variables, or its code behind `if __name__ == "__main__"`.
"""

import ast
import collections
import contextlib
import dataclasses
import dis
import enum
import functools
import hashlib
import inspect
import itertools
import os
import sys
import threading
import time
import types
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from .origins import Chain, assignments_in
from .values import sign

_MAX_SETTINGS = 300
_MAX_PARTS = 20_000
_MAX_ARRAY_BYTES = 1 << 20
_REST_PER_LOOK = 50  # so that looking for changes takes 2% of a script's time at most
_OPAQUE, _ABSENT = "?", object()
_WITH_TEXT = ("pathlib", "datetime", "decimal", "fractions", "uuid", "re")
_ADVICE = "pass it as an argument or with bind(), or set it from a variable that the option env or secrets gives"
# The settings of libraries that change results: the module, how to read it, and its default.
_OF_LIBRARIES: dict[str, tuple[str, Callable[[Any], Any], Any]] = {
    "decimal's precision": ("decimal", lambda module: module.getcontext().prec, 28),
    "decimal's rounding": ("decimal", lambda module: module.getcontext().rounding, "ROUND_HALF_EVEN"),
    "mpmath's precision": ("mpmath", lambda module: module.mp.prec, 53),
    "numpy.seterr": ("numpy", lambda module: sorted(kind for kind, how in module.geterr().items() if how == "raise"), []),
    "sklearn's transform_output": ("sklearn", lambda module: module.get_config()["transform_output"], "default"),
    "torch's default dtype": ("torch", lambda module: str(module.get_default_dtype()), "torch.float32"),
}


def _read_library(module: str, read: Callable[[Any], Any], default: Any) -> Any:
    try:
        return read(sys.modules[module])
    except (AttributeError, LookupError):
        return default


def _codes_in(code: types.CodeType) -> Iterator[types.CodeType]:
    yield code
    for inner in code.co_consts:
        if isinstance(inner, types.CodeType):
            yield from _codes_in(inner)


def _reads_of(code: types.CodeType) -> Iterator[tuple[str, ...]]:
    """Yields each global with the attributes that follow it, and ("$", NAME) for a variable of the environment."""
    chain: list[str] = []
    for each in dis.get_instructions(code):
        if each.opname in ("LOAD_ATTR", "LOAD_METHOD"):
            chain = [*(chain or [""]), each.argval]
        elif each.opname not in ("EXTENDED_ARG", "PUSH_NULL"):
            if each.opname == "LOAD_CONST" and isinstance(each.argval, str) and {"environ", "getenv"} & set(chain):
                yield "$", each.argval
            elif chain and chain[0]:
                yield tuple(chain)
            chain = [each.argval] if each.opname in ("LOAD_GLOBAL", "LOAD_NAME") else []
    for inner in code.co_consts:
        if isinstance(inner, types.CodeType):
            yield from _reads_of(inner)


class _Use(NamedTuple):
    name: str
    value: Any
    holders: Sequence[tuple[Any, Chain]]  # the objects that have it as an attribute, and the names that lead from each to it


class _Origin(NamedTuple):
    """An assignment to a value that cannot be compared."""

    name: str
    variables: dict[str, Any]
    line: int

    def is_changed_later(self, chain: Chain) -> bool:
        return any(each.line > self.line and each.affects(chain) for each in assignments_in(self.variables["__file__"]))


class Settings:
    """Those of one function or class, and of what it uses from the modules below `root`."""

    def __init__(self, value: Any, root: str) -> None:
        self._root = root
        self._readers: dict[str, Callable[[], Any]] = {name: functools.partial(_read_library, *how) for name, how in _OF_LIBRARIES.items()}
        self.late_modules: set[str] = set()  # own ones that are loaded, and that are imported inside a function
        self._home = value.__module__
        self._unvisited = [value]
        self._visited: dict[int, Any] = {}
        self._uses: dict[str, _Use] = {}
        self._origin: _Origin | None = None  # the one whose reads are being visited
        self._needed_for: dict[str, str] = {}  # for each setting that only an origin reads, what that assigns to
        self._cells: set[str] = set()
        self._visit_all()
        self._visit_origins()
        self._texts = {name: self._text_of(read()) for name, read in self._readers.items()}
        for name in self._cells | self._needed_for.keys():  # the script's later changes do not apply to the function anyway
            self._readers.pop(name, None)
        self._visited, self._uses = {}, {}
        self._next_look, self._thread = 0.0, threading.get_ident()

    def _visit_all(self) -> None:
        while self._unvisited:
            if id(each := self._unvisited.pop()) not in self._visited:
                self._visited[id(each)] = each
                with contextlib.suppress(Exception):  # a proxy may raise at any look
                    self._visit(each)

    def _visit_origins(self) -> None:
        """For each value that cannot be compared in full, adds what the assignments to it read."""
        done: set[str] = set()
        while uses := [each for name, each in self._uses.items() if name not in done]:
            for use in uses:
                done.add(use.name)
                opaque: list[Any] = []
                self._text_of(use.value, opaque)
                parts = [(each, ()) for each in (use.value, *opaque[:_MAX_SETTINGS])]
                for variables, chain in self._names_of([*use.holders, *parts]) if opaque else ():
                    for assignment in (each for each in assignments_in(variables["__file__"]) if each.affects(chain)):
                        self._origin = _Origin(self._needed_for.get(use.name, use.name), variables, assignment.line)
                        for source in assignment.sources:
                            with contextlib.suppress(SyntaxError):  # the file has changed since its import
                                self._visit_reads(compile(ast.Expression(source), "", "eval"), variables)
                        self._visit_all()
        self._origin = None

    @functools.cached_property
    def _own_modules(self) -> list[dict[str, Any]]:
        return [vars(each) for name, each in list(sys.modules.items()) if type(each) is types.ModuleType and self._is_own(name)]

    def _names_of(self, values: Sequence[tuple[Any, Chain]]) -> list[tuple[dict[str, Any], Chain]]:
        """Returns each global that is one of the values, followed by the attributes that come with that."""
        rests = {id(value): rest for value, rest in values}
        named = ((variables, name, each) for variables in self._own_modules for name, each in list(variables.items()))
        return [(variables, (name, *rests[id(each)])) for variables, name, each in named if id(each) in rests]

    def _is_own(self, module: object) -> bool:
        file = vars(sys.modules[module]).get("__file__") if isinstance(module, str) and sys.modules.get(module) else None
        if not isinstance(file, str) or str(module).partition(".")[0] == "covey":
            return False
        path = os.path.abspath(file)
        return module == self._home or (path.startswith(f"{self._root}/") and "/lib/python3" not in path)

    def _is_record(self, value: object) -> bool:
        kind = type(value)
        is_plain = kind.__name__ in ("Namespace", "SimpleNamespace") or dataclasses.is_dataclass(kind)
        return is_plain or self._is_own(kind.__module__)

    def _visit(self, value: Any) -> None:
        kind = type(value)
        if kind is types.FunctionType:
            self._unvisited.append(vars(value).get("__wrapped__"))
            if self._is_own(value.__globals__.get("__name__")):
                self._visit_function(value)
                self._visit_closure(value)
        elif issubclass(kind, type):
            if self._is_own(value.__module__):
                self._unvisited += [*value.__bases__, *vars(value).values()]
                for name in [each for each in vars(value) if not each.startswith(("__", "_abc_", "_covey_")) and not each.endswith("_")]:
                    read = functools.partial(vars(value).get, name)
                    self._add(value.__module__, f"{value.__qualname__}.{name}", read, [(value, (name,))])
        elif kind in (list, tuple, dict):
            self._unvisited += filter(callable, itertools.islice(value.values() if kind is dict else value, _MAX_SETTINGS))
        elif kind.__module__ in ("builtins", "functools", "covey._apps.function", "covey._apps.methods") and kind is not types.ModuleType:
            self._unvisited += [getattr(value, each, None) for each in ("__wrapped__", "__func__", "func", "fget", "function")]
        elif kind.__module__.partition(".")[0] in ("fastapi", "starlette"):
            self._unvisited += [*getattr(value, "routes", ()), getattr(value, "endpoint", None)]
        else:
            self._unvisited.append(kind)

    def _visit_closure(self, function: Any) -> None:
        """A variable that the function assigns to is its state, and so is a container that starts empty, such as a cache."""
        module, codes = function.__globals__["__name__"], _codes_in(function.__code__) if function.__closure__ else ()
        assigned = {each.argval for code in codes for each in dis.get_instructions(code) if each.opname == "STORE_DEREF"}
        for variable, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
            with contextlib.suppress(ValueError):  # it has no value yet
                self._unvisited.append(value := cell.cell_contents)
                is_state = variable in assigned or (isinstance(value, list | dict | set | collections.deque) and not value)
                if not is_state and value is not vars(function).get("__wrapped__", _ABSENT):
                    names = (f"{variable} of {function.__name__}{f' #{count}' if count > 1 else ''}" for count in itertools.count(1))
                    name = next(each for each in names if self._full_name(module, each) not in self._cells)
                    self._cells.add(self._full_name(module, name))
                    self._add(module, name, functools.partial(getattr, cell, "cell_contents", None))

    def _visit_reads(self, code: types.CodeType, variables: dict[str, Any]) -> None:
        for chain in _reads_of(code):
            if chain[0] == "$":
                self._add(self._home, f"${chain[1]}", functools.partial(os.environ.__contains__, chain[1]))
            elif chain[:2] == ("sys", "argv"):
                self._add(self._home, "sys.argv", lambda: sys.argv[1:])
            else:
                with contextlib.suppress(Exception):
                    self._visit_global(variables, chain)

    def _visit_function(self, function: Any) -> None:
        module = function.__globals__["__name__"]
        if function.__defaults__ or function.__kwdefaults__:
            self._add(module, f"{function.__qualname__}'s defaults", lambda: (function.__defaults__, function.__kwdefaults__))
        self._visit_reads(function.__code__, function.__globals__)
        codes, package = (list(_codes_in(function.__code__)), function.__globals__.get("__package__"))
        names = sorted({name for code in codes for name in code.co_names})
        for imported in sorted({each.argval for code in codes for each in dis.get_instructions(code) if each.opname == "IMPORT_NAME"}):
            for parent in (imported, f"{package}.{imported}".rstrip(".")):
                for candidate in (parent, *(f"{parent}.{name}" for name in names)):
                    self._visit_late_import(candidate, names)

    def _visit_late_import(self, module: str, names: Collection[str]) -> None:
        """`names` has all attributes that the function may take from it."""
        if self._is_own(module):
            self.late_modules.add(module)
            for name in names:
                self._visit_global(vars(sys.modules[module]), (name,))
        elif module not in sys.modules and (path := Path(self._root, f"{module.replace('.', '/')}.py")).is_file():
            for chain in _reads_of(compile(path.read_bytes(), path, "exec")):
                if chain[0] == "$":
                    self._add(self._home, f"${chain[1]}", functools.partial(os.environ.__contains__, chain[1]))

    def _visit_global(self, variables: dict[str, Any], chain: tuple[str, ...]) -> None:
        if self._origin is not None and self._origin.variables is variables and self._origin.is_changed_later(chain):
            return  # its value is no longer the one that was read
        value, length = variables.get(chain[0], _ABSENT), 1
        holders: list[tuple[Any, Chain]] = []
        for name in chain[1:]:
            if type(value).__module__.startswith("covey.") or (
                isinstance(value, type) and "_covey_target" in vars(value) and len(chain) > 2
            ):
                return  # it runs in another replica
            has_members = self._is_own(value.__name__) if type(value) is types.ModuleType else self._is_record(value)
            if not has_members or name not in getattr(value, "__dict__", ()):
                break
            holders.append((value, chain[length:]))
            value, length = vars(value)[name], length + 1

        def read() -> Any:
            found = variables.get(chain[0])
            for name in chain[1:length]:
                found = getattr(found, "__dict__", {}).get(name)
            return found

        if value is not _ABSENT:
            self._unvisited.append(value)
            self._add(variables["__name__"], ".".join(chain[:length]), read, holders)

    def _full_name(self, module: str, name: str) -> str:
        return name if module == self._home else f"{module}.{name}"

    def _add(self, module: str, name: str, read: Callable[[], Any], holders: Sequence[tuple[Any, Chain]] = ()) -> None:
        value, full_name = read(), self._full_name(module, name)
        is_own_name = getattr(value, "__name__", None) == name.rpartition(".")[2] if self._is_code(value) else False
        if self._is_fixed(value) or name.startswith("__") or len(self._readers) >= _MAX_SETTINGS:
            return
        if self._origin is not None and full_name not in self._uses:
            self._needed_for[full_name] = self._origin.name
        self._uses[full_name] = _Use(full_name, value, holders)
        if not is_own_name:
            self._readers[full_name] = read

    @staticmethod
    def _is_fixed(value: object) -> bool:
        return issubclass(type(value), types.ModuleType) or type(value).__module__.startswith("covey.")

    @staticmethod
    def _is_code(value: object) -> bool:
        return issubclass(type(value), (type, types.FunctionType, types.BuiltinFunctionType))

    def _text_of(self, whole: Any, opaque: list[Any] | None = None) -> str:
        """Equal values have the same text in every process. `opaque` gets the parts whose contents it leaves out."""
        left, omitted = _MAX_PARTS, [] if opaque is None else opaque

        def text(value: Any) -> str:
            nonlocal left
            if (left := left - 1) < 0:
                raise OverflowError
            kind = type(value)
            if issubclass(kind, enum.Enum):
                return f"{kind.__name__}.{value.name}"
            if value is None or kind in (bool, int, float, complex, str, bytes, range) or kind.__module__.partition(".")[0] in _WITH_TEXT:
                return repr(value)
            if issubclass(kind, list | tuple):
                return f"[{','.join(map(text, value))}]"
            if issubclass(kind, dict | set | frozenset):
                return f"{{{','.join(sorted(map(text, value.items() if issubclass(kind, dict) else value)))}}}"
            if kind is functools.partial:
                return text((value.func, value.args, value.keywords))
            if self._is_code(value):
                if kind is types.FunctionType and value.__closure__:
                    omitted.append(value)
                return str(value.__name__)
            if kind.__module__ == "numpy" and hasattr(kind, "tobytes") and not value.dtype.hasobject:
                return f"{value.shape}{hashlib.sha256(value.flat[: _MAX_ARRAY_BYTES // value.itemsize].tobytes()).hexdigest()}"
            if self._is_record(value):
                slots = {name: getattr(value, name, None) for name, each in vars(kind).items() if inspect.ismemberdescriptor(each)}
                return kind.__name__ + text(getattr(value, "__dict__", {}) | slots)
            if not self._is_fixed(value):
                omitted.append(value)
            return _OPAQUE

        try:
            return text(whole)
        except Exception:  # noqa: BLE001  # it is large, has a cycle, or another thread changes it
            omitted.append(whole)
            return f"{len(whole)} items" if type(whole) in (list, tuple, dict, set) else _OPAQUE

    def digests(self, key: str) -> dict[str, list[str]]:
        """They reveal no value. The second is the same for paths that each side derives from its own folder."""
        texts = {name: each for name, each in self._texts.items() if name[0] != "$" or each == "True"}
        return {name: [sign(key, "setting", form)[:12] for form in (each, each.replace(self._root, "."))] for name, each in texts.items()}

    def differences(self, key: str, of_script: Mapping[str, list[str]], given: Collection[str]) -> Iterator[str]:
        """For a replica. A value that equals one of the variables `given` to it is meant to differ."""
        own = self.digests(key)
        meant = {_OPAQUE} | {form for name in given if name in os.environ for form in (os.environ[name], repr(os.environ[name]))}
        for name, digests in of_script.items():
            shown = f"{name} (for {self._needed_for[name]})" if name in self._needed_for else name
            if name[0] == "$" and name[1:] not in os.environ:
                yield f"reads {shown}, which the script has and its replicas lack; give it with the option env or secrets"
            elif name in own and not set(digests) & set(own[name]) and self._texts[name] not in meant:
                yield f"uses {shown}, whose value in its replicas is not the script's, because they import the file anew; {_ADVICE}"

    def changes(self) -> list[str]:
        """For the script. Returns each change since its replicas were started, once."""
        if not self._readers or (began := time.monotonic()) < self._next_look:
            return []
        before = time.thread_time()
        skipped = () if threading.get_ident() == self._thread else _OF_LIBRARIES  # libraries keep those for each thread
        changed = [name for name, read in list(self._readers.items()) if name not in skipped and self._text_of(read()) != self._texts[name]]
        for name in changed:
            self._readers.pop(name, None)
        self._next_look = began + _REST_PER_LOOK * (time.thread_time() - before)
        return [
            f"uses {name}, which the script has changed since the app was started, and its replicas have not; {_ADVICE}" for name in changed
        ]
