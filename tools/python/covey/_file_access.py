"""Notices which paths Python code uses. An audit hook would miss `stat`, and would slow down code that uses no files."""

import builtins
import contextlib
import functools
import io
import os
import posix
import sys
import threading
from collections.abc import Callable, Iterator
from types import FrameType
from typing import Any

PROBE, LIST, READ, WRITE = range(4)
# These look for code, or for what they create or delete.
_IGNORED_MODULES = ("importlib", "_frozen_importlib", "linecache", "inspect", "tokenize", "pkgutil", "pkg_resources")
_IGNORED_FUNCTIONS = ("makedirs", "mkdir", "rmtree")

_listener: Callable[[str, int, str], None] | None = None


class _Thread(threading.local):
    is_muted = False


_thread = _Thread()


@contextlib.contextmanager
def unobserved() -> Iterator[None]:
    before, _thread.is_muted = _thread.is_muted, True
    try:
        yield
    finally:
        _thread.is_muted = before


def _pattern_of(frame: FrameType | None) -> str | None:
    """Returns the names that the caller looks for in a folder, or None if the access does not count."""
    pattern = "*"
    while frame is not None:
        module = str(frame.f_globals.get("__name__"))
        package = module.partition(".")[0]
        if module.startswith(_IGNORED_MODULES) or (package == __package__ and module != f"{package}._channel"):
            return None
        if package not in sys.stdlib_module_names:
            break
        if frame.f_code.co_name in _IGNORED_FUNCTIONS:
            return None
        if package in ("glob", "pathlib") and pattern == "*":
            pattern = os.path.basename(str(frame.f_locals.get("pattern", "*")))
        frame = frame.f_back
    return pattern


class _Observed:
    """Like the built-in function that it replaces, it does not become a method in a class."""

    def __init__(self, module: Any, name: str, describe: Callable[..., tuple[Any, int]]) -> None:
        self._function, self._describe, self._name = getattr(module, name), describe, name
        functools.update_wrapper(self, self._function)
        self.__module__ = module.__name__
        for group in (os.supports_fd, os.supports_dir_fd, os.supports_follow_symlinks):
            if self._function in group:
                group.add(self)

    def __reduce__(self) -> str:
        return self._name

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        if _listener is not None and not _thread.is_muted and kwargs.get("dir_fd") is None:
            _thread.is_muted = True
            try:
                path, use = self._describe(*args, **kwargs)
                if (pattern := _pattern_of(sys._getframe(1))) is not None:
                    _listener(os.fsdecode(path), use, pattern)
            except (OSError, TypeError, ValueError):  # a descriptor, or an argument that the function refuses itself
                pass
            finally:
                _thread.is_muted = False
        return self._function(*args, **kwargs)


def observe(listener: Callable[[str, int, str], None]) -> None:
    """The listener gets the path, its use and the pattern of a glob."""
    global _listener
    before, _listener = _listener, listener
    if before is not None:
        return
    kinds: list[tuple[list[Any], list[str], Callable[..., tuple[Any, int]]]] = [
        ([builtins, io], ["open"], lambda file, mode="r", *_, **__: (file, READ if "r" in mode and "+" not in mode else WRITE)),
        ([os], ["open"], lambda path, flags, *_, **__: (path, WRITE if flags & os.O_ACCMODE else READ)),
        ([os, posix], ["listdir", "scandir"], lambda path=".": (path, LIST)),
        ([os], ["stat"], lambda path, **_: (path, PROBE)),
        ([os], ["rename", "replace"], lambda src, dst: (dst, WRITE)),
    ]
    for modules, names, describe in kinds:
        for name in names:
            for module in modules:
                setattr(module, name, _Observed(module, name, describe))
