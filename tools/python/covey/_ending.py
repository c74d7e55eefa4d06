"""Waits for the unfinished calls of the script, and of its tasks and actors."""

import sys
import time
from collections.abc import Callable
from typing import NamedTuple

_NOTICE_S = 2.0
_IDLE_S = 0.5  # without any change, after which no further item can come
_MAX_PAUSE_S = 0.25
_MAX_TITLES = 5
_OF_QUEUE = "_Items."


class Survey(NamedTuple):
    """What the workers are doing; see native/ending.hpp."""

    working: int
    idle: int
    started: int
    unfinished: dict[str, int]  # by title

    @classmethod
    def parse(cls, text: str) -> "Survey":
        head, *lines = text.split("\n")
        working, idle, started = map(int, head.split())
        counts = (each.partition(" ") for each in lines)
        return cls(working, idle, started, {title: int(count) for count, _, title in counts if count.isdigit()})

    def describe(self) -> str:
        titles = sorted(self.unfinished, key=lambda each: (each.startswith(_OF_QUEUE), -self.unfinished[each]))
        named = [f"{self.unfinished[each]} of {each.replace(_OF_QUEUE, 'Queue.')}" for each in titles[:_MAX_TITLES]]
        return ", ".join(named) + (", and others" if len(titles) > _MAX_TITLES else "")


def wait_for_calls(survey: Callable[[bool], Survey | None]) -> None:
    """`survey` takes whether to cancel what waits on an empty queue, and returns None if the workers have gone."""
    began = since = time.monotonic()
    before, has_told, seconds = None, False, 0.001
    # A second look finds a call that another has made meanwhile on a worker that had answered already.
    while (now := survey(False)) is not None and (now.unfinished or before is None or before.unfinished):
        if now != before:
            before, since = now, time.monotonic()
        elif now.idle and not now.working and time.monotonic() - since > _IDLE_S:
            survey(True)
        if now.unfinished:
            if not has_told and time.monotonic() - began > _NOTICE_S:
                has_told = True
                print(f"covey: waiting for unfinished calls: {now.describe()}; Ctrl-C stops them", file=sys.stderr, flush=True)
            time.sleep(seconds := min(2 * seconds, _MAX_PAUSE_S))
