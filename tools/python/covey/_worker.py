"""The loop of each thread that runs tasks in a worker."""

import faulthandler
import os
import pickle
import sys
import threading
import types
from collections.abc import Callable
from typing import Any

from . import _modules, _native, _output, _pickling, _session
from ._actors import DESCRIBE, running
from ._code import REUSABLE, Wrapper
from ._errors import Error, dump_exception
from ._future import finish
from ._protocol import (
    CALL,
    CALL_METHOD,
    CREATE,
    DROP,
    ENDED,
    FOREIGN,
    NEXT,
    OPEN,
    OPEN_METHOD,
    RAISED,
    RAISED_RETRYABLE,
    REFUSED,
    RETURNED,
    Payload,
)

_MAX_CACHED = 256
_MAX_CACHED_BYTES = 256 << 20

_generators: dict[int, Any] = {}  # each with its caller's listing, and the key of that
_cached: dict[int, Any] = {}  # by key: a function or a listing, or the pickle of a function that is not reusable
_cached_bytes = 0
_compared: dict[int, int] = {}  # by a listing's key, the generation of this process's modules that fits it
_is_ready = threading.Event()
_local = threading.local()


class _Refusal(Exception):
    """This worker cannot load a call, and has not run it."""


def run_async(awaitable: Any) -> Any:
    """Each thread keeps its event loop, so an actor's methods can share connections."""
    import asyncio

    if not hasattr(_local, "loop"):
        _local.loop = asyncio.new_event_loop()
    return _local.loop.run_until_complete(awaitable)


def _code(lane: _native.Lane, key: int) -> Any:
    global _cached_bytes
    known = _cached.get(key)
    if known is not None:
        return known if key & REUSABLE else _pickling.load(known)
    payload = finish(lane.fetch_code(key), _session.kept())
    loaded = _pickling.load(payload)
    if payload[1] is None:  # handles would keep their objects alive
        _cached_bytes += memoryview(payload[0]).nbytes
        if len(_cached) >= _MAX_CACHED or _cached_bytes > _MAX_CACHED_BYTES:
            _cached.clear()
            _cached_bytes = memoryview(payload[0]).nbytes
        _cached[key] = loaded if key & REUSABLE else payload
    return loaded


def _compare(theirs: _modules.Listing, key: int, may_reload: bool) -> None:
    """Raises Mismatch. The key is 0 for a listing that has none."""
    _modules.adopt_paths(theirs)
    generation = _modules.generation()
    if _modules.compare(theirs, may_reload):
        _cached.clear()
        _compared.clear()
    elif key:
        if len(_compared) >= _MAX_CACHED:
            _compared.clear()
        _compared[key] = generation


def _load(lane: _native.Lane, function: int, theirs: _modules.Listing, key: int, payload: Payload, inputs: Any) -> tuple[Any, Any]:
    """Returns what is called, and the tuple of `dump_call`. Raises _Refusal."""
    try:
        if key not in _compared:
            _compare(theirs, key, True)
        try:
            call = _pickling.load(payload, inputs)
            return _code(lane, function) if function else call[0], call
        finally:
            if _compared.get(key) != _modules.generation():
                _compare(theirs, key, False)
    except _modules.Mismatch as error:
        _compared.pop(key, None)
        raise _Refusal(str(error)) from None
    except ImportError as error:
        raise _Refusal(f"{type(error).__name__}: {error}") from None


def _invoke(function: Callable[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any] | None) -> Any:
    if isinstance(function, Wrapper):
        function = function.__wrapped__
    result = function(*args, **kwargs) if kwargs else function(*args)
    return run_async(result) if type(result) is types.CoroutineType else result


def _method(name: str) -> Any:
    return getattr(running.instance, name) if name != DESCRIBE else lambda: running.description


def _next_item(target: int) -> tuple[int, Payload]:
    generator, theirs, key = _generators.pop(target)
    try:
        item = run_async(anext(generator)) if hasattr(generator, "__anext__") else next(generator)
    except (StopIteration, StopAsyncIteration):
        return ENDED, (b"", None)
    _check_late_imports(theirs, key)
    payload = _pickling.dump_result(item)
    _generators[target] = generator, theirs, key
    return RETURNED, payload


def _drop(target: int) -> None:
    if running.number == target:
        running.instance = None
    generator = _generators.pop(target, [None])[0]
    if hasattr(generator, "aclose"):
        run_async(generator.aclose())


def _check_late_imports(theirs: _modules.Listing, key: int) -> None:
    try:
        if _compared.get(key) != _modules.generation():
            _compare(theirs, key, False)
    except _modules.Mismatch as error:
        raise Error(f"the result of a worker is not used, because {error}", "build_mismatch") from None


def _run(lane: _native.Lane, action: int, target: int, function: int, key: int, payload: Any, inputs: Any) -> tuple[int, Payload]:
    if action == NEXT:
        return _next_item(target)
    if action == DROP:
        _drop(target)
        return RETURNED, (b"", None)
    if action == CREATE:
        theirs, running.name, running.description, data = pickle.loads(payload[0])
        payload = data, payload[1]
    else:
        theirs = _cached.get(key) or _code(lane, key)
    callee, (_, args, kwargs, retry_on) = _load(lane, function, theirs, key, payload, inputs)
    if action in (CALL_METHOD, OPEN_METHOD):
        callee = _method(callee)
    try:
        result = _invoke(callee, args, kwargs)
    except retry_on as error:
        return RAISED_RETRYABLE, dump_exception(error)
    _check_late_imports(theirs, key)
    if action in (CALL, CALL_METHOD):
        return RETURNED, _pickling.dump_result(result)
    if action == CREATE:
        running.instance, running.number = result, target
    else:
        assert action in (OPEN, OPEN_METHOD)
        _generators[target] = result if hasattr(result, "__anext__") else iter(result), theirs, key
    return RETURNED, (b"", None)


def _answer(lane: _native.Lane, job: tuple[int, int, int, int, Any, Any]) -> None:
    try:
        status, payload = _run(lane, *job)
        lane.answer(status, *payload)
    except _Refusal as refusal:
        if job[0] == CALL_METHOD:
            lane.answer(RAISED, *dump_exception(Error(f"the actor's worker cannot run this: {refusal}", "build_mismatch")))
        else:
            lane.answer(REFUSED, str(refusal).encode(errors="replace"), None)
    except BaseException as error:
        if _native.is_forked():
            raise
        lane.answer(RAISED, *dump_exception(error))


def _serve(lane: _native.Lane) -> None:
    _is_ready.wait()
    while (job := lane.next()) is not None:
        if job[0] == FOREIGN:
            from ._foreign import answer

            answer(lane, run_async)
        else:
            _answer(lane, job)
        if _output.pending:
            _output.flush()
        job = None  # its objects need not wait for the next job


def main() -> None:
    is_companion = "companion_of=" in os.environ.get("COVEY_LABELS", "")
    variables = {"COVEY_ROLE": "serve", "COVEY_ISOLATE": "1", "COVEY_THREADS": os.environ.get("COVEY_PYTHON_THREADS", "1")}
    with _session.peer_environment(variables, " companion" if is_companion else ""):
        native, lane = _native.start_worker(_serve)
        _session.set_worker(_session.Session(native))
    _native.let_worker_join()
    faulthandler.enable()
    _output.install()
    _is_ready.set()
    _serve(lane)
    sys.exit(_native.worker_exit_code())
