"""The process that forks a worker's interpreters, and ends them with all that they have started.

It has no threads, no peer and no code of the script, so a fork is safe and takes milliseconds. native/pool.cpp gives the commands.
"""

import collections
import contextlib
import ctypes
import gc
import itertools
import os
import select
import signal
import socket
import struct
import time
from typing import NamedTuple

from ._channel import INTERRUPT_SIGNAL
from ._proxy import NUMBER
from ._signals import reset_in_forked_children

_START, _INTERRUPT, _KILL, _CLOSE = range(4)
_OTHER, _KILLED, _CUT_OFF = b"\0", b"\1", b"\2"  # exit_cause of native/interpreter.hpp
_COMMAND = struct.Struct("=6Q")
_END_TIMEOUT_S = 1.0
_SET_PARENT_DEATH_SIGNAL, _SET_CHILD_SUBREAPER = 1, 36

_prctl = ctypes.CDLL(None).prctl


class Start(NamedTuple):
    """What a new interpreter is for."""

    number: int
    threads: int  # 0: the default
    gpus: int  # a bit for each
    task_index: int | None  # among those for tasks without GPUs
    connection: socket.socket
    is_threaded: bool


def _set(option: int, value: int) -> None:
    _prctl(option, *map(ctypes.c_ulong, (value, 0, 0, 0)))


def _children() -> set[int]:
    own = os.getpid()
    with contextlib.suppress(OSError), open(f"/proc/self/task/{own}/children") as file:
        return set(map(int, file.read().split()))
    found = set()
    for name in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError), open(f"/proc/{name}/stat", "rb") as status:
            if int(status.read().rpartition(b") ")[2].split()[1]) == own:
                found.add(int(name))
    return found


def _ignore(*arguments: object) -> None:
    """Unlike SIG_IGN, a handler is not inherited by the programs that a task starts."""


class _Forker:
    def __init__(self, control: socket.socket, grace_s: int) -> None:
        self._grace_s = grace_s
        self._overdue: set[int] = set()
        self._control = control
        self._numbers: dict[int, int] = {}  # by pid
        self._pids: dict[int, int] = {}
        self._task_indices: dict[int, int] = {}  # by number
        self._deadlines: dict[int, float] = {}
        self._unsent: collections.deque[bytes] = collections.deque()  # one for each interpreter at most
        self._wakeup = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)

    def serve(self) -> Start:
        """Returns in each new interpreter."""
        signal.signal(signal.SIGCHLD, _ignore)
        signal.set_wakeup_fd(self._wakeup[1], warn_on_full_buffer=False)
        events = select.poll()
        events.register(self._wakeup[0], select.POLLIN)
        is_open = True
        while is_open or self._pids:
            if is_open:
                events.register(self._control, select.POLLIN | (select.POLLOUT if self._unsent else 0))
            ready = dict(events.poll(100 if self._deadlines else None))
            if ready.get(self._control.fileno(), 0) & ~select.POLLOUT:
                try:
                    data, files, _, _ = socket.recv_fds(self._control, _COMMAND.size, 1)
                except ConnectionError:
                    data, files = b"", []
                if not data:
                    is_open = False
                    events.unregister(self._control)
                    self._deadlines = dict.fromkeys(self._pids, time.monotonic() + _END_TIMEOUT_S)
                elif (started := self._obey(data, files)) is not None:
                    return started
            if self._wakeup[0] in ready:
                os.read(self._wakeup[0], 4096)
                self._reap()
                if not is_open:  # many take a while, and only those that make no progress are killed
                    self._deadlines = dict.fromkeys(self._pids, time.monotonic() + _END_TIMEOUT_S)
            for number in [number for number, deadline in self._deadlines.items() if deadline < time.monotonic()]:
                os.kill(self._pids[number], signal.SIGKILL)
                self._overdue.add(number)
            with contextlib.suppress(OSError):  # the socket is full, or the worker has gone
                while self._unsent:
                    self._control.send(self._unsent[0], socket.MSG_DONTWAIT)
                    self._unsent.popleft()
        os._exit(0)

    def _obey(self, command: bytes, files: list[int]) -> Start | None:
        verb, number, threads, gpus, runs_tasks, is_threaded = _COMMAND.unpack(command)
        if verb == _START:
            return self._fork(number, threads, gpus, bool(runs_tasks), bool(is_threaded), files[0])
        if number in self._pids and verb == _CLOSE:
            self._deadlines[number] = time.monotonic() + self._grace_s
        elif number in self._pids:
            os.kill(self._pids[number], signal.SIGKILL if verb == _KILL else INTERRUPT_SIGNAL)
        return None

    def _fork(self, number: int, threads: int, gpus: int, runs_tasks: bool, is_threaded: bool, file: int) -> Start | None:
        taken = set(self._task_indices.values())
        index = next(each for each in itertools.count() if each not in taken) if runs_tasks and not gpus else None
        try:
            pid = os.fork()
        except OSError as error:
            pid = -1
            self._unsent.append(NUMBER.pack(number) + _OTHER + f"it could not be forked: {error.strerror}".encode())
        if pid == 0:
            signal.set_wakeup_fd(-1)
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            self._control.close()
            for each in self._wakeup:
                os.close(each)
            os.set_inheritable(file, False)
            _set(_SET_PARENT_DEATH_SIGNAL, signal.SIGKILL)
            _set(_SET_CHILD_SUBREAPER, 1)  # so that its descendants come to the forker only when it ends
            return Start(number, threads, gpus, index, socket.socket(fileno=file), is_threaded)
        os.close(file)
        if pid > 0:
            self._numbers[pid], self._pids[number] = number, pid
            if index is not None:
                self._task_indices[number] = index
        return None

    def _reap(self) -> None:
        with contextlib.suppress(ChildProcessError):
            while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                if (number := self._numbers.pop(ended[0], None)) is not None:
                    del self._pids[number]
                    self._task_indices.pop(number, None)
                    self._deadlines.pop(number, None)
                    code = os.waitstatus_to_exitcode(ended[1])
                    text = f"exit code {code}" if code >= 0 else f"signal {-code} ({signal.strsignal(-code)})"
                    cause = _KILLED if code == -signal.SIGKILL else _OTHER
                    if number in self._overdue and code != 0:
                        text, cause = f"it was killed after {self._grace_s} s", _CUT_OFF
                    self._overdue.discard(number)
                    self._unsent.append(NUMBER.pack(number) + cause + text.encode())
        self._end_orphans()

    def _end_orphans(self) -> None:
        """Each round makes the children of the last one orphans."""
        for _ in range(100):
            killed = []
            for pid in _children() - self._numbers.keys():
                with contextlib.suppress(OSError):  # it belongs to another user
                    os.kill(pid, signal.SIGKILL)
                    killed.append(pid)
            if not killed:
                return
            for pid in killed:
                os.waitpid(pid, 0)


def serve(control: socket.socket, grace_s: int) -> Start:
    """Returns in each new interpreter. The forker exits after the worker has closed the socket.

    An interpreter that is closed has `grace_s` to exit.
    """
    # A launcher signals all processes of a worker, whose peer then lets the running calls finish.
    for number in (signal.SIGTERM, signal.SIGINT, INTERRUPT_SIGNAL):
        signal.signal(number, _ignore)
    _set(_SET_CHILD_SUBREAPER, 1)
    gc.freeze()  # a collection in an interpreter would copy the pages of these objects
    started = _Forker(control, grace_s).serve()
    reset_in_forked_children((signal.SIGTERM, signal.SIGINT), _ignore)
    return started
