"""Writes what a replica's open files have buffered."""

import contextlib
import gc
import io
import os
import stat
import weakref
from typing import Any

from .._running import flush_output

_NEED_CLOSING = ("gzip", "bz2", "lzma")

# The written descriptors at the last search, and the file objects that it has found.
_found: tuple[set[tuple[str, int]], list["weakref.ref[Any]"]] = set(), []


def _written_descriptors() -> set[tuple[str, int]]:
    """Each has its file's inode."""
    found = set()
    for number in os.listdir("/proc/self/fd"):
        with contextlib.suppress(OSError):
            about = os.fstat(int(number))
            if stat.S_ISREG(about.st_mode) and os.lstat(f"/proc/self/fd/{number}").st_mode & stat.S_IWUSR:
                found.add((number, about.st_ino))
    return found


def _is_written_file(file: Any) -> bool:
    """Flushing a pipe or socket could wait for ever."""
    try:
        return bool(file.writable()) and stat.S_ISREG(os.fstat(file.fileno()).st_mode)
    except Exception:  # noqa: BLE001
        return False


def _written_files(may_reuse: bool) -> list[Any]:
    """Searching for the objects takes long in a large process."""
    global _found
    if not (descriptors := _written_descriptors()):
        return []
    known, references = _found
    files = [each() for each in references]
    if not may_reuse or descriptors != known or not all(map(_is_written_file, files)):
        files = [each for each in gc.get_objects() if issubclass(type(each), io.IOBase.__base__) and _is_written_file(each)]
        with contextlib.suppress(TypeError):
            _found = descriptors, [weakref.ref(each) for each in files]
    return files


def flush_files(is_last: bool = False, is_frequent: bool = False) -> None:
    """Raises OSError. The last time, it also closes compressed files, which are incomplete until then."""
    files = _written_files(may_reuse=is_frequent)
    flush_output(files)
    for each in files if is_last else ():
        if type(each).__module__ in _NEED_CLOSING:
            each.close()
    flush_output(files)  # one may have written into another
