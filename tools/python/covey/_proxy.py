"""Lets an interpreter use the worker's peer: each object of `_native` that it gets stands for one that _bridge.py keeps."""

import collections
import io
import os
import pickle
import select
import socket
import struct
import threading
from collections.abc import Sequence
from typing import Any

from . import _channel, _native
from ._exceptions import ResourceError
from ._protocol import CANCELLED

NUMBER = struct.Struct("=Q")
# A segment's descriptor in the worker, its inode and its size; and an object's offset in it.
Location = tuple[int, int, int, int]
_MAX_SEGMENTS = 16
_MAX_IDLE_CONNECTIONS = 4

released: collections.deque[int] = collections.deque()  # the next request tells the worker
_segments: dict[int, _native.Memory] = {}  # by inode


def send_message(connection: socket.socket, data: bytes | memoryview) -> None:
    if len(data) > 1 << 16:
        connection.sendall(NUMBER.pack(len(data)))
        connection.sendall(data)
    else:
        connection.sendall(NUMBER.pack(len(data)) + data)


def _receive(connection: socket.socket, size: int) -> bytes:
    pieces = []
    while size:
        pieces.append(connection.recv(size, socket.MSG_WAITALL))
        if not pieces[-1]:
            raise ConnectionError("the other process has ended")
        size -= len(pieces[-1])
    return b"".join(pieces)


def receive_message(connection: socket.socket) -> io.BytesIO:
    return io.BytesIO(_receive(connection, NUMBER.unpack(_receive(connection, NUMBER.size))[0]))


class _Worker:
    """Each waiting thread has a connection of its own. The worker keeps the objects as long as `anchor` is open."""

    connector: socket.socket
    pid = 0
    interpreter = 0
    anchor: socket.socket | None = None
    idle: collections.deque[socket.socket] = collections.deque()  # noqa: RUF012
    lock = threading.Lock()


def attach(connector: socket.socket, pid: int, interpreter: int) -> None:
    _Worker.connector, _Worker.pid, _Worker.interpreter = connector, pid, interpreter


def _open(is_anchor: bool = False) -> socket.socket:
    own, theirs = socket.socketpair()
    own.settimeout(None)
    with theirs:
        socket.send_fds(_Worker.connector, [NUMBER.pack(_Worker.interpreter), bytes([is_anchor])], [theirs.fileno()])
    return own


def _take_connection() -> socket.socket:
    try:
        return _Worker.idle.pop()
    except IndexError:
        with _Worker.lock:
            _Worker.anchor = _Worker.anchor or _open(is_anchor=True)
            return _open()


def _is_closed(connection: socket.socket) -> bool:
    hangup = select.poll()
    hangup.register(connection, select.POLLRDHUP)
    return bool(hangup.poll(0))


def _is_out_of_descriptors() -> bool:
    """A worker that is alive drops a connection only if it cannot take its descriptor. It may have dropped the anchor too."""
    with _Worker.lock:
        if _Worker.anchor is not None and _is_closed(_Worker.anchor):
            _Worker.anchor = None
    return not _is_closed(_Worker.connector)


class _Pickler(pickle.Pickler):
    def persistent_id(self, value: Any) -> Any:
        if isinstance(value, _Proxy):
            return value._number
        return tuple(value.given.items()) if type(value) is _native.Options else None


class _Unpickler(pickle.Unpickler):
    def persistent_load(self, identity: Any) -> Any:
        kind, *parts = identity
        return _KINDS.get(kind, _Proxy)(*parts)


def request(operation: str, *args: Any, buffers: Sequence[Any] = ()) -> Any:
    """Runs a method of the bridge's client, for this thread's job. The buffers follow the request."""
    _native.refuse_if_forked()
    job = _channel.job_of_thread()
    file, dropped = io.BytesIO(), []
    _Pickler(file, pickle.HIGHEST_PROTOCOL).dump((operation, args))
    connection = _take_connection()
    try:
        while released:
            dropped.append(released.pop())
    except IndexError:  # another thread was faster
        pass
    pickle.dump((job and job.number, job is _channel.current.get(), dropped), file)
    try:
        send_message(connection, file.getbuffer())
        for each in buffers:
            connection.sendall(each)
        has_raised, value = _Unpickler(receive_message(connection)).load()
    except BaseException as failure:
        connection.close()  # an interruption leaves an answer behind
        if isinstance(failure, ConnectionError) and _is_out_of_descriptors():
            raise ResourceError("the worker has too many open files; raise ulimit -n", "overloaded") from None
        raise
    if len(_Worker.idle) < _MAX_IDLE_CONNECTIONS and not (buffers and has_raised):
        _Worker.idle.append(connection)
    else:
        connection.close()
    if has_raised:
        try:
            raise value
        finally:
            del value
    return value


class _Proxy:
    """Its methods are those of the worker's object, and do not wait."""

    def __init__(self, number: int) -> None:
        self._number = number

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        return lambda *args: request("invoke", self, name, args)

    def __del__(self, release: Any = released.append) -> None:
        release(self._number)


class _Call(_Proxy):
    _status: int | None = None
    _result: Any = None  # arrives with the end of a wait

    def wait(self, seconds: float | None, frees_worker: bool) -> bool:
        if self._status is not None:
            return True
        is_done, self._result = request("wait_for_call", self, seconds, frees_worker)
        self._status = self._result and self._result[0]
        return bool(is_done)

    def result(self) -> Any:
        result, self._result = self._result, None
        return result or request("invoke", self, "result", ())

    def poll(self) -> bool:
        return self._status is not None or bool(request("poll", self))

    def is_cancelled(self) -> bool:
        return self._status == CANCELLED if self._status is not None else bool(request("invoke", self, "is_cancelled", ()))

    def subscribe(self, token: int) -> bool:
        return bool(request("subscribe", self, token))


class _Group(_Proxy):
    def wait(self, seconds: float | None) -> bool:
        return bool(request("wait", self, seconds))


class _Code(_Proxy):
    def __init__(self, number: int, key: int) -> None:
        super().__init__(number)
        self.key = key


class _Actor(_Proxy):
    @property
    def creation(self) -> Any:
        return request("attribute", self, "creation")


class _Items(_Proxy):
    @property
    def whole(self) -> Any:
        return request("attribute", self, "whole")

    def close(self) -> None:
        if not _native.is_forked():
            request("invoke", self, "close", ())


def _map_segment(descriptor: int, inode: int, size: int) -> _native.Memory | None:
    segment = _segments.pop(inode, None)
    if segment is None:
        try:
            file = os.open(f"/proc/{_Worker.pid}/fd/{descriptor}", os.O_RDONLY | os.O_CLOEXEC)
        except OSError:
            return None
        if os.fstat(file).st_ino != inode:
            os.close(file)
            return None
        segment = _native.map_segment(file, size)
    _segments[inode] = segment
    for oldest in list(_segments)[:-_MAX_SEGMENTS]:
        _segments.pop(oldest, None)
    return segment


class _Blob(_Proxy):
    def __init__(self, number: int, size: int, contents: Location | bytes | None) -> None:
        super().__init__(number)
        self.size, self._contents = size, contents

    def memory(self) -> Any:
        if self._contents is None:
            self._contents = request("contents", self, False)
        if isinstance(self._contents, tuple):
            if (segment := _map_segment(*self._contents[:3])) is not None:
                return segment.of_object(self._contents[3], self.size, self)
            self._contents = request("contents", self, True)
        return self._contents


class _Session(_Proxy):
    def put(self, parts: list[tuple[int, Any]], size: int, replicas: int) -> Any:
        buffers = [memoryview(each) for _, each in parts]
        ranges = [(offset, each.nbytes) for (offset, _), each in zip(parts, buffers, strict=True)]
        return request("put", ranges, size, replicas, buffers=buffers)

    def wait_for_news(self) -> Any:
        try:
            return request("wait_for_news")
        except OSError:
            return None


def session() -> Any:
    return request("session")


_KINDS: dict[str, type[_Proxy]] = {
    "Call": _Call,
    "Group": _Group,
    "Code": _Code,
    "Actor": _Actor,
    "Items": _Items,
    "Blob": _Blob,
    "Session": _Session,
}
