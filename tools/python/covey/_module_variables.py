"""Gives workers the variables of the user's modules that the script has changed since their import.

The script runs `refresh` and sends `state`. A worker passes that to `adopt`, and sets each variable once it has imported the module.
"""

import contextlib
import importlib
import pickle
import sys
import threading
import types
from collections.abc import Collection, Iterator, Mapping
from typing import Any, NamedTuple

from . import _caches, _contents, _draws, _generators, _merging, _module_baselines, _modules, _names, _native, _pickling, _registries
from ._changes import MISSING, Entries, copy_of, entries_of, refill
from ._kept import Stale
from ._module_baselines import SMALL_BYTES, UNKNOWN, Known, Namespace, Variable
from ._protocol import ATOMS

_SUBCLASSES = "__subclasses__"  # the name under which a class has those of other modules


class Change(NamedTuple):
    data: Any  # the pickle of a `_merging.Change`, or of None for a deleted variable; on its way, a `_parts.Part`
    is_certain: bool = True  # False: the module was imported before covey, and a worker takes the value only if its own differs


class State(NamedTuple):
    """It is replaced, and never changed."""

    values: Mapping[Variable, Change]
    visible: Mapping[str, Mapping[Variable, Change | None]]  # by module, `values` when the script imported it; None: a large one

    def only_certain(self) -> "State":
        """For a process whose imports are meant to find other things, such as its own rank, folders and secrets."""
        return self._replace(values={key: each for key, each in self.values.items() if each.is_certain})


class _Watch(NamedTuple):
    """What the script compares for each call."""

    containers: list[Any]
    addresses: bytes
    alive: list[Any]  # so that no address is used again
    volatile: list[Known]  # whose contents are compared too
    caches: list[Any]
    counters: list[Any]
    places: dict[int, Variable]  # of the objects that can change, by id
    generation: int


class _Imports(threading.local):
    def __init__(self) -> None:
        self.running: list[str] = []  # the outermost first
        self.finished: list[Namespace] = []


state = State({}, {})
_lock = threading.RLock()
_imports = _Imports()
_namespaces: dict[tuple[str, str], Namespace] = {}
_watch: _Watch | None = None
_generation: int | None = None  # of the modules that are tracked
_adopted = State({}, {})
_applied: dict[Variable, Change] = {}
_unchanged: dict[int, tuple[Any, dict[Any, Any]]] = {}  # by id, the entries of objects, with a copy from before the script's changes
_subclasses: dict[Variable, Any] = {}  # as the script has sent them last, or as a worker keeps them alive


def _track(module: Any, is_late: bool) -> list[Namespace]:
    global _watch, state
    name, found = module.__name__, _module_baselines.namespaces_of(module, is_late)
    with _lock:
        tables: list[dict[Any, Any]] = [_namespaces, _applied]
        for table in tables if (name, "") in _namespaces else ():  # the module is reloaded
            for key in [key for key in table if key[0] == name]:
                del table[key]
        _pickling.replaced.difference_update([each for each in _pickling.replaced if each[0] == name])
        _namespaces.update({(name, each.prefix): each for each in found})
        _registries.are_subclasses_listed |= any("__subclasses__" in _names.used_by(each.value) for each in found[0].known.values())
        if not _module_baselines.in_worker:
            state = State({key: each for key, each in state.values.items() if key[0] != name}, {name: {}, **state.visible})
        _watch = None
    return found


def _describe(namespace: Namespace, name: str, now: Known) -> bytes:
    imported = namespace.imported.get(name)
    is_original = imported is not None and imported.value is now.value
    if not is_original:
        _pickling.replaced.add((namespace.module, f"{namespace.prefix}.{name}".lstrip(".")))
        if imported is not None and imported.contents is not None and imported.contents.size >= SMALL_BYTES:
            del namespace.imported[name]  # which frees its memory
    if now.value is MISSING:
        return pickle.dumps(None)
    originals = {} if imported is None else imported.objects()
    return pickle.dumps(_merging.describe(now.value, is_original, originals) or Entries({}, False))


def _track_others() -> None:
    """Finds the modules that were imported before covey, or by another finder than Python's."""
    global _generation, state
    if _generation == (now := _modules.generation()):
        return
    _generation, doubtful = now, {}
    for module in _module_baselines.loaded_modules():
        known = _namespaces.get((module.__name__, ""))
        if (known is None or known.owner is not module) and not _module_baselines.is_being_imported(module):
            for namespace in _track(module, is_late=True):
                namespace.complete()
                for name, each in namespace.known.items() if not _module_baselines.in_worker else ():
                    if _may_have_changed(each):
                        doubtful[namespace.module, namespace.prefix, name] = Change(_describe(namespace, name, each), is_certain=False)
    state = state._replace(values={**doubtful, **state.values}) if doubtful else state


def _may_have_changed(known: Known) -> bool:
    contents = known.contents
    if contents is None:
        return type(known.value) in ATOMS and sys.getsizeof(known.value) < SMALL_BYTES
    if (not contents.is_complete and _merging.is_foreign(known.value)) or any(hasattr(type(each), "__del__") for each in known.objects().values()):
        return False  # it belongs to its process
    is_code = callable(known.value) or hasattr(type(known.value), "__get__") or type(known.value) is types.ModuleType
    is_filled = _caches.is_cache(known.value) and bool(_caches.entries_of(known.value))
    return contents.size < SMALL_BYTES and (contents.is_volatile or is_filled or not is_code)


def _look(is_thorough: bool) -> None:
    global state
    found = {}
    for namespace in list(_namespaces.values()):
        for name, now in namespace.differences(is_thorough).items():
            found[namespace.module, namespace.prefix, name] = Change(_describe(namespace, name, now))
            namespace.known[name] = now
    if not found.items() <= state.values.items():
        state = state._replace(values={**state.values, **found})


def _look_at_subclasses() -> None:
    global state
    for (module, prefix), namespace in list(_namespaces.items()):
        if prefix and (steps := _registries.subclass_steps(namespace.owner)):
            contents, variable = _contents.Contents(steps, in_module=True), (module, prefix, _SUBCLASSES)
            if variable not in _subclasses or _subclasses[variable].digest != contents.digest:
                _subclasses[variable] = contents
                state = state._replace(values={**state.values, variable: Change(pickle.dumps(_merging.describe(steps, False, ())))})


def _new_watch() -> _Watch:
    known = {(*key, name): each for key, namespace in _namespaces.items() for name, each in namespace.known.items() if each.contents}
    containers = [each.entries for each in _namespaces.values()] + [inner for each in known.values() for inner in each.containers()]
    alive = [[*each, *dict.values(each)] if isinstance(each, dict) else [*each] for each in containers]
    volatile = [each for each in known.values() if each.contents and (each.contents.is_volatile or _has_insides(each))]
    places = {id(each.value): variable for variable, each in reversed(known.items()) if not variable[1] and not callable(each.value)}
    caches = [each.value for each in known.values() if _caches.is_cache(each.value)]
    return _Watch(containers, _native.addresses_in(containers), alive, volatile, caches, _counters(caches), places, _modules.generation())


def _has_insides(known: Known) -> bool:
    is_small = known.contents is not None and known.contents.size < SMALL_BYTES
    return is_small and (_registries.is_dispatcher(known.value) or (_caches.is_cache(known.value) and bool(_caches.entries_of(known.value))))


def _counters(caches: list[Any]) -> list[Any]:
    return [(each.cache_info().misses, _caches.count_clearings(each)) for each in caches]


def _has_changed(known: Known) -> bool:
    now = Known.of(known.value).contents
    return now is not None and known.contents is not None and now.digest != known.contents.digest


def _is_current(watch: _Watch | None) -> bool:
    if watch is None or watch.generation != _modules.generation() or _native.addresses_in(watch.containers) != watch.addresses:
        return False
    return not (watch.caches and _counters(watch.caches) != watch.counters) and not any(map(_has_changed, watch.volatile))


def refresh(is_thorough: bool = False) -> None:
    """Notices assignments and changes of small containers. `is_thorough` also compares the contents of all variables."""
    global _watch
    if _module_baselines.in_worker:
        return
    if is_thorough or not _is_current(_watch):
        with _lock:
            _track_others()
            _look(is_thorough)
            _watch = _new_watch()
    if _registries.are_subclasses_listed:
        with _lock:
            _look_at_subclasses()


def source_of(value: Any) -> Variable | None:
    """Returns the variable of a module from which the script may have imported this global."""
    variable = _watch.places.get(id(value)) if _watch is not None else None
    return variable if variable is not None and _namespaces[variable[:2]].entries.get(variable[2]) is value else None


def own_object(source: Variable, copy: Any) -> Any:
    """Returns the object of this worker's module in place of the script's copy, if it has started with the same contents."""
    with contextlib.suppress(Exception):  # a call that needs the module reports this
        importlib.import_module(source[0])
    known = _namespaces[source[:2]].known.get(source[2]) if source[:2] in _namespaces else None
    if known is None or known.contents is None:
        return copy
    return known.value if known.contents.digest == _contents.Contents(copy, in_module=True, in_worker=True).digest else copy


def _reseed(known: Known) -> None:
    for each in known.contents.generators if known.contents is not None and _draws.is_in_task() else ():
        _generators.reseed(each)


def _apply(variable: Variable, change: Change) -> None:
    global _watch
    namespace, name = _namespaces[variable[:2]], variable[2]
    _applied[variable], _watch = change, None
    description, own = pickle.loads(change.data), namespace.imported.get(name, UNKNOWN).value
    if change.is_certain and (entries := entries_of(own)) is not None and id(entries) not in _unchanged:
        _unchanged[id(entries)] = entries, copy_of(entries)
    if name == _SUBCLASSES:
        _subclasses[variable] = description.merge(None, "")  # which creates the script's classes
        return _registries.repeat(_subclasses[variable] or [])
    if not change.is_certain and (own is MISSING or description == _merging.describe(own, True, Known.of(own).objects())):
        return
    title = ".".join(filter(None, variable))
    namespace.assign(name, MISSING if description is None else description.merge(own, title))
    namespace.known[name] = Known.of(namespace.entries.get(name, MISSING))
    _reseed(namespace.known[name])


def _values_for(importing: str) -> Mapping[Variable, Change]:
    """Returns those that the script had when it imported the module, or its present ones if it has not."""
    now, then = _adopted.values, _adopted.visible.get(importing)
    return now if then is None else {key: each or now[key] for key, each in then.items() if key in now}


def _show(importing: str = "") -> None:
    for variable, change in _values_for(importing).items():
        if variable[:2] in _namespaces and variable[0] not in _imports.running and _applied.get(variable) != change:
            _apply(variable, change)


@contextlib.contextmanager
def _hiding(variable: Variable) -> Iterator[None]:
    """Gives it the value of its own module's import again, for an import that the script has run before the change."""
    namespace, name = _namespaces[variable[:2]], variable[2]
    own, imported = namespace.entries.get(name, MISSING), namespace.imported.get(name, UNKNOWN).value
    entries, unchanged = _unchanged.get(id(entries_of(own)) if own is imported else 0, ({}, {}))
    before = copy_of(entries), _applied.pop(variable), namespace.known.get(name, UNKNOWN)
    refill(entries, unchanged)
    namespace.assign(name, imported)
    try:
        yield
    finally:
        if variable not in _applied:  # later imports need what this one has added
            unchanged.update(copy_of(entries))
        contents, _applied[variable], namespace.known[name] = before
        refill(entries, contents)
        namespace.assign(name, own)


def _differences(is_thorough: bool) -> dict[Variable, Known]:
    return {(*key, name): now for key, each in list(_namespaces.items()) for name, now in each.differences(is_thorough).items()}


@contextlib.contextmanager
def _outermost_import_in_worker(module: str) -> Iterator[None]:
    """What the import changes in other modules is not the work of a task."""
    by_tasks = _differences(is_thorough=False)
    with _draws.keeping_streams() if _draws.is_in_task() else contextlib.nullcontext():
        yield
    for variable, now in _differences(is_thorough=False).items():
        if variable not in by_tasks:
            _namespaces[variable[:2]].known[variable[2]] = now
            if module in _adopted.visible:  # so the script's value has this change already
                _applied.pop(variable, None)


@contextlib.contextmanager
def _around_import(module: Any) -> Iterator[None]:
    global state
    name, running, in_worker = module.__name__, _imports.running, _module_baselines.in_worker
    if not in_worker:
        with _lock:
            if not running:
                _look(is_thorough=False)
            changed = {key: each if len(each.data) < SMALL_BYTES else None for key, each in state.values.items() if each.is_certain}
            state = state._replace(visible={**state.visible, name: changed})
    try:
        with contextlib.ExitStack() as stack:
            if in_worker and not running:
                stack.enter_context(_outermost_import_in_worker(name))
            running.append(name)
            stack.callback(running.pop)
            wanted = _values_for(name)
            for variable in [key for key, each in _applied.items() if each.is_certain and each != wanted.get(key) and key[0] != name]:
                stack.enter_context(_hiding(variable))
            _show(name)
            yield
            _imports.finished += _track(module, is_late=False)
    finally:
        finished, _imports.finished = ([], _imports.finished) if running else (_imports.finished, [])
        for namespace in finished:
            namespace.complete()
            for each in namespace.known.values():
                _reseed(each)
        _show(running[-1] if running else "")


def _reset_caches_using(names: set[str]) -> None:
    """A cached function runs again if it names one of these variables, also through other functions and classes."""
    script = list(vars(sys.modules["__main__"]).items())
    members = [(prefix, *each) for (_, prefix), namespace in list(_namespaces.items()) for each in list(namespace.entries.items())]
    uses = [(name, _names.used_by(value)) for name, value in [*script, *(each[1:] for each in members if not each[0])]]
    while more := {name for name, used in uses if not used.isdisjoint(names)} - names:
        names |= more
    for *_, value in [*script, *members]:
        if _caches.is_cache(value) and not _names.used_by(value).isdisjoint(names):
            _caches.receive(value)


def start_again(is_thorough: bool, changed: Collection[Variable] = ()) -> None:
    """Gives the variables that tasks have assigned their earlier values. The script has `changed` others. Raises Stale."""
    found = _differences(is_thorough)
    before = {variable: _namespaces[variable[:2]].known.get(variable[2], UNKNOWN).value for variable in found}
    if any(now.value is before[variable] for variable, now in found.items()):
        raise Stale  # tasks have changed an object in place
    for variable, value in before.items():
        _namespaces[variable[:2]].assign(variable[2], value)
    if names := {name for _, _, name in (*found, *changed)}:
        _reset_caches_using(names)
    _show()


def changes_in(theirs: State) -> set[Variable]:
    """Returns the variables of this process's modules that have other values there."""
    return {key for key, _ in theirs.values.items() ^ _adopted.values.items() if key[:2] in _namespaces}


def adopt(theirs: State, may_restart: bool = False) -> None:
    """With `may_restart`, it raises Stale if a call is older than a change that this process has taken."""
    global _adopted, state
    _track_others()
    certain = theirs.only_certain().values
    if may_restart and any(each.is_certain and key not in certain for key, each in _applied.items()):
        raise Stale
    _adopted = state = theirs
    _show()


_track_others()
_module_baselines.watch_imports(_around_import)
