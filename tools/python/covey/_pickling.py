"""Pickles values that may contain objects, actors and futures, which travel beside the bytes."""

import contextlib
import enum
import functools
import io
import marshal
import pickle
import sys
import threading
import types
from collections.abc import Callable, Iterable
from typing import Any

import cloudpickle

from . import _caches, _channel, _classes, _layout, _mapped, _names, _native, _reducers, _tensors
from ._exceptions import Error
from ._protocol import ATOMS, Payload

PROTOCOL = 5
# The handles in a pickle, the results that a call needs, and the objects that are fetched before it starts. Code lacks the second, and a
# value that is no call lacks both.
Links = tuple[list[Any], list[Any] | None, list[Any] | None]
# The objects of libraries that each process has for itself, by the names of their types.
_OWN_OBJECTS = {
    "Random": ("random", "_inst"),
    "RandomState": ("numpy.random.mtrand", "_rand"),
    "_MISSING_TYPE": ("dataclasses", "MISSING"),
    "_KW_ONLY_TYPE": ("dataclasses", "KW_ONLY"),
    "_HAS_DEFAULT_FACTORY_CLASS": ("dataclasses", "_HAS_DEFAULT_FACTORY"),
}


class _State(threading.local):
    writing: Links | None = None
    handles: list[Any] | None = None
    inputs: list[Payload] | None = None
    reduce_array: Callable[[Any], Any] | None = None  # while the arguments of a call are pickled
    reads_in_place = False  # while those of a task are loaded, which end with it and so may keep their objects in memory


state = _State()
# The functions, classes and sentinels that the user's modules had at their import, by module, class and name, and those places by id.
_originals: dict[tuple[str, str, str], Any] = {}
_places: dict[int, tuple[str, str, str]] = {}
replaced: set[tuple[str, str]] = set()  # the modules and qualified names that the script has assigned


class Uncopied:
    """`copy` and `deepcopy` return it as it is."""

    def __deepcopy__(self, memo: object = None) -> Any:
        return self

    __copy__ = __deepcopy__


def note_original(place: tuple[str, str, str], value: Any) -> None:
    _places.pop(id(_originals.get(place)), None)
    _originals[place] = value
    _places.setdefault(id(value), place)


def _original(place: tuple[str, str, str]) -> Any:
    """Returns what the import has defined, whatever has taken its name since."""
    __import__(place[0])
    return _originals.get(place) or look_up(place[0], f"{place[1]}.{place[2]}".lstrip("."))


def is_by_value(module: str) -> bool:
    registered = cloudpickle.list_registry_pickle_by_value()
    return module == "__main__" or any(module == each or module.startswith(each + ".") for each in registered)


def look_up(module: str, name: str) -> Any:
    __import__(module)
    return functools.reduce(getattr, name.split("."), sys.modules[module])


def is_importable(value: Any, named_as: Any) -> bool:
    """Returns whether workers find `value` under the name of `named_as`."""
    module, name = getattr(named_as, "__module__", None), getattr(named_as, "__qualname__", None)
    if not isinstance(module, str) or not isinstance(name, str) or module not in sys.modules or is_by_value(module):
        return False
    try:
        return look_up(module, name) is value and ((module, name) not in replaced or id(value) in _places)
    except AttributeError:
        return False


def _has_lost_its_name(original: Any) -> bool:
    """Takes a definition of a module, which may also never have had one, as a lambda."""
    return not is_by_value(original.__module__) and (not is_importable(original, original) or (original.__module__, original.__qualname__) in replaced)


@functools.lru_cache(maxsize=1024)
def _marshal(code: types.CodeType, file: str) -> bytes:
    """The cache keeps the bytes the same, which depend on reference counts. Codes of different files can be equal."""
    return marshal.dumps(code)


def _reduce_cache(cache: Any) -> Any:
    if is_importable(cache, cache):
        return NotImplemented
    arguments = cache.__wrapped__, cache.cache_parameters(), _caches.count_clearings(cache)
    return _caches.make, arguments, sendable(_caches.entries_of(cache)) or None, None, None, _caches.receive


class _DataPickler(pickle.Pickler):
    """Only finds out whether a value can be pickled without handles."""

    def reducer_override(self, value: Any) -> Any:
        return (int, ()) if isinstance(value, (type, types.FunctionType)) and value is not int else NotImplemented


def sendable(entries: list[_caches.Entry]) -> list[_caches.Entry]:
    """Leaves out those that cannot be pickled, which each process computes for itself."""
    found = []
    for each in entries:
        with contextlib.suppress(Exception):
            if type(each[2]) not in ATOMS:
                dump(each[2], None, _DataPickler, buffer_callback=lambda _: None)
            found.append(each)
    return found


def _own_place(value: Any) -> tuple[str, str] | None:
    place = _OWN_OBJECTS.get(type(value).__name__)
    return place if place and getattr(sys.modules.get(place[0]), place[1], None) is value else None


def is_hidden_generator(value: Any) -> bool:
    """Returns whether it is the one behind functions such as `random.random`."""
    return type(value).__name__.startswith("Random") and _own_place(value) is not None


# By the name of the type, which needs no import.
_REDUCERS: dict[str, Callable[[Any], Any]] = {
    "code": lambda code: (marshal.loads, (_marshal(code, code.co_filename),)) if type(code) is types.CodeType else NotImplemented,
    "_lru_cache_wrapper": _reduce_cache,
    "cached_property": _reducers.reduce_cached_property,
    "object": _reducers.reduce_sentinel,
    **dict.fromkeys(_OWN_OBJECTS, lambda value: (look_up, place) if (place := _own_place(value)) else NotImplemented),
    "ForwardRef": _reducers.reduce_reference,
    "TextIOWrapper": _reducers.reduce_text_file,
    **dict.fromkeys(("TypedStorage", "UntypedStorage"), _tensors.reduce_storage),
}


class Pickler(cloudpickle.Pickler):  # type: ignore[misc]
    """A function that is pickled by value takes a copy of the globals that it uses."""

    may_share_arrays = True

    def reducer_override(self, value: Any) -> Any:
        kind = type(value)
        if id(value) in _places and (kind is object or _has_lost_its_name(value)):
            return _original, (_places[id(value)],)
        if kind is types.FunctionType:
            reduced = self._reduce_code(value)
            if reduced is NotImplemented:
                return reduced
            for name in filter(value.__globals__.__contains__, _names.global_names(value.__code__)):
                reduced[2][1]["__globals__"][name] = value.__globals__[name]
            return _reducers.reduce_dispatcher(value) or self.reduce_function(value, reduced)
        if issubclass(kind, type):
            reduced = super().reducer_override(value)
            if reduced is NotImplemented or len(reduced) == 2:
                return reduced
            maker, arguments, contents, _, _, setter = reduced
            contents[0].pop("__slotnames__", None)  # a cache of pickle's
            if _reducers.ARE_ANNOTATIONS_LAZY and "__annotations__" not in contents[0] and (annotations := _reducers.annotations_of(value)):
                contents[0]["__annotations__"] = annotations
            for name in ("__annotate_func__", "__annotations_cache__"):
                contents[0].pop(name, None)
            if issubclass(value, enum.Enum):
                members = {name: each.value for name, each in value.__members__.items()}  # with aliases and composite flags
                arguments = *arguments[:3], members, *arguments[4:]
                contents = {name: each for name, each in contents[0].items() if name not in members}, contents[1]
                setter, contents = _reducers.with_members(value, setter, contents)
            return self.reduce_class(value, _classes.identify(value, arguments), (_classes.make, (maker, arguments)), setter, contents)
        if _mapped.is_array(kind) and (mapped := _mapped.reduce(value, bool(state.writing and state.writing[2] is not None))) is not None:
            return mapped
        if kind.__name__ == "ndarray" and self.may_share_arrays and state.reduce_array is not None:
            return state.reduce_array(value)
        if issubclass(kind, (BaseException, types.ModuleType)) and kind not in self.dispatch_table:
            return _reducers.reduce_exception(value) if issubclass(kind, BaseException) else _reducers.reduce_module(value)
        if hasattr(kind, "__slots__") and kind.__dictoffset__ and kind in _classes.received and kind not in self.dispatch_table:
            return _reducers.without_slots_in_dict(value, value.__reduce_ex__(PROTOCOL))
        if kind.__module__ in ("multiprocessing.synchronize", "multiprocessing.queues", "multiprocessing.sharedctypes"):
            remedy = "use that of a multiprocessing.Manager(), a covey.Queue or an actor"
            raise Error(f"multiprocessing's {kind.__name__} reaches only child processes, which workers are not; {remedy}", "bad_argument")
        reducer = _REDUCERS.get(kind.__name__)
        return NotImplemented if reducer is None else reducer(value)

    def _reduce_code(self, function: types.FunctionType) -> Any:
        """A wrapper that has taken the name of a module's function is not what a worker finds under that name."""
        is_replacement = replaced and (function.__module__, function.__qualname__) in replaced
        try:
            return self._dynamic_function_reduce(function) if is_replacement else super().reducer_override(function)
        except NameError:
            return self._dynamic_function_reduce(_reducers.with_annotations(function))

    def reduce_function(self, function: types.FunctionType, reduced: tuple[Any, ...]) -> tuple[Any, ...]:
        return reduced

    def reduce_class(self, kind: type, identity: str, empty: tuple[Any, ...], setter: _classes.SetState, state: Any) -> tuple[Any, ...]:
        return *empty, (identity, setter, state), None, None, _classes.fill_if_needed


def dump_with(pickler: pickle.Pickler, value: Any, links: Links | None) -> None:
    """Adds what the value refers to to `links`, and without those raises TypeError for it."""
    outer, state.writing = state.writing, links
    try:
        pickler.dump(value)
    finally:
        state.writing = outer


def dump(value: Any, links: Links | None, pickler: Callable[..., Any] = Pickler, **options: Any) -> bytes:
    file = io.BytesIO()
    dump_with(pickler(file, protocol=PROTOCOL, **options), value, links)
    return file.getvalue()


def dump_value(value: Any) -> Payload:
    if type(value) in ATOMS:
        return pickle.dumps(value, PROTOCOL), None
    handles: list[Any] = []
    return dump(value, (handles, None, None)), handles or None


def load(
    payload: Payload, inputs: list[Payload] | None = None, buffers: Iterable[Any] | None = None, then: Callable[[Any], Any] | None = None
) -> Any:
    """`then` gets the value, and may load further pickles with the same handles and inputs."""
    data, handles = payload
    outer = state.handles, state.inputs
    state.handles, state.inputs = handles, inputs
    try:
        value = pickle.loads(data, buffers=buffers)
        return value if then is None else then(value)
    finally:
        state.handles, state.inputs = outer


def own_copy(memory: Any, offset: int, size: int) -> Any:
    """Returns a writable copy of a part of a buffer."""
    if state.reads_in_place and type(memory) is _native.Memory and size:
        return memoryview(memory.copy_on_write(offset, size))  # type: ignore[arg-type]
    return bytearray(memoryview(memory)[offset : offset + size])


def load_result(payload: Payload) -> Any:
    """A result is a pickle, the parts of _layout.py, or no bytes and a last handle whose fetched object has those parts."""
    data, handles = payload
    if handles is None and type(data) is bytes and data[0] != 0:
        return pickle.loads(data)
    if data == b"" and handles is not None:
        memory, handles = handles[-1].memory(), handles[:-1] or None
    elif (data if type(data) is bytes else memoryview(data))[0] == 0:
        memory = memoryview(data)[len(_layout.ON_HEAP) :]
    else:
        return load(payload)
    (start, size), *buffers = _layout.ranges_of(memoryview(memory))
    return load((memoryview(memory)[start : start + size], handles), buffers=[own_copy(memory, *each) for each in buffers])


def links_of_pickle(what: str) -> Links:
    """Returns those of the pickle that this thread is writing for covey."""
    if state.writing is None:
        raise TypeError(f"{what} can be sent through covey, but not pickled otherwise")
    return state.writing


def write_handle(handle: Any, what: str) -> int:
    handles = links_of_pickle(what)[0]
    handles.append(handle)
    return len(handles) - 1


def read_handle(index: int) -> Any:
    assert state.handles is not None
    return state.handles[index]


def read_input(index: int) -> Any:
    assert state.inputs is not None
    return note_input(load_result(state.inputs[index]))


def note_input(value: Any) -> Any:
    if (job := _channel.current.get()) is not None:
        job.inputs = job.inputs or {}
        job.inputs[id(value)] = value
    return value


def is_input(value: Any) -> bool:
    """Returns whether the running call has got this value in place of a future."""
    job = _channel.job_of_thread()
    return job is not None and id(value) in (job.inputs or ())
