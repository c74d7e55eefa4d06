"""Sends the globals and classes that a call uses, so that an interpreter keeps its copy of each until the caller's has changed.

The functions of a script share one namespace in the interpreter, as they do in the script. Each variable, and the attributes of each class,
are a *part* with a pickle and a digest of its own. Parts that share a mutable object are pickled together, so they still share it.
"""

import collections
import contextlib
import dis
import enum
import functools
import importlib.util
import io
import os
import pickle
import re
import sys
import traceback
import types
import warnings
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from . import _caches, _channel, _classes, _draws, _guards, _imported, _kept, _lasting, _pickling, _reducers
from ._changes import can_change, is_random_generator
from ._kept import Key, namespace
from ._pickling import PROTOCOL, Links
from ._protocol import ATOMS, Payload

_VALUE: Key = "", ""  # stands for what is being pickled
_MAX_WARNINGS = 64
_WRAPPERS = "covey._remote", "covey._actors"
_LOOKUPS = frozenset({"eval", "evaluate", "exec", "f_globals", "globals", "query"})
_DRAWING = re.compile(r"rand|uuid|^(choice|permutation|sample|shuffle|token_hex|train_test_split)$")

observers: list[Callable[[Any, dict[Key, Any]], None]] = []  # get each function and class in a call, and may add parts
_warned: set[str] = set()
_opened: "collections.deque[Bundle]" = collections.deque(maxlen=2)  # those of the last function and its arguments
_call_namespaces: dict[str, dict[str, Any]] = {}  # of the call that a threaded interpreter is loading


def _module_of(variables: dict[str, Any]) -> str | None:
    """Returns None for globals that no module has, such as those of a function that a task has returned."""
    name = variables.get("__name__")
    is_known = isinstance(name, str) and (
        variables is getattr(sys.modules.get(name), "__dict__", None) or variables is _kept.namespaces.get(name)
    )
    return name if is_known and name else None


def _make_function(code: types.CodeType, module: str, names: dict[str, Any], closure: Any) -> types.FunctionType:
    variables = _call_namespaces.setdefault(module, {"__name__": module}) if _channel.is_threaded else namespace(module)
    variables.update(names)
    _guards.note_function(code)
    if _channel.is_in_plain_task():
        _kept.note_assignments(module, code)
    return types.FunctionType(code, variables, None, None, closure)


def check_generator(value: Any, title: str) -> bool:
    """Warns once if the value is a random generator, which each interpreter gets a copy of, and returns whether it is one."""
    if _classes.current is not None or not is_random_generator(value):
        return False
    warn_of_generator(title)
    return True


def warn_of_generator(title: str) -> None:
    warn_once(
        title,
        f"covey copies the random generator {title} to each process, so calls can draw the same numbers; "
        "pass each call a seed, or make the generator in the task or actor",
    )


def _with_entries(cache: Any, reduced: tuple[Any, ...]) -> tuple[Any, ...]:
    """Only what is drawn at random is sent. Any other function runs again in each process, because it may set that process up."""
    if type(function := cache.__wrapped__) is not types.FunctionType:
        return reduced
    if not any(_DRAWING.search(name) for each in _guards.with_inner_code(function.__code__) for name in each.co_names):
        return reduced
    entries, is_complete = _caches.entries_to_send(cache)
    if not is_complete:
        warn_once(
            f"cache {function.__name__}",
            f"covey cannot send all that this script has cached for {function.__name__}, so each worker draws it again; "
            "unless it has a fixed seed, pass the result as an argument",
        )
    entries = [each for each in entries if each[2] is not None]  # such as that of a function that only seeds
    return (_caches.make_fillable, reduced[1], entries, None, None, _caches.fill) if entries else reduced


@functools.lru_cache(maxsize=1024)
def _check_hashing(code: types.CodeType) -> None:
    """Warns if a function that is sent calls `hash`, and the script may do so too."""
    if _classes.current is not None or os.environ.get("PYTHONHASHSEED", "").isdigit() or code.co_name == "__hash__":
        return
    if "hash" in _guards.names_in(code) and "hash" not in namespace("__main__") and "hash" in _names_of_script():
        warn_once(
            "hash()",
            f"{code.co_name} calls hash(), which for strings is the same on all of covey's workers, but differs in this script; "
            "start it with PYTHONHASHSEED=1, or use zlib.crc32",
        )


def _names_of_script() -> set[str]:
    """Returns the names in the script's running code, and in the plain functions that it names."""
    variables = namespace("__main__")
    codes = [frame.f_code for frame, _ in traceback.walk_stack(sys._getframe()) if frame.f_globals is variables]
    names: set[str] = set()
    while codes:
        code = codes.pop()
        new = {each.argval for each in dis.get_instructions(code) if each.opname in ("LOAD_NAME", "LOAD_GLOBAL")} - names
        names |= new
        codes += [each for each in code.co_consts if isinstance(each, types.CodeType) and each.co_name.startswith("<")]
        codes += [variables[name].__code__ for name in new if type(variables.get(name)) is types.FunctionType]
    return names


def warn_once(title: str, message: str) -> None:
    """Warns at the user's line."""
    if title in _warned or len(_warned) >= _MAX_WARNINGS:
        return
    _warned.add(title)
    frame, level = sys._getframe(), 1
    while frame.f_back is not None and frame.f_globals.get("__package__") in (__package__, "cloudpickle", "concurrent.futures"):
        frame, level = frame.f_back, level + 1
    warnings.warn(message, RuntimeWarning, stacklevel=level)


@functools.lru_cache(maxsize=1024)
def names_in_queries(code: types.CodeType) -> tuple[str, ...] | None:
    """Returns None unless the code may look names up at run time. Its texts then name variables as pandas does, with `@`."""
    codes = list(_guards.with_inner_code(code))
    if all(_LOOKUPS.isdisjoint(each.co_names) for each in codes):
        return None
    names = {name for each in codes for text in each.co_consts if type(text) is str for name in re.findall(r"(?<!\w)@(\w+)", text)}
    return tuple(sorted(names.difference(*((*each.co_varnames, *each.co_cellvars, *each.co_freevars) for each in codes))))


@functools.lru_cache(maxsize=1024)
def lists_subclasses(code: types.CodeType) -> bool:
    return any("__subclasses__" in each.co_names for each in _guards.with_inner_code(code))


class _Attributes:
    """Sets the attributes of a class when it is loaded."""

    def __init__(self, kind: type, setter: _classes.SetState, state: Any) -> None:
        self.parts = kind, setter, state

    def __reduce__(self) -> tuple[Any, ...]:
        return _classes.fill, self.parts


class _PartPickler(_pickling.Pickler):
    """Leaves out the globals of functions and the attributes of classes, and adds them to `found`."""

    def __init__(self, found: dict[Key, Any], title: str | None) -> None:
        self.file = io.BytesIO()
        super().__init__(self.file, protocol=PROTOCOL)
        self.classes: list[Key] = []
        self._found, self._title = found, title
        self.looks_up_names = False
        self.lists_subclasses = False
        self.definitions: dict[Key, int] = {}
        self.has_watched_generator = False
        self.joined: set[int] = set()  # the ids of the globals that share this pickle
        self.is_repeated: bool | None = None  # whether the value serves several calls; None if its generators need no watching

    def reducer_override(self, value: Any) -> Any:
        if self._title is not None:
            check_generator(value, self._title)
        elif self.is_repeated is not None and is_random_generator(value):
            reduced = _draws.reduce(value, self.is_repeated)
            self.has_watched_generator |= reduced is not NotImplemented
            return reduced
        if type(value) is types.FunctionType or issubclass(type(value), type) or type(value).__module__ in _WRAPPERS:
            for observe in observers:
                observe(value, self._found)
        if id(value) in self.joined and id(_reducers.base_of_view(value)) in self.joined:
            return _reducers.reduce_view(value)
        reduced = super().reducer_override(value)
        return _with_entries(value, reduced) if reduced is not NotImplemented and reduced[0] is _caches.make else reduced

    def _add_own_name(self, value: Any) -> None:
        """pickle, and so multiprocessing, looks for a function or class under its name."""
        if value.__module__ == "__main__" and namespace("__main__").get(value.__qualname__) is value:
            self._found.setdefault(("__main__", value.__qualname__), value)

    def reduce_function(self, function: types.FunctionType, reduced: tuple[Any, ...]) -> tuple[Any, ...]:
        _, (code, names, _, _, closure), state, *rest = reduced
        for name, cell in zip(code.co_freevars, function.__closure__ or ()):
            with contextlib.suppress(ValueError):  # it is empty
                if check_generator(cell.cell_contents, repr(name)):
                    self.is_repeated = None
        for each in (*(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values()):
            if check_generator(each, f"in the defaults of {function.__name__}"):
                self.is_repeated = None
        module = _module_of(function.__globals__)
        if module is None:
            return reduced
        self._add_own_name(function)
        _check_hashing(code)
        if "<" not in function.__qualname__:
            self.definitions[f"{module}.{function.__qualname__}", _guards.definition_of(code)] = hash(code)
        self.lists_subclasses |= lists_subclasses(code)
        for name, value in state[1]["__globals__"].items():
            self._found.setdefault((module, name), value)
        state[1]["__globals__"] = {}
        if (queried := names_in_queries(code)) is not None:
            self.looks_up_names = True
            for name in filter(function.__globals__.__contains__, queried):
                self._found.setdefault((module, name), function.__globals__[name])
        # With `__file__`, multiprocessing would run the script in the processes that it spawns.
        kept = {name: names[name] for name in ("__package__", "__path__") if name in names}
        return _make_function, (code, module, kept, closure), state, *rest

    def reduce_class(self, kind: type, identity: str, empty: tuple[Any, ...], setter: _classes.SetState, state: Any) -> tuple[Any, ...]:
        self._found.setdefault(("", identity), _Attributes(kind, setter, state))
        self._add_own_name(kind)
        self.classes.append(("", identity))
        return empty


class _Group:
    """Parts in one pickle."""

    def __init__(self, keys: list[Key], found: dict[Key, Any], links: Links, is_repeated: bool | None = None) -> None:
        self.keys = keys
        self.values = [found[key] for key in keys]
        self.pickler: _PartPickler | None = None
        self.classes: list[Key] = []
        self.has_handles = False
        first = self.values[0]
        if len(keys) == 1 and type(first) in ATOMS:
            self.data = pickle.dumps(self.values, PROTOCOL)
            return
        title = f"in the class {first.parts[0].__name__}" if type(first) is _Attributes else repr(keys[0][1])
        self.pickler = _PartPickler(found, title if len(keys) == 1 and keys[0] != _VALUE else None)
        self.pickler.may_share_arrays = keys == [_VALUE]  # a global must have its bytes in its digest
        self.pickler.is_repeated = is_repeated
        self.pickler.joined = set(map(id, self.values)) if len(keys) > 1 else set()
        before = len(links[0]), len(links[1] or ())
        try:
            _pickling.dump_with(self.pickler, self.values, links)
        except (TypeError, pickle.PicklingError) as failure:
            if keys[0][0] and hasattr(failure, "add_note"):
                failure.add_note(f"covey sends the global {title} because the call uses it; create or import it in the function instead")
            raise
        self.data, self.classes = self.pickler.file.getvalue(), self.pickler.classes
        self.has_handles = before != (len(links[0]), len(links[1] or ()))

    def looks_up_names(self) -> bool:
        return self.pickler is not None and self.pickler.looks_up_names

    def objects(self) -> dict[int, tuple[int, Any]]:
        return {} if self.pickler is None else self.pickler.memo.copy()  # type: ignore[no-any-return]

    @functools.cached_property
    def digest(self) -> int | None:
        """Assigning an equal but new object counts as a change. The same bytes can stand for different handles."""
        if self.has_handles:
            return None
        places = [id(value) for key, value in zip(self.keys, self.values) if key[0] and type(value) not in ATOMS]
        return hash((int.from_bytes(importlib.util.source_hash(self.data), "little"), *places))  # type: ignore[arg-type]

    def rank(self) -> int:
        """Loading an instance may run its methods, which need the plain values and functions."""
        if not self.classes:
            return 0
        if _VALUE in self.keys:
            return 4
        first = self.values[0]
        return 1 if type(first) is types.FunctionType else 2 if isinstance(first, (_Attributes, type)) else 3


def _after_its_classes(group: _Group, owners: dict[Key, _Group], seen: set[_Group]) -> Iterator[_Group]:
    """As a closure, it would keep a call's arguments in a cycle, and with them their actors and objects."""
    if group not in seen:
        seen.add(group)
        for key in group.classes:
            yield from _after_its_classes(owners[key], owners, seen)
        yield group


def _in_order(groups: list[_Group]) -> Iterator[_Group]:
    """Each comes after the classes in it, unless they form a cycle."""
    owners = {key: group for group in groups for key in group.keys}
    seen: set[_Group] = set()
    for group in sorted(groups, key=lambda each: 4 if each.keys == [_VALUE] else each.rank()):
        yield from _after_its_classes(group, owners, seen)


def _join_sharing(parts: list[_Group], found: dict[Key, Any], links: Links) -> list[_Group]:
    """The first part is the value, which may have many objects that need no look."""
    leaders = {part: part for part in parts}

    def leader_of(part: _Group) -> _Group:
        while leaders[part] is not part:
            part = leaders[part]
        return part

    owners: dict[int, tuple[_Group, Any]] = {}
    for part in parts[1:]:
        for address, (_, value) in part.objects().items():
            owner = owners.setdefault(address, (part, value))[0]
            if owner is not part and can_change(value):
                leaders[leader_of(part)] = leader_of(owner)
    by_value = {id(part.values[0]): part for part in parts[1:]}
    for part in parts[1:]:
        if (base := _reducers.base_of_view(part.values[0])) is not None and id(base) in by_value:
            leaders[leader_of(part)] = leader_of(by_value[id(base)])
    for address in owners.keys() & parts[0].objects().keys() if owners else ():
        if can_change(owners[address][1]):
            leaders[leader_of(parts[0])] = leader_of(owners[address][0])
    members: dict[_Group, list[_Group]] = {}
    for part in _in_order(sorted(parts, key=lambda each: each.keys)):
        members.setdefault(leader_of(part), []).append(part)

    def joined(same: list[_Group]) -> _Group:
        is_repeated = any(each.pickler and each.pickler.has_watched_generator for each in same)
        return _Group([each.keys[0] for each in same], found, links, is_repeated or None)

    return [same[0] if len(same) == 1 else joined(same) for same in members.values()]


class Bundle(NamedTuple):
    """A value, with the globals and classes that it uses: the keys, digest and pickle of each group."""

    groups: list[tuple[list[Key], int | None, bytes]]
    # The classes without their attributes. They come first, so that no `__init_subclass__` or metaclass of the script runs for them again.
    classes: bytes | None
    looks_up_names: bool
    digests: dict[Key, int | None]  # of each part by itself
    subclasses: list[str]  # the identities of those that the code may list, in the order of their definitions
    definitions: dict[Key, int]  # the hashes of the functions' code
    sources: dict[Key, _imported.Source]  # of the imported globals that share nothing with other parts

    def open(self, loaded: list[Any] | None = None, has_come_with_call: bool = True) -> Any:
        """Updates the globals and classes, and returns the value.

        `loaded` keeps that for further calls, if it uses only immutable values. It is empty at first.
        """
        if not _channel.is_threaded:
            _opened.append(self)
        if loaded and loaded[1] == _kept.Generation.number:
            return loaded[0]
        _kept.limit_classes()
        if _classes.current is not None:
            _classes.current.update(name for keys, _, _ in self.groups for module, name in keys if not module)
        if _channel.is_threaded:
            return self._open_for_thread([] if loaded is None else loaded)
        is_task = _channel.is_in_plain_task()
        is_watched, loaded = is_task and loaded is None, [] if loaded is None else loaded
        if is_task:
            self._drop_old_values()
        classes = None  # keeps them alive
        for keys, digest, data in self.groups:
            if not is_task:
                classes = classes or (self.classes and pickle.loads(self.classes))
                values = _lasting.update(keys, self.digests, data, _VALUE in keys and (digest is None or not loaded), self.sources.get(keys[0]))
                if _VALUE in values:
                    loaded[:] = [values[_VALUE], None]
            elif digest is None or not all(loaded if key == _VALUE else _kept.digest_of(key) == digest for key in keys):
                classes = classes or (self.classes and pickle.loads(self.classes))
                for key, value in zip(keys, pickle.loads(data), strict=True):
                    if key == _VALUE:
                        loaded[:] = [value, None]
                    else:
                        source = self.sources.get(key)
                        _kept.install(key, digest, _imported.resolve(value, source) if source and source.is_read else value)
        for identity in self.subclasses:
            kind = _classes.installed[identity][0]
            with contextlib.suppress(TypeError):
                type.__setattr__(kind, "__bases__", kind.__bases__)  # which makes it the last of their subclasses
        for keys, digest, _ in self.groups if is_watched else ():
            if digest and _VALUE not in keys:
                _kept.watch(keys, has_come_with_call)
        if not is_watched and all(module or not name for keys, _, _ in self.groups for module, name in keys):  # it has no classes
            loaded[1] = _kept.Generation.number
        return loaded[0]

    def _drop_old_values(self) -> None:
        if (job := _channel.current.get()) is not None and job.flags & _channel.IS_FROM_SCRIPT:
            _kept.drop_outdated_loads({key: digest for key, digest in self.digests.items() if digest} | self.definitions)

    def _open_for_thread(self, loaded: list[Any]) -> Any:
        """Calls that run at the same time may have different values of a global, so each gets namespaces of its own."""
        _call_namespaces.clear()
        _classes.postponed = []
        try:
            alive: list[Any] = [self.classes and pickle.loads(self.classes)]
            for keys, _, data in self.groups:
                alive.append(pickle.loads(data))
                for (module, name), value in zip(keys, alive[-1], strict=True):
                    if module:
                        _call_namespaces.setdefault(module, {"__name__": module})[name] = value
                    elif not name:
                        result = value
            for kind, setter, state in _classes.postponed:
                _classes.set_attributes(kind, setter, state)
        finally:
            _call_namespaces.clear()
            _classes.postponed = None
        loaded[:] = [result, _kept.Generation.number]
        return result


def finish_call() -> None:
    """Runs when a call's function and arguments are loaded."""
    if _opened and (_opened[0].looks_up_names or _opened[-1].looks_up_names) and _channel.is_in_plain_task():
        _kept.hide_all_but({key for bundle in _opened for keys, _, _ in bundle.groups for key in keys})
    _opened.clear()
    if _draws.watched:
        _draws.note_states()


def _has_identity(value: Any) -> bool:
    kind: Any = type(value)
    return kind.__eq__ is object.__eq__ and not str(kind.__module__).startswith(("builtins", "covey.")) and can_change(value)


def _subclasses(parts: list[_Group]) -> list[type]:
    """Returns the script's subclasses of the classes in the parts, if their code asks for subclasses."""
    if not any(part.pickler is not None and part.pickler.lists_subclasses for part in parts):
        return []
    kinds = [each for part in parts for _, each in part.objects().values() if issubclass(type(each), type)]
    bases = [each for each in kinds if str(each.__module__).partition(".")[0] not in sys.stdlib_module_names]
    return [each for base in dict.fromkeys(bases) for each in type.__subclasses__(base) if _pickling.is_by_value(str(each.__module__))]


def dump(value: Any, links: Links, instances: dict[int, Any] | None = None, named: tuple[Any, ...] = (), is_repeated: bool = False) -> bytes:
    """Returns the pickle of a Bundle, or of a list with only the value if that uses no globals and classes.

    `instances` gets, by id, the objects of Python classes in it that equal only themselves, and so no copy. Those of `named` that are
    mutable globals of the script are sent as such, although no code may use their names. `is_repeated` says that several calls load it.
    """
    found: dict[Key, Any] = {_VALUE: value}
    for wanted in filter(can_change, named):
        found.update({("__main__", name): each for name, each in namespace("__main__").copy().items() if each is wanted})
    parts = [_Group([_VALUE], found, links, is_repeated)]
    subclasses: list[type] = []
    while len(parts) < len(found):
        parts += [_Group([key], found, links) for key in list(found)[len(parts) :]]
        if len(parts) == len(found) and (subclasses := _subclasses(parts)):
            _PartPickler(found, None).dump(subclasses)
    for part in parts if instances is not None else ():
        instances.update((id(each), each) for _, each in part.objects().values() if _has_identity(each))  # type: ignore[union-attr]
    if len(found) == 1 and not parts[0].looks_up_names():
        return parts[0].data
    groups = list(_in_order(_join_sharing(parts, found, links)))
    kinds = [each.parts[0] for each in found.values() if type(each) is _Attributes and not issubclass(each.parts[0], enum.Enum)]
    has_hooks = any(type(each) in kinds or "__init_subclass__" in vars(each) for each in kinds)
    classes = _Group([_VALUE], {_VALUE: kinds}, links).data if has_hooks else None
    pickles = [(each.keys, 0 if each.keys == [_VALUE] else each.digest, each.data) for each in groups]
    sources = {}
    for index, (keys, digest, data) in enumerate(pickles):
        if digest and len(keys) == 1 and keys[0][0] and groups[index].pickler and (source := _imported.source_of(found[keys[0]])):
            sources[keys[0]] = source
            pickles[index] = keys, digest + source.is_read, data
    definitions = {key: each for part in parts if part.pickler for key, each in part.pickler.definitions.items()}
    digests = {part.keys[0]: part.digest for part in parts[1:]}
    order = [key[1] for kind in subclasses for key, each in found.items() if type(each) is _Attributes and each.parts[0] is kind]
    return pickle.dumps(Bundle(pickles, classes, any(map(_Group.looks_up_names, parts)), digests, order, definitions, sources), PROTOCOL)


def dump_code(value: Any, instances: dict[int, Any] | None = None, named: tuple[Any, ...] = ()) -> Payload:
    handles: list[Any] = []
    return dump(value, (handles, None, []), instances, named, is_repeated=True), handles or None


def unpack(loaded: Any) -> Any:
    """Returns the value of what `dump` has pickled. Any other pickle must be that of a tuple."""
    return loaded.open() if type(loaded) is Bundle else loaded[0] if type(loaded) is list else loaded


class _Restore:
    def __init__(self, data: bytes) -> None:
        self._data = data

    def __reduce__(self) -> tuple[Any, ...]:
        return _restore, (self._data,)


def _restore(data: bytes) -> None:
    unpack(pickle.loads(data))


def share_with_spawned_processes() -> None:
    """A process that multiprocessing spawns from a task cannot import the script, so it gets the functions and classes."""
    import multiprocessing.spawn

    original = multiprocessing.spawn.get_preparation_data

    def get_preparation_data(name: str) -> dict[str, Any]:
        definitions = []
        for value in list(namespace("__main__").values()):
            if isinstance(value, (type, types.FunctionType)) and value.__module__ == "__main__":
                with contextlib.suppress(Exception):  # it uses what cannot be pickled, and only matters if the child needs it
                    data, handles = dump_code(value)
                    definitions += [] if handles else [_Restore(data)]
        return original(name) | {"covey": definitions}

    multiprocessing.spawn.get_preparation_data = get_preparation_data
