"""Pickles values that may contain objects, actors and futures, which travel beside the bytes."""

import io
import pickle
import threading
from collections.abc import Callable, Iterable
from typing import Any

import cloudpickle

from ._protocol import ATOMS, Payload

PROTOCOL = 5
# The handles in a call's arguments, the calls whose results it needs, and the objects that are fetched before it starts.
Links = tuple[list[Any], list[Any] | None, list[Any]]


class _State(threading.local):
    writing: Links | None = None
    handles: list[Any] | None = None
    inputs: list[Payload] | None = None


_state = _State()


def dump(value: Any, links: Links, pickler: Callable[..., Any] = cloudpickle.Pickler, **options: Any) -> bytes:
    """Adds what the value refers to to `links`."""
    outer, _state.writing = _state.writing, links
    try:
        file = io.BytesIO()
        pickler(file, protocol=PROTOCOL, **options).dump(value)
        return file.getvalue()
    finally:
        _state.writing = outer


def dump_result(value: Any) -> Payload:
    if type(value) in ATOMS:
        return pickle.dumps(value, PROTOCOL), None
    handles: list[Any] = []
    return dump(value, (handles, None, [])), handles or None


def load(payload: Payload, inputs: list[Payload] | None = None, buffers: Iterable[Any] | None = None) -> Any:
    data, handles = payload
    if handles is None and inputs is None:
        return pickle.loads(data, buffers=buffers)
    outer = _state.handles, _state.inputs
    _state.handles, _state.inputs = handles, inputs
    try:
        return pickle.loads(data, buffers=buffers)
    finally:
        _state.handles, _state.inputs = outer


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
    return load(_state.inputs[index])
