"""The script's globals and classes that an interpreter has received, and what it keeps of them between tasks.

Each task starts from the script's values, apart from what earlier tasks have assigned or loaded. To undo a change, this module forgets the
digest of the value, so that the next call that uses it loads it again.
"""

import inspect
import sys
import time
import types
import weakref
from collections.abc import Iterable, Iterator
from typing import Any

from . import _channel, _classes, _guards, _imported
from ._changes import Snapshot, _is_plain, continue_sequence
from ._protocol import ATOMS

# A module and the name of its variable, or "" and the identity of a class.
Key = tuple[str, str]
_MAX_CLASSES = 1024
_MAX_WARNINGS = 64
_LARGE_BYTES = 16 << 10
_WORK_PER_CHECK = 10  # a large value is compared again after so many times the duration of the last comparison

namespaces: dict[str, dict[str, Any]] = {}  # of modules other than the script, for their local functions
with_handles: set[Key] = set()
# By id, the handles of actors that tasks have got since the last collection. A class or a recursive function holds them in a cycle.
new_handles: "weakref.WeakValueDictionary[int, Any]" = weakref.WeakValueDictionary()
in_use: "dict[_Watch, bool]" = {}  # by the running task, and whether the value has come with that call
assignable: dict[Key, bool] = {}  # the globals that tasks may assign, and whether each carries over from task to task
_variables: dict[Key, tuple[Any, int]] = {}  # as they were received, with their digests
_watches: "dict[Key, _Watch]" = {}
_script_digests: dict[Key, int] = {}  # those of nested calls differ although nothing has changed
_drawn: dict[Key, tuple[int | None, list[Any]]] = {}  # the digests and random generators of forgotten values
_stored: set[Key] = set()  # the classes in the object that is being read
_warned: set[str] = set()
_reported: set[Key] = set()  # those of `assignable` that have had their check


class Generation:
    """Changes whenever a value is installed or forgotten."""

    number = 0


def namespace(module: str) -> dict[str, Any]:
    if module == "__main__":
        return vars(sys.modules[module])
    return namespaces.get(module) or namespaces.setdefault(module, {"__name__": module})


def _received(key: Key) -> tuple[Any, int | None]:
    return (_variables.get(key) if key[0] else _classes.installed.get(key[1])) or (None, None)


def digest_of(key: Key) -> int | None:
    return _received(key)[1]


def name_of(key: Key) -> str:
    return key[1] if key[0] else getattr(_received(key)[0], "__name__", "")


def install(key: Key, digest: int | None, value: Any) -> None:
    """A value without a digest has handles."""
    module, name = key
    Generation.number += 1
    _watches.pop(key, None)
    if not module:
        _classes.installed[name] = value, digest
        (with_handles.add if digest is None else with_handles.discard)(key)
        return
    namespace(module)[name] = value
    if digest is None:
        _variables.pop(key, None)
        with_handles.add(key)
    else:
        _variables[key] = value, digest
        with_handles.discard(key)


def _forget(keys: Iterable[Key]) -> None:
    Generation.number += 1
    for key in keys:
        if (watched := _watches.pop(key, None)) is not None:
            watched.snapshot.remove_new_attributes()
            if watched.snapshot.generators:
                _drawn[watched.keys[0]] = digest_of(key), watched.snapshot.generators
        if key[0]:
            _variables.pop(key, None)
        else:
            _classes.installed.pop(key[1], None)


def limit_classes() -> None:
    if len(_classes.installed) > _MAX_CLASSES:
        _classes.installed.clear()
        for key in [key for key in (*_drawn, *_script_digests) if not key[0]]:
            _drawn.pop(key, None)
            _script_digests.pop(key, None)
        for key in [key for key in _watches if not key[0]]:
            del _watches[key]


def release_handles() -> None:
    """After a task, its globals must not keep actors and objects alive."""
    while with_handles:
        module, name = with_handles.pop()
        if module:
            namespace(module).pop(name, None)
        else:
            _classes.installed.pop(name, None)


def is_assigned(key: Key) -> bool:
    return key in _variables and namespace(key[0]).get(key[1]) is not _variables[key][0]


def _warn(text: str) -> None:
    if text not in _warned and len(_warned) < _MAX_WARNINGS:
        _warned.add(text)
        _channel.warn(text)


def _warn_of_assignment(name: str) -> None:
    _warn(
        f"a task assigns the variable {name!r}, which the script and other processes do not see, and which the script may fail to reset; "
        "return the value, or keep it in an actor"
    )


def note_assignments(module: str, code: types.CodeType) -> None:
    """Takes a function that a task has received."""
    for name, carries_over in _guards.assignments_in(code).items():
        if carries_over and (name in code.co_freevars or _channel.is_threaded):
            _warn_of_assignment(name)
        elif name not in code.co_freevars and not _channel.is_threaded and (module, name) not in _reported:
            assignable[module, name] = carries_over or assignable.get((module, name), False)


def report_assignments() -> None:
    """Runs after each task. A value that tasks only load, or set for their own use, is no loss."""
    for key in list(filter(is_assigned, assignable)):
        _reported.add(key)
        if assignable.pop(key) or (_is_plain(namespace(key[0]).get(key[1])) and not _guards.is_read(key[1])):
            _warn_of_assignment(key[1])


def _kept_values() -> Iterator[tuple[Key, frozenset[str]]]:
    """Yields each global or class in which tasks may have left something, with the names that the code which loads it uses."""
    for key in [*_variables, *(key for key in _watches if not key[0])]:
        places = {key[1]} if is_assigned(key) else set()
        if (watched := _watches.get(key)) is not None:
            places |= watched.snapshot.cached_names | watched.snapshot.loaded_names
            places |= {key[1]} if watched.snapshot.has_loaded() else set()
        if places:
            yield key, _guards.names_behind(frozenset(places))


def drop_outdated_loads(digests: dict[Key, int]) -> None:
    """Takes the digests of a call of the script, before its values are installed.

    A script that empties a place which only its workers have filled changes nothing that could be sent. So a loaded value goes when the
    script changes a global, class or function that was used to load it.
    """
    changed = {name_of(key) for key, digest in digests.items() if _script_digests.get(key, digest) != digest}
    _script_digests.update(digests)
    if changed:
        _forget([key for key, used in _kept_values() if used & changed and _holds_loaded_value(key)])


def _holds_loaded_value(key: Key) -> bool:
    if key in _watches and (_watches[key].snapshot.has_loaded() or _watches[key].snapshot.cached_names):
        return True
    return is_assigned(key) and _variables[key][0] is None


def hide_all_but(brought: set[Key]) -> None:
    """For a call that looks names up at run time. It must not find the old data of other functions, unless a loaded value needs that."""
    others = [key for key, (value, _) in _variables.items() if key not in brought and not callable(value) and not inspect.ismodule(value)]
    needed = {name for _, used in _kept_values() for name in used} if others else set()
    for module, name in [key for key in others if key[1] not in needed]:
        _forget([(module, name)])
        namespace(module).pop(name, None)


class _Watch:
    """Follows the values of one pickle."""

    def __init__(self, keys: list[Key], has_own_globals: bool) -> None:
        self.keys = keys
        values, classes = [_received(key)[0] for key in keys if key[0]], [_received(key)[0] for key in keys if not key[0]]
        self.snapshot = Snapshot(values, classes, has_own_globals)
        digest, generators = _drawn.pop(keys[0], (None, []))
        for new, old in zip(self.snapshot.generators, generators if digest == digest_of(keys[0]) else ()):
            continue_sequence(new, old)
        self.unchecked = 0  # the calls since the last comparison
        self._calls = 0
        self._due = 0.0

    def has_changed_in_call(self, has_come_with_call: bool) -> bool:
        """The short calls of a map must not each pay for a large value, and no call for a growing cache."""
        self._calls += 1
        self.unchecked += 1
        if not self.snapshot.has_loaded() and (has_come_with_call or self.snapshot.size < _LARGE_BYTES):
            return self.has_changed()
        if (start := time.monotonic()) < self._due and self._calls & (self._calls - 1):
            return False
        has_changed = self.has_changed()
        self._due = start + _WORK_PER_CHECK * (time.monotonic() - start)
        return has_changed

    def has_changed(self) -> bool:
        snapshot = self.snapshot
        has_loaded = (self._calls == 1 or snapshot.has_loaded()) and snapshot.accept_loads()  # first, so that no model is pickled
        if not has_loaded and snapshot.has_changed() and not snapshot.accept_loads():
            return True
        self.unchecked = 0
        is_doubtful, snapshot.is_load_doubtful = snapshot.is_load_doubtful, False
        is_doubtful = is_doubtful or (has_loaded and self._calls == 1 and not any(_guards.is_read(key[1]) for key in self.keys))
        return is_doubtful and all(isinstance(_received(key)[0], dict) and _guards.is_filled_blindly(key[1]) for key in self.keys)


def _undo(changed: _Watch) -> None:
    names = [name_of(key) for key in changed.keys]
    text = f"a task has changed the {'global' if changed.keys[0][0] else 'class'} {' or '.join(map(repr, names))} in place"
    if changed.snapshot.are_classes_reloaded():
        return _forget(changed.keys)
    if changed.snapshot.has_loaded():
        text += ", which later tasks in its process see, because it also holds something that a task has loaded"
    elif _imported.is_original(_received(changed.keys[0])[0]):
        text += ", which only later tasks in its process see, because it belongs to an imported module"
    else:
        # A flag or a model must not stay without a table that was filled along with it.
        others = [key for key, used in _kept_values() if key not in changed.keys and not used.isdisjoint(names)]
        text += ", which some later tasks may have seen" if changed.unchecked > 1 else ", which neither the script nor later tasks see"
        text += f", so they load {name_of(others[0])!r} again too" if others else ""
        _forget([*changed.keys, *others])
    _warn(f"{text}; change a copy, or keep the value in an actor")


def watch(keys: list[Key], has_come_with_call: bool, has_own_globals: bool = False) -> None:
    """Says that the running task uses these installed values."""
    watched = _watches.get(keys[0])
    if watched is None:
        if len(keys) == 1 and type(_received(keys[0])[0]) in ATOMS:
            return
        watched = _Watch(keys, has_own_globals)
        _watches.update(dict.fromkeys(keys, watched))
    in_use[watched] = has_come_with_call


def fill_stored_class(kind: type, parts: tuple[str, _classes.SetState, Any, int]) -> None:
    """Loads a class in an object of `put`, whose methods have copies of their globals. Tasks keep those while the digest is the same."""
    identity, setter, state, digest = parts
    if _channel.is_threaded or not _channel.is_in_plain_task() or not _classes.may_fill(kind, identity):
        return _classes.fill_if_needed(kind, parts[:3])
    if digest_of(("", identity)) != digest:
        limit_classes()
        install(("", identity), digest, _classes.fill(kind, setter, state))
    _stored.add(("", identity))


def watch_stored_classes() -> None:
    """Runs when the whole object is loaded."""
    while _stored:
        if digest_of(key := _stored.pop()) is not None:
            watch([key], has_come_with_call=False, has_own_globals=True)


def undo_changes() -> None:
    """Runs after each task."""
    used = list(in_use.items())
    in_use.clear()
    for changed in [each for each, has_come in used if _watches.get(each.keys[0]) is each and each.has_changed_in_call(has_come)]:
        _undo(changed)


def forget_all() -> None:
    """Runs at the end of the process, and reports the changes that have gone unnoticed."""
    for watched in set(_watches.values()):
        if watched.unchecked > 1 and watched.has_changed():
            _undo(watched)
    _watches.clear()
    _variables.clear()
    _drawn.clear()
