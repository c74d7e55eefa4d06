"""Installs the script's globals and classes where state lasts: in actors, and in the processes of an executor with an initializer.

A value is replaced only if the script has changed that value, whatever else is in the same pickle.
"""

import contextlib
import itertools
from collections.abc import Callable, Iterator
from typing import Any

from . import _classes, _kept
from ._contents import can_change
from ._kept import Key

_MAX_OBJECTS = 1000
_MAX_KEYS = 4096

_objects: dict[Key, list[Any]] = {}  # those in each global when it was received
_preset: set[Key] = set()  # the globals that an initializer has set before any call has brought them


def _slots(value: Any) -> Iterator[tuple[Any, Any, Any]]:
    """Yields the container, key and value of the first items or attributes."""
    items: Any = ()
    if issubclass(type(value), dict):
        items = dict.items(value)
    elif type(value) in (list, tuple):
        items = enumerate(value)
    elif type(value).__dictoffset__ and can_change(value):
        try:
            value = object.__getattribute__(value, "__dict__")
            items = value.items()
        except AttributeError:
            pass
    return ((value, key, each) for key, each in list(itertools.islice(items, _MAX_OBJECTS)))


def _objects_in(value: Any) -> list[Any]:
    """Copies of a value give their objects in the same order."""
    found, seen = [value], {id(value)}
    for owner in found:
        for _, _, each in _slots(owner) if len(found) < _MAX_OBJECTS else ():
            if id(each) not in seen and (type(each) is tuple or can_change(each)):
                seen.add(id(each))
                found.append(each)
    return found


def _linked(value: Any, originals: dict[int, Any]) -> Any:
    """Makes a new global share objects with the kept ones, as it does in the script."""
    for owner in _objects_in(value) if originals else ():
        for container, key, each in _slots(owner):
            if id(each) in originals and id(owner) not in originals and type(container) is not tuple:
                base: Any = dict if isinstance(container, dict) else list
                base.__setitem__(container, key, originals[id(each)])
    return originals.get(id(value), value)


@contextlib.contextmanager
def initializing() -> Iterator[None]:
    """An initializer may set globals that its code does not name, as with `globals().update`."""
    variables = _kept.namespace("__main__")
    before = variables.copy()
    yield
    names = [name for name, each in variables.copy().items() if name not in before or before[name] is not each]
    _preset.update(key for key in (("__main__", name) for name in names) if _kept.received(key)[1] is None)


def update(keys: list[Key], digests: dict[Key, int | None], needs_values: bool, load: Callable[[], dict[Key, Any]]) -> dict[Key, Any]:
    """Installs those values of a pickle that have new digests, and returns all of them if it has loaded it."""
    kept = [key for key in keys if digests.get(key) is not None and _kept.received(key)[1] == digests[key]]
    new = [key for key in keys if key in digests and key not in kept]
    if not new and not needs_values:
        return {}
    if len(_objects) > _MAX_KEYS:
        _objects.clear()
    outer, _classes.unchanged = _classes.unchanged, [_classes.installed[name][0] for module, name in kept if not module]
    try:
        values = load()
    finally:
        _classes.unchanged = outer
    pairs = [pair for key in kept if new for pair in zip(_objects_in(values[key]), _objects.get(key, ()))]
    originals = {id(copy): original for copy, original in pairs if type(copy) is type(original)}
    objects = {key: [originals.get(id(each), each) for each in _objects_in(values[key])] for key in new}
    for key in new:
        value = _linked(values[key], originals)
        own = _kept.namespace(key[0]).get(key[1], value) if key in _preset else value
        _kept.install(key, digests[key], value)
        if key in _preset:
            _preset.remove(key)
            _kept.namespace(key[0])[key[1]] = own
        _objects[key] = [] if digests[key] is None else objects[key]
    return values
