"""Carries a study's function into a trial, where the script's classes and functions are again those of `__main__`."""

import io
import os
import pickle
import sys
import types
from collections.abc import Callable, Mapping
from typing import Any

from .. import _channel, _libraries, _module_state, _pickling
from .._running import result_of
from . import absent_files, inheritance, seeds
from .ranges import Range
from .reporting import Assignment, Pruned, begin, own_dialog

Call = Callable[[list[str]], Any]  # takes the texts of the parameters
_STAND_IN = os.path.join(os.path.dirname(os.path.abspath(__file__)), "stand_in.py")


class _Pickler(_pickling.Pickler):
    """Notes the definitions of the script that it pickles."""

    def __init__(self, file: io.BytesIO) -> None:
        super().__init__(file, protocol=_pickling.PROTOCOL)
        self.definitions: dict[str, Any] = {}
        self.code: list[Any] = []  # the functions and classes of all modules

    def reducer_override(self, value: Any) -> Any:
        if isinstance(value, type | types.FunctionType):
            self.code.append(value)
        if isinstance(value, type | types.FunctionType) and value.__module__ == "__main__" and "<" not in value.__qualname__:
            owner: Any = sys.modules["__main__"]
            parts = value.__qualname__.split(".")
            for count, part in enumerate(parts, 1):
                owner = getattr(owner, part, None)
                if isinstance(owner, type) or (owner is value and count == 1):
                    self.definitions[".".join(parts[:count])] = owner
        # Unlike a task, a trial gets a plain copy of these.
        is_copied = type(value).__name__ == "memmap" or _pickling.is_hidden_generator(value)
        return NotImplemented if is_copied else super().reducer_override(value)


def dump(function: Callable[..., Any], space: Mapping[str, Range]) -> tuple[bytes, inheritance.Inheritance, inheritance.Constants]:
    file = io.BytesIO()
    pickler = _Pickler(file)
    pickler.dump((function, dict(space)))
    pickler.dump(dict(pickler.definitions))
    inherited, constants = inheritance.capture([function, *pickler.code])
    return pickle.dumps((inherited, constants)) + file.getvalue(), inherited, constants


def _load(data: bytes, main: dict[str, Any], seed: int | None = None) -> Call:
    """Adds the script's definitions to `main`, and returns the call of the function."""
    file = io.BytesIO(data)
    inherited, constants = pickle.load(file)
    _channel.warn_without_script = _warn
    _libraries.watch_imports()
    if seed is not None:
        seeds.apply(inherited.seeds, seed, keeps_seeded=False)
    unpickler = pickle.Unpickler(file)
    function, space = unpickler.load()
    for name, value in unpickler.load().items():
        if "." not in name:
            main[name] = value
        elif value.__module__ == "__main__":
            value.__qualname__ = name  # cloudpickle keeps only the last part
    inheritance.assign(constants)
    _libraries.apply(inherited.libraries)
    _module_state.compare(inherited.variables)
    if seed is not None:
        seeds.apply(inherited.seeds, seed, keeps_seeded=True)
    loaded = {module for module, _ in inherited.variables if module in sys.modules}

    def call(texts: list[str]) -> Any:
        result = function(**{name: each._value(text) for (name, each), text in zip(space.items(), texts, strict=True)})
        inherited.compare_late_imports(loaded)
        if seed is not None and (late := seeds.missed(inherited.seeds)):
            _warn(f"the script's seed does not reach {min(late)}, which the function imports; seed it there, or name it in preload=")
        return result

    return call


def _warn(text: str) -> None:
    if (dialog := own_dialog()) is not None:
        dialog.ask("warning", text=text.replace("in an initializer", "in the function"))


def become_script(data: bytes, first: Assignment) -> Call:
    begin(first)  # for the processes that a module starts when it is imported
    main = sys.modules["__main__"]
    main.__file__ = _STAND_IN
    sys.argv[0] = _STAND_IN
    absent_files.watch(first.folder)  # a module may look for files when it is imported
    return _load(data, vars(main), first.seed)


def run_trial(call: Call, trial: Assignment) -> None:
    dialog = begin(trial)
    absent_files.watch(trial.folder)
    try:
        dialog.finish(result_of(call(trial.texts)))
    except Pruned:
        dialog.ask("pruned")
    except SystemExit as ending:
        if not ending.code and os.getpid() == trial.pid:  # as some trainers do on SIGTERM
            _warn("a function has exited instead of returning, and its trial counts as complete at its last report")
        raise
    for each in absent_files.finish(trial.origin):
        _warn(f'a trial looked for "{each}" in its own folder, which lacks it; pass input=, or use an absolute path')


def run_again(main: dict[str, Any]) -> None:
    """Acts as the script in a process that the trial has started. If it is not only imported, it calls the function as another rank."""
    dialog = own_dialog()
    assert dialog is not None
    call = _load(dialog.ask("function"), main)
    try:
        if main["__name__"] == "__main__":
            result_of(call(dialog.trial.texts))
    except Pruned:
        dialog.ask("pruned")
