"""Commits what calls have written before this process reads it, or records that their work is done."""

import threading
from collections.abc import Callable, Mapping
from typing import Any

from .._control import warn
from .._exceptions import Error
from . import host

# The commit of each app and volume that a call may have written since the last one.
_pending: dict[tuple[str, str], Callable[[str], None]] = {}
_committing = threading.RLock()  # a thread that finds nothing pending must wait for the commit that another has begun


def note_call(outcome: Mapping[str, Any], commit_app: Callable[[str], None]) -> None:
    for app, volume, _, is_writable in outcome.get("copies", ()):
        if is_writable:
            _pending[app, volume] = commit_app


def forget_calls(app: str) -> None:
    for each in [each for each in _pending.copy() if each[0] == app]:
        _pending.pop(each, None)


def commit_calls(volume: str | None = None, only_warns: bool = False) -> None:
    """Raises CommitError. Without a volume, it commits all."""
    with _committing:
        for app, name in [each for each in _pending.copy() if volume in (None, each[1])]:
            if commit_app := _pending.pop((app, name), None):
                try:
                    commit_app(app)
                except BaseException as error:
                    if not only_warns or not isinstance(error, Error):
                        _pending[app, name] = commit_app
                        raise
                    warn(f"the volume {name} lacks what the calls of the app {app} have written: {error}")


def commit_before_record() -> None:
    """For a step's result or an acknowledgement, after which the work is never repeated."""
    host.commit_for_outcome()
    commit_calls()
