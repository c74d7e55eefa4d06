"""The results of a study."""

import contextlib
import dataclasses
import math
import os
from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Any

from .._exceptions import Error


class StudyError(Error):
    """The study cannot run, or none of its trials is complete."""


class _EarlierMetrics(dict[str, float]):
    """Those of a trial that ran under other names. A look-up also takes this run's names, because a metric may only have been renamed."""

    by_present_name: Mapping[str, float] = MappingProxyType({})

    def __missing__(self, name: str) -> float:
        return self.by_present_name[name]


def metrics_of(names: Sequence[str], values: Sequence[Any], asked: Sequence[str]) -> dict[str, float]:
    own, present = (dict(zip(each, map(float, values), strict=False)) for each in (names, asked))
    if present.keys() <= own.keys():
        return own
    earlier = _EarlierMetrics(own)
    earlier.by_present_name = present
    return earlier


@dataclasses.dataclass(frozen=True)
class Trial:
    """One trial. `state` is "complete", "pruned" or "failed", and in a loaded study also "waiting" or "running".

    `metrics` is empty unless it is complete. The best trial, or each of a Pareto front, has the path of its `checkpoint` on this machine.
    """

    number: int
    state: str
    parameters: dict[str, Any]
    metrics: dict[str, float]
    reports: list[tuple[int, float]]
    error: str
    restarts: int
    seconds: float
    folder: str
    checkpoint: str | None = None

    @property
    def value(self) -> float:
        """The first objective of a complete trial, otherwise the last reported value, or NaN."""
        return next(iter(self.metrics.values()), self.reports[-1][1] if self.reports else float("nan"))


@dataclasses.dataclass(frozen=True)
class Results:
    """All trials of a study. `checkpoint` is the path of the best trial's best checkpoint, if that is known."""

    trials: list[Trial] = dataclasses.field(repr=False)
    best: Trial
    pareto_front: list[Trial] = dataclasses.field(repr=False)
    checkpoint: str | None
    importance: dict[str, float]
    report: str

    def table(self) -> list[dict[str, Any]]:
        """Returns a row for each trial, as `pandas.DataFrame` and `csv.DictWriter` take them.

        The columns are `trial`, `state`, the metrics, `param_NAME`, `step`, `last_report`, `seconds`, `restarts`, `error` and `folder`.
        A metric is NaN unless the trial is complete and has run with it. If another column has its name, it is called `metric_NAME`.
        """
        return _table(self.trials, list(self.best.metrics))


@dataclasses.dataclass(frozen=True)
class Study:
    """What `load` finds in a study's file. The fields are those of `Results`, but `best` is None if no trial is complete."""

    metrics: list[str]
    trials: list[Trial] = dataclasses.field(repr=False)
    best: Trial | None
    pareto_front: list[Trial] = dataclasses.field(repr=False)
    checkpoint: str | None
    importance: dict[str, float]

    def table(self) -> list[dict[str, Any]]:
        """Returns a row for each trial; see `Results.table`."""
        return _table(self.trials, self.metrics)


def _is_of_other_study(trial_folder: str, study: str) -> bool:
    with contextlib.suppress(OSError), open(os.path.join(trial_folder, "trial.txt"), "rb") as file:
        return file.readline().split() != [b"study", study.encode()]
    return False


class _StudyPath:
    """A field whose path follows the study's files to FOLDER/study-ID, where the next study in that folder moves them."""

    def __init__(self, name: str) -> None:
        self._name = name

    def __set__(self, result: Any, path: str | None) -> None:
        vars(result)[self._name] = path

    def __get__(self, result: Any, kind: Any = None) -> Any:
        if result is None:
            return self
        path = vars(result).get(self._name)
        study, trial_folder = vars(result).get("_origin", ("", ""))
        folder, trial = os.path.split(trial_folder)
        if not path or not study or not path.startswith(folder + "/"):
            return path
        inner = path.removeprefix(folder + "/")
        moved = os.path.join(folder, f"study-{study}", inner)
        holder = os.path.join(folder, "best.copy", trial) if inner.startswith("best.copy/") else trial_folder
        return moved if os.path.lexists(moved) or _is_of_other_study(holder, study) else path


for _kind, _names in ((Trial, ("folder", "checkpoint")), (Results, ("checkpoint", "report")), (Study, ("checkpoint",))):
    for _name in _names:
        setattr(_kind, _name, _StudyPath(_name))


def stay_with_study(result: Trial | Results | Study, study: str, trial: Trial | None) -> None:
    """Keeps the result's paths from leading into another study. The trial's folder tells which one has the files now."""
    if trial is not None:
        vars(result)["_origin"] = study, vars(trial)["folder"]


def _table(trials: Sequence[Trial], first_metrics: Sequence[str]) -> list[dict[str, Any]]:
    metrics = dict.fromkeys([*first_metrics, *(name for each in trials for name in each.metrics)])
    names = dict.fromkeys(name for each in trials for name in each.parameters)
    rows = []
    for each in trials:
        step, last = each.reports[-1] if each.reports else (None, math.nan)
        head = {"trial": each.number, "state": each.state}
        tail = {f"param_{name}": each.parameters.get(name) for name in names} | {"step": step, "last_report": last}
        tail |= {name: getattr(each, name) for name in ("seconds", "restarts", "error", "folder")}
        values = {f"metric_{name}" if name in head or name in tail else name: each.metrics.get(name, math.nan) for name in metrics}
        rows.append({**head, **values, **tail})
    return rows
