"""Notices that a module was edited during a study, whose later trials then import the new code."""

import contextlib
import os
import sys
from collections.abc import Iterable, Iterator


def _stamp(path: str) -> tuple[int, int] | None:
    try:
        status = os.stat(path)
    except OSError:
        return None
    return status.st_size, status.st_mtime_ns


@contextlib.contextmanager
def warning_of_edits(paths: Iterable[str]) -> Iterator[None]:
    before = {each: _stamp(each) for each in paths}
    try:
        yield
    finally:
        if edited := ", ".join(sorted(each for each, stamp in before.items() if _stamp(each) != stamp)):
            effect = "trials of different versions may be ranked together; if so, start a new study"
            print(f"covey: tune: {edited} changed while the study ran, so {effect}", file=sys.stderr)
