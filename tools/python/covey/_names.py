"""The names that code uses, which decide the globals that go with a function."""

import dis
import functools
import inspect
import re
import types
from collections.abc import Iterator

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
def names_in_queries(code: types.CodeType) -> tuple[str, ...] | None:
    """Returns None unless the code may look names up at run time. Its texts then name variables as pandas does, with `@`."""
    if _LOOKUPS.isdisjoint(all_names(code)):
        return None
    codes = list(with_inner_code(code))
    names = {name for each in codes for text in each.co_consts if type(text) is str for name in re.findall(r"(?<!\w)@(\w+)", text)}
    return tuple(sorted(names.difference(*((*each.co_varnames, *each.co_cellvars, *each.co_freevars) for each in codes))))


def sent_names(code: types.CodeType) -> tuple[str, ...]:
    return global_names(code) + (names_in_queries(code) or ())


def lists_subclasses(code: types.CodeType) -> bool:
    return "__subclasses__" in all_names(code)
