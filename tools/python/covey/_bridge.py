"""Serves the requests of interpreters in the worker's process. _proxy.py is the other side."""

import contextlib
import functools
import io
import itertools
import os
import pickle
import queue
import select
import socket
import threading
import time
import types
from collections.abc import Callable
from typing import Any

from . import _native, _new_files
from ._future import finish
from ._proxy import NUMBER, Location, Pickler, Unpickler, is_closed, receive_message, send_message
from ._session import Session

_KEPT = (_native.Call, _native.Group, _native.Code, _native.Actor, _native.Input, _native.Items, _native.Blob, _native.Session)
_SLICE_S = 0.25
_MAX_SENT_AHEAD = 1 << 16


@functools.lru_cache(maxsize=256)
def _options(given: tuple[tuple[str, Any], ...]) -> _native.Options:
    return _native.Options(dict(given))


def _contents(blob: _native.Blob, max_copied: float) -> Location | _native.Memory | None:
    memory = blob.memory()
    if memory is None or (place := memory.locate()) is None:
        return memory if blob.size <= max_copied else None
    about = os.fstat(place[0])
    return place[0], about.st_ino, about.st_size, place[1]


class _Client:
    """What one interpreter refers to."""

    def __init__(self, number: int) -> None:
        self.number = number
        self.objects: dict[int, Any] = {}
        self.numbers = itertools.count(1)
        self.finished: queue.SimpleQueue[int] = queue.SimpleQueue()

    def refer(self, value: Any) -> Any:
        if (kind := type(value)) not in _KEPT:
            return None
        self.objects[number := next(self.numbers)] = value
        if kind is _native.Blob:
            return "Blob", number, value.size, _contents(value, _MAX_SENT_AHEAD)
        return ("Code", number, value.key) if kind is _native.Code else (kind.__name__, number)

    def resolve(self, identity: Any) -> Any:
        return _options(identity) if type(identity) is tuple else self.objects[identity]


class _Connection:
    """Its public methods are the operations, apart from `serve`. It has a thread of its own."""

    def __init__(self, session: Session, client: _Client, connection: socket.socket) -> None:
        self._session, self._client, self._connection = session, client, connection
        self._job: _native.Job | None = None
        self._job_number = 0
        self._is_own_thread = False  # of the job, which cannot go on while it waits

    def serve(self) -> None:
        with self._connection, contextlib.suppress(OSError, KeyError):  # the interpreter has ended
            while True:
                self._answer(receive_message(self._connection))

    def _answer(self, request: io.BytesIO) -> None:
        operation, args = Unpickler(request, self._client.resolve).load()
        job, self._is_own_thread, released = pickle.load(request)
        for number in released:
            self._client.objects.pop(number, None)
        self._job = _native.find_job(self._client.number, job) if job else None
        self._job_number = 0 if self._job is None else job
        _native.set_parent_job(self._job)
        try:
            answer = False, getattr(self, operation)(*args)
        except Exception as error:  # noqa: BLE001
            answer = True, error.with_traceback(None)
        finally:
            self._job = None
            _native.set_parent_job(None)
        file = io.BytesIO()
        Pickler(file, self._client.refer).dump(answer)
        send_message(self._connection, file.getbuffer())

    def _wait(self, wait: Callable[[float], Any], seconds: float | None, after_a_while: Callable[[], None] | None = None) -> Any:
        """Returns what `wait` has returned last. Gives up when the interpreter has hung up."""
        deadline = time.monotonic() + (float("inf") if seconds is None else seconds)
        while not (outcome := wait(min(deadline - time.monotonic(), _SLICE_S))) and time.monotonic() < deadline:
            if is_closed(self._connection):
                break
            if after_a_while is not None:
                after_a_while()
                after_a_while = None
        return outcome

    def session(self) -> _native.Session:
        return self._session.native

    def release(self) -> None:
        """Each request does that."""

    def invoke(self, target: Any, name: str, args: tuple[Any, ...]) -> Any:
        return getattr(target, name)(*args)

    def ask_job(self, name: str, *args: Any) -> Any:
        return self._job and getattr(self._job, name)(*args)

    def deliver_files(self, opened: dict[str, bool]) -> None:
        assert _new_files.outbox is not None
        _new_files.outbox.deliver(self._session.native, opened)

    def code(self, key: int) -> Any:
        assert self._job is not None
        return finish(self._job.fetch_code(key), self._session)

    def contents(self, blob: _native.Blob, must_copy: bool) -> Any:
        return blob.memory() if must_copy else _contents(blob, float("inf"))

    def put(self, ranges: list[tuple[int, int]], size: int, replicas: int) -> _native.Call:
        try:
            return self._session.native.put(ranges, size, replicas, self._connection.fileno())
        except RuntimeError as error:
            left = sum(length for _, length in ranges) if hasattr(error, "code") else 0  # there was no memory for them
            while left and (piece := self._connection.recv(min(left, 1 << 20))):
                left -= len(piece)
            raise

    def _resume(self, call: _native.Call | None = None) -> None:
        """Waits until the task has a worker again. One whose wait has timed out goes on at once, so that it can cancel the call."""
        if self._job is not None:
            if call is not None:
                self._job.note_poll(call)
            self._wait(self._job.wait_for_slot, None)

    def poll(self, call: _native.Call) -> bool:
        """A task gives up its worker until the call is done, because it may now wait in any way."""
        is_done = call.poll()
        self._resume(call)
        return is_done

    def watch(self, call: _native.Call) -> bool:
        """As `poll`, for a caller that says with the next two operations when it waits."""
        is_done = call.poll()
        self.ask_job("note_watch", call)
        return is_done

    def begin_wait(self) -> int:
        """Returns the number of the job that waits, or 0."""
        self.ask_job("count_waits", 1)
        return self._job_number

    def end_wait(self, begun: int, is_over: bool) -> None:
        """`begun` is from `begin_wait`, or 0. A wait that has timed out may be repeated, so the task stays without a worker."""
        self.ask_job("count_watched", not is_over)
        if begun and (job := _native.find_job(self._client.number, begun)) is not None:  # a thread can outlive its task
            job.count_waits(-1)
        if is_over:
            self._resume()

    def wait(self, group: _native.Group, seconds: float | None) -> bool:
        self.ask_job("count_waits", 1)
        is_done = bool(self._wait(group.wait, seconds))
        self.ask_job("count_waits", -1)
        if is_done:
            self._resume()
        return is_done

    def wait_for_call(self, call: _native.Call, seconds: float | None, frees_worker: bool) -> tuple[bool, Any]:
        job = self._job if frees_worker and not call.is_done() else None
        is_stuck = job is not None and self._is_own_thread and seconds is None
        note_wait = functools.partial(self.ask_job, "set_awaited", call) if is_stuck else None  # which lets the runtime find a deadlock
        if job is not None:
            job.count_waits(1)
        is_done = self._wait(lambda limit: call.wait(limit, False), seconds, note_wait)
        if is_stuck:
            self.ask_job("set_awaited", None)
        if job is not None:
            job.count_waits(-1)
        if is_done and frees_worker:
            self._resume(call)
        return is_done, call.result() if is_done else None

    def subscribe(self, call: _native.Call, token: int) -> bool:
        future: Any = types.SimpleNamespace(done=functools.partial(self._client.finished.put, token))
        is_pending = self._session.subscribe(future, call)
        if not is_pending:
            self._resume(call)
        return is_pending

    def wait_for_news(self) -> list[int] | None:
        def take(limit: float) -> list[int]:
            tokens: list[int] = []
            with contextlib.suppress(queue.Empty):
                while True:
                    tokens.append(self._client.finished.get(not tokens, limit))
            return tokens

        return self._wait(take, None) or None


def serve(session: Session, listener: socket.socket, forker: socket.socket) -> None:
    """Returns when the forker has ended. An interpreter's first connection carries nothing, and ends with it."""
    clients: dict[int, _Client] = {}
    anchors: dict[int, int] = {}
    events = select.epoll()
    events.register(listener, select.EPOLLIN)
    events.register(forker, select.EPOLLRDHUP)
    while True:
        for file, _ in events.poll():
            if file == forker.fileno():
                return
            if file in anchors:
                events.unregister(file)
                clients.pop(anchors.pop(file)).objects.clear()
                os.close(file)
                continue
            data, files, _, _ = socket.recv_fds(listener, NUMBER.size + 1, 1, socket.MSG_CMSG_CLOEXEC)
            if not data:
                return
            (number,) = NUMBER.unpack_from(data)
            for each in files:
                os.set_inheritable(each, False)
                if data[-1]:
                    clients[number], anchors[each] = _Client(number), number
                    events.register(each, select.EPOLLRDHUP)
                elif number not in clients:
                    os.close(each)
                else:
                    connection = _Connection(session, clients[number], socket.socket(fileno=each))
                    threading.Thread(target=connection.serve, name=f"covey-interpreter-{number}", daemon=True).start()
