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

from . import _annotations, _caches, _channel, _classes, _layout, _mapped, _names, _native, _reducers, _tensors
from ._protocol import ATOMS, Payload

PROTOCOL = 5
# The handles in a pickle, the results that a call needs, and the objects that are fetched before it starts. Code lacks the second, and a
# value that is no call lacks both.
Links = tuple[list[Any], list[Any] | None, list[Any] | None]


class _State(threading.local):
    writing: Links | None = None
    handles: list[Any] | None = None
    inputs: list[Payload] | None = None
    reduce_array: Callable[[Any], Any] | None = None  # while the arguments of a call are pickled
    reads_in_place = False  # while those of a task are loaded


_state = _State()
# The functions and classes that the imports of the user's modules have defined, by module, class and name, and those places by id.
_originals: dict[tuple[str, str, str], Any] = {}
_places: dict[int, tuple[str, str, str]] = {}
replaced: set[tuple[str, str]] = set()  # the modules and qualified names that the script has assigned


class Reduced:
    """Is pickled as a call."""

    def __init__(self, *reduced: Any) -> None:
        self._reduced = reduced

    def __reduce__(self) -> tuple[Any, ...]:
        return self._reduced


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
    found = sys.modules[module]
    for part in name.split("."):
        found = getattr(found, part)
    return found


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


def _reduce_cached_property(value: Any) -> Any:
    if type(value) is not functools.cached_property:
        return NotImplemented
    return functools.cached_property, (value.func,), {"attrname": value.attrname}


def is_hidden_generator(value: Any) -> tuple[str, str] | None:
    """Returns the name of the generator behind functions such as `random.random`, if it is that. Each process has its own."""
    places = ("random", "_inst"), ("numpy.random.mtrand", "_rand")
    return next((each for each in places if getattr(sys.modules.get(each[0]), each[1], None) is value), None)


def _reduce_generator(value: Any) -> Any:
    return (look_up, place) if (place := is_hidden_generator(value)) else NotImplemented


# By the name of the type, which needs no import.
_REDUCERS: dict[str, Callable[[Any], Any]] = {
    "code": lambda code: (marshal.loads, (_marshal(code, code.co_filename),)) if type(code) is types.CodeType else NotImplemented,
    "_lru_cache_wrapper": _reduce_cache,
    "cached_property": _reduce_cached_property,
    "object": _reducers.reduce_sentinel,
    **dict.fromkeys(("_MISSING_TYPE", "_KW_ONLY_TYPE", "_HAS_DEFAULT_FACTORY_CLASS"), _reducers.reduce_marker),
    "ForwardRef": _annotations.reduce_reference,
    "TextIOWrapper": _reducers.reduce_text_file,
    "Random": _reduce_generator,
    "RandomState": _reduce_generator,
    "TypedStorage": _tensors.reduce_storage,
    "UntypedStorage": _tensors.reduce_storage,
}


def _is_writing_call() -> bool:
    return _state.writing is not None and _state.writing[2] is not None


class Pickler(cloudpickle.Pickler):  # type: ignore[misc]
    """A function that is pickled by value takes a copy of the globals that it uses."""

    may_share_arrays = True

    def reducer_override(self, value: Any) -> Any:
        kind = type(value)
        if id(value) in _places and _has_lost_its_name(value):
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
            maker, arguments, state, _, _, setter = reduced
            state[0].pop("__slotnames__", None)  # a cache of pickle's
            if _annotations.ARE_LAZY and "__annotations__" not in state[0] and (annotations := _annotations.computed(value)):
                state[0]["__annotations__"] = annotations
            for name in ("__annotate_func__", "__annotations_cache__"):
                state[0].pop(name, None)
            if issubclass(value, enum.Enum):
                members = {name: each.value for name, each in value.__members__.items()}  # with aliases and composite flags
                arguments = *arguments[:3], members, *arguments[4:]
                state = {name: each for name, each in state[0].items() if name not in members}, state[1]
                setter, state = _reducers.with_members(value, setter, state)
            return self.reduce_class(value, _classes.identify(value, arguments), (_classes.make, (maker, arguments)), setter, state)
        if _mapped.is_array(kind) and (mapped := _mapped.reduce(value, _is_writing_call())) is not None:
            return mapped
        if kind.__name__ == "ndarray" and self.may_share_arrays and _state.reduce_array is not None:
            return _state.reduce_array(value)
        if issubclass(kind, (BaseException, types.ModuleType)) and kind not in self.dispatch_table:
            return _reducers.reduce_exception(value) if issubclass(kind, BaseException) else _reducers.reduce_module(value)
        if hasattr(kind, "__slots__") and kind.__dictoffset__ and _classes.is_received(kind) and kind not in self.dispatch_table:
            return _reducers.without_slots_in_dict(value, value.__reduce_ex__(PROTOCOL))
        reducer = _REDUCERS.get(kind.__name__)
        return NotImplemented if reducer is None else reducer(value)

    def _reduce_code(self, function: types.FunctionType) -> Any:
        """A wrapper that has taken the name of a module's function is not what a worker finds under that name."""
        is_replacement = replaced and (function.__module__, function.__qualname__) in replaced
        try:
            return self._dynamic_function_reduce(function) if is_replacement else super().reducer_override(function)
        except NameError:
            return self._dynamic_function_reduce(_annotations.with_computed(function))

    def reduce_function(self, function: types.FunctionType, reduced: tuple[Any, ...]) -> tuple[Any, ...]:
        return reduced

    def reduce_class(self, kind: type, identity: str, empty: tuple[Any, ...], setter: _classes.SetState, state: Any) -> tuple[Any, ...]:
        return *empty, (identity, setter, state), None, None, _classes.fill_if_needed


def dump_with(pickler: pickle.Pickler, value: Any, links: Links | None) -> None:
    """Adds what the value refers to to `links`, and without those raises TypeError for it."""
    outer, _state.writing = _state.writing, links
    try:
        pickler.dump(value)
    finally:
        _state.writing = outer


def dump(value: Any, links: Links | None, pickler: Callable[..., Any] = Pickler, **options: Any) -> bytes:
    file = io.BytesIO()
    dump_with(pickler(file, protocol=PROTOCOL, **options), value, links)
    return file.getvalue()


def swap_array_reducer(reducer: Callable[[Any], Any] | None) -> Callable[[Any], Any] | None:
    """Sets what this thread's picklers do with NumPy arrays, and returns what they have done."""
    outer, _state.reduce_array = _state.reduce_array, reducer
    return outer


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
    if handles is None and inputs is None and then is None:
        return pickle.loads(data, buffers=buffers)
    outer = _state.handles, _state.inputs
    _state.handles, _state.inputs = handles, inputs
    try:
        value = pickle.loads(data, buffers=buffers)
        return value if then is None else then(value)
    finally:
        _state.handles, _state.inputs = outer


def read_in_place(is_allowed: bool) -> None:
    """A task's arguments may keep their objects in memory, because they end with it."""
    _state.reads_in_place = is_allowed


def own_copy(memory: Any, offset: int, size: int) -> Any:
    """Returns a writable copy of a part of a buffer."""
    if _state.reads_in_place and type(memory) is _native.Memory and size:
        return memoryview(memory.copy_on_write(offset, size))  # type: ignore[arg-type]
    return bytearray(memoryview(memory)[offset : offset + size])


def is_stored(payload: Payload) -> bool:
    return payload[0] == b"" and payload[1] is not None


def load_result(payload: Payload) -> Any:
    """A result is a pickle, the parts of _layout.py, or no bytes and a last handle whose fetched object has those parts."""
    data, handles = payload
    if handles is None and type(data) is bytes and data[0] != 0:
        return pickle.loads(data)
    if is_stored(payload):
        assert handles is not None
        memory, handles = handles[-1].memory(), handles[:-1] or None
    elif (data if type(data) is bytes else memoryview(data))[0] == 0:
        memory = memoryview(data)[len(_layout.ON_HEAP) :]
    else:
        return load(payload)
    (start, size), *buffers = _layout.ranges_of(memoryview(memory))
    return load((memoryview(memory)[start : start + size], handles), buffers=[own_copy(memory, *each) for each in buffers])


def links_of_pickle(what: str) -> Links:
    """Returns those of the pickle that this thread is writing for covey."""
    if _state.writing is None:
        raise TypeError(f"{what} can be sent through covey, but not pickled otherwise")
    return _state.writing


def write_handle(handle: Any, what: str) -> int:
    handles = links_of_pickle(what)[0]
    handles.append(handle)
    return len(handles) - 1


def read_handle(index: int) -> Any:
    assert _state.handles is not None
    return _state.handles[index]


def read_input(index: int) -> Any:
    assert _state.inputs is not None
    return note_input(load_result(_state.inputs[index]))


def note_input(value: Any) -> Any:
    if (job := _channel.current.get()) is not None:
        job.inputs = job.inputs or {}
        job.inputs[id(value)] = value
    return value


def is_input(value: Any) -> bool:
    """Returns whether the running call has got this value in place of a future."""
    job = _channel.job_of_thread()
    return job is not None and id(value) in (job.inputs or ())
