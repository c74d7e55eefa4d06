"""Tells whether a function or class is the one that a study was run with, by its own source. What it uses is not compared."""

import ast
import contextlib
import hashlib
import inspect
import textwrap
import warnings
from typing import Any


def _first_line(node: ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda) -> int:
    return node.lineno if isinstance(node, ast.Lambda) or not node.decorator_list else node.decorator_list[0].lineno


def _syntax_of(definition: Any) -> list[ast.AST]:
    if inspect.isclass(definition):
        return [ast.parse(textwrap.dedent(inspect.getsource(definition)))]
    tree = ast.parse("".join(inspect.findsource(definition)[0]))  # the line of a lambda may also have the options of the study
    functions = (each for each in ast.walk(tree) if isinstance(each, ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda))
    return [each for each in functions if _first_line(each) == definition.__code__.co_firstlineno]


def digest_of(value: Any) -> str:
    """Leaves out comments and layout, and the source of installed packages. An object stands for its class."""
    inner = inspect.unwrap(getattr(value, "func", value))
    definition = inner if inspect.isroutine(inner) or inspect.isclass(inner) else type(inner)
    parts = [getattr(definition, "__qualname__", "")]
    with contextlib.suppress(OSError, TypeError, SyntaxError), warnings.catch_warnings():
        warnings.simplefilter("ignore")
        if not inspect.isclass(definition) or "-packages/" not in inspect.getfile(definition):
            parts += map(ast.unparse, _syntax_of(definition))
    return hashlib.sha256("\n".join(parts).encode(errors="backslashreplace")).hexdigest()[:16]
