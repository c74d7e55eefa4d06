"""Sends the script the files that calls write below the working directory of a worker on another host.

The worker's process has one `Outbox`, and the script's session `Arrivals`. An interpreter asks for a delivery before it answers a call, and
the rest follows at the end. The folder is watched with inotify. The interpreters name the files that Python code has emptied, because those
replace the script's.
"""

import collections
import contextlib
import ctypes
import fcntl
import filecmp
import os
import pickle
import select
import signal
import stat
import struct
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from typing import Any, NamedTuple

from . import _native, _proxy
from ._mapped import Identity, identity_of
from ._protocol import FILE_PART

_CLOSE_WRITE, _MOVED_FROM, _MOVED_TO, _CREATE, _DELETE, _OVERFLOW, _IS_FOLDER = 0x8, 0x40, 0x80, 0x100, 0x200, 0x4000, 0x40000000
_EVENT = struct.Struct("=iIII")
_PART_BYTES = 512 << 10
# A file of more bytes that has been delivered so often, such as a log, is delivered again only at the end.
_MAX_REPEATED_BYTES, _MAX_REPEATS = 64 << 10, 16

Stamp = tuple[int, int, int]  # a file's inode, size and time


class Part(NamedTuple):
    origin: Identity | None  # the copy of the folder
    sender: int
    path: str
    offset: int
    data: bytes | None  # None: the file is deleted; empty: it is complete
    mode: int = 0
    may_replace: bool = False  # the script's file from before the workers' start: the copy had it too, or the call has emptied it


def stamp_of(path: str) -> Stamp | None:
    """Returns None unless it is a plain file."""
    with contextlib.suppress(OSError):
        if stat.S_ISREG((about := os.lstat(path)).st_mode):
            return about.st_ino, about.st_size, about.st_mtime_ns
    return None


def _volume_folders() -> tuple[str, ...]:
    """Each ends with a slash. Volumes keep their own files."""
    paths = os.environ.get("COVEY_JOB_VOLUMES", "").splitlines()
    return tuple(os.path.join(os.path.abspath(os.path.expanduser(each)), "") for each in paths)


def _keep_from_writers(file: int) -> bool:
    """Returns False if a process has it open for writing. Otherwise writers wait until it is closed, where the file system has leases."""
    try:
        fcntl.fcntl(file, fcntl.F_SETSIG, signal.SIGURG)  # which is ignored
        fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_RDLCK)
    except OSError as failure:
        return not isinstance(failure, BlockingIOError)
    return True


class Outbox:
    """Thread-safe. It is made before the interpreters, which inherit its descriptors and so see cheaply whether there is news."""

    def __init__(self, root: str) -> None:
        self._root, self._identity = root.rstrip("/"), identity_of(root)
        self._library = ctypes.CDLL(None)
        self._events = self._library.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)
        self._busy = os.pipe2(os.O_CLOEXEC)  # readable during a delivery, and for good once a folder cannot be watched
        self._users = os.open(root, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        with contextlib.suppress(OSError, ValueError):
            fcntl.flock(self._users, fcntl.LOCK_SH | fcntl.LOCK_NB)
        self._is_blind = self._is_busy = False
        self._lock = threading.Lock()
        self._folders: dict[int, str] = {}  # by watch
        self._stamps: dict[str, Stamp] | None = None  # as the script has the files
        self._originals: set[str] = set()  # that were sent with the job
        self._replacing: set[str] = set()
        self._being_written: list[str] = []  # each delivery tries them again
        self._deliveries: collections.Counter[str] = collections.Counter()
        self._volumes = _volume_folders()
        self.is_used = False  # these two: in an interpreter
        self.opened: dict[str, bool] = {}  # and whether it was emptied

    def use_for(self, script_folder: Identity | None) -> None:
        """In an interpreter, before its calls. It takes the identity of the script's folder."""
        if not self.is_used and script_folder not in (None, self._identity):
            self.is_used = True
            _proxy.request("deliver_files", {})
            sys.addaudithook(self._note_opened)

    def _note_opened(self, event: str, args: tuple[Any, ...]) -> None:
        if event == "open" and args[2] & os.O_ACCMODE:
            names, is_emptied = args[:1], bool(args[2] & os.O_TRUNC)
        elif event in ("os.rename", "os.remove") and args[-1] == -1:  # without a folder's descriptor
            names, is_emptied = args[: len(args) // 2], True
        else:
            return
        for name in [os.fsdecode(each) for each in names if not isinstance(each, int)]:
            if not os.path.isabs(name) and (path := os.path.abspath(name)).startswith(self._root + "/") and "__pycache__" not in path:
                self.opened.setdefault(path, is_emptied)

    def has_news(self) -> bool:
        readable = select.poll()
        for each in filter(lambda file: file >= 0, (self._events, self._busy[0])):
            readable.register(each, select.POLLIN)
        return bool(readable.poll(0))

    def _walk(self, top: str) -> Iterator[str]:
        """Watches the folders, and yields their files."""
        folders = [top]
        for folder in folders:
            watch = self._library.inotify_add_watch(self._events, os.fsencode(folder), _CLOSE_WRITE | _MOVED_FROM | _MOVED_TO | _CREATE | _DELETE)
            self._folders[watch] = folder
            self._is_blind |= watch < 0 and os.path.isdir(folder)
            with contextlib.suppress(OSError), os.scandir(folder) as entries:  # after the watch has begun, so that nothing is missed
                for each in list(entries):
                    if not each.is_dir(follow_symlinks=False):
                        yield each.path
                    elif each.name != "__pycache__" and not f"{each.path}/".startswith(self._volumes):
                        folders.append(each.path)

    def _changed_paths(self, known: dict[str, Stamp]) -> Iterator[str]:
        with contextlib.suppress(BlockingIOError):
            while data := os.read(self._events, 1 << 16):
                offset = 0
                while offset < len(data):
                    watch, mask, _, size = _EVENT.unpack_from(data, offset)
                    offset += _EVENT.size + size
                    name = os.fsdecode(data[offset - size : offset].rstrip(b"\0"))
                    path = self._root if mask & _OVERFLOW else f"{self._folders.get(watch)}/{name}"
                    if mask & (_IS_FOLDER | _OVERFLOW) and name != "__pycache__":
                        yield from self._walk(path)
                        yield from [each for each in known if each.startswith(path + "/")] if mask & (_MOVED_FROM | _OVERFLOW) else ()
                    elif name and not mask & _CREATE:
                        yield path

    def deliver(self, session: _native.Session, opened: dict[str, bool], is_final: bool = False) -> None:
        """In the worker's process. `is_final` includes the files that are open, or were put off."""
        with self._lock:
            if self._stamps is None:
                self._stamps = {path: stamp for path in self._walk(self._root) if (stamp := stamp_of(path))}
                self._originals, self._replacing = set(self._stamps), set(self._stamps)
            self._replacing.update(path for path, is_emptied in opened.items() if is_emptied)
            if not self._is_busy:
                self._is_busy = bool(os.write(self._busy[1], b"1"))
            paths = dict.fromkeys(self._changed_paths(self._stamps) if self._events >= 0 else opened)
            paths, self._being_written = dict.fromkeys([*paths, *self._being_written]), []
            for path in {*paths, *self._walk(self._root), *self._stamps} if is_final or self._is_blind else paths:
                self._deliver_file(path, self._stamps, is_final, session)
            if not self._is_blind and not self._being_written:
                self._is_busy = not os.read(self._busy[0], 1)

    def empty(self, session: _native.Session) -> None:
        """Delivers the rest, and deletes the delivered files, which peerd would keep a second time."""
        if self._stamps is None:
            return
        self.deliver(session, {}, is_final=True)
        with contextlib.suppress(OSError, ValueError):
            fcntl.flock(self._users, fcntl.LOCK_UN)
            fcntl.flock(self._users, fcntl.LOCK_EX | fcntl.LOCK_NB)  # only the last of the workers that share the copy gets it
            for path in self._deliveries:
                os.remove(path)

    def _deliver_file(self, path: str, stamps: dict[str, Stamp], is_final: bool, session: _native.Session) -> None:
        def send(part: Part) -> None:
            session.send_to_script(FILE_PART, pickle.dumps(part)).wait(None, False)

        stamp = None if path.startswith(self._volumes) else stamp_of(path)
        part = Part(self._identity, os.getpid(), path[len(self._root) + 1 :], 0, None, 0, path in self._replacing)
        if stamp == stamps.get(path) or (stamp and not is_final and stamp[1] > _MAX_REPEATED_BYTES and self._deliveries[path] >= _MAX_REPEATS):
            return
        if stamp is None:
            del stamps[path]
            if self._deliveries.pop(path, 0) and path not in self._originals:
                send(part)
            return
        with contextlib.suppress(FileNotFoundError, PermissionError), open(path, "rb") as file:
            if not is_final and not _keep_from_writers(file.fileno()):  # half a file could conflict with another host's
                return self._being_written.append(path)
            part, stamp = part._replace(mode=os.fstat(file.fileno()).st_mode & 0o777), stamp_of(path) or stamp
            while data := file.read(min(_PART_BYTES, stamp[1] - part.offset)):
                send(part._replace(data=data))
                part = part._replace(offset=part.offset + len(data))
            send(part._replace(data=b""))
            stamps[path] = stamp
            self._deliveries[path] += 1


outbox: Outbox | None = None  # of a worker that may be on another host


def open_outbox() -> None:
    """peerd puts a job's files into the folder `work`, beside `bin` and `lib`. Any other folder is the user's, and keeps its files."""
    global outbox
    with contextlib.suppress(OSError):
        root = os.getcwd()
        if os.path.basename(root) == "work" and os.path.isdir(f"{root}/../bin") and os.path.isdir(f"{root}/../lib"):
            outbox = Outbox(root)


def deliver() -> None:
    """In an interpreter."""
    if outbox is not None and outbox.is_used and outbox.has_news():
        opened, outbox.opened = outbox.opened, {}
        _proxy.request("deliver_files", opened)


def finish(session: _native.Session) -> None:
    """In a worker's process, after its interpreters have ended."""
    try:
        if outbox is not None:
            outbox.empty(session)
    finally:
        session.note_sent_files()


class Arrivals:
    """Puts the files into the script's folder. A file replaces only what its worker has had: the version from the start, or its own."""

    def __init__(self, root: str) -> None:
        self.root = os.path.realpath(root)
        self._started_ns = time.time_ns()
        self._unfinished: dict[tuple[object, int], str] = {}  # a temporary file for each sender
        self._placed: dict[tuple[object, str], tuple[str, Stamp | None]] = {}  # by origin and path, where each is now

    def take(self, data: bytes) -> str | None:
        """Returns the text of a failure, or None."""
        part: Part = pickle.loads(data)
        path = os.path.normpath(os.path.join(self.root, part.path))
        try:
            if not path.startswith(self.root.rstrip("/") + "/"):
                raise OSError("it is outside the working directory")
            if part.data is not None:
                return self._add(part, path)
            placed, stamp = self._placed.pop((part.origin, path), (path, None))
            if stamp is not None and stamp == stamp_of(placed):
                os.remove(placed)
            return None
        except OSError as failure:
            self._discard(part)
            return f"cannot store the file {part.path} that a call has written: {failure}"

    def _discard(self, part: Part) -> None:
        with contextlib.suppress(KeyError, OSError):
            os.remove(self._unfinished.pop((part.origin, part.sender)))

    def _add(self, part: Part, path: str) -> str | None:
        sender = part.origin, part.sender
        if part.offset == 0:
            self._discard(part)
            os.makedirs(os.path.dirname(path), exist_ok=True)
            file, self._unfinished[sender] = tempfile.mkstemp(prefix=".covey-", dir=os.path.dirname(path))
            os.close(file)
        if sender not in self._unfinished:
            return None  # an earlier part has failed
        if part.data:
            with open(self._unfinished[sender], "ab") as received:
                received.write(part.data)
            return None
        os.chmod(self._unfinished[sender], part.mode)
        return self._place(part, self._unfinished[sender], path)

    def _place(self, part: Part, received: str, path: str) -> str | None:
        target, stamp = self._placed.get((part.origin, path), (path, None))
        is_own = stamp is not None and stamp == stamp_of(target)
        is_free = not os.path.lexists(path) or (part.may_replace and os.lstat(path).st_ctime_ns < self._started_ns)
        if not is_own and os.path.isfile(path) and filecmp.cmp(received, path, shallow=False):
            self._discard(part)
            return None
        if not is_own:
            target = path if is_free else f"{path}.conflict-{os.urandom(4).hex()}"
        os.replace(received, target)
        del self._unfinished[part.origin, part.sender]
        self._placed[part.origin, path] = target, stamp_of(target)
        if is_own or is_free:
            return None
        kept = os.path.relpath(target, self.root)
        return f"a call has written {part.path}, of which the script or another host has another version; the call's is in {kept}"
