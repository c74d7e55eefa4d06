"""The orderly end of an interpreter."""

import atexit
import contextlib
import ctypes
import gc
import io
import os
import sys
import threading
from typing import Any, NoReturn

from . import _channel, _kept

_flush_c_files = ctypes.CDLL(None).fflush


def cancel_coroutines(loop: Any) -> None:
    """Lets the `finally` blocks of an event loop's tasks run, as `asyncio.run` does, and reports those that are no calls."""
    if loop is None or loop.is_closed():
        return
    import asyncio

    tasks = asyncio.all_tasks(loop)
    names = {getattr(each.get_coro(), "__qualname__", "a coroutine") for each in tasks} - {"_Runner._await"}
    if names:
        _channel.warn(f"an actor or worker ends, and cancels its background tasks: {', '.join(sorted(names))}; await or cancel them first")
    for each in tasks:
        each.cancel()
    if tasks:
        loop.run_until_complete(asyncio.wait(tasks))


def _report_programs(objects: list[Any]) -> None:
    """The forker kills them next."""
    popen: Any = getattr(sys.modules.get("subprocess"), "Popen", ())
    for each in objects:
        if issubclass(type(each), popen) and getattr(each, "pid", None) and each.poll() is None:
            program = each.args[0] if isinstance(each.args, (list, tuple)) else str(each.args).partition(" ")[0]
            _channel.warn(f"an actor or worker ends, and kills the program {program} that it has started; wait for it first")


def _drop_globals() -> None:
    """Data goes first, because its destructors need the modules, functions and constants."""
    variables = vars(sys.modules["__main__"])
    _kept.forget_all()
    gc.collect()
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
    for each in (sys.stdout, sys.stderr):
        with contextlib.suppress(Exception):
            each.flush()
    _flush_c_files(None)
    os._exit(0)
