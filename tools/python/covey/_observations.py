"""Tells the script which variables and files a call has used on a worker that may have other ones. `_differences.py` compares them."""

import contextlib
import dis
import functools
import hashlib
import os
import pickle
import stat
import sys
import time
from types import FrameType
from typing import Any, NamedTuple

from . import _channel, _environment, _file_access, _mapped
from ._file_access import LIST, READ
from ._protocol import OBSERVED, PRINTED

SAMPLE_BYTES = 1 << 16  # at each end of a file
_MAX_PATHS = 256  # of one call
_MAX_NAMES = 4096
_SYSTEM = ("/proc/", "/sys/", "/dev/", "/etc/", "/usr/", "/lib", "/bin/", "/sbin/", "/run/", "/opt/", "/var/")


class Origin(NamedTuple):
    """Where the script runs."""

    view: str
    root: str  # the folder for which a worker's first directory stands
    script_folder: str
    is_copied: bool  # the launcher decides what workers have in place of `root`

    def has(self, path: str) -> bool:
        return is_within(path, self.root) or is_within(path, self.script_folder)


class Content(NamedTuple):
    size: int
    modified: float
    digest: bytes


class File(NamedTuple):
    path: str  # for the script
    own_path: str
    use: int
    pattern: str
    age: float  # of the use, in seconds
    anchor: tuple[int, str, int, int]
    content: Content | None
    names: dict[str, bool] | None  # in a folder, and whether each is older than the worker
    is_old: bool


class Variable(NamedTuple):
    name: str
    digest: bytes | None
    version: int
    is_read_by_user: bool


origin: Origin | None = None  # None: the workers are the script's own, on its host
_root = ""
_started = time.time()
_reported: dict[tuple[str, bool], int] = {}


def is_within(path: str, folder: str) -> bool:
    return path == folder or path.startswith(folder + "/")


@functools.cache
def view() -> str:
    """Processes with the same one find the same file at each absolute path."""
    with contextlib.suppress(OSError):
        return _mapped._host() + os.readlink("/proc/self/ns/mnt")
    return os.urandom(8).hex()


def digest_of(value: str | None) -> bytes | None:
    return None if value is None else hashlib.sha256(os.fsencode(value)).digest()[:4]


def anchor_of(path: str) -> tuple[int, str, int, int]:
    """Returns how far up the nearest existing folder is, with its host, device and inode."""
    path, levels = path if os.path.isdir(path) else os.path.dirname(path), int(not os.path.isdir(path))
    while not os.path.isdir(path) and path != os.path.dirname(path):
        path, levels = os.path.dirname(path), levels + 1
    about = os.stat(path)
    return levels, _mapped._host(), about.st_dev, about.st_ino


def content_of(path: str, is_read: bool) -> Content | None:
    try:
        about = os.stat(path)
        if not is_read or not stat.S_ISREG(about.st_mode):
            return Content(0, about.st_mtime, b"")
        with open(path, "rb") as file:
            head = file.read(SAMPLE_BYTES)
            file.seek(max(len(head), about.st_size - SAMPLE_BYTES))
            return Content(about.st_size, about.st_mtime, hashlib.sha256(head + file.read(SAMPLE_BYTES)).digest())
    except OSError:
        return None


def _names_in(folder: str) -> dict[str, bool] | None:
    with contextlib.suppress(OSError):
        if len(names := os.listdir(folder)) <= _MAX_NAMES:
            return {name: os.lstat(f"{folder}/{name}").st_mtime < _started for name in names}
    return None


def _open_paths() -> set[str]:
    """Closing another descriptor of such a file would release the process's locks on it."""
    paths = set()
    with contextlib.suppress(OSError):
        for each in os.listdir("/proc/self/fd"):
            with contextlib.suppress(OSError):
                paths.add(os.readlink(f"/proc/self/fd/{each}"))
    return paths


def send_files(job: _channel.Job) -> None:
    """Comes at the end of the call, when its temporary files are gone and its results are written."""
    files, used, job.files = [], job.files or {}, None
    with _file_access.unobserved():
        held = _open_paths()
        for own, (path, use, pattern, at) in list(used.items()):
            with contextlib.suppress(OSError, ValueError):
                content = content_of(own, use >= READ and os.path.realpath(own) not in held)
                names = _names_in(own) if use == LIST else None
                is_old = content is not None and content.modified < _started
                files.append(File(path, own, use, pattern, time.monotonic() - at, anchor_of(own), content, names, is_old))
    if files and _channel.channel is not None:
        _channel.channel.send(job, PRINTED, pickle.dumps(files), OBSERVED)


def _on_file(given: str, use: int, pattern: str) -> None:
    if origin is None or (job := _channel.printing_job()) is None:
        return
    path = own = os.path.abspath(given)
    if os.path.isabs(given):
        is_moved = origin.is_copied and is_within(own, _root) and not origin.has(own)
    else:
        is_moved = is_within(os.getcwd(), _root)
    if is_moved:
        path = os.path.normpath(os.path.join(origin.root, os.path.relpath(own, _root)))
    elif origin.view == view() or (not origin.has(own) and (own.startswith(_SYSTEM) or "/." in own)):
        return
    if "-packages/" in own or "__pycache__" in own or is_within(own, sys.prefix + "/lib"):
        return
    if (files := job.files) is None:
        files = job.files = {}
        job.unsent = job.unsent or {}
        job.unsent[OBSERVED] = ""  # only a job with unsent output looks at `files`
    if (use > files[own][1]) if own in files else len(files) < _MAX_PATHS:
        files[own] = path, use, pattern, time.monotonic()


def _on_variable(name: str, value: str | None, frame: FrameType) -> None:
    if dis.opname[frame.f_code.co_code[frame.f_lasti]] not in ("BINARY_SUBSCR", "BINARY_OP", "CACHE"):  # as in dict(os.environ)
        return
    while frame.f_back is not None and frame.f_globals.get("__name__") in ("os", "collections.abc", "posixpath"):
        if frame.f_code.co_name in ("copy", "__iter__"):
            return
        frame = frame.f_back
    package = str(frame.f_globals.get("__name__")).partition(".")[0]
    if package == __package__ or not _environment.is_inherited(name, value):
        return
    key = name, package not in sys.stdlib_module_names and "-packages/" not in frame.f_code.co_filename
    if _reported.get(key) != (version := _environment.version):
        if len(_reported) >= _MAX_NAMES:
            _reported.clear()
        if _channel.send_output(OBSERVED, pickle.dumps([Variable(name, digest_of(value), version, key[1])])):
            _reported[key] = version


def start(theirs: Origin | None, root: str) -> None:
    """Observes this interpreter from its first call on."""
    global origin, _root
    if theirs is None or origin is not None:
        return
    origin, _root = theirs, root
    if (theirs.view, theirs.root) != (view(), root):
        _file_access.observe(_on_file)
    kind: Any = type(os.environ)
    original = kind.__getitem__

    def read(self: Any, name: Any) -> Any:
        value = None
        try:
            return (value := original(self, name))
        finally:
            if self is os.environ and type(name) is str:
                _on_variable(name, value, sys._getframe(1))

    kind.__getitem__ = read
