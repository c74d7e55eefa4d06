"""The exceptions for the runtime's errors, and how those of tasks reach their callers."""

import linecache
import re
import traceback
from typing import Any

from . import _native, _pickling
from ._exceptions import (
    ActorLostError,
    CodeMismatchError,
    DeadlockError,
    Error,
    GroupBrokenError,
    NameTakenError,
    ObjectLostError,
    Parts,
    RemoteTraceback,
    ResourceError,
    ShutdownError,
    TimedOutError,
    WorkerLostError,
)
from ._protocol import Payload

# In the order of covey::errc.
_CODES = """failed timed_out peer_lost link_lost unreachable unknown_peer unknown_function build_mismatch bad_message message_too_large
    protocol_error auth_failed wrong_cluster insecure_bind address_in_use bad_address overloaded shut_down no_peer bad_argument no_gpu
    gpu_failed gpu_context_lost group_broken out_of_memory object_lost actor_lost deadlock_suspected name_taken
    no_such_resources""".split()  # noqa: SIM905
SHUT_DOWN = _CODES.index("shut_down")
_CLASSES: dict[str, type[Error]] = {
    "timed_out": TimedOutError,
    **dict.fromkeys(("peer_lost", "link_lost", "unreachable", "unknown_peer"), WorkerLostError),
    "actor_lost": ActorLostError,
    "name_taken": NameTakenError,
    "object_lost": ObjectLostError,
    **dict.fromkeys(("no_such_resources", "no_gpu", "out_of_memory", "overloaded"), ResourceError),
    **dict.fromkeys(("build_mismatch", "unknown_function"), CodeMismatchError),
    "deadlock_suspected": DeadlockError,
    "group_broken": GroupBrokenError,
    "shut_down": ShutdownError,
}
_CYCLE = (
    "deadlock suspected: actors wait for each other in a cycle, and each runs one method at a time; "
    "do not wait for one of the calls, or give the class async methods or max_concurrency"
)


def error(message: str, code: str) -> Error:
    return _CLASSES.get(code, Error)(message, code)


def error_of(number: int, message: str) -> Error:
    code = _CODES[number] if number < len(_CODES) else "failed"
    if "covey::error: actor lost: " in message:  # thrown by a constructor whose process has ended
        code, message = "actor_lost", message.partition("covey::error: ")[2]
    if code == "deadlock_suspected" and "instance::" in message:
        message = _CYCLE
    if "pycovey" in message:  # the runtime names its own functions, whose C++ names say nothing here
        message = re.sub(
            r"[^\s,]*pycovey[^\s,]*?(?=[,;:]?(?:\s|$))", lambda name: "the actor" if "instance" in name[0] else "the task", message
        )
    return error(message + ("; an actor outlives its host only with `restarts`" if code == "unknown_peer" else ""), code)


def with_source_lines(text: str) -> str:
    """A worker has no source of a notebook's cells, nor of a script on another host."""

    def add_line(frame: re.Match[str]) -> str:
        line = linecache.getline(frame[2], int(frame[3])).strip()
        return f"{frame[0]}{frame[1]}  {line}\n" if line else frame[0]

    return re.sub(r'(?m)^([ |]*)File "(.+)", line (\d+), in .+\n(?!\1  )', add_line, text)


def format_traceback(exception: BaseException) -> str:
    """Leaves out the frames of covey that lead to the user's code."""
    frames = exception.__traceback__
    while frames is not None and frames.tb_next is not None and frames.tb_frame.f_globals.get("__package__") == __package__:
        frames = frames.tb_next
    return "".join(traceback.format_exception(type(exception), exception, frames)).rstrip()


def _pickle_faithfully(exception: BaseException) -> Payload:
    """Returns the first form that arrives with the same type and text, or else the first that arrives at all."""
    arriving: list[Payload] = []
    for form in (lambda: exception, lambda: Parts(exception, True), lambda: Parts(exception, False)):
        try:
            payload = _pickling.dump_value(form())  # type: ignore[no-untyped-call]
            copy = _pickling.load(payload)
            if type(copy) is type(exception):
                arriving.append(payload)
                if str(copy) == str(exception):
                    return payload
        except Exception:  # noqa: BLE001, S112
            continue
    return arriving[0] if arriving else (b"", None)


def dump_exception(exception: BaseException) -> Payload:
    data, handles = _pickle_faithfully(exception)
    return _pickling.dump_value((data, format_traceback(exception)))[0], handles


def load_exception(payload: Payload) -> BaseException:
    data, text = _pickling.load(payload)
    try:
        exception: BaseException = _pickling.load((data, payload[1]))
    except Exception:  # noqa: BLE001
        exception = Error("a task has raised an exception that cannot be loaded here: " + text.rpartition("\n")[2])
    exception.__cause__ = RemoteTraceback(f'\n"""\n{with_source_lines(text)}\n"""')
    return exception


def _raise(payload: Payload) -> None:
    raise load_exception(payload)


class Raises:
    """Loading its pickle raises an exception."""

    def __init__(self, exception: BaseException) -> None:
        self._payload = dump_exception(exception)[0], None

    def __reduce__(self) -> tuple[Any, ...]:
        return _raise, (self._payload,)


_native.set_error_factory(error_of)
