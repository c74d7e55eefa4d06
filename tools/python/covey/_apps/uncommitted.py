"""Commits what calls have written before this process reads it, or records that their work is done."""

import threading
import time
from collections.abc import Callable, Mapping
from typing import Any

from .._control import warn
from .._exceptions import Error
from . import host
from .context import note_write

# The commit of each app and volume that a call may have written since the last one.
_pending: dict[tuple[str, str], Callable[[str], None]] = {}
_nested: dict[tuple[str, str], float] = {}  # in a replica: when each of them has last answered
_committing = threading.RLock()  # a thread that finds nothing pending must wait for the commit that another has begun


def note_call(outcome: Mapping[str, Any], commit_app: Callable[[str], None]) -> None:
    for app, volume, _, is_writable in outcome.get("copies", ()):
        if is_writable:
            _pending[app, volume] = commit_app
            note_write(volume)
            if host.this.app:
                _nested[app, volume] = time.monotonic()


def describe_writes(began: float) -> dict[str, Any]:
    """In a replica: returns the fields for the outcome of a call that has started at `began`, which has its nested calls' volumes too."""
    own = [(host.this.app, name) for name in host.this.written_volumes]
    copies = [(*each, 0, True) for each in (*own, *(each for each, at in _nested.copy().items() if at >= began))]
    return ({"copies": copies} if copies else {}) | ({"writes": host.daemon_identity()} if own else {})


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
