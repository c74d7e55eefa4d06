"""Sends with a call what the script and its plugins have registered in modules that the worker imports for itself.

A *registry* is a function of `functools.singledispatch`, a class whose subclasses the call lists, or one of `LIBRARIES`.
"""

import importlib
import sys
import types
from collections.abc import Iterator
from typing import Any

from . import _globals, _modules, _pickling
from ._pickling import is_by_value, is_importable

LIBRARIES = frozenset({"sqlite3", "yaml"})
_Step = tuple[Any, ...]  # an object, the name of its method, and the arguments, of which the last is what gets registered


def is_dispatcher(value: Any) -> bool:
    return type(value) is types.FunctionType and {"registry", "register", "dispatch"} <= vars(value).keys() and is_importable(value, value)


def _module_of(value: Any) -> str:
    return str(getattr(value, "__module__", ""))


def _is_users(module: str) -> bool:
    return _modules.fingerprint_of(module).startswith("hash")


def _subclasses(kind: type) -> Iterator[type]:
    for each in type.__subclasses__(kind):
        yield each
        yield from _subclasses(each)


def _library_steps(name: str) -> Iterator[_Step]:
    module = sys.modules.get(name)
    if name == "sqlite3":
        yield from ((module, "register_converter", *each) for each in getattr(module, "converters", {}).items())
        yield from ((module, "register_adapter", key[0], each) for key, each in getattr(module, "adapters", {}).items())
        return
    for owner in [getattr(module, each) for each in dir(module) if each.endswith(("Dumper", "Loader"))]:
        for table in ("representer", "multi_representer", "constructor", "multi_constructor"):
            inherited = getattr(super(owner, owner), f"yaml_{table}s", {})
            own = vars(owner).get(f"yaml_{table}s", {})
            yield from ((owner, f"add_{table}", key, each) for key, each in own.items() if inherited.get(key) is not each)


def _steps(registry: Any) -> Iterator[_Step]:
    if isinstance(registry, type):
        kinds = [each for each in _subclasses(registry) if _module_of(each) != registry.__module__]
        yield from ((importlib, "import_module", module) for module in map(_module_of, kinds) if _is_users(module))
        yield from ((sys, "getrefcount", each) for each in kinds if is_by_value(_module_of(each)))  # loading it is enough
        return
    is_library = type(registry) is str
    for step in list(_library_steps(registry)) if is_library else [(registry, "register", *each) for each in registry.registry.items()]:
        module = _module_of(step[-1])
        if type(step[-1]) is not types.FunctionType or is_by_value(module) or is_importable(step[-1], step[-1]):
            yield step
        elif _is_users(module) and module != _module_of(registry):
            yield importlib, "import_module", module


def _can_send(step: _Step) -> bool:
    try:
        _pickling.dump(step, ([], None, []))
    except Exception as failure:  # noqa: BLE001
        title = f"what is registered for {step[2]!r}"
        _globals.warn_once(title, f"covey cannot send {title}: {failure}; register it in the task or an initializer")
        return False
    return True


def _repeat(steps: list[_Step]) -> None:
    for owner, method, *args in steps:
        getattr(owner, method)(*args)


class _Entries:
    """Registers them when it is loaded."""

    def __init__(self, steps: list[_Step]) -> None:
        self._steps = steps

    def __reduce__(self) -> tuple[Any, ...]:
        return _repeat, (self._steps,)


def are_extended(registries: list[Any]) -> bool:
    return any(next(_steps(each), None) for each in registries)


def add_parts(registries: list[Any], found: dict[tuple[str, str], Any]) -> None:
    """Adds their entries to the globals of a call."""
    for each in registries:
        key = __name__, each if type(each) is str else f"{each.__module__}.{each.__qualname__}"
        if key not in found and (steps := list(filter(_can_send, _steps(each)))):
            found[key] = _Entries(steps)
