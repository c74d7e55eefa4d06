"""A value as it reaches an interpreter, with the globals and classes that it uses. _globals.py makes it.

State lasts in actors, and in the processes of an executor with an initializer. There a value is replaced only if the script has changed
that value, whatever else is in the same pickle.
"""

import contextlib
import itertools
import pickle
import types
from collections.abc import Iterator
from typing import Any, NamedTuple

from . import _channel, _classes, _kept, _module_variables, _parts
from ._changes import attributes_of
from ._contents import can_change
from ._kept import Key
from ._module_baselines import Variable

VALUE: Key = "", ""  # stands for what is being pickled
_MAX_OBJECTS, _MAX_KEYS = 1000, 4096

_call_namespaces: dict[str, dict[str, Any]] = {}  # of the call that a threaded interpreter is loading
_objects: dict[Key, list[Any]] = {}  # those in each global when it was received
_preset: set[Key] = set()  # the globals that an initializer has set before any call has brought them


def _variables_for_call(module: str) -> dict[str, Any]:
    return _call_namespaces.setdefault(module, {"__name__": module}) if _channel.is_threaded else _kept.namespace(module)


def make_function(code: types.CodeType, module: str, names: dict[str, Any], closure: Any) -> types.FunctionType:
    variables = _variables_for_call(module)
    variables.update(names)
    return types.FunctionType(code, variables, None, None, closure)


def named_function(name: str) -> Any:
    """Returns a function of the script, as the bundle has installed it."""
    return _variables_for_call("__main__")[name] if _channel.is_threaded else _kept.received(("__main__", name))[0]


def _slots(value: Any) -> Iterator[tuple[Any, Any, Any]]:
    """Yields the container, key and value of the first items or attributes."""
    items: Any = ()
    if issubclass(type(value), dict):
        items = dict.items(value)
    elif type(value) in (list, tuple):
        items = enumerate(value)
    elif type(value).__dictoffset__ and can_change(value):
        value = attributes_of(value) or {}
        items = value.items()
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


@contextlib.contextmanager
def initializing() -> Iterator[None]:
    """An initializer may set globals that its code does not name, as with `globals().update`."""
    variables = _kept.namespace("__main__")
    before = variables.copy()
    yield
    names = [name for name, each in variables.copy().items() if name not in before or before[name] is not each]
    _preset.update(key for key in (("__main__", name) for name in names) if _kept.received(key)[1] is None)


class Loaded:
    """The value of a bundle that serves further calls."""

    value: Any = None
    pickles: list[object] | None = None  # see `_kept.pickle_of`
    generation = -1


class Bundle(NamedTuple):
    groups: list[tuple[list[Key], _parts.Part]]  # the keys in each pickle
    # The classes without their attributes. They come first, so that no `__init_subclass__` or metaclass of the script runs for them again.
    classes: bytes | None
    identities: frozenset[str]  # of all its classes
    digests: dict[Key, int | None]  # of each global and class by itself; None if it has handles
    subclasses: list[str]  # the identities of those that the code may list, in the order of their definitions
    caches: dict[Key, frozenset[Key]]  # with all that they use
    sources: dict[Key, Variable]  # of the globals that the script has imported

    def open(self, loaded: Loaded | None = None) -> Any:
        """Updates the globals and classes, and returns the value. `loaded` keeps that until they are replaced."""
        loaded = loaded or Loaded()
        if _classes.current is not None:
            _classes.current.update(self.identities)
        if _channel.is_threaded:
            return self._open_for_thread(loaded) if loaded.generation < 0 else loaded.value
        if loaded.generation == _kept.generation and self.identities <= _classes.installed.keys():
            return loaded.value
        _kept.limit_size()
        alive = self.classes and pickle.loads(self.classes)
        self._install_for_task(loaded) if _channel.is_in_plain_task() else self._install_to_last(loaded)
        del alive
        for identity in self.subclasses:
            kind = _classes.installed[identity][0]
            with contextlib.suppress(TypeError):
                type.__setattr__(kind, "__bases__", kind.__bases__)  # which makes it the last of their subclasses
        loaded.generation = _kept.generation
        return loaded.value

    def _load(self, keys: list[Key], part: _parts.Part) -> dict[Key, Any]:
        values = dict(zip(keys, pickle.loads(_parts.fetch(part)), strict=True))
        if (source := self.sources.get(keys[0])) is not None and len(keys) == 1:
            values[keys[0]] = _module_variables.own_object(source, values[keys[0]])
        return values

    def _install_for_task(self, loaded: Loaded) -> None:
        if _kept.use(self.digests, self.caches) and _kept.has_run_task:
            _module_variables.start_again(is_thorough=False)
        pickles: list[object] = []
        for keys, part in self.groups:
            known = None if VALUE in keys else _kept.pickle_of(keys, self.digests)
            if keys == [VALUE] and pickles == loaded.pickles:
                continue
            if known is None or known in pickles:
                known = object()
                for key, value in self._load(keys, part).items():
                    if key == VALUE:
                        loaded.value, loaded.pickles = value, pickles[:]
                    else:
                        _kept.install(key, self.digests[key], value, known)
            pickles.append(known)

    def _install_to_last(self, loaded: Loaded) -> None:
        before = _kept.generation
        for keys, part in self.groups:
            kept = [key for key in keys if self.digests.get(key) is not None and _kept.received(key)[1] == self.digests[key]]
            new = [key for key in keys if key != VALUE and key not in kept]
            if not new and not (VALUE in keys and (loaded.pickles is None or before != _kept.generation)):
                continue
            outer, _classes.unchanged = _classes.unchanged, [_classes.installed[name][0] for module, name in kept if not module]
            try:
                values = self._load(keys, part)
            finally:
                _classes.unchanged = outer
            if VALUE in keys:
                loaded.value, loaded.pickles = values[VALUE], []
            if new:
                self._install_beside(kept, new, values)

    def _install_beside(self, kept: list[Key], new: list[Key], values: dict[Key, Any]) -> None:
        """Makes the new globals share objects with the kept ones, as they do in the script."""
        if len(_objects) > _MAX_KEYS:
            _objects.clear()
        pairs = [pair for key in kept for pair in zip(_objects_in(values[key]), _objects.get(key, ()))]
        originals = {id(copy): original for copy, original in pairs if type(copy) is type(original)}
        found = {key: _objects_in(values[key]) for key in new}
        for key, objects in found.items():
            for container, place, each in (slot for owner in objects if originals and id(owner) not in originals for slot in _slots(owner)):
                if id(each) in originals and type(container) is not tuple:
                    base: Any = dict if isinstance(container, dict) else list
                    base.__setitem__(container, place, originals[id(each)])
            own = {name: each for name, each in _kept.namespace("__main__").items() if name == key[1]} if key in _preset else {}
            _kept.install(key, self.digests[key], originals.get(id(values[key]), values[key]))
            _kept.namespace("__main__").update(own)
            _preset.discard(key)
            _objects[key] = [] if self.digests[key] is None else [originals.get(id(each), each) for each in objects]

    def _open_for_thread(self, loaded: Loaded) -> Any:
        """Calls that run at the same time may have different values of a global, so each bundle gets namespaces of its own."""
        _call_namespaces.clear()
        _classes.postponed = []
        try:
            alive: list[Any] = [self.classes and pickle.loads(self.classes)]
            for keys, part in self.groups:
                alive.append(self._load(keys, part))
                for (module, name), value in alive[-1].items():
                    if module:
                        _variables_for_call(module)[name] = value
                    elif not name:
                        loaded.value = value
            for kind, setter, state in _classes.postponed:
                _classes.set_attributes(kind, setter, state)
        finally:
            _call_namespaces.clear()
            _classes.postponed = None
        loaded.generation = 0
        return loaded.value


def unpack(loaded: Any) -> Any:
    """Returns the value of what `_globals.dump` has pickled. Any other pickle must be that of a tuple."""
    return loaded.open() if type(loaded) is Bundle else loaded[0] if type(loaded) is list else loaded
