"""Reads the source of the user's code, and finds the values that its expressions name without running any of it."""

import ast
import functools
import inspect
import linecache
import types
import warnings
from collections.abc import Mapping
from typing import Any

Chain = tuple[Any, ...]  # a name, and the attributes and constant keys that follow it


@functools.lru_cache(maxsize=16)
def _parse(text: str) -> ast.Module:
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")  # the compiler has given them already
            return ast.parse(text)
    except (RecursionError, SyntaxError, ValueError):
        return ast.Module([], [])


def tree_of(path: str) -> ast.Module:
    """It is empty if there is no source. A notebook's cells have one."""
    linecache.checkcache(path)
    return _parse("".join(linecache.getlines(path)))


def definitions_of(code: types.CodeType) -> list[ast.AST]:
    """Returns several if lambdas with the same parameters share a line."""
    found: list[ast.AST] = []
    unseen: list[ast.AST] = [tree_of(code.co_filename)]
    while unseen:
        node = unseen.pop()
        first = min(getattr(each, "lineno", 0) for each in (node, *getattr(node, "decorator_list", ())))
        if not first <= code.co_firstlineno <= (getattr(node, "end_lineno", None) or code.co_firstlineno):
            continue
        unseen += ast.iter_child_nodes(node)
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda)) and first == code.co_firstlineno:
            names = tuple(each.arg for each in (*node.args.posonlyargs, *node.args.args))
            found += [node] if (getattr(node, "name", "<lambda>"), names) == (code.co_name, code.co_varnames[: code.co_argcount]) else []
    return found


def chain_of(node: ast.AST) -> Chain:
    """It is empty for any other expression."""
    if isinstance(node, ast.Attribute):
        return (*owner, node.attr) if (owner := chain_of(node.value)) else ()
    if isinstance(node, ast.Subscript) and isinstance(node.slice, ast.Constant):
        return (*owner, node.slice.value) if (owner := chain_of(node.value)) else ()
    return (node.id,) if isinstance(node, ast.Name) else ()


def member_of(owner: Any, step: Any) -> Any:
    """Returns None if there is no such item or attribute. A method is bound."""
    if type(owner) is types.ModuleType:
        return vars(owner).get(step)
    if issubclass(type(owner), dict):
        return dict.get(owner, step)
    if owner is None or type(step) is not str:
        return None
    value = inspect.getattr_static(owner, step, None)
    is_method = type(value) is types.FunctionType and not issubclass(type(owner), type) and inspect.getattr_static(type(owner), step, None)
    return types.MethodType(value, owner) if is_method else value


def value_of(chain: Chain, variables: Mapping[str, Any]) -> Any:
    return functools.reduce(member_of, chain[1:], variables.get(chain[0])) if chain else None
