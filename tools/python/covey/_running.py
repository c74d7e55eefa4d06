"""What tasks, actors, functions, stages and trials share to run a user's function: its exceptions, its coroutines and its end.

It needs only the standard library. _devices.py has the rules for GPUs.
"""

import contextlib
import sys
import types
from collections.abc import Callable, Iterable
from typing import Any, TypeVar

from ._exceptions import Error, Reduced, RemoteTraceback, _rebuild

Data = TypeVar("Data")


class Interrupted(BaseException):
    """Raised in a function or method that is cancelled, has reached its time limit, or whose process is stopping."""


def raise_in_thread(thread: int, kind: type[BaseException] | None) -> None:
    import ctypes

    ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(thread), None if kind is None else ctypes.py_object(kind))


def pickle_exception(exception: BaseException, dump: Callable[[Any], Data], load: Callable[[Data], Any]) -> Data | None:
    """Returns the first form that arrives with the same type and text, or else the first that arrives with that type."""
    arriving: list[Data] = []
    for form in ("whole", "attributes", "text"):
        with contextlib.suppress(Exception):
            parts = ((str(exception),), {}) if form == "text" else (exception.args, vars(exception))
            data = dump(exception if form == "whole" else Reduced(_rebuild, (type(exception), *parts)))
            copy = load(data)
            if type(copy) is type(exception):
                arriving.append(data)
                if str(copy) == str(exception):
                    return data
    return arriving[0] if arriving else None


def unpickle_exception(load: Callable[[], Any], traceback: str, sender: str) -> BaseException:
    """Returns the exception, or an Error that names it, with the sender's traceback as its cause."""
    try:
        exception: BaseException = load()
    except Exception:  # noqa: BLE001
        exception = Error(f"{sender} has raised an exception that cannot be loaded here: " + traceback.rpartition("\n")[2])
    exception.__cause__ = RemoteTraceback(f'\n"""\n{traceback}\n"""')
    return exception


def result_of(returned: Any) -> Any:
    """Runs a coroutine to its end, where there is no event loop. Any other value is its own result."""
    if type(returned) is not types.CoroutineType:
        return returned
    import asyncio

    return asyncio.run(returned)


async def cancel_other_tasks(owner: str, warn: Callable[[str], None]) -> None:
    """Lets the `finally` blocks of the event loop's tasks run, as `asyncio.run` does, and reports those that the user has started."""
    import asyncio

    tasks, names = asyncio.all_tasks() - {asyncio.current_task()}, set()
    for each in tasks:
        frame = getattr(each.get_coro(), "cr_frame", None)
        if frame is None or frame.f_globals.get("__name__") not in ("covey._interpreter", "covey._apps.execution"):
            names.add(getattr(each.get_coro(), "__qualname__", "a coroutine"))
        each.cancel()
    if names:
        warn(f"{owner} ends, and cancels its background tasks: {', '.join(sorted(names))}; await or cancel them first")
    if tasks:
        await asyncio.wait(tasks)


def flush_output(files: Iterable[Any] = ()) -> None:
    """Writes what Python's standard streams, these files and the C library have buffered. Raises the first OSError after trying all."""
    import ctypes

    failures = []
    for each in (sys.stdout, sys.stderr, *files):
        try:
            with contextlib.suppress(ValueError, AttributeError):  # it is closed or gone
                each.flush()
        except OSError as failure:
            failures.append(failure)
    ctypes.CDLL(None).fflush(None)
    if failures:
        raise failures[0]
