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

from . import _channel, _kept, _modules, _running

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
        if issubclass(type(each), popen) and getattr(each, "pid", None) and each.poll() is None:
            program = each.args[0] if isinstance(each.args, (list, tuple)) else str(each.args).partition(" ")[0]
            _channel.warn(f"an actor or worker ends, and kills the program {program} that it has started; wait for it first")


def _variables_of(instance: Any) -> dict[str, Any]:
    """Unlike `vars`, it does not load a lazy module."""
    with contextlib.suppress(AttributeError):
        if type(variables := object.__getattribute__(instance, "__dict__")) is dict:
            return variables
    return {}


def _owners_first(roots: list[Any]) -> list[Any]:
    """Returns the roots and what they refer to, but not through classes or globals. Of independent roots, the last comes first."""
    namespaces = [*_kept.namespaces.values(), *map(_variables_of, list(sys.modules.values()))]
    seen = set(map(id, namespaces))
    found: list[Any] = []
    path: list[tuple[Any, Any]] = [(None, iter(roots))]
    while path:
        for each in path[-1][1]:
            if gc.is_tracked(each) and id(each) not in seen and not issubclass(type(each), (type, types.ModuleType)):
                seen.add(id(each))
                path.append((each, iter(gc.get_referents(each))))
                break
        else:
            found.append(path.pop()[0])
    return found[-2::-1]


def _with_destructors(modules: set[str]) -> list[Any]:
    """Returns the actors that have a `__del__`, and then the other objects that have one from these modules."""
    objects = gc.get_objects()
    kinds = {id(type(each)): type(each) for each in objects}
    own = {key for key, kind in kinds.items() if any("__del__" in vars(base) and base.__module__ in modules for base in kind.__mro__)}
    others = [each for each in objects if id(type(each)) in own and id(each) not in _actors]
    if len(others) > 1:
        wanted = set(map(id, others))
        others = [each for each in _owners_first(others) if id(each) in wanted]
    return [each for each in _actors.values() if hasattr(type(each), "__del__")] + others


def _finalize_survivors() -> None:
    """Runs the destructors of the user's objects that classes, modules or handlers still refer to, while all globals are there."""
    modules = [name for name, mark in _modules.listing()[1].items() if not mark.startswith("version")]
    threads = [each for each in threading.enumerate() if each is not threading.current_thread() and not each.name.startswith("covey-")]
    due = _with_destructors({"__main__", *modules})
    in_use = set(map(id, _owners_first(threads))) if threads and (due or _actors) else set()
    for name in sorted({type(each).__qualname__ for each in due if id(each) in in_use}):
        _channel.warn(f"an actor ends without running {name}.__del__, because a daemon thread uses the object; clean up with atexit")
    for each in due:
        if id(each) not in in_use:
            ctypes.pythonapi.PyObject_CallFinalizer(ctypes.py_object(each))  # after which Python does not run it again
    # The objects of libraries end only when they are released, because others may share them.
    for each in list(_actors.values()):
        if id(each) not in in_use:
            _variables_of(each).clear()
    for variables in [_variables_of(sys.modules.get(name)) for name in modules]:
        for name, kind in [(name, type(value)) for name, value in variables.copy().items()]:
            if hasattr(kind, "__del__") and not issubclass(kind, io.IOBase):  # files are flushed later
                variables[name] = None


def _drop_globals() -> None:
    """Data goes first, because its destructors need the modules, functions and constants."""
    variables = vars(sys.modules["__main__"])
    _kept.forget_all()
    gc.collect()
    if _has_had_actor:
        _finalize_survivors()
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
    with contextlib.suppress(Exception):
        _running.flush_output()
    os._exit(0)
