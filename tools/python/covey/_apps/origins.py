"""Finds what a file assigns to its globals, which stands in for a value that cannot be compared."""

import ast
import functools
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

Chain = tuple[str, ...]  # a global, and the attributes that follow it


class Assignment(NamedTuple):
    target: Chain
    line: int
    sources: list[ast.expr]  # its value, and the heads of the blocks around it

    def affects(self, chain: Chain) -> bool:
        return self.target[: len(chain)] == chain[: len(self.target)]


def _chains_of(target: ast.expr | None) -> list[Chain]:
    match target:
        case ast.Name(name):
            return [(name,)]
        case ast.Attribute(owner, name):
            return [(*each, name) for each in _chains_of(owner)]
        case ast.Subscript(whole) | ast.Starred(whole):
            return _chains_of(whole)
        case ast.Tuple(parts) | ast.List(parts):
            return [each for part in parts for each in _chains_of(part)]
    return []


def _sides_of(node: ast.AST) -> tuple[list[ast.expr | None], list[ast.expr]]:
    """Returns what a statement or the head of a block assigns to, and what it evaluates."""
    match node:
        case ast.Assign(targets, value):
            return [*targets], [value]
        case ast.AugAssign(target, _, source) | ast.AnnAssign(target, _, ast.expr() as source):
            return [target], [source]
        case ast.For(variable, items):
            return [variable], [items]
        case ast.With(contexts):
            return [each.optional_vars for each in contexts], [each.context_expr for each in contexts]
        case ast.If(test) | ast.Match(test):
            return [], [test]
    return [], []


def _assignments_below(parent: ast.AST, owner: Chain, heads: list[ast.expr]) -> Iterator[Assignment]:
    for node in ast.iter_child_nodes(parent):
        if not isinstance(node, ast.expr | ast.FunctionDef | ast.AsyncFunctionDef):
            targets, sources = _sides_of(node)
            sources += heads
            for target in filter(None, targets):
                yield from (Assignment((*owner, *each), target.lineno, sources) for each in _chains_of(target))
            yield from _assignments_below(node, (*owner, node.name) if isinstance(node, ast.ClassDef) else owner, sources)


@functools.cache
def assignments_in(file: str) -> list[Assignment]:
    """A function may assign to a global at any time, so that counts as the file's last line."""
    try:
        tree = ast.parse(Path(file).read_bytes())
        found = list(_assignments_below(tree, (), []))
    except (OSError, SyntaxError, ValueError, RecursionError):
        return []
    names = [name for node in ast.walk(tree) if isinstance(node, ast.Global) for name in node.names]
    return found + [Assignment((name,), sys.maxsize, []) for name in names]
