"""Puts large results and arguments into objects, so that they travel once, and only to the processes that read them."""

import collections
import contextlib
import pickle
import threading
import time
from typing import Any

from . import _layout, _native, _pickling, _session
from ._exceptions import Reduced, ResourceError
from ._future import finish
from ._objects import store
from ._protocol import ATOMS, Payload

MIN_RESULT_BYTES = 128 << 10
MIN_ARGUMENT_BYTES = 1 << 20
_MIN_BUFFER_BYTES = 16 << 10
_MAX_RECENT, _MAX_RECENT_BYTES, _MAX_AGE_S = 64, 256 << 20, 10.0
_ANCHOR_BYTES, _MAX_SHIFT = 256, 64 << 10


def dump_result(value: Any) -> Payload:
    """Returns the payload of a function's or method's result."""
    data = pickle.dumps(value, _pickling.PROTOCOL) if type(value) in ATOMS else b""
    if 0 < len(data) < MIN_RESULT_BYTES:
        return data, None
    handles: list[Any] = []
    buffers: list[pickle.PickleBuffer] = []
    keep = lambda each: memoryview(each).nbytes < _MIN_BUFFER_BYTES or buffers.append(each)  # type: ignore[func-returns-value]
    data = data or _pickling.dump(value, (handles, None, None), buffer_callback=keep)
    if not buffers and len(data) < MIN_RESULT_BYTES:
        return data, handles or None
    pieces, size = _layout.lay_out(data, buffers)
    with contextlib.suppress(ResourceError):  # it goes to the caller instead
        if size >= MIN_RESULT_BYTES:
            return b"", [*handles, store(_session.kept(), pieces, size)]
    return _pickling.dump_value(value) if buffers else (data, handles or None)


def _read(blob: _native.Blob, session: _session.Session) -> Any:
    """Returns a buffer. Unlike `fetch`, it leaves the object free to be spilled afterwards."""
    if (memory := blob.memory()) is not None:
        return memory
    data, handles = finish(blob.fetch(True), session)
    return handles[0].memory() if handles else memoryview(data)[len(_layout.ON_HEAP) :]


def _load_buffer(index: int, is_read_only: bool) -> Any:
    memory = _read(_pickling.read_handle(index), _session.kept())
    copy = _pickling.own_copy(memory, 0, memoryview(memory).nbytes)
    return memoryview(copy).toreadonly() if is_read_only else copy


def _load_pickle(head: bytes, index: int, start: int, end: int, tail: bytes) -> Any:
    middle = memoryview(_read(_pickling.read_handle(index), _session.kept()))[start:end]
    return pickle.loads(b"".join((head, middle, tail)) if head or tail else middle)


class Arguments:
    """The large arguments of a session's recent calls. It compares contents, because a value may change between calls. Thread-safe."""

    def __init__(self, session: _session.Session) -> None:
        self._session = session
        self._lock = threading.RLock()
        # By sample, with the time of the last use, which gives the order.
        self._recent: collections.OrderedDict[Any, tuple[_native.Blob, float]] = collections.OrderedDict()

    def forget(self, max_age_s: float = _MAX_AGE_S) -> None:
        with self._lock:
            size = sum(blob.size for blob, _ in self._recent.values())
            while self._recent:
                key, (blob, used_at) = next(iter(self._recent.items()))
                is_full = len(self._recent) > _MAX_RECENT or (size > _MAX_RECENT_BYTES and len(self._recent) > 1)
                if not is_full and time.monotonic() - used_at < max_age_s:
                    return
                size -= blob.size
                del self._recent[key]

    def _use(self, key: Any, blob: _native.Blob, links: _pickling.Links) -> int:
        self._recent[key] = blob, time.monotonic()
        self._recent.move_to_end(key)
        self.forget()
        assert links[2] is not None
        links[0].append(blob)
        links[2].append(blob)
        return len(links[0]) - 1

    def reduce_array(self, array: Any) -> Any:
        """Returns a reduction of a NumPy array whose elements are in an object, or NotImplemented."""
        if type(array).__module__ != "numpy" or array.nbytes < MIN_ARGUMENT_BYTES:
            return NotImplemented
        function, (buffer, *details), *rest = array.__reduce_ex__(_pickling.PROTOCOL)
        if type(buffer) is not pickle.PickleBuffer:
            return function, (buffer, *details), *rest
        data = buffer.raw()
        key = data.nbytes, data[:: data.nbytes // 251 | 1].tobytes()
        try:
            with self._lock:
                blob = self._recent.get(key, (None,))[0]
                if blob is None or _native.common_size(data, _read(blob, self._session), False) != data.nbytes:
                    blob = store(self._session, [(0, data)], data.nbytes)
                index = self._use(key, blob, _pickling.links_of_pickle("an array"))
        except ResourceError:
            return NotImplemented
        return function, (Reduced(_load_buffer, (index, data.readonly)), *details), *rest

    def _overlap(self, data: bytes, blob: _native.Blob) -> tuple[int, int, int] | None:
        """Returns where the same bytes start in the pickle and in the object, and their number, if they are nearly all."""
        old = memoryview(_read(blob, self._session))
        middle = len(old) // 2
        anchor = bytes(old[middle : middle + _ANCHOR_BYTES])
        # Repetitive data has the anchor everywhere, so the likely places come first.
        for at in (middle, len(data) - len(old) + middle, data.find(anchor, middle - _MAX_SHIFT, middle + _MAX_SHIFT)):
            if at >= 0 and data.startswith(anchor, at):
                before = _native.common_size(memoryview(data)[:at], old[:middle], True)
                size = before + _native.common_size(memoryview(data)[at:], old[middle:], False)
                if len(data) - size <= 2 * _MAX_SHIFT:
                    return at - before, middle - before, size
        return None

    def shorten(self, data: bytes, links: _pickling.Links) -> bytes:
        """Returns a pickle that loads as a large one does. Those of calls that share an argument differ only at their ends."""
        try:
            with self._lock:
                similar = [(key, blob) for key, (blob, _) in reversed(self._recent.items()) if type(key) is object]
                for key, blob in [each for each in similar if abs(each[1].size - len(data)) <= _MAX_SHIFT][:4]:
                    if (found := self._overlap(data, blob)) is not None:
                        break
                else:
                    key, blob, found = object(), store(self._session, [(0, data)], len(data)), (0, 0, len(data))
                index = self._use(key, blob, links)
        except ResourceError:
            return data
        at, start, size = found
        return pickle.dumps(Reduced(_load_pickle, (data[:at], index, start, start + size, data[at + size :])), _pickling.PROTOCOL)


def arguments_of(session: _session.Session) -> Arguments:
    if session.arguments is None:
        session.arguments = Arguments(session)
    return session.arguments
