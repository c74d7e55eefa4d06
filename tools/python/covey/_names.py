"""The names that code uses, which decide the globals that go with a function."""

import dis
import functools
import inspect
import re
import types
from collections.abc import Iterator
from typing import Any

from . import _caches

_LOOKUPS = frozenset({"eval", "evaluate", "exec", "f_globals", "globals", "query"})
_LOADS = frozenset({"LOAD_GLOBAL", "LOAD_NAME", "LOAD_FROM_DICT_OR_GLOBALS", "STORE_GLOBAL", "DELETE_GLOBAL"})


def with_inner_code(code: types.CodeType) -> Iterator[types.CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            yield from with_inner_code(constant)


@functools.lru_cache(maxsize=4096)
def all_names(code: types.CodeType) -> frozenset[str]:
    """Returns those of globals, attributes and imports."""
    return frozenset(name for each in with_inner_code(code) for name in each.co_names)


@functools.lru_cache(maxsize=4096)
def global_names(code: types.CodeType) -> tuple[str, ...]:
    """Includes what the bodies and lazy annotations of its classes read, which cloudpickle overlooks."""
    names: dict[str, None] = {}
    for inner in with_inner_code(code):
        own = set() if inner.co_flags & inspect.CO_OPTIMIZED else {"__name__", "__annotations__"}
        for each in dis.get_instructions(inner):
            if each.opname == "STORE_NAME":
                own.add(each.argval)
            elif each.opname in _LOADS and each.argval not in own:
                names[each.argval] = None
    return tuple(names)


@functools.lru_cache(maxsize=4096)
def sent_names(code: types.CodeType) -> tuple[str, ...]:
    """Returns its globals, and those that its texts name as pandas does, with `@`, if it may look names up at run time."""
    if _LOOKUPS.isdisjoint(all_names(code)):
        return global_names(code)
    codes = list(with_inner_code(code))
    names = {name for each in codes for text in each.co_consts if type(text) is str for name in re.findall(r"(?<!\w)@(\w+)", text)}
    own = {name for each in codes for name in (*each.co_varnames, *each.co_cellvars, *each.co_freevars)}
    return *global_names(code), *sorted(names - own)


def used_by(value: Any) -> frozenset[str]:
    """Returns all names in a function, a cached one, or the methods of a class."""
    members = list(vars(value).values()) if issubclass(type(value), type) else [value]
    functions = [each.__wrapped__ if type(each) in (classmethod, staticmethod) or _caches.is_cache(each) else each for each in members]
    return frozenset().union(*(all_names(each.__code__) for each in functions if type(each) is types.FunctionType))


def lists_subclasses(code: types.CodeType) -> bool:
    return "__subclasses__" in all_names(code)
