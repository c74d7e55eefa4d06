"""The results of a study."""

import dataclasses
import math
from collections.abc import Sequence
from typing import Any

from .._exceptions import Error


class StudyError(Error):
    """The study cannot run, or none of its trials is complete."""


@dataclasses.dataclass(frozen=True)
class Trial:
    """One trial. `state` is "complete", "pruned" or "failed", and in a loaded study also "waiting" or "running".

    `metrics` is empty unless it is complete, or was pruned and competes with its saved model. The best trial, or each of a Pareto front,
    has the path of its `checkpoint` on this machine.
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
        """The first of its `metrics`, otherwise the last reported value, or NaN."""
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
        A metric is NaN unless the trial has it. If another column has its name, it is called `metric_NAME`.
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
