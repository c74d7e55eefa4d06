"""Pickles a value with the globals and classes that it uses, so that an interpreter keeps its copy of each until the caller's has changed.

The functions of a script share one namespace in the interpreter, as they do in the script. Each variable, and the attributes of each class,
have a pickle and a digest of their own. Those that share a mutable object are pickled together, so they still share it.
"""

import contextlib
import enum
import functools
import io
import pickle
import sys
import types
from collections.abc import Callable, Iterator
from typing import Any

from . import _bundle, _caches, _classes, _draws, _kept, _module_variables, _names, _native, _parts, _pickling, _reducers, _registries
from ._bundle import VALUE, Bundle
from ._contents import can_change, hash_of, is_wrapper
from ._exceptions import Reduced
from ._kept import Key, namespace
from ._pickling import PROTOCOL, Links
from ._protocol import ATOMS

Publish = Callable[[bytes, int], _native.Code]  # takes a pickle and its hash
_MAX_LISTED = 64

listed: dict[int | None, dict[int, Any]] = {}  # `_Group.objects` of recent large globals, by digest


def _module_of(variables: dict[str, Any]) -> str | None:
    """Returns None for globals that no module has, such as those of a function that a task has returned."""
    name = variables.get("__name__")
    is_known = isinstance(name, str) and (
        variables is getattr(sys.modules.get(name), "__dict__", None) or variables is _kept.namespaces.get(name)
    )
    return name if is_known and name else None


def _own_key(value: Any) -> Key | None:
    """pickle, and so multiprocessing, looks for a function or class of the script under its name."""
    name = getattr(value, "__qualname__", "")
    return ("__main__", name) if getattr(value, "__module__", "") == "__main__" and namespace("__main__").get(name) is value else None


class _Attributes(Reduced):
    """Sets the attributes of a class when it is loaded. Its first argument is the class."""


class _GroupPickler(_pickling.Pickler):
    """Leaves out the globals of functions and the attributes of classes, and notes them in `uses`."""

    def __init__(self, has_arguments: bool = False) -> None:
        self.file = io.BytesIO()
        super().__init__(self.file, protocol=PROTOCOL)
        self._has_arguments = has_arguments
        self.uses: dict[Key, Any] = {}
        self.lists_subclasses = False
        self.joined: set[int] = set()  # the ids of the globals that share this pickle

    def reducer_override(self, value: Any) -> Any:
        if _draws.is_random_generator(value):
            return _draws.reduce(value, is_global=not self._has_arguments)
        is_function = type(value) is types.FunctionType or _caches.is_cache(value) or is_wrapper(value)
        if is_function and (key := _own_key(value)) is not None:
            self.uses.setdefault(key, value)
            if self._has_arguments:
                return _bundle.named_function, (key[1],)
        if id(value) in self.joined and id(_reducers.base_of_view(value)) in self.joined:
            return _reducers.reduce_view(value)
        return super().reducer_override(value)

    def reduce_function(self, function: types.FunctionType, reduced: tuple[Any, ...]) -> tuple[Any, ...]:
        _, (code, names, _, _, closure), state, *rest = reduced
        module = _module_of(function.__globals__)
        if module is None:
            return reduced
        self.lists_subclasses |= _names.lists_subclasses(code)
        state[1]["__globals__"] = {}
        for name in filter(function.__globals__.__contains__, _names.sent_names(code)):
            self.uses.setdefault((module, name), function.__globals__[name])
        for each in _registries.dispatchers_named_by(function):
            steps = [(each, "register", *entry) for entry in _registries.registered_with(each)]
            self.uses.setdefault((_registries.__name__, f"{each.__module__}.{each.__qualname__}"), Reduced(_registries.repeat, (steps,)))
        # With `__file__`, multiprocessing would run the script in the processes that it spawns.
        kept = {name: names[name] for name in ("__package__", "__path__") if name in names}
        return _bundle.make_function, (code, module, kept, closure), state, *rest

    def reduce_class(self, kind: type, identity: str, empty: tuple[Any, ...], setter: _classes.SetState, state: Any) -> tuple[Any, ...]:
        self.uses.setdefault(("", identity), _Attributes(_classes.fill, (kind, setter, state)))
        if (key := _own_key(kind)) is not None:
            self.uses.setdefault(key, kind)
        return empty


class _Group:
    """Values in one pickle."""

    def __init__(self, values: dict[Key, Any], links: Links, pickler: _GroupPickler | None = None) -> None:
        self.keys, self.values = list(values), list(values.values())
        self.pickler = pickler
        self.has_handles = False
        self.published: _native.Code | None = None
        if pickler is None and len(values) == 1 and type(self.values[0]) in ATOMS:
            self.data = pickle.dumps(self.values, PROTOCOL)
            return
        self.pickler = pickler = pickler or _GroupPickler()
        pickler.may_share_arrays = self.keys == [VALUE]  # a global must have its bytes in its digest
        pickler.joined = set(map(id, self.values)) if len(values) > 1 else set()
        before = len(links[0]), len(links[1] or ())
        try:
            _pickling.dump_with(pickler, self.values, links)
            self.data = pickler.file.getvalue()
        except (TypeError, pickle.PicklingError) as failure:
            self.pickler, self.data = None, self._by_reference(failure)
        self.has_handles = before != (len(links[0]), len(links[1] or ()))

    def _by_reference(self, failure: Exception) -> bytes:
        """An imported global that cannot be pickled, such as a lock, is that of the worker's module."""
        module, name = self.keys[0]
        if module and (source := _module_variables.source_of(self.values[0])) is not None:
            return pickle.dumps([Reduced(_pickling.look_up, (source[0], source[2]))], PROTOCOL)
        if module and hasattr(failure, "add_note"):
            failure.add_note(f"covey sends the global {name!r} because the call uses it; create or import it in the function instead")
        raise failure

    @property
    def uses(self) -> dict[Key, Any]:
        return {} if self.pickler is None else self.pickler.uses

    @functools.cached_property
    def objects(self) -> dict[int, Any]:
        """By id, those that can change. Listing those of a large value takes many times as long as its pickle, so that is done once."""
        if self.published is not None and (known := listed.get(self.digest)) is not None:
            return known
        memo = {} if self.pickler is None else self.pickler.memo.copy()
        found = {address: each for address, (_, each) in memo.items() if type(each) not in ATOMS and can_change(each)}
        if self.published is not None and len(listed) < _MAX_LISTED:
            listed[self.digest] = found
        return found

    @functools.cached_property
    def hash(self) -> int:
        return hash_of(self.data)

    @functools.cached_property
    def digest(self) -> int | None:
        """In a script, assigning an equal but new object counts as a change. The same bytes can stand for different handles."""
        is_placed = self.keys[0][0] and type(self.values[0]) not in (*ATOMS, Reduced) and _classes.current is None
        return None if self.has_handles else hash((self.hash, id(self.values[0]) if is_placed else 0))

    def rank(self) -> int:
        """Loading an instance may run its methods, which need the plain values and functions."""
        if VALUE in self.keys:
            return 4
        if all(module for module, _ in self.uses):
            return 0
        first = self.values[0]
        return 1 if type(first) is types.FunctionType else 2 if isinstance(first, (_Attributes, type)) else 3


def _after_its_classes(group: _Group, owners: dict[Key, _Group], seen: set[_Group]) -> Iterator[_Group]:
    """As a closure, it would keep a call's arguments in a cycle, and with them their actors and objects."""
    if group not in seen:
        seen.add(group)
        for key in group.uses:
            yield from () if key[0] else _after_its_classes(owners[key], owners, seen)
        yield group


def _in_order(groups: list[_Group]) -> Iterator[_Group]:
    """Each comes after the classes in it, unless they form a cycle."""
    owners = {key: group for group in groups for key in group.keys}
    seen: set[_Group] = set()
    for group in sorted(groups, key=_Group.rank):
        yield from _after_its_classes(group, owners, seen)


def _sharing_sets(parts: list[_Group], shares_all: bool) -> list[list[_Group]]:
    """The first part is the value. Unless it `shares_all`, it has copies of what the globals have, as in any pool."""
    leaders = {part: part for part in parts}

    def leader_of(part: _Group) -> _Group:
        while leaders[part] is not part:
            part = leaders[part]
        return part

    ordered = sorted(parts[1:], key=lambda each: len(each.objects))
    owners: dict[int, _Group] = {}
    for part in ordered:
        for address in owners.keys() & part.objects.keys():
            leaders[leader_of(part)] = leader_of(owners[address])
        owners.update(dict.fromkeys(part.objects if part is not ordered[-1] else (), part))
    by_value = {id(part.values[0]): part for part in ordered}
    for part in ordered:
        if (base := _reducers.base_of_view(part.values[0])) is not None and id(base) in by_value:
            leaders[leader_of(part)] = leader_of(by_value[id(base)])
    for part in ordered if shares_all else ():
        if not part.objects.keys().isdisjoint(parts[0].objects):
            leaders[leader_of(parts[0])] = leader_of(part)
    members: dict[_Group, list[_Group]] = {}
    for part in _in_order(sorted(parts, key=lambda each: each.keys)):
        members.setdefault(leader_of(part), []).append(part)
    return list(members.values())


def _subclasses(parts: list[_Group]) -> list[type]:
    """Returns the script's subclasses of the classes in the parts, if their code asks for subclasses."""
    picklers = [part.pickler for part in parts if part.pickler is not None]
    if not any(each.lists_subclasses for each in picklers):
        return []
    _registries.are_subclasses_listed = True
    _module_variables.refresh()
    kinds = [each for pickler in picklers for _, each in pickler.memo.copy().values() if issubclass(type(each), type)]
    bases = [each for each in kinds if str(each.__module__).partition(".")[0] not in sys.stdlib_module_names]
    return [each for base in dict.fromkeys(bases) for each in type.__subclasses__(base) if _pickling.is_by_value(str(each.__module__))]


def _with_all_used(key: Key, parts: dict[Key, _Group]) -> frozenset[Key]:
    keys = [key]
    for each in keys:
        keys += parts[each].uses.keys() - keys
    return frozenset(keys)


class Dumped:
    """The pickle of a Bundle. That of a call that uses no globals and classes is only a list with the value."""

    def __init__(self, value: Any, links: Links, publish: Publish | None = None, initargs: tuple[Any, ...] | None = None) -> None:
        """Large globals go to `publish`. Those of `initargs` that are mutable globals of the script are sent as such."""
        self.codes: list[Any] = []  # of those large globals
        self._links, self._publish, self._has_arguments = links, publish, initargs is None
        self._found: dict[Key, Any] = {VALUE: value}
        for wanted in filter(can_change, initargs or ()):
            self._found.update({("__main__", name): each for name, each in namespace("__main__").copy().items() if each is wanted})
        self._parts = [_Group({VALUE: value}, links, _GroupPickler(self._has_arguments))]
        subclasses = self._add_used()
        self.data = self._parts[0].data
        if len(self._found) > 1 or links[1] is None:
            self.data = pickle.dumps(self._bundle(subclasses), PROTOCOL)

    def _add(self, uses: dict[Key, Any]) -> None:
        for key, each in uses.items():
            self._found.setdefault(key, each)

    def _group(self, keys: list[Key]) -> _Group:
        group = _Group({key: self._found[key] for key in keys}, self._links)
        if self._publish is not None and len(group.data) >= _parts.MIN_BYTES and not group.has_handles and VALUE not in keys:
            group.published = self._publish(group.data, group.hash)
        return group

    def _add_used(self) -> list[type]:
        parts, subclasses = self._parts, []
        self._add(parts[0].uses)
        while len(parts) < len(self._found):
            for key in list(self._found)[len(parts) :]:
                parts.append(self._group([key]))
                self._add(parts[-1].uses)
            if len(parts) == len(self._found) and (subclasses := _subclasses(parts)):
                self._add(_Group({VALUE: subclasses}, self._links).uses)
        return subclasses

    def _joined(self) -> list[_Group]:
        sets = _sharing_sets(self._parts, shares_all=not self._has_arguments)
        return list(_in_order([same[0] if len(same) == 1 else self._group([each.keys[0] for each in same]) for same in sets]))

    def _bundle(self, subclasses: list[type]) -> Bundle:
        groups, parts = self._joined(), {each.keys[0]: each for each in self._parts[1:]}
        self.codes = [each.published for each in groups if each.published is not None]
        identities = {each.reduced[1][0]: key[1] for key, each in self._found.items() if type(each) is _Attributes}
        kinds = [each for each in identities if not issubclass(each, enum.Enum)]
        has_hooks = any(type(each) in kinds or "__init_subclass__" in vars(each) for each in kinds)
        small = [key for key, each in parts.items() if key[0] and each.pickler is not None and len(each.data) < _parts.MIN_BYTES]
        return Bundle(
            [(each.keys, each.data if each.published is None else each.published.key) for each in groups],
            _Group({VALUE: kinds}, self._links).data if has_hooks else None,
            frozenset(identities.values()),
            {key: each.digest for key, each in parts.items()},
            [identities[each] for each in subclasses if each in identities],
            {key: _with_all_used(key, parts) for key, each in parts.items() if _caches.is_cache(each.values[0])},
            {key: source for key in small if (source := _module_variables.source_of(self._found[key])) is not None},
        )


def share_with_spawned_processes() -> None:
    """A process that multiprocessing spawns from a task cannot import the script, so it gets the functions, classes and variables."""
    import multiprocessing.spawn

    original = multiprocessing.spawn.get_preparation_data

    def get_preparation_data(name: str) -> dict[str, Any]:
        definitions = [Reduced(_module_variables.adopt, (_module_variables.state,))]
        for value in list(namespace("__main__").values()):
            if isinstance(value, (type, types.FunctionType)) and value.__module__ == "__main__":
                with contextlib.suppress(Exception):  # it uses what cannot be pickled, and only matters if the child needs it
                    handles: list[Any] = []
                    data = Dumped(value, (handles, None, [])).data
                    definitions += [] if handles else [Reduced(_bundle.unpack, (Reduced(pickle.loads, (data,)),))]
        return original(name) | {"covey": definitions}

    multiprocessing.spawn.get_preparation_data = get_preparation_data
