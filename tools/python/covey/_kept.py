"""The script's globals and classes that an interpreter has received, and when its tasks start from the script's values again.

Nothing is undone. To start again, this module forgets the digest of a value, so that the next call that uses it loads it again.
"""

import collections
import sys
import weakref
from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from . import _channel, _classes
from ._protocol import ATOMS

# A module and the name of its variable, or "" and the identity of a class.
Key = tuple[str, str]
_MAX_KEYS = 4096
_MAX_SCOPES = 64


class Stale(Exception):
    """Only a new interpreter has the script's values and code."""


class Scope(NamedTuple):
    """The executor or joblib loop of a call. They have rising numbers, and 0 stands for the calls outside any."""

    number: int = 0
    running: frozenset[int] = frozenset()
    newest: int = 0  # that had begun when the call was made

    def follows_ended(self, earlier: set[int]) -> bool:
        """Returns whether this one is new to some state that another has left behind. Adds it to the users of that state."""
        if self.number in earlier:
            return False
        ended = {each for each in earlier - self.running if 0 < each <= self.newest}
        earlier -= ended if len(earlier) < _MAX_SCOPES else earlier
        earlier.add(self.number)
        return bool(ended)


class _History:
    """What tasks have done with one global or class."""

    def __init__(self) -> None:
        self.scopes: set[int] = set()
        self.changes = changes  # at its last use
        self.companions: set[Key] = set()  # that calls have used along with it
        self.digests: dict[bool, int] = {}  # the latest from the script, and from a task; they differ although the value is the same
        self.needs: frozenset[Key] = frozenset()  # of a cache, itself and all that its function uses
        self.attributes: frozenset[str] = frozenset()  # of a class, when it was installed
        self.pickle: object = None  # equal for the values that were loaded together

    def is_left_behind(self) -> bool:
        """Notes a use. Returns whether an earlier one was in a scope that has ended, or had other values in this process's modules."""
        before, self.changes = self.changes, changes
        return scope.follows_ended(self.scopes) or any(variable[0] in sys.modules for variable, _ in before ^ changes)


scope = Scope()  # of the latest call
changes: frozenset[tuple[Any, Any]] = frozenset()  # of the variables of modules, as the latest call has them
generation = 0  # changes whenever a value is installed or forgotten
has_run_task = False
namespaces: dict[str, dict[str, Any]] = {}  # of modules other than the script, for their local functions
with_handles: set[Key] = set()
# By id, the handles of actors that tasks have got since the last collection. A class or a recursive function holds them in a cycle.
new_handles: "weakref.WeakValueDictionary[int, Any]" = weakref.WeakValueDictionary()
_variables: dict[Key, tuple[Any, int | None]] = {}  # as they were received, with their digests
_histories: dict[Key, _History] = collections.defaultdict(_History)


def namespace(module: str) -> dict[str, Any]:
    if module == "__main__":
        return vars(sys.modules[module])
    return namespaces.get(module) or namespaces.setdefault(module, {"__name__": module})


def received(key: Key) -> tuple[Any, int | None]:
    return (_variables.get(key) if key[0] else _classes.installed.get(key[1])) or (None, None)


def install(key: Key, digest: int | None, value: Any, pickle: object = None) -> None:
    """A value without a digest has handles."""
    global generation
    generation += 1
    (with_handles.add if digest is None else with_handles.discard)(key)
    _histories[key].pickle = pickle
    if key[0]:
        namespace(key[0])[key[1]] = value
        _variables[key] = value, digest
    else:
        _classes.installed[key[1]] = value, digest
        _histories[key].attributes = frozenset(vars(value))


def pickle_of(keys: list[Key], digests: Mapping[Key, int | None]) -> object:
    """Returns what `install` has got for them, or None unless they are installed with these digests, and share what they share in the script."""
    pickles = {_histories[key].pickle if digests[key] is not None and received(key)[1] == digests[key] else None for key in keys}
    return pickles.pop() if len(pickles) == 1 else None


def start_again(keys: Iterable[Key], changed: Iterable[Key] = ()) -> None:
    """Spares each cache and what its function uses, unless the script has changed some of that, or a task has assigned it."""
    global generation
    caches = [each.needs for each in _histories.values() if each.needs and each.needs.isdisjoint(changed)]
    for key in set(keys).difference(*(needs for needs in caches if not any(map(_is_assigned, needs)))):
        generation += 1
        if key[0]:
            _variables.pop(key, None)
        elif (kind := _classes.installed.pop(key[1], (None,))[0]) is not None:
            for name in vars(kind).keys() - _histories[key].attributes if _histories[key].attributes else ():
                delattr(kind, name)


def _is_assigned(key: Key) -> bool:
    return key in _variables and namespace(key[0]).get(key[1]) is not _variables[key][0]


def use(digests: Mapping[Key, int | None], caches: Mapping[Key, frozenset[Key]]) -> bool:
    """Takes the values of a task before they are installed, and forgets those from which it must start again.

    Returns whether the caller has changed one.
    """
    job = _channel.current.get()
    is_from_script = job is not None and bool(job.flags & _channel.IS_FROM_SCRIPT)
    changed, left_behind = [], []
    for key, digest in digests.items():
        history, (value, installed) = _histories[key], received(key)
        if digest is not None:
            before = installed if installed is not None and type(value) in ATOMS else history.digests.get(is_from_script, digest)
            changed += [key] if before != digest else []
            history.digests[is_from_script] = digest
        left_behind += [key] if history.is_left_behind() else []
        history.companions.update(digests)
        history.needs = caches.get(key, frozenset())
    if changed or left_behind:
        start_again(set(left_behind).union(*(_histories[key].companions for key in changed)), changed)
    return bool(changed)


def limit_size() -> None:
    """A script may define new classes without end."""
    global generation
    if len(_histories) > _MAX_KEYS:
        generation += 1
        _classes.installed.clear()
        for key in [key for key in _histories if not key[0]]:
            del _histories[key]
        for each in _histories.values():
            each.companions.intersection_update(_histories)


def release_handles() -> None:
    """After a task, its globals must not keep actors and objects alive."""
    while with_handles:
        module, name = key = with_handles.pop()
        if module:
            namespace(module).pop(name, None)
            _variables.pop(key, None)
        else:
            _classes.installed.pop(name, None)


def fill_stored_class(kind: type, parts: tuple[str, _classes.SetState, Any, int]) -> None:
    """Loads a class in an object of `put`, whose methods have copies of their globals. Tasks keep those while the digest is the same."""
    identity, setter, state, digest = parts
    if _channel.is_threaded or not _channel.is_in_plain_task() or not _classes.may_fill(kind, identity):
        return _classes.fill_if_needed(kind, parts[:3])
    limit_size()
    if _histories[key := ("", identity)].is_left_behind() or received(key)[1] != digest:
        start_again([key])
        install(key, digest, _classes.fill(kind, setter, state))


def forget_all() -> None:
    """Runs at the end of the process."""
    _variables.clear()
