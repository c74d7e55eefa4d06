"""What a call tells its replica besides its arguments: the script's values, the calls that wait for it, and its caller's writes."""

import contextlib
import contextvars
import os
import threading
import time
from collections.abc import Iterator, Mapping
from typing import Any

from .._exceptions import DeadlockError
from . import host

Link = tuple[str, int, str]  # a call that waits: its app, how many calls that runs at a time, and an id
_MAX_SEEN = 10_000

_marks: dict[str, str] = {}  # by volume, a text that changes whenever this process learns of a write
_seen: set[str] = set()  # the marks of callers with which this replica has caught up
_catching_up = threading.Lock()
_current: contextvars.ContextVar[dict[str, Any]] = contextvars.ContextVar("covey.call")
_latest: dict[str, Any] = {}  # for the threads that a call starts


def volume_of(source: str) -> str:
    """Returns the name in NAME@VERSION/FOLDER."""
    return source.partition("/")[0].partition("@")[0]


def note_write(volume: str) -> None:
    _marks[volume_of(volume)] = os.urandom(8).hex()


def catch_up(marks: Mapping[str, str]) -> None:
    """In a replica: makes its read-only mounts, and those of the functions that it calls, have what a caller has written."""
    if _seen.issuperset(marks.values()):
        return
    with _catching_up:
        new = [volume for volume, mark in marks.items() if mark not in _seen]
        if not host.this.followed_volumes.isdisjoint(new):
            host.order_volumes("reload")
        for each in new:
            note_write(each)
        if len(_seen) > _MAX_SEEN:
            _seen.clear()
        _seen.update(marks.values())


@contextlib.contextmanager
def running(given: Mapping[str, Any], link: Link, is_alone: bool) -> Iterator[None]:
    """Encloses a call in a replica. The tasks that it leaves behind are no part of it afterwards."""
    global _latest
    own: dict[str, Any] = {"chain": [*given.get("chain", ()), link], "values": given.get("values", {})}
    _current.set(own)
    _latest = own if is_alone else {"values": own["values"]}
    try:
        yield
    finally:
        del own["chain"]


def check_wait(app: str) -> list[Link]:
    """Returns the calls that would wait for one of this app. Raises DeadlockError if they leave it no room."""
    chain: list[Link] = _current.get(_latest).get("chain", [])
    if (own := [each for each in chain if each[0] == app]) and len(own) >= own[0][1]:
        raise waits_for_itself(app)
    return chain


def waits_for_itself(app: str) -> DeadlockError:
    advice = "give it more max_replicas or concurrency, or call it directly as f(...)"
    return DeadlockError(f"{app} waits for a call of itself, for which no replica has room; {advice}", "deadlock")


def for_call(app: str, values: Mapping[str, str] | None, waits: bool) -> dict[str, Any]:
    """Returns only the fields that say something. `values` is None except in the script of a run."""
    for each in host.this.written_volumes:
        note_write(each)
    found: dict[str, Any] = {"marks": _marks.copy()} if _marks else {}
    if values := _current.get(_latest).get("values") if values is None else values:
        found["values"] = values
    if chain := waits and host.this.app and check_wait(app):
        found |= {"chain": chain, "sent_at": time.time()}
    return found
