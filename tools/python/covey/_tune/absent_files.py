"""Notices the files that a trial looks for in its folder, and that only the study's working directory has."""

import functools
import glob
import os
import sys
from typing import Any

_EVENTS = frozenset({"open", "os.listdir", "os.scandir", "glob.glob"})
_MAX_PATHS = 10_000
_MAX_SHOWN = 3
_sought: set[tuple[str, bool]] = set()  # paths, and whether each is a pattern
_folder = ""  # with a final slash; empty between trials


def _note(path: object, is_pattern: bool = False) -> None:
    if _folder and len(_sought) < _MAX_PATHS and isinstance(path, str | bytes | os.PathLike):
        name = os.fsdecode(path).removeprefix(_folder)
        if not name.startswith("/") and "\0" not in name:
            _sought.add((name, is_pattern))


def _audit(event: str, arguments: tuple[Any, ...]) -> None:
    if event in _EVENTS and not (event == "open" and arguments[2] & os.O_CREAT):
        _note(arguments[0], event == "glob.glob")
    elif event == "pathlib.Path.glob":
        _note(os.path.join(*arguments), True)


def _observe(name: str) -> None:
    """Wraps a function of `os` that has no audit event."""
    original = getattr(os, name)

    @functools.wraps(original)
    def observed(path: Any, *more: Any, **options: Any) -> Any:
        if options.get("dir_fd") is None:
            _note(path)
        return original(path, *more, **options)

    observed.__module__ = "os"  # where pickle finds it
    for each in (os.supports_fd, os.supports_dir_fd, os.supports_follow_symlinks, os.supports_effective_ids):
        if original in each:
            each.add(observed)
    setattr(os, name, observed)


@functools.cache
def _install() -> None:
    sys.addaudithook(_audit)
    _observe("stat")
    _observe("access")


def watch(folder: str) -> None:
    global _folder
    _install()
    _folder = os.path.join(folder, "")


def _has(folder: str, name: str, is_pattern: bool) -> bool:
    return any(glob.iglob(name, root_dir=folder)) if is_pattern else os.path.exists(os.path.join(folder, name))


def finish(origin: str) -> list[str]:
    """Returns the first such paths since `watch`. Those that the trial has made are its outputs."""
    global _folder
    folder, _folder = _folder, ""
    sought = list(_sought)
    _sought.clear()
    return sorted({each[0] for each in sought if _has(origin, *each) and not _has(folder, *each)})[:_MAX_SHOWN]
