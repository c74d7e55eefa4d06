"""Protects the files that a module opens with the mode "w" at its import, which each worker repeats."""

import io
import logging
import os
import sys
from collections.abc import Iterable
from typing import Any

from . import _module_baselines
from ._exceptions import Error
from ._mapped import Identity, identity_of

script_logs: set[str] = set()  # in a worker
_protected: set[Identity] = set()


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


def of_modules() -> list[Identity]:
    """Returns the identities of the other such files that are open in a variable of the user's modules."""
    values = [each for module in _module_baselines.loaded_modules() for each in list(vars(module).values())]
    files = [each for each in values if type(each) in (io.TextIOWrapper, io.BufferedWriter) and _is_overwriting(each)]
    return sorted({*filter(None, (identity_of(each.name) for each in files)), *_protected})


def _is_overwriting(file: Any) -> bool:
    try:
        return not file.closed and "w" in file.mode and type(file.name) is str and os.path.isfile(file.name)
    except (AttributeError, ValueError):  # it is in memory, or detached
        return False


def _refuse_to_empty(event: str, args: tuple[Any, ...]) -> None:
    if event == "open" and args[2] & os.O_TRUNC and isinstance(args[0], str) and identity_of(args[0]) in _protected:
        raise Error(f"a worker would empty {args[0]}, which a module of the script has open; open it with the mode 'a'", "bad_argument")


def protect(theirs: list[Identity]) -> None:
    """Takes a caller's `of_modules`."""
    if theirs and not _protected:
        sys.addaudithook(_refuse_to_empty)
    _protected.update(theirs)
