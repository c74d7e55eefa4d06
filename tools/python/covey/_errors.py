"""The exceptions for the runtime's errors, and how those of tasks reach their callers."""

import linecache
import re
import traceback

from . import _exceptions, _native, _pickling
from ._exceptions import Error
from ._protocol import Payload
from ._running import pickle_exception, unpickle_exception

# In the order of covey::errc.
_CODES = """failed timed_out peer_lost link_lost unreachable unknown_peer unknown_function build_mismatch bad_message message_too_large
    protocol_error auth_failed wrong_cluster insecure_bind address_in_use bad_address overloaded shut_down no_peer bad_argument no_gpu
    gpu_failed gpu_context_lost group_broken out_of_memory object_lost actor_lost deadlock_suspected name_taken
    no_such_resources""".split()  # noqa: SIM905
SHUT_DOWN = _CODES.index("shut_down")
_CLASSES: dict[str, type[Error]] = {
    "timed_out": _exceptions.TimedOutError,
    **dict.fromkeys(("peer_lost", "link_lost", "unreachable", "unknown_peer"), _exceptions.WorkerLostError),
    "actor_lost": _exceptions.ActorLostError,
    "name_taken": _exceptions.NameTakenError,
    "object_lost": _exceptions.ObjectLostError,
    **dict.fromkeys(("no_such_resources", "no_gpu", "out_of_memory", "overloaded"), _exceptions.ResourceError),
    **dict.fromkeys(("build_mismatch", "unknown_function"), _exceptions.CodeMismatchError),
    "deadlock_suspected": _exceptions.DeadlockError,
    "group_broken": _exceptions.GroupBrokenError,
    "shut_down": _exceptions.ShutdownError,
}
# The runtime names the functions of the native module, whose C++ names say nothing to the reader.
_NATIVE_NAMES = (r"(?<![^\s,])[^\s,]*pycovey[^\s,]*instance", "the actor"), (r"(?<![^\s,])[^\s,]*pycovey", "the task")


def error_of(number: int, message: str) -> Error:
    code = _CODES[number] if number < len(_CODES) else "failed"
    for pattern, words in _NATIVE_NAMES:
        message = re.sub(pattern + r"[^\s,]*?(?=[,;:]?(?:\s|$))", words, message)
    return _CLASSES.get(code, Error)(message + ("; an actor outlives its host only with `restarts`" if code == "unknown_peer" else ""), code)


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


def dump_exception(exception: BaseException) -> Payload:
    data, handles = pickle_exception(exception, _pickling.dump_value, _pickling.load) or (b"", None)
    return _pickling.dump_value((data, format_traceback(exception)))[0], handles


def load_exception(payload: Payload) -> BaseException:
    data, text = _pickling.load(payload)
    return unpickle_exception(lambda: _pickling.load((data, payload[1])), with_source_lines(text), "a task")


def raise_pickled(payload: Payload) -> None:
    raise load_exception(payload)


_native.set_error_factory(error_of)
