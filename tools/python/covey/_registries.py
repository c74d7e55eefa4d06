"""What the script and its plugins have registered in modules that the worker imports for itself, as steps that repeat it."""

import importlib
import sys
import types
from collections.abc import Iterator
from typing import Any

from . import _modules, _names
from ._pickling import is_by_value, is_importable

Step = tuple[Any, ...]  # an object, the name of its method, and the arguments, of which the last is what gets registered

are_subclasses_listed = False  # by some code of the user's


def is_dispatcher(value: Any) -> bool:
    return type(value) is types.FunctionType and {"registry", "register", "dispatch"} <= vars(value).keys() and is_importable(value, value)


def _module_of(value: Any) -> str:
    return str(getattr(value, "__module__", ""))


def _is_users(value: Any) -> bool:
    return is_by_value(_module_of(value)) or _modules.is_users(_module_of(value))


def _can_be_sent(registered: Any) -> bool:
    """The local functions of a library are those that its import registers."""
    return type(registered) is not types.FunctionType or _is_users(registered) or is_importable(registered, registered)


def registered_with(dispatcher: Any) -> list[tuple[type, Any]]:
    """Leaves out what the function's own module has registered."""
    return [each for each in dispatcher.registry.items() if _module_of(each[1]) != _module_of(dispatcher) and _can_be_sent(each[1])]


def dispatchers_named_by(function: types.FunctionType) -> list[Any]:
    """Returns those of installed packages. The others are variables of the user's modules."""
    values = [function.__globals__.get(name) for name in _names.global_names(function.__code__)]
    values += [vars(each).get(name) for each in values if type(each) is types.ModuleType for name in _names.all_names(function.__code__)]
    return [each for each in values if is_dispatcher(each) and not _is_users(each)]


def sqlite_steps(module: Any) -> list[Step]:
    steps = [(module, "register_converter", *each) for each in module.converters.items()]
    steps += [(module, "register_adapter", key[0], each) for key, each in module.adapters.items()]
    return [each for each in steps if _can_be_sent(each[-1])]


def yaml_tables(module: Any) -> Iterator[tuple[type, str, dict[Any, Any]]]:
    for owner in [each for name, each in vars(module).items() if name.endswith(("Dumper", "Loader"))]:
        for table in ("representer", "multi_representer", "constructor", "multi_constructor"):
            if (own := vars(owner).get(f"yaml_{table}s")) is not None:
                yield owner, table, own


def yaml_steps(module: Any) -> list[Step]:
    return [
        (owner, f"add_{table}", key, each)
        for owner, table, own in yaml_tables(module)
        for key, each in own.items()
        if getattr(super(owner, owner), f"yaml_{table}s", {}).get(key) is not each and _can_be_sent(each)
    ]


def _subclasses(kind: type) -> Iterator[type]:
    for each in type.__subclasses__(kind):
        yield each
        yield from _subclasses(each)


def subclass_steps(kind: type) -> list[Step]:
    kinds = [each for each in _subclasses(kind) if _module_of(each) != kind.__module__ and _is_users(each)]
    # Loading a class of the script is enough.
    return [(sys, "getrefcount", each) if is_by_value(each.__module__) else (importlib, "import_module", each.__module__) for each in kinds]


def repeat(steps: list[Step]) -> None:
    for owner, method, *args in steps:
        getattr(owner, method)(*args)
