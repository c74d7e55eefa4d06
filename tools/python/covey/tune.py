"""Hyperparameter search for a Python function. See docs/how-to/tune-scripts.md in covey's repository.

The program covey-tune runs the study. Each trial is a new interpreter, which runs in the trial's own folder.
"""

import contextlib
import dataclasses
import json
import os
import pickle
import subprocess
import sys
import threading
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import IO, Any

import cloudpickle

from ._exceptions import Error

__all__ = [
    "Pruned",
    "Range",
    "Results",
    "Running",
    "StudyError",
    "Trial",
    "choice",
    "current",
    "flag",
    "integer",
    "log_integer",
    "log_uniform",
    "report",
    "run",
    "uniform",
]

_Path = str | os.PathLike[str]

_PROGRAM = os.path.join(os.path.dirname(os.path.abspath(__file__)), "bin", "covey-tune")
# A host without this interpreter uses its own.
_INTERPRETER = 'python=$1; shift; [ -x "$python" ] || python=python3; exec "$python" "$@"'
_TRIAL = """\
import os, pickle, sys
sys.path[:1] = [os.path.join(sys.argv[1], each) for each in pickle.load(sys.stdin.buffer)]
from covey.tune import _run_trial
_run_trial()"""
# What a launcher says about this process, and the study must not inherit.
_PEER_SETTINGS = ("ROLE", "JOIN", "BIND", "ADVERTISE", "NAME", "PEERS", "READY_FD", "LAUNCHER_FD", "SCALING_FILE", "PAUSE_FILE", "ISOLATE")


class StudyError(Error):
    """The study cannot run, or none of its trials is complete."""


class Pruned(BaseException):
    """Raised by `report` to end a trial. Let it pass. A function that raises it itself counts as pruned."""


@dataclasses.dataclass(frozen=True)
class Range:
    """The values of a parameter. Make one with `uniform`, `log_uniform`, `integer`, `log_integer`, `choice` or `flag`."""

    text: str
    alternatives: Mapping[str, Any] | None = None

    def _value(self, given: Any) -> Any:
        if self.alternatives is not None:
            return self.alternatives.get(given, given)
        if self.text.startswith(("integer", "log_integer")):
            return int(given)
        return float(given)

    def _label(self, value: Any) -> str:
        for label, each in (self.alternatives or {}).items():
            if each is value or (type(each) is type(value) and each == value):
                return label
        return str(value)


def uniform(low: float, high: float) -> Range:
    """A number from `low` to `high`."""
    return Range(f"uniform:{float(low)!r}:{float(high)!r}")


def log_uniform(low: float, high: float) -> Range:
    """The same on a logarithmic scale."""
    return Range(f"log_uniform:{float(low)!r}:{float(high)!r}")


def integer(low: int, high: int) -> Range:
    """An integer from `low` to `high`, both included."""
    return Range(f"integer:{low}:{high}")


def log_integer(low: int, high: int) -> Range:
    """The same on a logarithmic scale."""
    return Range(f"log_integer:{low}:{high}")


def choice(*alternatives: Any) -> Range:
    """One of these values, or of one list or range. The study knows each by its text, or a class or function by its name."""
    if len(alternatives) == 1 and isinstance(alternatives[0], list | range):
        alternatives = tuple(alternatives[0])
    elif len(alternatives) == 1 and isinstance(alternatives[0], Collection) and not isinstance(alternatives[0], str):
        raise ValueError(f"{alternatives[0]!r} may be one alternative or several; write choice([value]) or choice(*values)")
    labels = [each if isinstance(each, str) else getattr(each, "__qualname__", None) or str(each) for each in alternatives]
    if not labels or len(set(labels)) != len(labels) or any(" at 0x" in each for each in labels):
        raise ValueError(f"a choice needs alternatives whose texts differ and are the same in each run, not {labels}; choose among names")
    return _choice(dict(zip(labels, alternatives, strict=True)))


def flag() -> Range:
    """False or True."""
    return _choice({"off": False, "on": True})


def _choice(alternatives: Mapping[str, Any]) -> Range:
    return Range("choice:" + ",".join(map(_escaped, alternatives)), alternatives)


def _escaped(text: str) -> str:
    return text.replace("\\", "\\\\").replace(",", "\\,")


@dataclasses.dataclass(frozen=True)
class Trial:
    """One trial. `state` is "complete", "pruned" or "failed". `metrics` is empty unless it is complete."""

    number: int
    state: str
    parameters: dict[str, Any]
    metrics: dict[str, float]
    reports: list[tuple[int, float]]
    error: str
    restarts: int
    seconds: float
    folder: str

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


@dataclasses.dataclass(frozen=True)
class Running:
    """The trial of this process. `seed` is below 2**31, and `origin` is the working directory of the study."""

    number: int
    seed: int
    folder: str
    origin: str


class _Dialog:
    """A trial's side of its exchange with covey-tune."""

    def __init__(self, trial: Running, metrics: list[str]) -> None:
        self.trial = trial
        self.metrics = metrics
        self.step = -1
        self.lock = threading.Lock()
        # The function may redirect or read the standard ones.
        self.answers, self.lines = os.dup(0), os.dup(1)
        with open(os.devnull, "rb") as nothing:
            os.dup2(nothing.fileno(), 0)

    def send(self, kind: str, step: int, values: Mapping[str, Any]) -> None:
        record = {name: float(values[name]) for name in self.metrics if name in values}
        if others := " ".join(f"{name}={value}" for name, value in values.items() if name not in record):
            print(others)
        os.write(self.lines, f"\ncovey.tune {kind} {json.dumps({'step': step, **record}, ensure_ascii=False)}\n".encode())

    def report(self, step: int | None, values: Mapping[str, Any]) -> None:
        if step is not None and step != int(step):
            raise ValueError(f"the step {step} is not a whole number")
        with self.lock:
            number = max(self.step, 0) + 1 if step is None else int(step)
            if self.metrics[0] in values:
                if number <= self.step:
                    raise ValueError(f"the step {number} is negative, or not above the previous step")
                self.step = number
            self.send("report", number, values)
            if os.read(self.answers, 1) != b"1":
                raise Pruned

    def finish(self, result: Any) -> None:
        if result is None:
            return
        if not isinstance(result, Mapping):
            values = list(result) if isinstance(result, list | tuple) else [result]
            if len(values) != len(self.metrics):
                raise ValueError(f"the function has returned {len(values)} values for the objectives {self.metrics}")
            result = dict(zip(self.metrics, values, strict=True))
        self.send("result", 0, result)


_dialog: _Dialog | None = None


def report(*, step: int | None = None, **metrics: Any) -> None:
    """Reports values such as `loss=0.3`, and raises `Pruned` if the trial should end. Outside a trial it does nothing.

    Steps must increase, and count from 1 by default. Save a step's checkpoint before reporting it.
    """
    if _dialog is not None:
        _dialog.report(step, metrics)


def current() -> Running | None:
    """Returns the trial of this process, if it runs one."""
    return _dialog.trial if _dialog is not None else None


def _run_trial() -> None:
    global _dialog
    origin, number, seed, _, _, *texts = sys.argv[1:]
    del sys.argv[1:]
    function, space, metrics = pickle.load(sys.stdin.buffer)
    _dialog = _Dialog(Running(int(number), int(seed), os.getcwd(), origin), metrics)
    parameters = {name: each._value(text) for (name, each), text in zip(space.items(), texts, strict=True)}
    try:
        _dialog.finish(function(**parameters))
    except Pruned:
        os.write(_dialog.lines, b"\ncovey.tune pruned\n")


def _relative(path: str) -> str:
    """Returns a path within the working directory relative to that, because another host may have its copy elsewhere."""
    relative = os.path.relpath(path or ".")
    return os.path.abspath(path) if relative.split(os.sep)[0] == ".." else relative


def _trial_command(function: Callable[..., Any], space: Mapping[str, Range], interpreter: str) -> list[str]:
    import hashlib
    import inspect

    inner = inspect.unwrap(getattr(function, "func", function))
    source, file = "", ""
    with contextlib.suppress(OSError, TypeError):
        source, file = inspect.getsource(inner), _relative(inspect.getfile(inner))
    # By these two, the study notices a corrected function, and a host finds the copy of the working directory.
    version, landmark = hashlib.sha256(source.encode()).hexdigest()[:16], "in={origin}/" + ("" if os.path.isabs(file) else file)
    arguments = ["{origin}", "{trial}", "{seed}", version, landmark, *("{" + name + "}" for name in space)]
    return ["sh", "-c", _INTERPRETER, "sh", interpreter, "-c", _TRIAL, *arguments]


def _as_list(value: Any) -> list[Any]:
    return [] if value is None else list(value) if isinstance(value, list | tuple) else [value]


def _flags(options: Mapping[str, Any]) -> list[str]:
    words = []
    for key, value in options.items():
        name = "--" + key.replace("_", "-")
        if isinstance(value, Mapping):
            pairs = [f"{each}={setting}" for each, setting in value.items()]
            value = pairs if key == "env" else ",".join(pairs)
        words += [name if each is True else f"{name}={each}" for each in _as_list(value) if each is not False]
    return words


def _exchange(command: list[str], preamble: bytes) -> tuple[int, bytes]:
    """Returns the exit code and the output. The study stops when its input is closed, so it ends with this process."""
    variables = {name: value for name, value in os.environ.items() if not (name.startswith("COVEY_") and value.startswith("/proc/self/"))}
    for name in _PEER_SETTINGS:
        variables.pop("COVEY_" + name, None)
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=variables, start_new_session=True) as study:
        assert study.stdin is not None and study.stdout is not None
        try:
            _send(study.stdin, len(preamble).to_bytes(8, sys.byteorder) + preamble)
            output = study.stdout.read()
            return study.wait(), output
        finally:
            with contextlib.suppress(BrokenPipeError):
                study.stdin.close()
            study.stdout.read()
            study.wait()


def _send(pipe: IO[bytes], data: bytes) -> None:
    with contextlib.suppress(BrokenPipeError):  # it has refused its options
        pipe.write(data)
        pipe.flush()


def _results(document: Mapping[str, Any], space: Mapping[str, Range]) -> Results:
    def value_of(name: str, given: Any) -> Any:
        is_choice = name in space and space[name].alternatives is not None
        return space[name]._value(given) if is_choice else given

    trials = [
        Trial(
            parameters={name: value_of(name, given) for name, given in each["parameters"].items()},
            metrics=dict(zip(document["metrics"], map(float, each["values"]), strict=False)),
            reports=[(step, float(value)) for step, value in each["reports"]],
            **{name: each[name] for name in ("number", "state", "error", "restarts", "seconds", "folder")},
        )
        for each in document["trials"]
    ]
    front = [trials[each] for each in document["pareto_front"]]
    checkpoint = document["checkpoint"]["path"] if document["checkpoint"] else None
    return Results(trials, trials[document["best"]], front, checkpoint, document["importance"], document["report"])


def run(
    function: Callable[..., Any],
    space: Mapping[str, Range],
    *,
    trials: int = 100,
    sample: str = "tpe",
    prune: str = "none",
    seed: int = 0,
    study: _Path | None = None,
    checkpoints: str | None = None,
    enqueue: Sequence[Mapping[str, Any]] = (),
    **options: Any,
) -> Results:
    """Calls `function(**parameters)` for each trial, with values from `space`. With `study`, running again resumes.

    `minimize=` and `maximize=` each take a metric's name or a list of names. These objectives count in the order in which they are
    written, and the default is `minimize="loss"`. The function calls `report`, or returns them as a number, a tuple or a dictionary.
    All options are those of `covey-tune --help` with underscores, such as `concurrency=1`, `gpus=1`, `input="data"` or `address=`.
    Raises ValueError for invalid options, and StudyError.
    """
    if reserved := {"step", "metrics_file", "param", "config"} & set(options):
        raise ValueError(f"{reserved.pop()} is an option for commands; a function calls tune.report")
    for name, each in space.items():
        if not isinstance(each, Range) or not name.isidentifier():
            raise ValueError(f"the space must map names to ranges such as tune.choice(1, 2), but {name!r} is {each!r}")
    if not os.access(_PROGRAM, os.X_OK):
        raise StudyError(f"{_PROGRAM} is missing, because this package was built without SQLite (Debian: libsqlite3-dev)")
    goals = {key: _as_list(options.pop(key)) for key in list(options) if key in ("minimize", "maximize")}
    goals = goals if any(goals.values()) else {"minimize": ["loss"]}
    first = [
        ",".join(_escaped(f"{name}={space[name]._label(value) if name in space else value}") for name, value in each.items())
        for each in enqueue
    ]
    known = {**goals, "param": [f"{name}={each.text}" for name, each in space.items()], "enqueue": first}
    search = {"trials": trials, "sample": sample, "prune": prune, "seed": seed, "study": study, "checkpoints": checkpoints}
    has_own_python = any(options.get(each) for each in ("pip", "conda", "image"))
    trial = _trial_command(function, space, "" if has_own_python else sys.executable)
    command = [_PROGRAM, "--dialog", "--json", "--step=step", *_flags(known | search | options), "--", *trial]

    prefixes = tuple(os.path.join(each, "lib") for each in (sys.prefix, sys.base_prefix))
    paths = [_relative(each) for each in sys.path if isinstance(each, str) and not each.startswith(prefixes)]
    preamble = pickle.dumps(paths) + cloudpickle.dumps((function, dict(space), [name for names in goals.values() for name in names]))
    code, output = _exchange(command, preamble)
    documents = [line for line in output.splitlines() if line.startswith(b"{")]
    document = json.loads(documents[-1]) if documents else {"error": f"covey-tune has ended with the code {code}, and has printed why"}
    if "error" in document:
        raise (ValueError if code == 2 else StudyError)(document["error"])
    return _results(document, space)
