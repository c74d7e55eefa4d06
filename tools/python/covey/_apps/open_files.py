"""Writes what a replica's open files have buffered."""

import contextlib
import gc
import io
import os
import stat
from typing import Any

from .._running import flush_output

_NEED_CLOSING = ("gzip", "bz2", "lzma")


def _writes_files() -> bool:
    for number in os.listdir("/proc/self/fd"):
        with contextlib.suppress(OSError):
            if stat.S_ISREG(os.fstat(int(number)).st_mode) and os.lstat(f"/proc/self/fd/{number}").st_mode & stat.S_IWUSR:
                return True
    return False


def _is_written_file(file: Any) -> bool:
    """Flushing a pipe or socket could wait for ever."""
    try:
        return bool(file.writable()) and stat.S_ISREG(os.fstat(file.fileno()).st_mode)
    except Exception:  # noqa: BLE001
        return False


def flush_files(is_last: bool = False) -> None:
    """Raises OSError. The last time, it also closes compressed files, which are incomplete until then."""
    if not _writes_files():  # finding the objects takes long in a large process
        return
    files = [each for each in gc.get_objects() if issubclass(type(each), io.IOBase.__base__) and _is_written_file(each)]
    flush_output(files)
    for each in files if is_last else ():
        if type(each).__module__ in _NEED_CLOSING:
            each.close()
    flush_output(files)  # one may have written into another
