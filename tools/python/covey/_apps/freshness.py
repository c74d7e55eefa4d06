"""Warns when a replica has answered from a read-only copy of a volume that is older than what this process has written to it.

An outcome names the copies that the call and its nested calls have used. Their times are those of the hosts' clocks.
"""

import time
from collections.abc import Mapping
from typing import Any

from . import host
from .notices import warn_once

_MAX_NESTED = 100

_written_at: dict[str, float] = {}  # by volume
_reloaded_at: dict[str, float] = {}  # by app
# In a replica: when it has last got an answer from each copy, which is an app, a volume, its time and whether it is writable.
_nested: dict[tuple[str, str, float, bool], float] = {}


def note_write(volume: str) -> None:
    _written_at[volume.partition("/")[0].partition("@")[0]] = time.time()


def note_reload(app: str, began: float) -> None:
    _reloaded_at[app] = began


def describe_copies(app: str, began: float) -> dict[str, Any]:
    """In a replica: returns the field for the outcome of a call that has started at `began` of the monotonic clock."""
    this = host.this
    copies = [(app, name, this.loaded_at, name in this.written_volumes) for name in this.latest_volumes]
    copies += [each for each, seen_at in _nested.copy().items() if seen_at >= began]
    return {"copies": copies} if copies else {}


def check_copies(outcome: Mapping[str, Any], sent_at: float) -> None:
    for app, volume, loaded_at, is_writable in outcome.get("copies", ()):
        if host.this.function:
            _nested[app, volume, loaded_at, is_writable] = time.monotonic()
            if len(_nested) > _MAX_NESTED:
                _nested.pop(next(iter(_nested.copy())), None)
        elif not is_writable and max(loaded_at, _reloaded_at.get(app, 0)) < _written_at.get(volume, 0) < sent_at:
            advice = "call the function's reload() after writing"
            warn_once([f"app {app} has answered without what this script has written to the volume {volume}; {advice}"])
