"""Hyperparameter search for a Python function. See docs/how-to/tune-scripts.md in covey's repository.

The program covey-tune runs the study. By default each trial is a new process, which runs in the trial's own folder.
"""

import os
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from ._tune.ranges import Range, choice, flag, integer, log_integer, log_uniform, uniform
from ._tune.reporting import Pruned, Running, current, report
from ._tune.results import Results, Study, StudyError, Trial

__all__ = [
    "Pruned",
    "Range",
    "Results",
    "Running",
    "Study",
    "StudyError",
    "Trial",
    "choice",
    "current",
    "flag",
    "integer",
    "load",
    "log_integer",
    "log_uniform",
    "report",
    "run",
    "uniform",
]

_Path = str | os.PathLike[str]

# Tracebacks and the pickles of users have the public names.
for _each in (Pruned, Range, Results, Running, Study, StudyError, Trial):
    _each.__module__ = __name__


def run(
    function: Callable[..., Any],
    space: Mapping[str, Range],
    *,
    trials: int | None = None,
    sample: str = "tpe",
    prune: str = "none",
    seed: int = 0,
    study: _Path | None = None,
    resume: bool = False,
    checkpoints: str | None = None,
    enqueue: Sequence[Mapping[str, Any]] = (),
    preload: bool | Sequence[str] = True,
    reuse_process: bool = False,
    **options: Any,
) -> Results:
    """Calls `function(**parameters)` for each trial, with values from `space`.

    By default it runs a whole grid, or 100 `trials`. A `study` that exists is refused, unless you pass `resume=True` to continue it.
    `minimize=` and `maximize=` each take a metric's name or a list of names. These objectives count in the order in which they are
    written, and the default is `minimize="loss"`. The function calls `report`, or returns them as a number, a tuple or a dictionary.
    All options are those of `covey-tune --help` with underscores, such as `concurrency=1`, `gpus=1`, `input="data"` or `address=`.
    NumPy, SciPy, pandas, scikit-learn, joblib and PyTorch are imported once for many trials. `preload` lists further modules, or is False.
    With `reuse_process`, one process runs many trials in turn, which is faster, but lets a trial see the globals that earlier ones left.
    Raises ValueError for invalid options, and StudyError.
    """
    from ._tune.command import run_study  # here, because every worker imports this module

    if "show" in options:
        raise ValueError("show is an option of the command covey-tune; call tune.load")
    if reserved := {"step", "metrics_file", "pattern", "param", "config"} & set(options):
        raise ValueError(f"{reserved.pop()} is an option for commands; a function calls tune.report")
    for name, each in space.items():
        if not isinstance(each, Range) or not name.isidentifier():
            raise ValueError(f"the space must map names to ranges such as tune.choice(1, 2), but {name!r} is {each!r}")
    search = {"trials": trials, "sample": sample, "prune": prune, "seed": seed, "study": study, "checkpoints": checkpoints}
    return run_study(function, space, enqueue, preload, reuse_process, search | options | {"resume": bool(resume)})


def load(study: _Path, space: Mapping[str, Range] | None = None) -> Study:
    """Reads a study's file without running anything, also while the study runs or after it was interrupted. Raises StudyError.

    A choice gets its Python value if that is a literal, or a class, function or enum member of a module that is already imported. `space`
    gives the others, and any that the study has not stored.
    """
    from ._tune.command import load_study

    return load_study(os.fspath(study), space or {})
