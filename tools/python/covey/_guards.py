"""Finds the code that runs only while something is not loaded yet, such as the body of `if model is None:`.

What that code reads or changes belongs to the loaded value. Naming too much here only makes a task load the value again.
The name of an attribute starts with a dot, and that of a global does not.
"""

import dis
import functools
import inspect
import types
from collections.abc import Iterable, Iterator
from typing import NamedTuple

_MAX_FUNCTIONS = 4096
_functions: dict[types.CodeType, None] = {}  # that this process has received, oldest first


class _Branch(NamedTuple):
    """The names of globals and attributes around a conditional jump."""

    earlier: frozenset[str]
    tested: frozenset[str]
    inside: frozenset[str]


def note_function(code: types.CodeType) -> None:
    if code not in _functions:
        if len(_functions) >= _MAX_FUNCTIONS:
            del _functions[next(iter(_functions))]
        _functions[code] = None
        names_behind.cache_clear()


def with_inner_code(code: types.CodeType) -> Iterator[types.CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            yield from with_inner_code(constant)


@functools.lru_cache(maxsize=_MAX_FUNCTIONS)
def names_in(code: types.CodeType) -> frozenset[str]:
    return _names_of(dis.get_instructions(code))


@functools.lru_cache(maxsize=_MAX_FUNCTIONS)
def read_by_class_bodies(code: types.CodeType) -> tuple[str, ...]:
    """Returns the globals that the classes defined in a function read, which cloudpickle overlooks."""
    names = []
    for body in [each for each in with_inner_code(code) if not each.co_flags & inspect.CO_OPTIMIZED]:
        own = {"__name__", "__annotations__"}
        for each in dis.get_instructions(body):
            if each.opname == "STORE_NAME":
                own.add(each.argval)
            elif each.opname == "LOAD_NAME" and each.argval not in own:
                names.append(each.argval)
    return tuple(names)


def _names_for(code: types.CodeType) -> list[str]:
    """Returns the names through which other code reaches a function: its own, and that of its class."""
    return ["." + code.co_name, *getattr(code, "co_qualname", code.co_name).split(".")[-2:]]


def _names_of(steps: Iterable[dis.Instruction]) -> frozenset[str]:
    names: set[str] = set()
    for each in steps:
        if isinstance(each.argval, types.CodeType):
            names |= names_in(each.argval)
        elif each.opcode in dis.hasname:
            names.add("." + each.argval if each.opname.endswith(("_ATTR", "_METHOD")) else each.argval)
    return frozenset(names)


@functools.lru_cache(maxsize=_MAX_FUNCTIONS)
def _branches(code: types.CodeType) -> list[_Branch]:
    steps = list(dis.get_instructions(code))
    indices = {each.offset: index for index, each in enumerate(steps)}
    branches, line = [], 0
    for index, each in enumerate(steps):
        line = index if each.starts_line else line
        if "JUMP" not in each.opname or "_IF_" not in each.opname:
            continue
        end = indices[each.argval]
        last = steps[end - 1]
        if end <= index or last.opname.startswith(("RETURN", "JUMP_BACKWARD", "JUMP_ABSOLUTE")):
            end = len(steps)  # the rest of the function is the other branch
        elif "JUMP" in last.opname:
            end = max(end, indices[last.argval])
        branches.append(_Branch(_names_of(steps[:index]), _names_of(steps[line:index]), _names_of(steps[index:end])))
    return branches


def _with_callees(names: frozenset[str]) -> frozenset[str]:
    """Adds the names in the functions and classes that have these names, and so on."""
    while True:
        called = [each for each in list(_functions) if not names.isdisjoint(_names_for(each))]
        more = names.union(*map(names_in, called))
        if more == names:
            return names
        names = more


@functools.lru_cache(maxsize=1024)
def names_behind(places: frozenset[str]) -> frozenset[str]:
    """Returns the names that the loading of a value may use. `places` name the global, attributes or cached function that hold it."""
    found = _with_callees(places)
    for code in [inner for each in list(_functions) for inner in with_inner_code(each) if places & names_in(inner)]:
        for branch in _branches(code):
            if places & branch.earlier and places & (branch.tested | (inside := _with_callees(branch.inside))):
                found |= inside
    return found
