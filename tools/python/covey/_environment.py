"""Gives local workers the environment variables that the script has changed since it started them.

Other workers get no values, which may be secrets. There, the user's code raises if it reads a variable that only the script has.
"""

import fnmatch
import functools
import os
import sys
import time
import zlib
from collections.abc import Collection, Mapping
from types import FrameType
from typing import Any, NamedTuple

from ._exceptions import Error

# These describe a host or process, so they are meant to differ.
_OF_HOST = """HOME HOST HOSTNAME USER LOGNAME SHELL SHLVL PWD OLDPWD PATH TMPDIR TERM LANG VIRTUAL_ENV RANK WORLD_SIZE NODE_RANK _ PYTHON*
    LD_* LC_* XDG_* SSH_* CONDA_* SLURM_* KMP_* MASTER_ADDR MASTER_PORT LOCAL_RANK LOCAL_WORLD_SIZE GROUP_RANK"""


class Variables(NamedTuple):
    """It is replaced, and never changed. A worker passes on what it has got."""

    changed: Mapping[str, str | None] = {}  # None: it is deleted
    withheld: Mapping[str, tuple[int, bool]] = {}  # a checksum that is too short to give the value away, and whether the script has set it


current = Variables()
_is_sent = False
_given: Collection[str] = ()  # to the workers, with `env` or `secrets`
_start: dict[str, str] = {}
_seen: dict[bytes, bytes] | None = None  # None in a worker
_assigned: set[str] | None = None  # what covey has set for this interpreter, such as its rank
_listed: set[str] = set()  # the names that an iteration has yielded and that have not been read since, as in dict(os.environ)


def note_start(has_local_workers: bool | None, given: Collection[str]) -> None:
    global current, _given, _is_sent, _seen, _start
    current, _seen, _start = Variables(), None if has_local_workers is None else {}, dict(os.environ)
    _is_sent, _given = bool(has_local_workers), given


@functools.cache
def _at_exec() -> dict[str, str]:
    """Returns the variables with which this process has started."""
    with open("/proc/self/environ", "rb") as file:
        return dict(each.partition("=")[::2] for each in os.fsdecode(file.read()).split("\0"))


def _is_managed(name: str) -> bool:
    return name.startswith("COVEY_") or name.endswith(("_NUM_THREADS", "_VISIBLE_DEVICES"))


def _checksum(value: object) -> int:
    return zlib.crc32(os.fsencode(str(value))) & 0xFFFF


def _since_start() -> dict[str, str | None]:
    now = dict(os.environ)
    names = sorted({name for name, _ in now.items() ^ _start.items()})
    return {name: now.get(name) for name in names if not _is_managed(name)}


def describe_own() -> dict[str, tuple[int, bool]]:
    """Returns what `Variables.withheld` has: all variables that describe no host or process."""
    return {
        name: (_checksum(value), value != (_start if name in _given else _at_exec()).get(name))
        for name, value in dict(os.environ).items()
        if not _is_managed(name) and not any(fnmatch.fnmatchcase(name, each) for each in _OF_HOST.split())
    }


def refresh() -> None:
    global current, _seen
    if _seen is not None and _seen != (data := os.environ._data):  # type: ignore[attr-defined]
        _seen, current = data.copy(), Variables(changed=_since_start()) if _is_sent else Variables(withheld=describe_own())


def _check_read(name: str, value: str | None, frame: FrameType) -> None:
    """Only a read by name counts, and only in the user's code."""
    checksum, is_set_by_script = current.withheld[name]
    if value != _start.get(name) or (value is not None and not is_set_by_script):  # a task has set it, or it is the host's own
        return
    while frame.f_back is not None and frame.f_globals.get("__name__") in ("os", "collections.abc", "posixpath"):
        if frame.f_code.co_name not in ("get", "getenv", "setdefault", "__contains__", "expandvars", "repl"):
            return
        value = frame.f_locals["value"] if frame.f_code.co_name == "setdefault" and value is None else value
        frame = frame.f_back
    package = str(frame.f_globals.get("__name__")).partition(".")[0]
    is_users = package != __package__ and package not in sys.stdlib_module_names and "-packages/" not in frame.f_code.co_filename
    if is_users and (value is None or _checksum(value) != checksum) and name not in _listed:
        remedy = "pass its value as an argument, or with env or secrets (--env or --secret)"
        raise Error(f"a call reads the environment variable {name}, whose value only the script has; {remedy}", "bad_argument")


@functools.cache
def _watch_reads() -> None:
    kind: Any = type(os.environ)
    get, list_names = kind.__getitem__, kind.__iter__

    def read(self: Any, name: Any) -> Any:
        if self is os.environ and type(name) is str and name in current.withheld:
            encoded = self._data.get(os.fsencode(name))
            _check_read(name, None if encoded is None else os.fsdecode(encoded), sys._getframe(1))
            _listed.discard(name)
        return get(self, name)

    def iterate(self: Any) -> Any:
        for name in list_names(self):
            _listed.add(name)
            yield name

    kind.__getitem__, kind.__iter__ = read, iterate


def apply(theirs: Variables) -> None:
    global current, _assigned
    if _assigned is None:
        _assigned = set(_since_start())
    for name in {name for name, _ in theirs.changed.items() ^ current.changed.items()} - _assigned:
        if (value := theirs.changed.get(name, _start.get(name))) is None:
            os.environ.pop(name, None)
        else:
            os.environ[name] = value
        if name == "TZ":
            time.tzset()
    current = theirs
    if theirs.withheld:
        _watch_reads()


def is_changed_by_tasks() -> bool:
    names = {*_since_start(), *current.changed}.difference(_assigned or ())
    return any(os.environ.get(name) != current.changed.get(name, _start.get(name)) for name in names)
