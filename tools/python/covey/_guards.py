"""Finds the code that runs only while something is not loaded yet, such as the body of `if model is None:`.

What that code reads or changes belongs to the loaded value. Naming too much here only makes a task load the value again.
The name of an attribute starts with a dot, and that of a global does not.
"""

import dis
import functools
import inspect
import itertools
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
        if not _is_test(each):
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


def _reads(steps: list[dis.Instruction], name: str) -> tuple[list[int], list[int]]:
    """Returns the indices of the steps that load a global to read it, and of those that load it only to store into it."""
    stores = {_start_of(each) for each in steps if each.opname == "STORE_SUBSCR" or each.argval == "update"}
    loads = [index for index, each in enumerate(steps) if each.opname == "LOAD_GLOBAL" and each.argval == name]
    fills = [index for index in loads if _start_of(steps[index]) in stores]
    return [index for index in loads if index not in fills or not _start_of(steps[index])], fills


def is_read(name: str) -> bool:
    """Returns whether any code that this process has received reads a global."""
    codes = [inner for each in list(_functions) for inner in with_inner_code(each) if name in inner.co_names]
    return any(_reads(list(dis.get_instructions(code)), name)[0] for code in codes)


def _is_test(step: dis.Instruction) -> bool:
    return "JUMP" in step.opname and "_IF_" in step.opname


@functools.lru_cache(maxsize=_MAX_FUNCTIONS)
def tested_for_emptiness(code: types.CodeType) -> frozenset[str]:
    """Returns the globals and attributes in conditions such as `if model is None` and `if not self.model`, without a dot."""
    skipped = "IS_OP", "TO_BOOL", "COPY", "EXTENDED_ARG"
    steps = [each for each in dis.get_instructions(code) if each.opname not in skipped and each.argrepr != "None"]
    return frozenset(each.argval for each, after in itertools.pairwise(steps) if each.opname in ("LOAD_GLOBAL", "LOAD_ATTR") and _is_test(after))


def _carries_over(steps: list[dis.Instruction], store: int, name: str) -> bool:
    """Returns whether the new value of a variable is computed from its old one, or ranked against that."""
    is_read = False
    for each in steps[:store]:
        if each.opname in ("LOAD_GLOBAL", "LOAD_DEREF") and each.argval == name:
            is_read = True
        elif is_read and each.opname == "COMPARE_OP" and each.argval in ("<", "<=", ">", ">="):
            return True
        elif _is_test(each) or each.opname.startswith(("STORE_FAST", "POP_TOP", "RETURN")):
            is_read = False
    return is_read


@functools.lru_cache(maxsize=_MAX_FUNCTIONS)
def assignments_in(function: types.CodeType) -> dict[str, bool]:
    """Returns the globals and enclosing variables that it assigns other than as a part of a load, and whether each carries over."""
    found: dict[str, bool] = {}
    for code in with_inner_code(function):
        steps = list(dis.get_instructions(code))
        flags = {each.argval for each in steps if each.opname == "STORE_GLOBAL"} & tested_for_emptiness(code)
        for index, each in enumerate(steps):
            name = each.argval
            is_assignment = each.opname == "STORE_GLOBAL" or (each.opname == "STORE_DEREF" and name in function.co_freevars)
            if is_assignment and not any((flags - {name}) & branch.tested and name in branch.inside for branch in _branches(code)):
                found[name] = found.get(name, False) or _carries_over(steps, index, name)
    return found


@functools.lru_cache(maxsize=1024)
def is_filled_blindly(name: str) -> bool:
    """Returns whether code stores into this global dictionary, and none asks whether that is needed, as the code of a cache does."""
    is_filled = False
    for code in [inner for each in list(_functions) for inner in with_inner_code(each)]:
        steps = list(dis.get_instructions(code))
        flags = {each.argval for each in steps if each.opname == "STORE_GLOBAL"}
        if any(flags & each.tested and name in _with_callees(each.inside) for each in _branches(code)):
            return False
        reads, fills = _reads(steps, name)
        if reads and (not fills or reads[0] <= fills[-1]):
            handlers = (each for each in steps if each.opname in ("PUSH_EXC_INFO", "SETUP_FINALLY"))
            if any(map(_is_test, steps[reads[0] :])) or any(handlers):
                return False
        is_filled |= bool(fills)
    return is_filled
