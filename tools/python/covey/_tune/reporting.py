"""How the processes of a trial reach the server that has forked it."""

import dataclasses
import json
import os
import socket
import sys
import threading
from collections.abc import Mapping
from typing import Any, NamedTuple

VARIABLE = "_COVEY_TUNE_TRIAL"  # has an Assignment as JSON


class Pruned(BaseException):
    """Raised by `report` to end a trial. Let it pass. A function that raises it itself counts as pruned."""


@dataclasses.dataclass(frozen=True)
class Running:
    """The trial of this process. `seed` is below 2**31, and `origin` is the working directory of the study."""

    number: int
    seed: int
    folder: str
    origin: str


class Assignment(NamedTuple):
    """What all processes of a trial know about it."""

    number: int
    seed: int
    folder: str
    origin: str
    texts: list[str]  # of the parameters
    metrics: list[str]
    may_repeat_steps: bool
    paths: list[str]  # sys.path
    address: str
    pid: int  # of the process that calls the function


class Dialog:
    """Each request has its own connection, so threads and forked processes need no care."""

    def __init__(self, trial: Assignment) -> None:
        self.trial = trial
        self._step = -1
        self._numbers_reports = not trial.may_repeat_steps  # otherwise the server does
        self._lock = threading.Lock()

    def ask(self, kind: str, **fields: Any) -> bytes:
        with socket.socket(socket.AF_UNIX) as server:
            server.settimeout(None)
            if server.connect_ex("\0" + self.trial.address) != 0:
                raise ConnectionError("tune.report cannot reach its trial, which has ended or runs on another host; return the values to it")
            server.sendall(json.dumps({"kind": kind, **fields}).encode() + b"\n")
            with server.makefile("rb") as answer:
                return answer.read()

    def _is_main(self) -> bool:
        return os.getpid() == self.trial.pid

    def _rank(self) -> int | None:
        group = sys.modules.get("torch.distributed")
        if group is not None and group.is_available() and group.is_initialized():
            return 0 if self._is_main() else int(group.get_rank())
        text = os.environ.get("RANK") or os.environ.get("LOCAL_RANK") or ""
        return int(text) if text.isdecimal() and not self._is_main() else None

    def _send(self, kind: str, step: int | None, given: Mapping[str, Any], names_step: bool = True) -> bytes:
        values = {name: float(given[name]) for name in self.trial.metrics if name in given}
        others = {str(name): f"{value}" for name, value in given.items() if name not in values}
        if others:
            print(" ".join(f"{name}={text}" for name, text in others.items()))
        rank = self._rank()
        return self.ask(kind, step=step, names_step=names_step, values=values, others=others, rank=rank or 0, is_rank=rank is not None)

    def report(self, step: int | None, values: Mapping[str, Any]) -> None:
        if step is not None and step != int(step):
            raise ValueError(f"the step {step} is not a whole number")
        with self._lock:
            number = max(self._step, 0) + 1 if step is None else int(step)
            if self.trial.metrics[0] in values:
                # The study itself refuses the repeated steps of other processes, such as the workers of a pool.
                if number < 0 or (number <= self._step and self._is_main() and not self.trial.may_repeat_steps):
                    raise ValueError(f"the step {number} is negative, or not above the previous step; for folds, pass combine= to tune.run")
                self._step = number
                self._numbers_reports |= step is not None
            if self._send("report", number if self._numbers_reports or step is not None else None, values, step is not None) != b"1":
                raise Pruned

    def finish(self, result: Any) -> None:
        result = {} if result is None else result
        if not isinstance(result, Mapping):
            values = list(result) if isinstance(result, list | tuple) else [result]
            if len(values) != len(self.trial.metrics):
                raise ValueError(f"the function has returned {len(values)} values for the objectives {self.trial.metrics}")
            result = dict(zip(self.trial.metrics, values, strict=True))
        self._send("result", 0, result)


_dialog: Dialog | None = None


def begin(trial: Assignment) -> Dialog:
    """Makes this process, and those that it starts, part of the trial."""
    global _dialog
    os.environ[VARIABLE] = json.dumps(trial._asdict())
    _dialog = Dialog(trial)
    return _dialog


def own_dialog() -> Dialog | None:
    if _dialog is None and VARIABLE in os.environ:
        return begin(Assignment(**json.loads(os.environ[VARIABLE])))
    return _dialog


def report(*, step: int | None = None, **metrics: Any) -> None:
    """Reports values such as `loss=0.3`, and raises `Pruned` if the trial should end. Outside a trial it does nothing.

    Steps must increase, unless the study has `select` or `combine`. Without `step`, they count from 1, and the study needs a returned
    value, `result` or `combine` to know which report counts. Save a step's checkpoint before reporting it.
    Processes that the trial starts on its host may report too; of several ranks, rank 0 counts by default.
    """
    if (dialog := own_dialog()) is not None:
        dialog.report(step, metrics)


def current() -> Running | None:
    """Returns the trial that this process runs or was started by, if any."""
    if (dialog := own_dialog()) is None:
        return None
    return Running(dialog.trial.number, dialog.trial.seed, dialog.trial.folder, dialog.trial.origin)
