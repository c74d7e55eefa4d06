"""Gives local workers the environment variables that the script has changed since it started them."""

import os
import time
from collections.abc import Mapping

Changes = Mapping[str, str | None]  # None: it is deleted

changes: Changes = {}  # it is replaced, and never changed; a worker passes on what it has got
_start: dict[str, str] = {}
_seen: dict[bytes, bytes] | None = None  # None unless this process has started local workers
_assigned: set[str] | None = None  # what covey has set for this interpreter, such as its rank


def note_start(has_local_workers: bool) -> None:
    global changes, _seen, _start
    changes, _seen, _start = {}, {} if has_local_workers else None, dict(os.environ)


def _since_start() -> Changes:
    now = dict(os.environ)
    names = sorted({name for name, _ in now.items() ^ _start.items()})
    return {name: now.get(name) for name in names if not name.startswith("COVEY_") and not name.endswith(("_NUM_THREADS", "_VISIBLE_DEVICES"))}


def refresh() -> None:
    global changes, _seen
    if _seen is not None and _seen != (data := os.environ._data):  # type: ignore[attr-defined]
        _seen, changes = data.copy(), _since_start()


def apply(theirs: Changes) -> None:
    global changes, _assigned
    if _assigned is None:
        _assigned = set(_since_start())
    for name in {name for name, _ in theirs.items() ^ changes.items()} - _assigned:
        if (value := theirs.get(name, _start.get(name))) is None:
            os.environ.pop(name, None)
        else:
            os.environ[name] = value
        if name == "TZ":
            time.tzset()
    changes = theirs


def is_changed_by_tasks() -> bool:
    names = {*_since_start(), *changes}.difference(_assigned or ())
    return any(os.environ.get(name) != changes.get(name, _start.get(name)) for name in names)
