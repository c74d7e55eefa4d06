"""The orderly end of an interpreter."""

import atexit
import contextlib
import ctypes
import gc
import io
import os
import sys
import threading
import types
import weakref
from typing import Any, NoReturn

from . import _kept, _new_files, _running
from ._changes import attributes_of

_actors: "weakref.WeakValueDictionary[int, Any]" = weakref.WeakValueDictionary()  # by id


def note_actor(instance: Any) -> None:
    with contextlib.suppress(TypeError):  # it takes no weak reference
        _actors[id(instance)] = instance


def _reachable_from(roots: list[Any]) -> set[int]:
    """Returns the ids of the roots and of what they refer to, but not through classes or globals."""
    namespaces = set(map(id, [*_kept.namespaces.values(), *map(attributes_of, list(sys.modules.values()))]))
    found: set[int] = set()
    while roots:
        each = roots.pop()
        if gc.is_tracked(each) and id(each) not in found and id(each) not in namespaces:
            found.add(id(each))
            roots += () if issubclass(type(each), (type, types.ModuleType)) else gc.get_referents(each)
    return found


def _finalize_actors() -> None:
    """Ends the actors that classes, modules or handlers still refer to, while all globals are there."""
    threads = [each for each in threading.enumerate() if each is not threading.current_thread() and not each.name.startswith("covey-")]
    in_use = _reachable_from(threads) if _actors else set()
    ending = [each for each in _actors.values() if id(each) not in in_use]
    for each in ending:
        ctypes.pythonapi.PyObject_CallFinalizer(ctypes.py_object(each))  # after which Python does not run it again
    for each in ending:
        (attributes_of(each) or {}).clear()


def _silence_daemon_threads() -> None:
    """Python's own exit stops them before their globals go. Here they run on, and fail for lack of those."""
    report = threading.excepthook
    running = [each for each in threading.enumerate() if each.daemon]
    failures: list[threading.ExceptHookArgs] = []  # they keep the threads' objects, as stopped threads would
    threading.excepthook = lambda failure: failures.append(failure) if failure.thread in running else report(failure)


def _drop_globals() -> None:
    """Data goes first, because its destructors need the modules, functions and constants."""
    variables = vars(sys.modules["__main__"])
    _kept.forget_all()
    gc.collect()
    _finalize_actors()
    _silence_daemon_threads()
    for name in [name for name, value in variables.items() if hasattr(type(value), "__del__")]:
        variables[name] = None
    variables.clear()
    gc.collect()


def exit_process() -> NoReturn:
    """Python's own exit would copy the forker's pages, and run the destructors of copies of the script's objects, which own its files."""
    threading._shutdown()  # type: ignore[attr-defined]
    atexit._run_exitfuncs()
    _drop_globals()
    for each in [each for each in gc.get_objects() if issubclass(type(each), io.IOBase.__base__)]:
        with contextlib.suppress(Exception):
            (each.close if type(each).__module__ in ("gzip", "bz2", "lzma") else each.flush)()
    with contextlib.suppress(Exception):
        _running.flush_output()
    with contextlib.suppress(OSError):  # the worker has gone
        _new_files.deliver()
    os._exit(0)
