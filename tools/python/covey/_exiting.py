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

from . import _channel, _kept, _modules, _new_files, _running

_actors: "weakref.WeakValueDictionary[int, Any]" = weakref.WeakValueDictionary()  # by id
_has_had_actor = False


def note_actor(instance: Any) -> None:
    global _has_had_actor
    _has_had_actor = True
    with contextlib.suppress(TypeError):  # it takes no weak reference
        _actors[id(instance)] = instance


def cancel_coroutines(loop: Any) -> None:
    if loop is not None and not loop.is_closed():
        loop.run_until_complete(_running.cancel_other_tasks("an actor or worker", _channel.warn))


def _report_programs(objects: list[Any]) -> None:
    """The forker kills them next."""
    popen: Any = getattr(sys.modules.get("subprocess"), "Popen", ())
    for each in objects:
        if issubclass(type(each), popen) and getattr(each, "pid", None) and not hasattr(type(each), "ends_with_parent") and each.poll() is None:
            program = each.args[0] if isinstance(each.args, (list, tuple)) else str(each.args).partition(" ")[0]
            _channel.warn(f"an actor or worker ends, and kills the program {program} that it has started; wait for it first")


def _variables_of(instance: Any) -> dict[str, Any]:
    """Unlike `vars`, it does not load a lazy module."""
    with contextlib.suppress(AttributeError):
        variables: dict[str, Any] = object.__getattribute__(instance, "__dict__")
        if type(variables) is dict:
            return variables
    return {}


def _reachable_from(roots: list[Any]) -> set[int]:
    """Returns the ids of the roots and of what they refer to, but not through classes or globals."""
    namespaces = set(map(id, [*_kept.namespaces.values(), *map(_variables_of, list(sys.modules.values()))]))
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
        _variables_of(each).clear()


def _report_destructors(objects: list[Any]) -> None:
    """These do not run, because such an object may be a copy of the script's, whose destructor would delete or overwrite its files."""
    modules = {"__main__", *(name for name, mark in _modules.listing()[1].items() if not mark.startswith("version"))}
    kinds = {id(type(each)): type(each) for each in objects}
    own = {key for key, kind in kinds.items() if any("__del__" in vars(base) and base.__module__ in modules for base in kind.__mro__)}
    for name in sorted({type(each).__qualname__ for each in objects if id(type(each)) in own and not gc.is_finalized(each)}):
        cause = "a module, class or daemon thread still refers to the object"
        _channel.warn(f"an actor ends without running {name}.__del__, because {cause}; clean up with atexit")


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
    """Python's own exit would copy every page that the forker has shared, to free what is in it."""
    threading._shutdown()  # type: ignore[attr-defined]
    atexit._run_exitfuncs()
    _drop_globals()
    objects = gc.get_objects()
    for each in [each for each in objects if issubclass(type(each), io.IOBase.__base__)]:
        with contextlib.suppress(Exception):
            (each.close if type(each).__module__ in ("gzip", "bz2", "lzma") else each.flush)()
    _report_programs(objects)
    if _has_had_actor:
        _report_destructors(objects)
    with contextlib.suppress(Exception):
        _running.flush_output()
    with contextlib.suppress(OSError):  # the worker has gone
        _new_files.deliver()
    os._exit(0)
