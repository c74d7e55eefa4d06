"""Warns when a call reads a constant of one of the user's modules that this process has changed. Workers import the module for themselves.

A constant is a name that the module sets once, to a literal. The comparison is with that literal. The other variables and the
classes that a call reads go to _module_state.py, which compares them with the worker's.
"""

import ast
import collections
import contextlib
import copy
import dis
import functools
import importlib.util
import itertools
import sys
import types
import weakref
from collections.abc import Iterator
from typing import Any, NamedTuple

from . import _caches, _classes, _draws, _globals, _guards, _imported, _module_state, _modules, _registries, _seeds, _set_order
from ._pickling import is_by_value, is_importable
from ._protocol import ATOMS

_MAX_KNOWN = 512
_MAX_VISITS = 2000
_MAX_MEMBERS = 256
_MAX_NAMES = 1 << 16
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
    uncalled: frozenset[str]


_known: dict[int, _Known] = {}  # by the id of a code object or class
_set_by_initializers: set[str] = set()
_seeded_by_initializers: set[str] = set()
_called: set[str] = set()  # the attributes that calls have named, and so the methods that they may call on their arguments
_with_known_sets: "weakref.WeakSet[types.CodeType]" = weakref.WeakSet()
# By id, the codes and classes that were checked along with a caller.
_reached: "weakref.WeakValueDictionary[int, Any]" = weakref.WeakValueDictionary()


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
    """The constants that the code behind a function or class reads, and the names that it assigns.

    A method that no code names may still be called by a library, so what it reads counts. What it assigns does not, because it may be a
    setter that only the script calls.
    """

    def __init__(self, start: Any, called: set[str] | None = None) -> None:
        """`called` has the names of the methods that others call. Without it, they may call all those of `start`."""
        self.constants: list[_Constant] = []
        self.assigned: set[str] = set()
        self.unloaded: set[str] = set()  # modules that it imports, and this process has not
        self.variables: set[_module_state.Variable] = set()  # other than constants
        self.written: set[_module_state.Variable] = set()
        self.attributes: set[str] = set()  # that it changes in objects that exist
        self._last: _module_state.Variable | None = None  # which the current instruction has read
        self._open = [start]
        self._seen: dict[int, Any] = {}
        self._methods: list[tuple[str, Any]] = []  # that no code has named so far
        self.registries: list[Any] = []
        self.codes: list[types.CodeType] = []
        self.classes: list[type] = []
        self.reseeds = False  # it seeds a generator that is an object
        self.modules: set[str] = set()
        self.draws: set[str] = set()  # the libraries whose global generators it uses
        self.seeds: set[str] = set()
        self.names: set[str] = set()
        if called is None and issubclass(type(start), type):
            called = {name for base in start.__mro__ for name in vars(base)}
        while self._open and len(self._seen) < _MAX_VISITS:
            self._follow()
            named = {name for name, _ in self._methods if name in self.names or name in (called or ())}
            self._open += [each for name, each in self._methods if name in named]
            self._methods = [each for each in self._methods if each[0] not in named]
        self.uncalled = frozenset(name for name, _ in self._methods)
        self._follow_uncalled()
        self.registries += [each for each in self.classes if is_importable(each, each)] if any(map(_globals.lists_subclasses, self.codes)) else ()

    def _follow_uncalled(self) -> None:
        """Adds what they read and do not change."""
        kept = {name: copy.copy(getattr(self, name)) for name in ("assigned", "written", "attributes", "names", "draws", "seeds", "reseeds")}
        constants, variables = len(self.constants), self.variables.copy()
        while self._methods:
            self._open, self._methods = [each for _, each in self._methods], []
            self._follow()
        self.constants[constants:] = [each for each in self.constants[constants:] if each.name not in self.assigned]
        for variable in self.variables - variables:
            is_object = type(_imported._value_of(variable)) not in (*ATOMS, dict, list, tuple)
            if variable in self.written or variable[1] in self.assigned or (is_object and self.attributes != kept["attributes"]):
                self.variables.remove(variable)
        vars(self).update(kept)

    def _follow(self) -> None:
        while self._open and len(self._seen) < _MAX_VISITS:
            value = self._open.pop()
            self._note_registry(value)
            self.seeds.update(_seeds.seeded_by(value))
            self.draws.update(filter(None, [_seeds.library_of(value)]))
            if type(value) is types.MethodType:
                self._open.append(type(value.__self__))
            value = _unwrapped(value)
            if id(value) in self._seen or type(value) in ATOMS:
                continue
            if type(value) in (dict, list, tuple):  # a table of functions
                self._seen[id(value)] = value
                members = list(itertools.islice(value.values() if type(value) is dict else value, _MAX_MEMBERS))
                self._open += [each for each in members if callable(each) or (type(each) in (dict, list, tuple) and _has_functions(each))]
                continue
            if not issubclass(type(value), (type, types.FunctionType)):
                self._open.append(type(value))
                self.modules.update([value.__name__] if type(value) is types.ModuleType else ())
                continue
            self._seen[id(value)] = value
            module = str(value.__module__)
            if not is_by_value(module) and not _is_users(module):
                continue
            self.modules.add(module)
            if isinstance(value, type):
                self._note_class(value)
            else:
                self.codes.append(value.__code__)
                self._visit(value)

    def _note_class(self, kind: type) -> None:
        foreign = [base for base in kind.__mro__ if not is_by_value(str(base.__module__)) and not _is_users(str(base.__module__))]
        self._open += kind.__bases__
        for name, member in vars(kind).items():
            if (name.startswith("__") and name.endswith("__")) or any(name in vars(base) for base in foreign):
                self._open += [] if type(member) in (dict, list, tuple) else [member]
            else:
                self._methods.append((name, member))
        if is_importable(kind, kind):
            self.variables.add((kind.__module__, kind.__qualname__.partition(".")[0]))
        self.classes.append(kind)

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
            elif kind in ("LOAD_ATTR", "LOAD_METHOD", "LOAD_SUPER_ATTR") or (kind == "LOAD_CONST" and type(each.argval) is str):
                self.names.add(each.argval)
                is_method = kind == "LOAD_METHOD" or "NULL|self" in each.argrepr
                self.reseeds |= is_method and each.argval in ("seed", "manual_seed") and type(value) is not types.ModuleType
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
        elif kind in ("STORE_GLOBAL", "STORE_ATTR") and name in _guards.tested_for_emptiness(function.__code__):
            self.attributes.add(_module_state.LAZY + name)
            if kind == "STORE_GLOBAL" and not is_by_value(module := str(function.__globals__.get("__name__"))):
                self.variables.add((module, name))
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


def _has_functions(table: Any) -> bool:
    return any(map(callable, list(itertools.islice(table.values() if type(table) is dict else table, 8))))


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
        _seeded_by_initializers.update(reach.seeds)
        _module_state.ignore(reach.written | {each for each in reach.variables if each[1] in reach.assigned})


def _check_generators(reach: _Reach) -> None:
    """Each interpreter imports a module for itself, and so gets the same numbers from a generator that the module seeds."""
    assigned = reach.attributes | _set_by_initializers
    _draws.are_seeded_by_calls |= reach.reseeds
    for module, name in sorted(reach.variables):
        for member in _seeds.generators_in(_imported._value_of((module, name))):
            is_used = member in reach.names and member not in assigned if member else not _seeds.is_unseeded(module, name)
            if is_used and name not in assigned and (module, name) not in reach.written and not reach.reseeds:
                _globals.warn_of_generator(f"{module}.{name}{member and '.'}{member}, if it has a seed,")
    drawn = reach.draws - reach.seeds - _seeded_by_initializers
    for module, function in _seeds.called_at_import(sorted(reach.modules)) if drawn else ():
        for library in sorted(drawn.intersection(_seeds.seeded_by(function) or _Reach(function).seeds)):
            _globals.warn_once(
                f"seed of {library}",
                f"the module {module} seeds {library} when it is imported, so each of covey's processes draws the same numbers; "
                "pass each call a seed instead",
            )


def _key_of(function: Any) -> Any:
    function = _unwrapped(function)
    return function.__code__ if type(function) is types.FunctionType else function if issubclass(type(function), type) else None


def check(function: Any, is_called: bool = True) -> bool:
    """Warns once for each constant, and publishes the other variables that the function reads.

    Returns whether its calls must carry the entries of a registry. Without `is_called`, a call only holds the function or class.
    """
    if (key := _key_of(function)) is None:
        return False
    known = _known.get(id(key))
    is_outdated = known is not None and known.uncalled and not known.uncalled.isdisjoint(_called)
    if is_called and isinstance(key, type) and known is not None and not known.uncalled.isdisjoint(vars(key)):
        is_outdated = True
    if known is None or is_outdated or (known.unloaded and any(each in sys.modules for each in known.unloaded)):
        if len(_known) >= _MAX_KNOWN:
            _known.clear()
        is_held = isinstance(key, type) and not is_called
        reach = _Reach(function, _called if is_held else None)
        if len(_called) < _MAX_NAMES:
            _called.update(reach.names)
        if _classes.current is None and (is_called or id(key) not in _reached):
            _check_generators(reach)
        _reached.update({id(each): each for each in (*reach.codes, *reach.classes)})
        distinct = {(id(each.variables), each.name): each for each in reach.constants if each.name not in reach.assigned}
        attributes = frozenset(reach.attributes | _set_by_initializers)
        if _classes.current is None:
            _module_state.ignore(reach.written | {each for each in reach.variables if each[1] in attributes})
        reference = weakref.ref(key, functools.partial(_known.pop, id(key)))
        uncalled = reach.uncalled if is_held else frozenset()
        known = _Known(reference, list(distinct.values()), reach.unloaded, reach.variables, attributes, reach.registries, uncalled)
        _known[id(key)] = known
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
    module, key = str(value.__module__), _key_of(value)
    # A library such as joblib wraps the script's function. A method is checked with its class.
    is_unchecked = module == "__main__" and key is not None and (id(key) in _known or id(key) not in _reached)
    if is_unchecked or _is_users(module):
        check(value, is_called=False)
    if type(value) is types.FunctionType and _classes.current is None and (code := value.__code__) not in _with_known_sets:
        _with_known_sets.add(code)
        _set_order.check(value)
    if (known := _known.get(id(key))) is not None:
        _registries.add_parts(known.registries, found)


_globals.observers.append(_check_imported)
