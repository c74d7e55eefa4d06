"""Carries a study's function into a trial, where the script's classes and functions are again those of `__main__`."""

import io
import logging
import os
import pickle
import sys
import types
from collections.abc import Callable, Mapping
from typing import Any

from .. import _environment, _libraries, _module_variables, _pickling, _settings
from .._running import result_of
from . import seeds
from .ranges import Range
from .reporting import Assignment, Pruned, begin, own_dialog

Call = Callable[[list[str]], Any]  # takes the texts of the parameters
_STAND_IN = os.path.join(os.path.dirname(os.path.abspath(__file__)), "stand_in.py")


class _Pickler(_pickling.Pickler):
    """Notes the definitions of the script that it pickles."""

    def __init__(self, file: io.BytesIO) -> None:
        super().__init__(file, protocol=_pickling.PROTOCOL)
        self.definitions: dict[str, Any] = {}

    def reducer_override(self, value: Any) -> Any:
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


def _settings_of_script() -> _settings.Settings:
    """Leaves out its secrets, and its handlers, which would keep `logging.basicConfig` in a trial from having an effect."""
    _libraries.refresh()
    settings = _settings.current()
    loggers = {name: (*state[:3], False) for name, state in settings.loggers.items()}
    return settings._replace(loggers=loggers, authkey=None, environment=_environment.Variables())


def dump(function: Callable[..., Any], space: Mapping[str, Range]) -> bytes:
    file = io.BytesIO()
    _module_variables.refresh(is_thorough=True)
    pickle.dump((_module_variables.state, _settings_of_script(), seeds.of_script()), file)  # loading these imports nothing
    pickler = _Pickler(file)
    pickler.dump((function, dict(space)))
    pickler.dump(dict(pickler.definitions))
    return file.getvalue()


def _load(data: bytes, main: dict[str, Any], seed: int | None = None) -> Call:
    """Adds the script's definitions to `main`, and returns the call of the function."""
    file = io.BytesIO(data)
    variables, settings, generators = pickle.load(file)
    _libraries.watch_imports()
    if seed is not None:
        seeds.apply(generators, seed, keeps_seeded=False)
    if variables.values:
        _module_variables.adopt(variables)
    unpickler = pickle.Unpickler(file)
    function, space = unpickler.load()
    for name, value in unpickler.load().items():
        if "." not in name:
            main[name] = value
        elif value.__module__ == "__main__":
            value.__qualname__ = name  # cloudpickle keeps only the last part
    _settings.apply(settings)
    logging.lastResort = logging.StreamHandler()  # the trial's log gets all that the levels let pass
    if seed is not None:
        seeds.apply(generators, seed, keeps_seeded=True)

    def call(texts: list[str]) -> Any:
        _libraries.check()
        result = function(**{name: each._value(text) for (name, each), text in zip(space.items(), texts, strict=True)})
        _libraries.check()  # for those that the function has imported
        if seed is not None and (late := seeds.missed(generators)) and (dialog := own_dialog()) is not None:
            text = f"the script's seed does not reach {min(late)}, which the function imports; seed it there, or name it in preload="
            dialog.ask("warning", text=text)
        return result

    return call


def become_script(data: bytes, first: Assignment) -> Call:
    begin(first)  # for the processes that a module starts when it is imported
    main = sys.modules["__main__"]
    main.__file__ = _STAND_IN
    sys.argv[0] = _STAND_IN
    return _load(data, vars(main), first.seed)


def run_trial(call: Call, trial: Assignment) -> None:
    dialog = begin(trial)
    try:
        dialog.finish(result_of(call(trial.texts)))
    except Pruned:
        dialog.ask("pruned")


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
