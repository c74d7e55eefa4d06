"""Protects the files that a module opens with the mode "w" at its import, which each worker repeats."""

import io
import logging
import os
import sys
import types
from collections.abc import Iterable
from typing import Any

from . import _channel, _modules

script_logs: set[str] = set()  # in a worker
_warned: set[str] = set()


def _log_of(handler: logging.Handler) -> str:
    return handler.baseFilename if isinstance(handler, logging.FileHandler) and "a" not in handler.mode else ""


def logs_of(loggers: Iterable[logging.Logger]) -> list[str]:
    """Returns the log files that a second process must not open."""
    return sorted({_log_of(each) for logger in loggers for each in logger.handlers} - {""} | script_logs)


def is_left_to_script(handler: logging.Handler) -> bool:
    return getattr(handler, "_covey_is_muted", False) or _log_of(handler) in script_logs


def protect_logs() -> None:
    """A worker's handler for such a file writes nothing, because the script's handler gets the records."""
    original = logging.FileHandler._open

    def _open(self: Any) -> Any:
        self._covey_is_muted = is_left_to_script(self)
        return open(os.devnull, "w", errors="ignore") if self._covey_is_muted else original(self)

    logging.FileHandler._open = _open  # type: ignore[assignment]


def of_modules() -> list[tuple[str, str]]:
    """Returns the module and path of each such file that is open in a variable of the user's modules."""
    names = [name for name, mark in _modules.listing()[1].items() if mark.startswith("hash")]
    return [
        (name, each.name)
        for name in names
        if type(module := sys.modules.get(name)) is types.ModuleType
        for each in list(vars(module).values())
        if type(each) in (io.TextIOWrapper, io.BufferedWriter) and _is_overwriting(each)
    ]


def _is_overwriting(file: Any) -> bool:
    try:
        return not file.closed and "w" in file.mode and type(file.name) is str and os.path.isfile(file.name)
    except (AttributeError, ValueError):  # it is in memory, or detached
        return False


def compare(theirs: list[tuple[str, str]]) -> None:
    for module, path in set(theirs).intersection(of_modules()) if theirs else ():
        if path not in _warned:
            _warned.add(path)
            _channel.warn(f"a worker has emptied {path} by importing the module {module}; open it with the mode 'a', or in the script")
