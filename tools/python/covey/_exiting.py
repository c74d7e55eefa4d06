"""The orderly end of an interpreter."""

import atexit
import contextlib
import gc
import io
import os
import sys
import threading
from typing import Any, NoReturn

from . import _channel, _kept, _running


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
    with contextlib.suppress(Exception):
        _running.flush_output()
    os._exit(0)
