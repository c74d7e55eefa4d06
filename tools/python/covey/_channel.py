"""An interpreter's end of the socket over which it gets jobs. native/interpreter.cpp is the other end."""

import collections
import contextvars
import os
import select
import signal
import socket
import struct
import sys
import threading
from typing import Any

from . import _native
from ._protocol import CANCEL, INTERRUPT, PRINTED, WARNING
from ._running import Interrupted, raise_in_thread

HAS_LINKS, HAS_PRINTER, IS_FROM_SCRIPT, REPORTS_START, ENDS_BATCH, IS_SHARED = 1, 2, 4, 8, 16, 32
INTERRUPT_SIGNAL = signal.SIGRTMIN + 2  # says that there is something to read
_INCOMING = struct.Struct("=6Q2BHI")
_OUTGOING = struct.Struct("=2Q2B6x")
_READ_SIZE = 1 << 14


class Job:
    """A call, or a step of a generator or actor."""

    actor: Any = None
    task: Any = None  # of asyncio, once it is a coroutine
    thread: int | None = None  # while a function runs on it
    unsent: dict[int, str] | None = None  # the unfinished line of each file
    generators: list[Any] | None = None  # see _draws.py
    inputs: dict[int, Any] | None = None  # by id, the values that have arrived in place of futures
    is_cancelled = False
    is_interrupted = False
    is_done = False

    def __init__(self, head: tuple[int, ...], data: Any) -> None:
        _, self.number, self.target, self.function, self.context, self.initializer, self.action, self.flags, self.returns, self.ticket = (
            head
        )
        self.data = data


def receive(connection: socket.socket, size: int, start: bytes = b"") -> bytes:
    """Returns so many bytes, of which `start` has arrived already."""
    pieces, size = [start] if start else [], size - len(start)
    while size:
        pieces.append(connection.recv(size, socket.MSG_WAITALL))
        if not pieces[-1]:
            raise ConnectionError("the other process has ended")
        size -= len(pieces[-1])
    return b"".join(pieces)


class Channel:
    """Only the main thread reads. Any thread may send."""

    def __init__(self, connection: socket.socket) -> None:
        self.file = connection.fileno()
        self.jobs: collections.deque[Job] = collections.deque()
        self.unfinished: dict[int, Job] = {}
        self._connection = connection
        self._readable = select.poll()
        self._readable.register(self.file, select.POLLIN)
        self._main_thread = threading.get_ident()
        self.on_main: Job | None = None  # whose function the main thread runs
        self._sender: int | None = None
        self._is_signalled = False
        self._send_lock = threading.RLock()
        self._thread_lock = threading.Lock()
        signal.signal(INTERRUPT_SIGNAL, self._on_signal)

    def read(self) -> bool:
        """Waits for frames, and adds their jobs to `jobs`. Returns False once the worker has closed the socket."""
        try:
            self._readable.poll()  # a blocking read would also wake up when the worker takes an answer
            data = os.read(self.file, _READ_SIZE)
            offset = 0
            while offset < len(data):
                if len(data) - offset < _INCOMING.size:
                    data, offset = receive(self._connection, _INCOMING.size, data[offset:]), 0
                head = _INCOMING.unpack_from(data, offset)
                start = offset + _INCOMING.size
                offset = start + head[0]
                body = data[start:offset] if offset <= len(data) else receive(self._connection, head[0], data[start:])
                if head[6] == CANCEL or head[6] == INTERRUPT:
                    self._cancel(head[1], head[6] == INTERRUPT)
                else:
                    job = self.unfinished[head[1]] = Job(head, body)
                    self.jobs.append(job)
        except ConnectionError:
            return False
        return bool(data)

    def has_unread(self, timeout_ms: int = 0) -> bool:
        return bool(self.jobs or self._readable.poll(timeout_ms))

    def send(self, job: Job, status: int, data: Any = b"", detail: int = 0) -> None:
        head = _OUTGOING.pack(len(data), job.number, status, detail)
        with self._send_lock:
            try:
                self._sender = threading.get_ident()
                if len(data) <= _READ_SIZE or status == PRINTED:  # an interruption must not come between the two
                    self._connection.sendall(head + data)
                else:
                    self._connection.sendall(head)
                    self._connection.sendall(data)
            except OSError:
                os._exit(1)  # the worker has gone
            finally:
                self._sender = None
        if self._is_signalled and threading.get_ident() == self._main_thread:
            self._on_signal()

    def call(self, job: Job, function: Any, args: tuple[Any, ...], kwargs: dict[str, Any] | None) -> Any:
        """Runs a job's function on this thread, where an interruption can reach it."""
        thread = threading.get_ident()
        if thread == self._main_thread:
            try:
                self.on_main = job
                if self._is_signalled:
                    self._on_signal()
                return function(*args, **kwargs) if kwargs else function(*args)
            finally:
                self.on_main = None
        try:
            job.thread = thread
            if job.is_cancelled:
                raise Interrupted
            return function(*args, **kwargs) if kwargs else function(*args)
        finally:
            with self._thread_lock:
                job.thread = None
                if job.is_interrupted:
                    raise_in_thread(thread, None)

    def _cancel(self, number: int, interrupts: bool) -> None:
        job = self.unfinished.get(number)
        if job is None or job.is_interrupted:
            return
        with self._thread_lock:
            was_cancelled, job.is_cancelled, job.is_interrupted = job.is_cancelled, True, interrupts
            if job.task is not None and not was_cancelled:
                job.task.get_loop().call_soon_threadsafe(job.task.cancel)
            elif interrupts and job.thread is not None:
                raise_in_thread(job.thread, Interrupted)

    def _on_signal(self, *arguments: Any) -> None:
        job = self.on_main
        self._is_signalled = job is None or self._sender == self._main_thread
        if job is None or self._is_signalled or _native.is_forked():
            return
        self.on_main = None  # a further signal must not read too
        while self._readable.poll(0) and self.read():
            pass
        if job.is_interrupted:
            raise Interrupted
        self.on_main = job
        if self._is_signalled:
            self._on_signal()


channel: Channel | None = None  # in an interpreter
is_threaded = False  # the interpreter runs several tasks at a time
only_actor: Any = None  # unless the interpreter is shared
current: contextvars.ContextVar[Job | None] = contextvars.ContextVar("job", default=None)


def job_of_thread() -> Job | None:
    """A thread that a job has started counts as part of it, if the interpreter has no other."""
    if channel is None or _native.is_forked():
        return None
    job = current.get()
    if job is not None and not job.is_done:
        return job
    unfinished = [channel.on_main] if channel.on_main is not None else list(channel.unfinished.values())
    return unfinished[0] if len(unfinished) == 1 else None


def is_in_plain_task() -> bool:
    """Returns False where state lasts: in a script, an actor, and the processes of an executor with an initializer."""
    job = current.get()
    return job is not None and job.actor is None and not job.initializer


def printing_job() -> Job | None:
    job = job_of_thread()
    return job if job is not None and job.flags & HAS_PRINTER else None


def send_output(kind: int, data: bytes) -> bool:
    """Returns False if no script waits for this thread's output."""
    job = printing_job()
    if job is not None and channel is not None:
        channel.send(job, PRINTED, data, kind)
    return job is not None


def warn(text: str) -> None:
    """Warns the script, or else on this process's standard error, which the launcher shows."""
    if not send_output(WARNING, text.encode(errors="backslashreplace")):
        print(f"covey: warning: {text}\n", end="", file=sys.stderr, flush=True)  # one write, because processes share the stream
