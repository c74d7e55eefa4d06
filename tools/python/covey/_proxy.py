"""Lets an interpreter use the worker's peer: each object of `_native` that it gets stands for one that _bridge.py keeps."""

import array  # noqa: F401  # the socket module would load it to pass a descriptor, when none may be free
import collections
import contextlib
import functools
import io
import os
import pickle
import select
import socket
import struct
import threading
from collections.abc import Callable, Sequence
from typing import Any

from . import _channel, _native
from ._exceptions import ResourceError
from ._protocol import CANCELLED

NUMBER = struct.Struct("=Q")
# A segment's descriptor in the worker, its inode and its size; and an object's offset in it.
Location = tuple[int, int, int, int]
_MAX_IDLE_CONNECTIONS = 4

released: collections.deque[int] = collections.deque()  # the next request tells the worker


def send_message(connection: socket.socket, data: bytes | memoryview) -> None:
    if len(data) > 1 << 16:
        connection.sendall(NUMBER.pack(len(data)))
        connection.sendall(data)
    else:
        connection.sendall(NUMBER.pack(len(data)) + data)


def receive_message(connection: socket.socket) -> io.BytesIO:
    return io.BytesIO(_channel.receive(connection, NUMBER.unpack(_channel.receive(connection, NUMBER.size))[0]))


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


def is_closed(connection: socket.socket) -> bool:
    hangup = select.poll()
    hangup.register(connection, select.POLLRDHUP)
    return bool(hangup.poll(0))


def _is_out_of_descriptors() -> bool:
    """A worker that is alive drops a connection only if it cannot take its descriptor. It may have dropped the anchor too."""
    with _Worker.lock:
        if _Worker.anchor is not None and is_closed(_Worker.anchor):
            _Worker.anchor = None
    return not is_closed(_Worker.connector)


class Pickler(pickle.Pickler):
    """Leaves out the objects for which `refer` returns something, and copies the runtime's memory."""

    def __init__(self, file: io.BytesIO, refer: Callable[[Any], Any], **options: Any) -> None:
        super().__init__(file, 5, **options)
        self.persistent_id = refer  # type: ignore[assignment]

    def reducer_override(self, value: Any) -> Any:
        return (bytes, (pickle.PickleBuffer(value),)) if type(value) is _native.Memory else NotImplemented  # type: ignore[arg-type]


class Unpickler(pickle.Unpickler):
    def __init__(self, file: io.BytesIO, resolve: Callable[[Any], Any], **options: Any) -> None:
        super().__init__(file, **options)
        self.persistent_load = resolve  # type: ignore[assignment]


def _refer(value: Any) -> Any:
    return value._number if isinstance(value, _Proxy) else tuple(value.given.items()) if type(value) is _native.Options else None


def request(operation: str, *args: Any, buffers: Sequence[Any] = ()) -> Any:
    """Runs a method of the bridge's client, for this thread's job. The buffers follow the request."""
    _native.refuse_if_forked()
    job = _channel.job_of_thread()
    file, dropped = io.BytesIO(), []
    Pickler(file, _refer).dump((operation, args))
    connection = _take_connection()
    with contextlib.suppress(IndexError):  # another thread was faster
        while released:
            dropped.append(released.pop())
    pickle.dump((job and job.number, job is _channel.current.get(), dropped), file)
    try:
        send_message(connection, file.getbuffer())
        for each in buffers:
            connection.sendall(each)
        has_raised, value = Unpickler(receive_message(connection), lambda each: _KINDS.get(each[0], _Proxy)(*each[1:])).load()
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


def ask_job(method: str, *args: Any) -> Any:
    """Calls a method of the worker's `_native.Job`. Returns None if this thread has none."""
    return request("ask_job", method, *args)


class _Proxy:
    """Its methods are those of the worker's object, and do not wait."""

    def __init__(self, number: int) -> None:
        self._number = number

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        is_property = name in ("creation", "whole")
        return request("invoke", self, "__getattribute__", (name,)) if is_property else lambda *args: request("invoke", self, name, args)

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


class Code(_Proxy):
    def __init__(self, number: int, key: int) -> None:
        super().__init__(number)
        self.key = key


class _Items(_Proxy):
    def close(self) -> None:
        if not _native.is_forked():
            request("invoke", self, "close", ())


@functools.lru_cache(maxsize=16)
def _map_segment(descriptor: int, inode: int, size: int) -> _native.Memory | None:
    with contextlib.suppress(OSError):
        file = os.open(f"/proc/{_Worker.pid}/fd/{descriptor}", os.O_RDONLY | os.O_CLOEXEC)
        if os.fstat(file).st_ino == inode:
            return _native.map_segment(file, size)
        os.close(file)
    return None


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


_KINDS = {each.__name__.removeprefix("_"): each for each in _Proxy.__subclasses__()}
