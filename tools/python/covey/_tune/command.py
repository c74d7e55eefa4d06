"""Runs the program covey-tune, and reads its results."""

import contextlib
import json
import os
import pickle
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from .. import _environment
from .._launch import inherited_environment
from . import preloading, reporting, script, search_path
from .choices import Choices
from .digest import digest_of
from .ranges import Range, escaped
from .results import Results, Study, StudyError, Trial
from .server import Plan

_PROGRAM = os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "bin", "covey-tune")
# A host without this interpreter uses its own.
_INTERPRETER = 'python=$1; shift; [ -x "$python" ] || python=python3; exec "$python" "$@"'
_TRIAL = """\
import os, pickle, sys
sys.path[:1] = [os.path.join(sys.argv[1], each) for each in pickle.load(sys.stdin.buffer)]
from covey._tune.server import serve
serve()"""


def _trial_command(space: Mapping[str, Range], interpreter: str) -> list[str]:
    arguments = ["{origin}", "{trial}", "{seed}", *("{" + name + "}" for name in space)]
    return ["sh", "-c", _INTERPRETER, "sh", interpreter, "-c", _TRIAL, *arguments]


def _as_list(value: Any) -> list[Any]:
    return [] if value is None else list(value) if isinstance(value, list | tuple) else [value]


def _flags(options: Mapping[str, Any]) -> list[str]:
    words = []
    for key, value in options.items():
        name = "--" + key.replace("_", "-")
        if isinstance(value, Mapping):
            pairs = [f"{each}={setting}" for each, setting in value.items()]
            value = pairs if key in ("env", "select") else ",".join(pairs)
        words += [name if each is True else f"{name}={each}" for each in _as_list(value) if each is not False]
    return words


def _exchange(command: list[str], blocks: Sequence[bytes]) -> tuple[int, bytes]:
    """Returns the exit code and the output. The study stops when its input is closed, so it ends with this process."""
    variables = inherited_environment("COVEY_ISOLATE", reporting.VARIABLE)
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=variables, start_new_session=True) as study:
        assert study.stdin is not None and study.stdout is not None
        try:
            with contextlib.suppress(BrokenPipeError):  # it has refused its options
                study.stdin.writelines(len(each).to_bytes(8, sys.byteorder) + each for each in blocks)
                study.stdin.flush()
            output = study.stdout.read()
            return study.wait(), output
        finally:
            with contextlib.suppress(BrokenPipeError):
                study.stdin.close()
            study.stdout.read()
            study.wait()


def _call(words: list[str], blocks: Sequence[bytes] = ()) -> Any:
    if not os.access(_PROGRAM, os.X_OK):
        raise StudyError(f"{_PROGRAM} is missing, because this package was built with COVEY_TUNE=OFF")
    code, output = _exchange([_PROGRAM, "--dialog", "--json", *words], blocks)
    documents = [line for line in output.splitlines() if line.startswith(b"{")]
    document = json.loads(documents[-1]) if documents else {"error": f"covey-tune has ended with the code {code}, and has printed why"}
    if "error" in document:
        raise (ValueError if code == 2 else StudyError)(document["error"])
    return document


def _read_study(document: Mapping[str, Any], choices: Choices) -> Study:
    def value_of(trial: Mapping[str, Any], name: str, given: Any) -> Any:
        return choices.value_of(name, given, trial.get("revision")) if isinstance(given, str) else given

    choices.read_revisions(document["types"])
    trials = [
        Trial(
            parameters={name: value_of(each, name, given) for name, given in each["parameters"].items()},
            metrics=dict(zip(each["metrics"], map(float, each["values"]), strict=False)),
            reports=[(step, float(value)) for step, value in each["reports"]],
            checkpoint=each.get("checkpoint"),
            **{name: each[name] for name in ("number", "state", "error", "restarts", "seconds", "folder")},
        )
        for each in document["trials"]
    ]
    front = [trials[each] for each in document["pareto_front"]]
    for each in sorted(choices.warnings):
        print("covey: tune:", each, file=sys.stderr)
    best = None if document["best"] is None else trials[document["best"]]
    checkpoint = document["checkpoint"]["file"] if document["checkpoint"] else None
    return Study(document["metrics"], trials, best, front, checkpoint, document["importance"])


def _withheld_variables(options: Mapping[str, Any]) -> _environment.Variables:
    """On a cluster, a trial raises as a task does if it reads a variable that only the script has."""
    passed = {each.split("=")[1] for each in _flags({"env": options.get("env")})}
    withheld = _environment.describe_own() if options.get("address") else {}
    return _environment.Variables(withheld={name: each for name, each in withheld.items() if name not in passed})


def run_study(
    function: Callable[..., Any],
    space: Mapping[str, Range],
    enqueue: Sequence[Mapping[str, Any]],
    preload: bool | Sequence[str],
    reuse_process: bool,
    options: dict[str, Any],
) -> Results:
    goals = {key: _as_list(options.pop(key)) for key in list(options) if key in ("minimize", "maximize")}
    goals = goals if any(goals.values()) else {"minimize": ["loss"]}
    first = [
        ",".join(escaped(f"{name}={space[name]._label(value) if name in space else value}") for name, value in each.items())
        for each in enqueue
    ]
    known = {**goals, "param": [f"{name}={each.text}" for name, each in space.items()], "enqueue": first}
    has_own_python = any(options.get(each) for each in ("pip", "conda", "image"))
    trial = _trial_command(space, "" if has_own_python else sys.executable)

    choices = Choices(space)
    method, _, count = str(options.get("combine") or "none").partition(":")
    plan = Plan(
        function=script.dump(function, space),
        arguments=[] if "ipykernel" in sys.modules else [str(each) for each in sys.argv[1:]],  # a kernel's are not the user's
        variables=_withheld_variables(options),
        search_path=search_path.of_script(),
        metrics=[name for names in goals.values() for name in names],
        selection=[each.partition("=")[2] for each in _flags({"select": options.get("select")})],
        combines=method != "none",
        values_per_step=1 if method == "none" else int(count) if count.isdecimal() else 0,
        reuses_process=reuse_process,
        named_modules=[] if isinstance(preload, bool) else _as_list(preload),
        found_modules=None if preload is False else preloading.safe_among(sys.modules),
    )
    blocks = pickle.dumps(plan.search_path.folders) + pickle.dumps(plan), digest_of(function).encode(), choices.dump()
    document = _call(["--step=step", *_flags(known | options), "--", *trial], blocks)
    found = _read_study(document, choices)
    assert found.best is not None
    return Results(found.trials, found.best, found.pareto_front, found.checkpoint, found.importance, document["report"])


def load_study(path: str, space: Mapping[str, Range]) -> Study:
    return _read_study(_call(["--show", f"--study={path}"]), Choices(space))
