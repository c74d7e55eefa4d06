"""A value as it reaches an interpreter, with the globals and classes that it uses. _globals.py makes it."""

import collections
import contextlib
import pickle
import types
from typing import Any, NamedTuple

from . import _channel, _classes, _kept, _lasting, _module_variables, _parts
from ._kept import Key
from ._module_baselines import Variable

VALUE: Key = "", ""  # stands for what is being pickled

_opened: "collections.deque[Bundle]" = collections.deque(maxlen=2)  # those of the last function and its arguments
_call_namespaces: dict[str, dict[str, Any]] = {}  # of the call that a threaded interpreter is loading


def _variables_for_call(module: str) -> dict[str, Any]:
    return _call_namespaces.setdefault(module, {"__name__": module}) if _channel.is_threaded else _kept.namespace(module)


def make_function(code: types.CodeType, module: str, names: dict[str, Any], closure: Any) -> types.FunctionType:
    variables = _variables_for_call(module)
    variables.update(names)
    return types.FunctionType(code, variables, None, None, closure)


def named_function(name: str) -> Any:
    """Returns a function of the script, as the bundle has installed it."""
    return _variables_for_call("__main__")[name] if _channel.is_threaded else _kept.received(("__main__", name))[0]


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
    looks_up_names: bool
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
        _opened.append(self)
        if loaded.generation == _kept.Generation.number and self.identities <= _classes.installed.keys():
            return loaded.value
        _kept.limit_size()
        alive = self.classes and pickle.loads(self.classes)
        self._install_for_task(loaded) if _channel.is_in_plain_task() else self._install_to_last(loaded)
        del alive
        for identity in self.subclasses:
            kind = _classes.installed[identity][0]
            with contextlib.suppress(TypeError):
                type.__setattr__(kind, "__bases__", kind.__bases__)  # which makes it the last of their subclasses
        loaded.generation = _kept.Generation.number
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
        before = _kept.Generation.number
        for keys, part in self.groups:
            needs_value = VALUE in keys and (loaded.pickles is None or before != _kept.Generation.number)
            values = _lasting.update(keys, self.digests, needs_value, lambda: self._load(keys, part))  # noqa: B023
            if VALUE in values:
                loaded.value, loaded.pickles = values[VALUE], []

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


def finish_call() -> None:
    """Runs when a call's function and arguments are loaded."""
    if _opened and (_opened[0].looks_up_names or _opened[-1].looks_up_names) and _channel.is_in_plain_task():
        _kept.hide_all_but({key for bundle in _opened for key in bundle.digests})
    _opened.clear()
