"""Finds the random generators that the user's modules seed when they are imported, which each worker then repeats."""

import ast
import contextlib
import functools
import importlib.util
import itertools
import sys
import types
from collections.abc import Iterable, Iterator
from typing import Any

from . import _modules
from ._changes import _attributes, is_random_generator
from ._pickling import is_hidden_generator
from ._sources import chain_of, tree_of, value_of

_LIBRARIES = "random", "numpy.random", "torch"
_MAX_MEMBERS = 64
_TORCH_DRAWS = frozenset({"bernoulli", "multinomial", "normal", "rand", "rand_like", "randint", "randn", "randn_like", "randperm"})


def _name_of(value: Any) -> str:
    is_function = type(value).__name__.endswith(("function", "method"))
    return str(getattr(value, "__name__", "")) if is_function else ""


def library_of(value: Any) -> str | None:
    """Returns the library from whose global generator this function draws, or which it seeds."""
    if not (name := _name_of(value)):
        return None
    if (owner := getattr(value, "__self__", None)) is not None and (place := is_hidden_generator(owner)):
        return place[0].removesuffix(".mtrand")
    module = str(getattr(value, "__module__", ""))
    if module.startswith("numpy.random") and name in ("seed", "sample", "ranf"):
        return "numpy.random"
    return "torch" if module.partition(".")[0] == "torch" and (name in _TORCH_DRAWS or name == "manual_seed") else None


def seeded_by(value: Any) -> tuple[str, ...]:
    """Returns the libraries that a function of a library seeds."""
    name = _name_of(value)
    if name in ("seed", "manual_seed") and (library := library_of(value)):
        return (library,)
    is_helper = name in ("seed_everything", "set_random_seed", "set_seed")
    return _LIBRARIES if is_helper and _modules.fingerprint_of(str(value.__module__)).startswith("version") else ()


def _run_at_import(node: ast.AST) -> Iterator[ast.AST]:
    for child in ast.iter_child_nodes(node):
        is_for_script = isinstance(child, ast.If) and "__main__" in ast.unparse(child.test)
        if not is_for_script and not isinstance(child, (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda)):
            yield child
            yield from _run_at_import(child)


@functools.lru_cache(maxsize=256)
def _steps(module: str, fingerprint: str) -> list[ast.AST]:
    nodes = _run_at_import(tree_of(str(getattr(sys.modules.get(module), "__file__", "")))) if fingerprint.startswith("hash") else ()
    return [each for each in nodes if isinstance(each, (ast.Assign, ast.AnnAssign, ast.Call, ast.Import, ast.ImportFrom))]


def _has_seed(call: ast.Call) -> bool:
    """A seed that is computed by a call, such as that of `os.getpid`, may differ in each process."""
    given = [*call.args, *(each.value for each in call.keywords)]
    is_computed = any(isinstance(each, ast.Call) for value in given for each in ast.walk(value))
    return not is_computed and any(ast.unparse(each) != "None" for each in given)


def called_at_import(modules: Iterable[str]) -> Iterator[tuple[str, Any]]:
    """Yields the functions that these modules of the user's, and those that they import, call with what may be a seed."""
    names = list(modules)
    for name in names:
        variables = getattr(sys.modules.get(name), "__dict__", {})
        imported = [name.rpartition(".")[0]]
        for step in _steps(name, _modules.fingerprint_of(name)):
            if isinstance(step, ast.Import):
                imported += [each.name for each in step.names]
            elif isinstance(step, ast.ImportFrom):
                with contextlib.suppress(ImportError):
                    base = importlib.util.resolve_name("." * step.level + (step.module or ""), variables.get("__package__"))
                    imported += [base, *(f"{base}.{each.name}" for each in step.names)]
            elif isinstance(step, ast.Call) and (chain := chain_of(step.func)):
                value = value_of(chain, variables)
                if _has_seed(step) or (type(value) is types.FunctionType and not seeded_by(value)):
                    yield name, value
        names += [each for each in dict.fromkeys(imported) if each in sys.modules and each not in names]


def is_unseeded(module: str, name: str) -> bool:
    """Returns whether the module makes this generator without arguments."""
    steps = _steps(module, _modules.fingerprint_of(module))
    is_seeded = any(isinstance(each, ast.Call) and chain_of(each.func) == (name, "seed") for each in steps)
    for step in steps:
        if isinstance(step, (ast.Assign, ast.AnnAssign)) and isinstance(call := step.value, ast.Call):
            target = step.targets[0] if isinstance(step, ast.Assign) else step.target
            if chain_of(target) == (name,) and chain_of(call.func)[-1:] in (("default_rng",), ("Random",), ("RandomState",)):
                return not call.args and not call.keywords and not is_seeded
    return False


def generators_in(value: Any) -> list[str]:
    """Returns the attributes or keys under which it holds one, and "" if it is one."""
    if is_random_generator(value):
        return [""]
    is_own = _modules.fingerprint_of(str((value if issubclass(type(value), type) else type(value)).__module__)).startswith("hash")
    members = value if type(value) is dict else _attributes(value) if is_own else {}
    return [str(key) for key, each in list(itertools.islice(members.items(), _MAX_MEMBERS)) if is_random_generator(each)]
