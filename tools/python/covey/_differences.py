"""Warns when a call has used other variables or files than the script has, and when a file that a call has written is missed."""

import contextlib
import fnmatch
import os
import pickle
import sys
import time
from collections.abc import Mapping
from typing import Any

from . import _channel, _environment, _file_access, _mapped, _observations
from ._file_access import LIST, READ, WRITE
from ._observations import SAMPLE_BYTES, Content, File, Origin, Variable, content_of, is_within

_MAX_WARNINGS = 5  # with the same remedy
_MAX_WRITTEN = 1 << 14
_MAX_PER_FOLDER = 16
# These describe a host or process, so they are meant to differ.
_HOST_NAMES = "HOME HOST HOSTNAME USER LOGNAME SHELL SHLVL PWD OLDPWD PATH TMPDIR TERM LANG VIRTUAL_ENV RANK WORLD_SIZE NODE_RANK _"
_HOST_PATTERNS = "PYTHON* LD_* LC_* XDG_* SSH_* CONDA_* SLURM_* KMP_* MASTER_ADDR MASTER_PORT LOCAL_RANK LOCAL_WORLD_SIZE GROUP_RANK"
_SEND_VARIABLE = "the script's environment is not sent, so pass the value as an argument, or with env or secrets (--env or --secret)"
_SEND_FOLDER = "send the folder with working_dir (--working-dir), and use paths relative to the working directory, not to __file__"
_SEND_DATA = "workers get files only at their start, with working_dir (--working-dir), so pass the data or use a shared file system"
_RETURN_DATA = "each host has its own working directory and copy of a volume, so return the data or use a shared file system"

_started = 0.0
_chosen: set[str] = set()  # the variables that the user has given to the workers
_volumes: list[str] = []
_warned: dict[str, set[str]] = {}
_written: dict[str, Content] = {}  # by calls, where the script does not see it
_below: dict[str, list[str]] = {}  # some of those for each folder above them


def note_start(settings: Mapping[str, Any] | None) -> None:
    """The settings are those of `init`, or None for a job that is launched on a cluster."""
    global _chosen, _started, _volumes
    given = settings or {}
    _observations.origin = None
    if settings is None or "address" in given:
        with contextlib.suppress(OSError):  # the working directory is deleted
            root = os.path.realpath(given.get("working_dir", "."))
            script = getattr(sys.modules.get("__main__"), "__file__", None)
            folder = os.path.dirname(os.path.realpath(script)) if script else root
            _observations.origin = Origin(_observations.view(), root, folder, settings is None or "working_dir" in given)
            _volumes = [os.path.normpath(os.path.join(root, each)) for each in given.get("volumes", ())]
    _started, _chosen = time.time(), {*given.get("env", ()), *given.get("secrets", ())}


def _warn(subject: str, text: str, remedy: str) -> None:
    known = _warned.setdefault(remedy, set())
    if subject not in known and len(known) < _MAX_WARNINGS:
        known.add(subject)
        _channel.warn(f"{text}; {remedy}" + ("; further cases are not reported" if len(known) == _MAX_WARNINGS else ""))


def _compare_variable(seen: Variable) -> None:
    name, then = seen.name, _environment.snapshots.get(seen.version)
    if then is None or _observations.digest_of(value := then.get(name)) == seen.digest:
        return
    if any(fnmatch.fnmatchcase(name, each) for each in f"{_HOST_NAMES} {_HOST_PATTERNS}".split()):
        return
    if name in _chosen:
        matters = not _environment.is_inherited(name, value)
    else:
        matters = value != _environment.at_exec().get(name) or (seen.is_read_by_user and value is not None)
    if matters:
        state = "lacks" if seen.digest is None else "has with another value than the script"
        _warn(name, f"a call has read the environment variable {name}, which its worker {state}", _SEND_VARIABLE)


def _is_shared(seen: File) -> bool:
    levels, host, device, inode = seen.anchor
    with contextlib.suppress(OSError):
        own = os.stat(os.path.normpath(seen.path + "/.." * levels))
        # Each host gives a network file system its own device number, whose major part is 0.
        return own.st_ino == inode and (own.st_dev == device if host == _mapped._host() else os.major(own.st_dev) == os.major(device) == 0)
    return False


def _differ(one: Content | None, other: Content) -> bool:
    return one is None or bool(one.digest and other.digest and (one.size, one.digest) != (other.size, other.digest))


def _written_at(path: str, use: int, pattern: str) -> list[str]:
    """Returns the files of calls that this use of the path would find on one host."""
    if path in _written:
        return [path]
    below = _below.get(path, ()) if use == LIST or pattern != "*" else ()
    return [each for each in below if each in _written and fnmatch.fnmatchcase(os.path.basename(each), pattern)]


def _on_own_file(given: str, use: int, pattern: str) -> None:
    path = os.path.abspath(given)
    if use == WRITE:
        _written.pop(path, None)
        return
    for each in _written_at(path, use, pattern):
        wanted = each if each == path or pattern != "*" else os.path.join(path, os.path.relpath(each, path).partition("/")[0])
        if (content := _written.get(each)) is not None and _differ(content_of(wanted, use == READ), content):
            _warn(os.path.dirname(each), f"the script does not see what a call has written to {each} on its worker", _RETURN_DATA)


def _note_written(seen: File, content: Content, origin: Origin) -> None:
    folder = os.path.dirname(path := seen.path)
    if not origin.is_copied and path != seen.own_path and not any(is_within(path, each) for each in _volumes):
        _warn(folder, f"a call has written {seen.own_path} on its worker, and not the script's {path}", _RETURN_DATA)
    if len(_written) + len(_below) >= _MAX_WRITTEN:
        _written.clear()
        _below.clear()
    _written[path] = content
    while folder.strip("/"):
        _below[folder] = [*_below.get(folder, ())[1 - _MAX_PER_FOLDER :], path]
        folder = os.path.dirname(folder)
    _file_access.observe(_on_own_file)


def _compare_listing(seen: File, names: dict[str, bool], may_be_deleted: bool) -> None:
    own = {*os.listdir(seen.path), *(os.path.basename(each) for each in _below.get(seen.path, ()) if os.path.dirname(each) == seen.path)}
    others = (own - names.keys()) | {name for name, is_old in names.items() if is_old and may_be_deleted and name not in own}
    if found := [name for name in fnmatch.filter(others, seen.pattern) if not name.startswith((".", "__pycache__"))]:
        _warn(seen.path, f"a call has listed {seen.path}, which differs on its worker in {min(found)}", _SEND_DATA)


def _compare_file(seen: File, origin: Origin) -> None:
    path, theirs = seen.path, seen.content
    if _is_shared(seen):
        return
    if seen.use == WRITE:
        if theirs is not None:
            _note_written(seen, theirs, origin)
        return
    if path in _written:
        if seen.use == READ and (theirs is None or (seen.is_old and _differ(theirs, _written[path]))):
            _warn(os.path.dirname(path), f"a call does not see what another has written to {path} on another worker", _RETURN_DATA)
        return
    if any(is_within(path, each) for each in _volumes):
        return
    own = content_of(path, seen.use == READ)
    changed = os.stat(path if own is not None else os.path.dirname(path)).st_ctime
    if changed > time.time() - seen.age:  # after the use
        return
    is_recent, is_copy = changed > _started, origin.is_copied and path != seen.own_path
    if own is None:
        if is_copy and is_recent and seen.is_old:
            _warn(path, f"a call has found {path} on its worker, which the script does not have", _SEND_DATA)
    elif theirs is None:
        _warn(path, f"a call has not found the script's {path} on its worker", _SEND_DATA if is_copy else _SEND_FOLDER)
    elif seen.names is not None:
        if origin.has(path):
            _compare_listing(seen, seen.names, is_copy and is_recent)
    elif origin.has(path) or is_recent:
        is_newer = seen.is_old and own.modified > max(_started, theirs.modified)
        if _differ(own, theirs) or (own.size > 2 * SAMPLE_BYTES and is_newer):
            _warn(path, f"a call has read its worker's copy of {path}, which differs from the script's", _SEND_DATA)


def compare(data: bytes) -> None:
    with _file_access.unobserved():
        for seen in pickle.loads(data):
            with contextlib.suppress(OSError, ValueError):  # the script has no such folder, or its standard error is closed
                if isinstance(seen, Variable):
                    _compare_variable(seen)
                elif (origin := _observations.origin) is not None:
                    _compare_file(seen, origin)
