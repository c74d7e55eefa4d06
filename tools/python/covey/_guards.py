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
    inputs: frozenset[str]  # from which the local variables inside were computed
    uses_arguments: bool


def note_function(code: types.CodeType) -> None:
    if code not in _functions:
        if len(_functions) >= _MAX_FUNCTIONS:
            del _functions[next(iter(_functions))]
        _functions[code] = None
        names_behind.cache_clear()
        is_filled_blindly.cache_clear()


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


def definition_of(code: types.CodeType) -> str:
    """Returns a name that stands for the function's code."""
    return "def " + code.co_name


def _locals_of(steps: list[dis.Instruction], action: str) -> set[str]:
    chosen = [each.argval for each in steps if action in each.opname and (each.opcode in dis.haslocal or each.opcode in dis.hasfree)]
    return {name for each in chosen for name in (each if type(each) is tuple else (each,))}


def _inputs(code: types.CodeType, steps: list[dis.Instruction], start: int, end: int) -> tuple[frozenset[str], bool]:
    """Returns the names that reach some steps through local variables, and whether arguments do."""
    wanted, is_wanted = _locals_of(steps[start:end], "LOAD"), False
    sources = []
    for index in reversed(range(start if wanted else 0)):
        each = steps[index]
        if each.opname.startswith(("STORE_", "POP_TOP")):  # the end of a statement, which may have several targets
            is_wanted = bool(wanted & _locals_of([each], "STORE")) or (is_wanted and steps[index + 1].opname.startswith("STORE_"))
        elif is_wanted:
            sources.append(each)
            wanted |= _locals_of([each], "LOAD")
    return _names_of(sources), bool(wanted.intersection(code.co_varnames[: code.co_argcount + code.co_kwonlyargcount]))


def _passed_to(loaders: list[types.CodeType]) -> frozenset[str]:
    """Returns the names from which their callers compute their arguments."""
    found: frozenset[str] = frozenset()
    for loader in loaders:
        names = {loader.co_name, "." + loader.co_name}
        for code in [inner for each in list(_functions) for inner in with_inner_code(each) if names & names_in(inner)]:
            steps = list(dis.get_instructions(code))
            for start in [index for index, each in enumerate(steps) if each.opcode in dis.hasname and each.argval == loader.co_name]:
                calls = (index for index in range(start, len(steps)) if steps[index].opname.startswith("CALL"))
                end = next((index for index in calls if _start_of(steps[index]) == _start_of(steps[start])), start)
                inputs, uses_arguments = _inputs(code, steps, start, end)
                found |= inputs | _names_of(steps[start + 1 : end]) | {definition_of(code)}
                if uses_arguments and code not in loaders:
                    loaders.append(code)
    return found


def _start_of(step: dis.Instruction) -> tuple[int, ...]:
    """Returns the line and column of its expression, which Python 3.10 lacks."""
    return tuple(getattr(step, "positions", None) or ())[::2]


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
        names = _names_of(steps[:index]), _names_of(steps[line:index]), _names_of(steps[index:end])
        branches.append(_Branch(*names, *_inputs(code, steps, index, end)))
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
                passed = _passed_to([code] if branch.uses_arguments else [])
                found |= inside | _with_callees(branch.inputs | passed) | {definition_of(code)}
    return found


@functools.lru_cache(maxsize=1024)
def is_filled_blindly(name: str) -> bool:
    """Returns whether code stores into this global dictionary, and none asks whether that is needed, as the code of a cache does."""
    is_filled = False
    for code in [inner for each in list(_functions) for inner in with_inner_code(each)]:
        steps = list(dis.get_instructions(code))
        flags = {each.argval for each in steps if each.opname == "STORE_GLOBAL"}
        if any(name in each.earlier or (flags & each.tested and name in _with_callees(each.inside)) for each in _branches(code)):
            return False
        starts = {_start_of(each) for each in steps if each.opname == "LOAD_GLOBAL" and each.argval == name}
        if starts and any(each.opname in ("PUSH_EXC_INFO", "SETUP_FINALLY") for each in steps):
            return False
        is_filled |= any(_start_of(each) in starts and (each.opname == "STORE_SUBSCR" or each.argval == "update") for each in steps)
    return is_filled
