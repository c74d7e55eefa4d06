"""Warns when a replica has answered from a copy of a volume that is older than what this process has written to it."""

import time
from collections.abc import Mapping
from typing import Any

from . import host
from .notices import warn_once

_written_at: dict[str, float] = {}  # by volume


def note_write(volume: str) -> None:
    _written_at[volume.partition("/")[0].partition("@")[0]] = time.monotonic()


def describe_copies() -> dict[str, Any]:
    """In a replica: returns the fields for an outcome. It has an age, because hosts' clocks may differ."""
    this = host.this
    return {"volumes": this.latest_volumes, "volumes_age": time.monotonic() - this.loaded_at} if this.latest_volumes else {}


def check_copies(app: str, outcome: Mapping[str, Any], sent_at: float, reloaded_at: float) -> None:
    if not _written_at or "volumes" not in outcome:
        return
    loaded_at = max(time.monotonic() - outcome["volumes_age"], reloaded_at)
    advice = "call the function's reload() after writing"
    stale = [name for name in outcome["volumes"] if loaded_at < _written_at.get(name, loaded_at) < sent_at]
    warn_once(f"app {app} has answered without what this script has written to the volume {name}; {advice}" for name in stale)
