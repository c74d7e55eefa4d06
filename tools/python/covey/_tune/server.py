"""The command that covey-tune starts. It forks one trial at a time, and passes on what the processes of that trial report.

After a trial that fails, is stopped or leaves processes behind, it ends as that trial has, and covey-tune ends the rest.
"""

import collections
import contextlib
import ctypes
import gc
import json
import os
import pickle
import resource
import select
import signal
import socket
import struct
import sys
import threading
from collections.abc import Hashable, Mapping
from typing import Any, NamedTuple, NoReturn

from .. import _devices, _environment, _libraries
from . import preloading, script
from .ending import QuickExit
from .reporting import Assignment, Dialog
from .search_path import SearchPath

_SET_CHILD_SUBREAPER = 36
_STOP_SIGNALS = signal.SIGTERM, signal.SIGINT, signal.SIGHUP
_SIGNALS = signal.SIGCHLD, *_STOP_SIGNALS
_CREDENTIALS = struct.Struct("iII")
_REQUEST_TIMEOUT_S = 120
_MAX_NAMES = 8


class Plan(NamedTuple):
    """What is the same for all trials of a run."""

    function: bytes  # from script.dump
    arguments: list[str]  # of the script
    variables: _environment.Variables
    search_path: SearchPath
    metrics: list[str]
    selection: list[str]
    combines: bool
    values_per_step: int  # see _Numbering
    reuses_process: bool
    named_modules: list[str]  # these two: see preloading.preload
    found_modules: list[str] | None


def _say(line: str) -> None:
    os.write(1, f"\ncovey.tune {line}\n".encode())


class _Numbering:
    """Numbers the reports without a step under `select` or `combine`, as covey-tune does, except that each rank counts its own."""

    def __init__(self, values_per_step: int) -> None:
        """With 0, all values belong to one step."""
        self._values_per_step = values_per_step
        self._counts: collections.Counter[Hashable] = collections.Counter()
        self._has_ranks = False

    def next(self, series: Hashable, rank: int, is_rank: bool) -> int:
        self._has_ranks |= is_rank
        earlier = self._counts[series, rank]
        self._counts[series, rank] += 1
        size = 1 if self._has_ranks else self._values_per_step
        return 1 + earlier // size if size else 1

    def is_ambiguous(self) -> bool:
        """Returns whether the reports of a rank may be either steps or folds."""
        return self._has_ranks and self._values_per_step == 0 and max(self._counts.values()) > 1


class _Relay:
    """Answers the requests of one forked process and its descendants."""

    def __init__(self, plan: Plan) -> None:
        self._plan = plan
        self._selected = {each.partition("=")[0] for each in plan.selection}  # names, or values without one
        self.imported: list[str] = []  # libraries that the next trial can get preloaded
        self._begin_trial()

    def _begin_trial(self) -> None:
        self._verdict = b"1"
        self._numbering = _Numbering(self._plan.values_per_step)
        self._has_objective = self._counts_steps = self._has_other_ranks = False
        self._other_names: list[str] = []

    def answer(self, listener: socket.socket) -> None:
        with listener.accept()[0] as client, client.makefile("rb") as lines, contextlib.suppress(ConnectionError):
            client.settimeout(_REQUEST_TIMEOUT_S)
            user = _CREDENTIALS.unpack(client.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size))[1]
            if user == os.geteuid() and (line := lines.readline()).endswith(b"\n"):
                client.sendall(self._handle(json.loads(line)))

    def _handle(self, request: Mapping[str, Any]) -> bytes:
        kind = request["kind"]
        if kind == "function":
            return self._plan.function
        if kind == "next":
            self.warn_of_unused_reports()
            self._begin_trial()
            return _next_request()
        if kind == "pruned":
            _say(kind)
        elif kind == "imported":
            self.imported = request["modules"]
        elif kind == "warning":
            _say("warning " + " ".join(request["text"].split()))
        elif kind == "result":
            self._forward(request)
        elif request["rank"] != 0 and not self._plan.combines and "rank" not in self._selected:
            self._has_other_ranks = True
        else:
            has_objective = self._plan.metrics[0] in request["values"]
            self._has_objective |= has_objective
            if has_objective and not request["names_step"] and not self._counts_steps:
                self._counts_steps = True
                _say("counts steps")
            self._other_names = sorted({*self._other_names, *request["values"], *request["others"]})[:_MAX_NAMES]
            self._forward(request)
            self._verdict = sys.stdin.buffer.read(1)
        return self._verdict

    def _forward(self, request: Mapping[str, Any]) -> None:
        fields = {"rank": request["rank"], **request["others"]}
        labels = {name: text for name, text in fields.items() if name in self._selected or text in self._selected}
        if (step := request["step"]) is None:
            series = frozenset(labels.items()), next(iter(request["values"]), None)
            step = self._numbering.next(series, request["rank"], request["is_rank"]) if request["values"] else 1
            if self._numbering.is_ambiguous():
                _say("problem gave several reports of a rank without step=. Pass that, or give `combine` the number of ranks, as in mean:2")
        _say(f"{request['kind']} {json.dumps({**labels, 'step': step, **request['values']}, ensure_ascii=False)}")

    def warn_of_unused_reports(self) -> None:
        if self._has_objective:
            return
        if self._other_names:
            names, objective = ", ".join(self._other_names), self._plan.metrics[0]
            _say(f'warning tune.report got {names}, but never the objective "{objective}"; name that with minimize= or maximize=')
        if self._has_other_ranks:
            _say('warning only the reports of rank 0 count, and it sent none; pass select="rank=N" or combine="mean"')


def _follow(pid: int, listener: socket.socket, relay: _Relay) -> tuple[int, bool]:
    """Returns the trial's exit code, and whether this process may run another. The caller has blocked the signals."""
    received: set[int] = set()
    wakeup, waker = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
    signal.set_wakeup_fd(waker, warn_on_full_buffer=False)
    handlers = {each: signal.signal(each, lambda number, frame: received.add(number)) for each in _SIGNALS}
    signal.pthread_sigmask(signal.SIG_UNBLOCK, _SIGNALS)
    code, has_children = None, True
    while True:
        try:
            while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                code = os.waitstatus_to_exitcode(ended[1]) if ended[0] == pid else code
        except ChildProcessError:
            has_children = False
        if code is not None:
            break
        ready = select.select([wakeup, listener.fileno()], [], [])[0]
        if wakeup in ready:
            os.read(wakeup, 4096)
        else:
            relay.answer(listener)
    for each, handler in handlers.items():
        signal.signal(each, handler)
    signal.set_wakeup_fd(-1)
    os.close(wakeup)
    os.close(waker)
    return code, code == 0 and not has_children and received.isdisjoint(_STOP_SIGNALS)


def _exit_as(code: int) -> NoReturn:
    if code < 0:
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))  # its core would replace that of the trial
        if -code != signal.SIGKILL:
            signal.signal(-code, signal.SIG_DFL)
        signal.raise_signal(-code)
    os._exit(code if code >= 0 else 128 - code)


def _next_request() -> bytes:
    """Waits for the next trial."""
    _say("idle")
    size = sys.stdin.buffer.readline()
    if not size:
        _exit_as(0)
    return sys.stdin.buffer.read(int(size))


def _enter(request: bytes, count: int) -> list[str]:
    """Moves to the trial's folder, and returns its arguments."""
    *words, folder = os.fsdecode(request).split("\0")
    os.chdir(folder)
    os.environ["PWD"] = folder
    return words[-count:]


def _assignment(plan: Plan, arguments: list[str], address: str) -> Assignment:
    origin, number, seed, *texts = arguments
    may_repeat = plan.combines or bool(plan.selection)
    return Assignment(int(number), int(seed), os.getcwd(), origin, texts, plan.metrics, may_repeat, sys.path, address, os.getpid())


def _adopt_orphans() -> None:
    ctypes.CDLL(None).prctl(_SET_CHILD_SUBREAPER, *map(ctypes.c_ulong, (1, 0, 0, 0)))


def _is_alone() -> bool:
    """Returns whether a trial has left no process, and no thread that the interpreter would wait for."""
    with contextlib.suppress(ChildProcessError):
        os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
        return False
    return sum(not each.daemon for each in threading.enumerate()) == 1


def _preload(named: list[str], found: list[str], ending: QuickExit) -> None:
    gc.disable()  # imports leave little garbage, and each collection visits all that they have made
    preloading.preload(named, found)
    ending.freeze()
    gc.enable()


def _fork_trials(plan: Plan, arguments: list[str], ending: QuickExit) -> Assignment:
    """Returns in each trial."""
    while True:
        address = "covey-tune-" + os.urandom(16).hex()
        with socket.socket(socket.AF_UNIX) as listener:
            listener.bind("\0" + address)
            listener.listen()
            signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS)
            if (pid := os.fork()) == 0:
                signal.pthread_sigmask(signal.SIG_UNBLOCK, _SIGNALS)
                return _assignment(plan, arguments, address)
            relay = _Relay(plan)
            code, may_go_on = _follow(pid, listener, relay)
        if code == 0:
            relay.warn_of_unused_reports()
        if not may_go_on:
            _exit_as(code)
        arguments = _enter(_next_request(), len(arguments))
        if relay.imported:
            _preload([], relay.imported, ending)


def serve() -> None:
    plan: Plan = pickle.load(sys.stdin.buffer)
    plan.search_path.restore_order()
    arguments = sys.argv[1:]
    sys.argv[1:] = plan.arguments
    _libraries.watch_imports()
    _environment.note_start(None, ())
    _environment.apply(plan.variables)
    _adopt_orphans()
    ending = QuickExit()
    _preload(plan.named_modules, plan.found_modules or [], ending)
    trial = _fork_trials(plan, arguments, ending)
    variables = preloading.variables()
    with open(os.devnull, "rb") as nothing:
        os.dup2(nothing.fileno(), 0)
    preloading.reseed()
    if plan.reuses_process:
        _adopt_orphans()
    call = script.become_script(plan.function, trial)
    script.run_trial(call, trial)
    while plan.reuses_process and _is_alone() and not _devices.fatal_error(has_failed=False):
        gc.collect()  # closes the files that the trial has dropped
        ending.flush()
        trial = _assignment(plan, _enter(Dialog(trial).ask("next"), len(arguments)), trial.address)
        script.run_trial(call, trial)
    if plan.found_modules is not None and (modules := preloading.safe_among(ending.new_modules())) and preloading.variables() == variables:
        Dialog(trial).ask("imported", modules=modules)
    ending.allow()
