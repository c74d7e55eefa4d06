"""Finds the paths, dates, configurations and other data in the variables of own modules that `Fingerprint.digest` leaves out."""

import ast
import contextlib
import datetime
import enum
import functools
import os
import pathlib
import re
import sys
import types
import warnings
from collections.abc import Collection, Container, Iterable, Iterator
from typing import Any

from .._module_state import Variable

DATA_TYPES = frozenset({"ndarray", "generic", "DataFrame", "Series", "Tensor", "Decimal", "Fraction"})  # by name, to import nothing

# The names by which code gets something that differs in each run, and something that depends on where the project is.
_OF_RUN = frozenset({"now", "utcnow", "today", "time", "tempfile", "uuid1", "uuid4", "random", "secrets", "urandom", "getpid", "Process"})
_OF_LOCATION = frozenset({"__file__", "__path__", "cwd", "getcwd", "resolve", "absolute", "abspath", "realpath", "files"})
_PLAIN = frozenset({type(None), bool, int, float, str})
_MUTATORS = frozenset({"add", "append", "extend", "insert", "read_dict", "set", "setdefault", "update"})

_Flow = tuple[set[str], set[str]]  # the names that a statement reads, and those that it sets


def _root_of(node: ast.AST) -> str:
    while isinstance(node, ast.Attribute | ast.Subscript):
        node = node.value
    return node.id if isinstance(node, ast.Name) else ""


def _flow_of(statement: ast.stmt, variables: Container[str], own_modules: Container[str]) -> _Flow:
    """`own_modules` are the variables whose attributes are variables too."""
    is_definition = isinstance(statement, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef)
    read: set[str] = set()
    changed = {getattr(statement, "name", "")}
    for node in ast.walk(statement):
        is_stored = isinstance(getattr(node, "ctx", None), ast.Store)
        if isinstance(node, ast.Name) and not is_stored:
            read.add(node.id)
        elif isinstance(node, ast.Name | ast.FunctionDef | ast.ClassDef) and not is_definition:
            changed.add(node.id if isinstance(node, ast.Name) else node.name)
        elif isinstance(node, ast.Global):
            changed.update(node.names)
        elif isinstance(node, ast.Attribute) and _root_of(node) in own_modules:
            (changed if is_stored else read).add(node.attr)
        elif isinstance(node, ast.Attribute | ast.Subscript):
            name = getattr(node, "attr", "")
            read.update(each for each in [name] if each in _OF_RUN or each in _OF_LOCATION)
            changed.update(each for each in [_root_of(node)] if each in variables and (is_stored or name in _MUTATORS))
    return read, changed - {""}


def _flows_in(module: str, packages: Container[str]) -> Iterator[_Flow]:
    variables = vars(sys.modules[module])
    modules = {name: each.__name__ for name, each in list(variables.items()) if type(each) is types.ModuleType}
    own_modules = {name for name, each in modules.items() if each.partition(".")[0] in packages}
    with contextlib.suppress(KeyError, OSError, RecursionError, SyntaxError, ValueError), open(variables["__file__"], "rb") as file:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            tree = ast.parse(file.read())
        for node in ast.walk(tree):
            if isinstance(node, ast.Import | ast.ImportFrom):
                for each in node.names:
                    source = _OF_RUN.intersection(f"{getattr(node, 'module', '')}.{each.name}".split("."))
                    yield {each.name, *source}, {each.asname or each.name}
        data = variables.keys() - modules.keys()
        yield from (_flow_of(each, data, own_modules) for each in tree.body)


def _derived_from(sources: Iterable[str], flows: Collection[_Flow]) -> set[str]:
    """Returns the names that may get their values from the sources. Equal names of different modules count as one."""
    names = set(sources)
    while more := {name for read, changed in flows if not read.isdisjoint(names) for name in changed} - names:
        names |= more
    return names


def _content_of(value: Any) -> Any:
    """Returns the data of a library's type that is known to hold a setting, or None."""
    kind = type(value)
    bases = {(str(each.__module__).partition(".")[0], each.__name__) for each in kind.__mro__}
    if issubclass(kind, pathlib.PurePath | datetime.date | datetime.time | datetime.timedelta | range) or ("uuid", "UUID") in bases:
        return str(value)
    if kind is re.Pattern:
        return value.pattern, int(value.flags)
    if issubclass(kind, enum.Enum):
        return value.name
    if kind is types.MappingProxyType:
        return dict(value)
    if kind is functools.partial:
        return value.args, value.keywords
    if ("configparser", "RawConfigParser") in bases:
        return value.defaults(), {name: value.items(name, raw=True) for name in value.sections()}
    if ("configparser", "SectionProxy") in bases:
        return value.parser.items(value.name, raw=True) if value.name in value.parser else None
    if ("omegaconf", "Container") in bases:
        return sys.modules["omegaconf"].OmegaConf.to_container(value, resolve=False)
    if str(kind.__module__).startswith("scipy.sparse") and hasattr(kind, "tocoo"):
        entries = value.tocoo(copy=True)
        entries.sum_duplicates()  # which sorts them, as SciPy may do in place at any time
        return value.shape, entries.row, entries.col, entries.data
    return None


class _Search:
    def __init__(self, own: Container[str], left_out: Container[str]) -> None:
        self._own = own
        self._left_out = left_out
        self._seen: dict[int, Any] = {}  # keeps the values alive, so that no id is used twice

    def leaves(self, value: Any, counts: bool = False, depth: int = 32) -> Iterator[Any]:
        """Plain data `counts` only within an object that the digest leaves out."""
        kind = type(value)
        is_scalar = kind in _PLAIN or issubclass(kind, str | bytes | int | float | complex)
        if is_scalar or not DATA_TYPES.isdisjoint(each.__name__ for each in kind.__mro__):
            yield from [value] if counts else ()
            return
        if not depth or id(value) in self._seen:
            return
        is_listing = kind is list and all(issubclass(type(each), pathlib.PurePath) for each in value)  # in the file system's order
        if is_listing or issubclass(kind, set | frozenset):
            texts = [each if type(each) in _PLAIN else _content_of(each) for each in value if counts or type(each) not in _PLAIN]
            yield from sorted((each for each in texts if type(each) in _PLAIN and each is not None), key=repr)
            return
        content = None if kind in (list, tuple, dict) else _content_of(value)
        if not issubclass(kind, tuple) and type(content) is not str:  # whether equal ones are shared can differ
            self._seen[id(value)] = value
        for part, is_left_out in [(content, True)] if content is not None else self._parts_of(value):
            yield from self.leaves(part, counts or is_left_out, depth - 1)

    def _parts_of(self, value: Any) -> list[tuple[Any, bool]]:
        kind = type(value)
        if issubclass(kind, list | tuple | dict):
            return [(each, False) for each in (value.items() if issubclass(kind, dict) else value)]
        if kind is types.FunctionType:
            return [((value.__defaults__, value.__kwdefaults__), False)] if value.__module__ in self._own else []
        is_class = issubclass(kind, type)
        if (value if is_class else kind).__module__ not in self._own and kind.__name__ not in ("SimpleNamespace", "Namespace"):
            return []
        parts = [(each, False) for each in getattr(value, "__dict__", {}).items()]
        for base in () if is_class else kind.__mro__:
            for name, member in vars(base).items() if base.__module__ in self._own else ():
                with contextlib.suppress(AttributeError):  # an empty slot
                    parts += [((name, member.__get__(value)), True)] if type(member) is types.MemberDescriptorType else []
        return [each for each in parts if not each[0][0].startswith("__") and each[0][0] not in self._left_out]


def _portable(value: Any, folders: Collection[str]) -> Any:
    """Removes what a path has in common with the project's folders, because a project may move."""
    if type(value) is not str or not os.path.isabs(value):
        return value
    if folders:
        return value.removeprefix(max((os.path.commonpath([value, each]) for each in folders), key=len).rstrip("/"))
    return value.removeprefix(os.getcwd())


def settings_in(variables: Iterable[Variable], own: Collection[str], left_out: Container[str]) -> list[Any]:
    """Leaves out the attributes that are named, and the variables whose code may read the clock or draw a random value."""
    search = _Search(own, left_out)
    found = [(module, name, leaves) for module, name in variables if (leaves := list(search.leaves(vars(sys.modules[module])[name])))]
    if not found:
        return []
    packages = {each.partition(".")[0] for each in own}
    loaded = [each for each in own if each in sys.modules]
    flows = [flow for each in loaded for flow in _flows_in(each, packages)]
    of_run, of_location = _derived_from(_OF_RUN, flows), _derived_from(_OF_LOCATION, flows)
    files = [str(vars(sys.modules[each]).get("__file__")) for each in loaded]
    folders = {os.getcwd(), *(os.path.dirname(form) for each in files for form in (os.path.abspath(each), os.path.realpath(each)))}
    return [
        (module, name, [_portable(each, folders if name in of_location else ()) for each in leaves])
        for module, name, leaves in found
        if name not in of_run
    ]
