"""Warns when a call depends on the order of a set that the script has too, and which a worker iterates in another order.

Python chooses the seed of its hashes before it imports covey, and no other process can be given a seed that it has drawn.
"""

import ast
import contextlib
import functools
import itertools
import os
import types
from collections.abc import Iterator
from typing import Any, NamedTuple

from . import _globals, _modules
from ._pickling import is_by_value
from ._sources import Chain, chain_of, definitions_of, member_of

_MAX_DEPTH = 4
_KEEP_ORDER = frozenset({"array", "choice", "enumerate", "extend", "filter", "fromiter", "iter", "join", "list", "map", "tuple", "zip"})
_IGNORE_ORDER = frozenset({"Counter", "all", "any", "dict", "frozenset", "fsum", "isin", "len", "max", "min", "set", "sorted", "sum"})
_SEQUENTIAL = frozenset({"append", "extend", "insert", "print", "write", "writerow"})


class _Uses(NamedTuple):
    iterated: list[Chain]
    calls: list[tuple[Chain, list[Chain], dict[str, Chain]]]


def _callee(node: ast.AST | None) -> str:
    return str(getattr(node.func, "id", None) or getattr(node.func, "attr", "")) if isinstance(node, ast.Call) else ""


def _is_sequential(node: ast.AST) -> bool:
    """Returns whether the order of a loop's rounds shows in this part of its body."""
    if isinstance(node, ast.Return):
        return node.value is not None and not isinstance(node.value, ast.Constant)
    if isinstance(node, ast.AugAssign):
        return isinstance(node.value, (ast.List, ast.JoinedStr))
    return isinstance(node, ast.Yield) or _callee(node) in _SEQUENTIAL


def _iterated(node: ast.AST, is_order_ignored: bool = False) -> Iterator[ast.AST]:
    name = _callee(node)
    if isinstance(node, ast.For) and any(map(_is_sequential, ast.walk(node))):
        yield node.iter
    elif isinstance(node, (ast.ListComp, ast.GeneratorExp)) and not is_order_ignored:
        yield from (each.iter for each in node.generators)
    elif isinstance(node, ast.Starred) and not is_order_ignored:
        yield node.value
    elif isinstance(node, ast.Call) and name in _KEEP_ORDER and not is_order_ignored:
        yield from node.args
    is_passed_on = is_order_ignored and name in ("filter", "list", "map", "tuple")
    for child in ast.iter_child_nodes(node):
        is_counted = name == "dict" and _callee(child) in ("enumerate", "zip")
        yield from _iterated(child, is_passed_on or isinstance(node, ast.Set) or (name in _IGNORE_ORDER and not is_counted))


@functools.lru_cache(maxsize=1024)
def _uses(code: types.CodeType, file: str) -> _Uses:
    """Codes of different files can be equal."""
    roots = definitions_of(code)
    nodes = [each for root in roots for each in ast.walk(root)]
    stored = [each.id for each in nodes if isinstance(each, ast.Name) and isinstance(each.ctx, ast.Store)]
    assignments = [each for each in nodes if isinstance(each, ast.Assign) and isinstance(each.targets[0], ast.Name)]
    aliases = {chain_of(each.targets[0])[0]: chain_of(each.value) for each in assignments}

    def source_of(node: ast.AST) -> Chain:
        chain = chain_of(node.left if isinstance(node, ast.BinOp) and isinstance(node.op, (ast.BitOr, ast.Sub)) else node)
        if not chain or chain[0] not in stored:
            return chain
        return aliases[chain[0]] + chain[1:] if aliases.get(chain[0]) and stored.count(chain[0]) == 1 else ()

    calls = [each for each in nodes if isinstance(each, ast.Call) and source_of(each.func)]
    returned = [each.value for each in nodes if isinstance(each, ast.Return)]
    sorts = any(_callee(each) == "sort" for each in nodes) or (returned and all(_callee(each) == "sorted" for each in returned))
    return _Uses(
        [chain for root in roots if not sorts for chain in map(source_of, _iterated(root)) if chain],
        [(source_of(each.func), [*map(source_of, each.args)], {word.arg or "": source_of(word.value) for word in each.keywords}) for each in calls],
    )


def _has_fixed_hash(value: Any) -> bool:
    if isinstance(value, (tuple, frozenset)):
        return all(map(_has_fixed_hash, value))
    kind: Any = type(value)
    is_seeded = os.environ.get("PYTHONHASHSEED", "").isdigit() and kind.__hash__ is not object.__hash__
    return is_seeded or (hasattr(kind, "__float__") and not isinstance(value, (str, bytes)))


def _is_reordered(value: Any, is_sent: bool) -> bool:
    """Even with the same hashes, a copy may resolve their collisions differently."""
    if type(value) not in (set, frozenset) or len(value) < 2:
        return False
    return not all(map(_has_fixed_hash, itertools.islice(value, 8))) or (is_sent and list(set(iter(value))) != list(value))


def _variables(function: types.FunctionType, args: tuple[Any, ...], kwargs: dict[str, Any]) -> dict[str, Any]:
    code = function.__code__
    names = code.co_varnames[: code.co_argcount]
    found = dict.fromkeys(code.co_varnames) | dict(zip(reversed(names), reversed(function.__defaults__ or ())))
    for name, cell in zip(code.co_freevars, function.__closure__ or ()):
        with contextlib.suppress(ValueError):  # it is empty
            found[name] = cell.cell_contents
    return found | (function.__kwdefaults__ or {}) | dict(zip(names, args)) | kwargs


def _check(function: Any, args: tuple[Any, ...], kwargs: dict[str, Any], depth: int, seen: set[Any]) -> None:
    for _ in range(8):
        if type(function) is functools.partial:
            function, args, kwargs = function.func, (*function.args, *args), function.keywords | kwargs
        elif type(function) is types.MethodType:
            function, args = function.__func__, (function.__self__, *args)
        elif type(function) is types.FunctionType and "__wrapped__" not in vars(function):
            break
        elif function is None or issubclass(type(function), type):
            return
        elif (wrapped := member_of(function, "__wrapped__")) is not None:
            function = wrapped
        elif type(function := member_of(function, "__call__")) is not types.MethodType:
            return
    else:
        return
    is_sent, key = is_by_value(str(function.__module__)), (function, *map(id, args))
    if key in seen or not (is_sent or _modules.fingerprint_of(str(function.__module__)).startswith("hash")):
        return
    seen.add(key)
    uses = _uses(function.__code__, function.__code__.co_filename)
    local = _variables(function, args, kwargs) if uses.iterated or uses.calls else {}

    def value_of(chain: Chain) -> Any:
        return functools.reduce(member_of, chain[1:], local.get(chain[0], function.__globals__.get(chain[0]))) if chain else None

    for chain in uses.iterated:
        if _is_reordered(value_of(chain), (is_sent or chain[0] in local) and type(value_of(chain[:1])) is not types.ModuleType):
            name = ".".join(map(str, chain))
            _globals.warn_once(
                f"set {name}",
                f"{function.__name__} iterates over the set {name}, which has another order on covey's workers than in this script; "
                "make it a sorted list",
            )
    for callee, positional, named in uses.calls if depth else ():
        if (target := value_of(callee)) is not None and type(target) is not types.BuiltinFunctionType:
            _check(target, tuple(map(value_of, positional)), {name: value_of(each) for name, each in named.items()}, depth - 1, seen)


def check(function: Any, args: tuple[Any, ...] = (), kwargs: dict[str, Any] | None = None) -> None:
    """Follows the names in the function, and in the user's functions that it calls."""
    with contextlib.suppress(RuntimeError):  # another thread is changing a set, or an expression is too deep
        _check(function, args, kwargs or {}, _MAX_DEPTH, set())


def may_have_sets(data: bytes) -> bool:
    """Looks for the opcodes with which a pickle makes and memoizes one."""
    return b"\x8f\x94" in data or b"\x91\x94" in data
