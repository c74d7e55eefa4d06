"""Gives local workers the environment variables that the script has changed since it started them. Others get only a version number."""

import functools
import os
import time
from collections.abc import Mapping

Changes = Mapping[str, str | None]  # None: it is deleted

_MAX_SNAPSHOTS = 64

version = 0  # of the script's environment
snapshots: dict[int, dict[str, str]] = {}  # of its latest versions; they stay in the script
_is_sent = False
changes: Changes = {}  # it is replaced, and never changed; a worker passes on what it has got
_start: dict[str, str] = {}
_seen: dict[bytes, bytes] | None = None  # None in a worker
_assigned: set[str] | None = None  # what covey has set for this interpreter, such as its rank


def note_start(has_local_workers: bool | None) -> None:
    global changes, _is_sent, _seen, _start
    changes, _seen, _start = {}, None if has_local_workers is None else {}, dict(os.environ)
    _is_sent = bool(has_local_workers)


@functools.cache
def at_exec() -> dict[str, str]:
    """Returns the variables with which this process has started."""
    with open("/proc/self/environ", "rb") as file:
        return dict(each.partition("=")[::2] for each in os.fsdecode(file.read()).split("\0"))


def _is_managed(name: str) -> bool:
    return name.startswith("COVEY_") or name.endswith(("_NUM_THREADS", "_VISIBLE_DEVICES"))


def is_inherited(name: str, value: str | None) -> bool:
    """Returns False for what covey manages, and what this process has set since the start of the workers."""
    return value == _start.get(name) and not _is_managed(name)


def _since_start() -> Changes:
    now = dict(os.environ)
    names = sorted({name for name, _ in now.items() ^ _start.items()})
    return {name: now.get(name) for name in names if not _is_managed(name)}


def refresh() -> None:
    global changes, version, _seen
    if _seen is not None and _seen != (data := os.environ._data):  # type: ignore[attr-defined]
        _seen, changes = data.copy(), _since_start() if _is_sent else {}
        version += 1
        if not _is_sent:
            snapshots[version] = {os.fsdecode(name): os.fsdecode(value) for name, value in data.copy().items()}
            snapshots.pop(version - _MAX_SNAPSHOTS, None)


def apply(theirs: Changes, their_version: int) -> None:
    global changes, version, _assigned
    if _assigned is None:
        _assigned = set(_since_start())
    for name in {name for name, _ in theirs.items() ^ changes.items()} - _assigned:
        if (value := theirs.get(name, _start.get(name))) is None:
            os.environ.pop(name, None)
        else:
            os.environ[name] = value
        if name == "TZ":
            time.tzset()
    changes, version = theirs, their_version


def is_changed_by_tasks() -> bool:
    names = {*_since_start(), *changes}.difference(_assigned or ())
    return any(os.environ.get(name) != changes.get(name, _start.get(name)) for name in names)
