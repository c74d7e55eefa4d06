"""Ends a trial without taking its libraries apart, which takes longer than a short trial."""

import atexit
import contextlib
import gc
import importlib.machinery
import io
import itertools
import os
import sys
from typing import IO, Any

from .._running import flush_output
from .preloading import SAFE_PACKAGES


def _needs_finalizer(value: object) -> bool:
    return hasattr(type(value), "__del__") and not (isinstance(value, io.IOBase) and value.closed)


def _is_unknown_extension(name: str) -> bool:
    """Its library may write files when it is unloaded."""
    package = name.partition(".")[0]
    if package in SAFE_PACKAGES or package in sys.stdlib_module_names:
        return False
    return isinstance(getattr(sys.modules[name], "__loader__", None), importlib.machinery.ExtensionFileLoader)


class QuickExit:
    """Make it before the imports, so that it acts after their `atexit` handlers. A trial that leaves anything to finalize ends as usual."""

    def __init__(self) -> None:
        self._last_module = ""
        self._files: list[IO[Any]] = []
        self._pid = 0
        atexit.register(self._exit)

    def freeze(self) -> None:
        """Sets the objects that all trials share apart, so that no collection copies their pages."""
        self._last_module = next(reversed(sys.modules))
        self._files += [each for each in gc.get_objects() if type(each) in (io.TextIOWrapper, io.BufferedWriter, io.BufferedRandom)]
        self.flush()
        gc.freeze()

    def allow(self) -> None:
        """Says that this process has succeeded."""
        self._pid = os.getpid()

    def flush(self) -> None:
        flush_output(self._files)

    def new_modules(self) -> list[str]:
        """They are at the end of the dictionary. Touching the names of the others would copy their pages."""
        return list(itertools.takewhile(self._last_module.__ne__, reversed(sys.modules)))

    def _exit(self) -> None:
        if os.getpid() != self._pid:
            return
        gc.collect()
        with contextlib.suppress(Exception):  # the usual end reports it
            if not any(map(_needs_finalizer, gc.get_objects())) and not any(map(_is_unknown_extension, self.new_modules())):
                self.flush()
                os._exit(0)
