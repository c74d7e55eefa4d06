"""Warns when a call reads a constant of one of the user's modules that this process has changed. Workers import the module for themselves.

A constant is a name that the module sets once, to a literal. The comparison is with that literal. The other variables and the
classes that a call reads go to _module_state.py, which compares them with the worker's.
"""

import ast
import collections
import contextlib
import dis
import functools
import importlib.util
import sys
import types
import weakref
from collections.abc import Iterator
from typing import Any, NamedTuple

from . import _caches, _classes, _globals, _imported, _module_state, _modules, _registries
from ._pickling import is_by_value, is_importable
from ._protocol import ATOMS

_MAX_KNOWN = 512
_MAX_VISITS = 2000
_MUTATORS = frozenset({"add", "append", "clear", "extend", "insert", "pop", "remove", "setdefault", "update"})


class _Constant(NamedTuple):
    variables: dict[str, Any]
    name: str
    literal: Any


class _Known(NamedTuple):
    reference: Any  # a weak one, which removes the entry
    constants: list[_Constant]
    unloaded: set[str]
    variables: set[_module_state.Variable]
    attributes: frozenset[str]
    registries: list[Any]


_known: dict[int, _Known] = {}  # by the id of a code object or class
_set_by_initializers: set[str] = set()


def _module_level(node: ast.AST) -> Iterator[ast.AST]:
    for child in ast.iter_child_nodes(node):
        yield child
        if not isinstance(child, (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda)):
            yield from _module_level(child)


@functools.lru_cache(maxsize=256)
def _literals(path: str, fingerprint: str) -> dict[str, Any]:
    try:
        with open(path, "rb") as file:
            tree = ast.parse(file.read())
        nodes = list(_module_level(tree))
    except (OSError, RecursionError, SyntaxError, ValueError):
        return {}
    if any(isinstance(each, ast.alias) and each.name == "*" for each in nodes):
        return {}
    names = [each for each in nodes if isinstance(each, ast.Name)]
    stores = collections.Counter(each.id for each in names if not isinstance(each.ctx, ast.Load))
    stores.update(each.asname or each.name for each in nodes if isinstance(each, ast.alias))
    used = {each.id for each in names if isinstance(each.ctx, ast.Load)}
    functions = {each.name for each in nodes if isinstance(each, ast.FunctionDef)}
    runs_own_functions = bool(functions & used) or any(set(map(ast.unparse, getattr(each, "decorator_list", ()))) & functions for each in nodes)
    if runs_own_functions:  # which may assign at the import
        stores.update(name for each in ast.walk(tree) if isinstance(each, ast.Global) for name in each.names)
    found = {}
    for statement in tree.body:
        if not isinstance(statement, (ast.Assign, ast.AnnAssign)) or statement.value is None:
            continue
        target = statement.targets[0] if isinstance(statement, ast.Assign) else statement.target
        if not isinstance(target, ast.Name) or stores[target.id] != 1:
            continue
        try:
            literal = ast.literal_eval(statement.value)
        except (TypeError, ValueError):
            continue
        # An empty container is a cache or a registry, and the import may fill one that it names.
        if type(literal) in ATOMS or (literal and target.id not in used and not runs_own_functions):
            found[target.id] = literal
    return found


def _is_users(module: str) -> bool:
    return _modules.fingerprint_of(module).startswith("hash")


def _instructions(code: types.CodeType) -> Iterator[dis.Instruction]:
    yield from dis.get_instructions(code)
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            yield from _instructions(constant)


def _enclosed_modules(function: types.FunctionType) -> dict[str, Any]:
    found = {}
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
        with contextlib.suppress(ValueError):  # an empty cell
            if type(cell.cell_contents) is types.ModuleType:
                found[name] = cell.cell_contents
    return found


class _Reach:
    """The constants that the code behind a function or class reads, and the names that it assigns."""

    def __init__(self, start: Any) -> None:
        self.constants: list[_Constant] = []
        self.assigned: set[str] = set()
        self.unloaded: set[str] = set()  # modules that it imports, and this process has not
        self.variables: set[_module_state.Variable] = set()  # other than constants
        self.written: set[_module_state.Variable] = set()
        self.attributes: set[str] = set()  # that it changes in objects that exist
        self._last: _module_state.Variable | None = None  # which the current instruction has read
        self._open = [start]
        seen: set[int] = set()
        self.registries: list[Any] = []
        classes, lists_subclasses = [], False
        while self._open and len(seen) < _MAX_VISITS:
            self._note_registry(self._open[-1])
            value = _unwrapped(self._open.pop())
            if id(value) in seen or not issubclass(type(value), (type, types.FunctionType)):
                continue
            seen.add(id(value))
            module = str(value.__module__)
            if not is_by_value(module) and not _is_users(module):
                continue
            if isinstance(value, type):
                self._open += [*value.__bases__, *vars(value).values()]
                if is_importable(value, value):
                    self.variables.add((module, value.__qualname__.partition(".")[0]))
                    classes.append(value)
            else:
                lists_subclasses |= _globals.lists_subclasses(value.__code__)
                self._visit(value)
        self.registries += classes if lists_subclasses else ()

    def _note_registry(self, value: Any) -> None:
        if type(value) in (types.ModuleType, types.FunctionType, types.BuiltinFunctionType):
            module = str(value.__name__ if type(value) is types.ModuleType else value.__module__)
            package = module.partition(".")[0].lstrip("_")
            registry = package if package in _registries.LIBRARIES else value if _registries.is_dispatcher(value) else None
            if registry is not None and registry not in self.registries:
                self.registries.append(registry)

    def _visit(self, function: types.FunctionType) -> None:
        local = _enclosed_modules(function)
        value: Any = None  # of the chain of attributes so far
        imported: Any = None
        operands: collections.deque[Any] = collections.deque([0, None], 2)  # an import's level and names
        chains: dict[Any, Any] = {}  # by where an expression starts, the variable in it, or else its last attribute
        for each in _instructions(function.__code__):
            kind, self._last = each.opname, None
            if kind == "EXTENDED_ARG":
                continue
            names = each.argval if type(each.argval) is tuple else (each.argval,)  # from Python 3.13, one may store and load
            if kind in ("STORE_GLOBAL", "STORE_ATTR"):
                self.assigned.add(each.argval)
            elif kind.startswith(("STORE_FAST", "STORE_DEREF")):
                local[names[0]] = value
            if kind == "LOAD_GLOBAL":
                value = self._read(function.__globals__, each.argval)
            elif "LOAD_FAST" in kind or kind == "LOAD_DEREF":
                value = local.get(names[-1])
            elif kind in ("LOAD_ATTR", "LOAD_METHOD") and type(value) is types.ModuleType:
                value = self._read(vars(value), each.argval)
            elif kind in ("LOAD_ATTR", "LOAD_METHOD") and value is not None:
                self._open += [vars(base).get(each.argval) for base in type(value).__mro__]
                value = None
            elif kind == "IMPORT_NAME":
                value = imported = self._imported(function, each.argval, *operands)
            elif kind == "IMPORT_FROM" and type(imported) is types.ModuleType:
                value = self._read(vars(imported), each.argval)
                if operands[1] is None:  # import a.b.c as d
                    imported = value
            else:
                value = None
            if kind in ("LOAD_CONST", "LOAD_SMALL_INT"):
                operands.append(each.argval)
            self._note_writes(function, each, chains)

    def _note_writes(self, function: types.FunctionType, instruction: dis.Instruction, chains: dict[Any, Any]) -> None:
        kind, name = instruction.opname, instruction.argval
        start = (getattr(instruction, "positions", None) or ())[::2]
        target, is_attribute = chains.get(start), kind in ("LOAD_ATTR", "LOAD_METHOD")
        if self._last is not None:
            chains[start] = self._last
        elif kind == "STORE_GLOBAL":
            self.written.add((str(function.__globals__.get("__name__")), name))
        elif kind == "STORE_ATTR":
            if target is not None or function.__name__ not in ("__init__", "__post_init__"):
                self.attributes.add(name)
        elif target is not None and (kind in ("STORE_SUBSCR", "DELETE_SUBSCR") or (is_attribute and name in _MUTATORS)):
            changed: Any = self.written if type(target) is tuple else self.attributes
            changed.add(target)
        elif is_attribute:
            chains[start] = name

    def _imported(self, function: types.FunctionType, name: str, level: Any, names: Any) -> Any:
        """Returns the module that an import statement gives, if this process has loaded it."""
        try:
            name = importlib.util.resolve_name("." * level + name, function.__globals__.get("__package__"))
        except (ImportError, TypeError):
            return None
        if name not in sys.modules:
            self.unloaded.add(name)
        return sys.modules.get(name if names else name.partition(".")[0])

    def _read(self, variables: dict[str, Any], name: str) -> Any:
        module = str(variables.get("__name__"))
        if not is_by_value(module) and _is_users(module) and module in sys.modules:
            literals = _literals(str(variables.get("__file__")), _modules.fingerprint_of(module))
            if name in literals:
                self.constants.append(_Constant(variables, name, literals[name]))
            value = variables.get(name)
            _imported.read_by_modules.add((module, name))
            if name in variables and literals.get(name) is None and type(value) is not types.ModuleType:
                self._last = module, name
                is_original = type(value) is types.FunctionType and not is_by_value(str(value.__module__))
                if not is_original and not (name in literals and type(value) in ATOMS and value is not None):
                    self.variables.add(self._last)
        self._open.append(variables.get(name))
        return variables.get(name)


def _unwrapped(value: Any) -> Any:
    """Looks only at known types, because an attribute of another value could run its code.

    Calls use the caches that it passes, so it has their clearings counted.
    """
    for _ in range(8):
        kind = type(value)
        if kind is types.FunctionType and not value.__dict__:
            break
        if kind is functools.partial:
            value = value.func
        elif kind is property:
            value = value.fget
        elif kind in (staticmethod, classmethod, types.MethodType):
            value = value.__func__
        elif (kind is types.FunctionType or str(kind.__module__).startswith(("covey.", "functools"))) and hasattr(value, "__wrapped__"):
            if kind.__name__ == "_lru_cache_wrapper" and "cache_clear" not in vars(value) and is_importable(value, value):
                _caches.count_clearings(value, is_imported=True)
            value = value.__wrapped__
        else:
            break
    return value


def _has_changed(constant: _Constant) -> bool:
    value = constant.variables.get(constant.name, constant.literal)
    if constant.literal is None:  # a place for something that each process loads, unless it holds a setting
        return value is not None and type(value) in ATOMS
    try:
        return bool(value != constant.literal)
    except (RuntimeError, TypeError, ValueError):  # an array
        return True


def note_initializer(function: Any) -> None:
    if len(_set_by_initializers) < _MAX_VISITS:
        reach = _Reach(function)
        _set_by_initializers.update(reach.assigned)
        _module_state.ignore(reach.written)


def _key_of(function: Any) -> Any:
    function = _unwrapped(function)
    return function.__code__ if type(function) is types.FunctionType else function if issubclass(type(function), type) else None


def check(function: Any) -> bool:
    """Warns once for each constant, and publishes the other variables that the function reads.

    Returns whether its calls must carry the entries of a registry.
    """
    if (key := _key_of(function)) is None:
        return False
    known = _known.get(id(key))
    if known is None or (known.unloaded and any(each in sys.modules for each in known.unloaded)):
        if len(_known) >= _MAX_KNOWN:
            _known.clear()
        reach = _Reach(function)
        distinct = {(id(each.variables), each.name): each for each in reach.constants if each.name not in reach.assigned}
        attributes = frozenset(reach.attributes | _set_by_initializers)
        if _classes.current is None:
            _module_state.ignore(reach.written | {each for each in reach.variables if each[1] in attributes})
        reference = weakref.ref(key, functools.partial(_known.pop, id(key)))
        known = _known[id(key)] = _Known(reference, list(distinct.values()), reach.unloaded, reach.variables, attributes, reach.registries)
    if known.variables and _classes.current is None:
        _module_state.publish(known.variables, known.attributes)
    for each in known.constants:
        if _has_changed(each) and each.name not in _set_by_initializers:
            title = f"{each.variables['__name__']}.{each.name}"
            _globals.warn_once(
                title,
                f"this process has changed {title}, but covey's workers import that module for themselves and get {each.literal!r:.60}; "
                "pass the value as an argument, or set it in an initializer",
            )
    return bool(known.registries) and _registries.are_extended(known.registries)


def _check_imported(value: Any, found: dict[tuple[str, str], Any]) -> None:
    if _is_users(str(value.__module__)):
        check(value)
    if (known := _known.get(id(_key_of(value)))) is not None:
        _registries.add_parts(known.registries, found)


_globals.observers.append(_check_imported)
