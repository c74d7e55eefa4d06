"""Turns the pickles of a job into a function and its arguments, with the caller's code and settings."""

import functools
import os
import pickle
import threading
from typing import Any, NamedTuple

from . import _bundle, _channel, _classes, _generators, _kept, _libraries, _module_variables, _modules, _parts, _pickling, _proxy, _settings
from ._channel import HAS_LINKS, IS_FROM_SCRIPT, Job
from ._code import REUSABLE, Wrapper
from ._exceptions import CodeMismatchError, Error
from ._kept import Stale
from ._modules import Mismatch
from ._protocol import Payload

_MAX_CACHED = 256
_MAX_CACHED_BYTES = 256 << 20


class Context:
    """The modules, variables and settings of a caller."""

    def __init__(self, data: Any) -> None:
        self.modules: _modules.Listing
        self.settings: _settings.Settings
        self.scope: _kept.Scope
        self.modules, self.settings, variables, self.scope = pickle.loads(data)
        values = {key: each._replace(data=_parts.fetch(each.data)) for key, each in variables.values.items()}
        self.variables: _module_variables.State = variables._replace(values=values)
        self.generation: int | None = None  # of this process's modules, when they were found to fit


class Call(NamedTuple):
    """A job that is loaded."""

    function: Any
    args: tuple[Any, ...] = ()
    kwargs: dict[str, Any] | None = None
    retry_on: tuple[Any, ...] = ()
    context: Context | None = None


class _State:
    lock = threading.RLock()  # of the actors or tasks that share the interpreter
    functions: dict[tuple[int, int], tuple[_bundle.Bundle, _bundle.Loaded]] = {}  # noqa: RUF012  # by key and scope
    context: Context | None = None  # of the latest call that has brought settings
    scopes: set[int] = set()  # noqa: RUF012  # that have used this process's modules
    cached_bytes = 0
    initializer = 0
    newest_scope = 0
    own_classes: frozenset[str] = frozenset()  # of the actors


def payload_of(job: Job) -> tuple[Payload, list[Payload] | None]:
    """Also returns the results of the futures among the arguments."""
    handles, inputs = _proxy.ask_job("links") if job.flags & HAS_LINKS else (None, None)
    return (job.data, handles), inputs


@functools.lru_cache(maxsize=_MAX_CACHED)
def _context(part: _parts.Part) -> Context:
    return Context(_proxy.request("code", part)[0] if isinstance(part, int) else part)


def _function(key: int) -> Any:
    """The cache has its Bundle, and the function itself if that is reusable."""
    known = _State.functions.get(place := (key, _kept.scope.number))
    if known is None:
        payload = _proxy.request("code", key)
        if payload[1] is not None:  # handles would keep their objects alive
            return _pickling.load(payload, then=_bundle.unpack)
        _State.cached_bytes += len(payload[0])
        if len(_State.functions) >= _MAX_CACHED or _State.cached_bytes > _MAX_CACHED_BYTES:
            _State.functions.clear()
            _State.cached_bytes = len(payload[0])
        known = _State.functions[place] = pickle.loads(payload[0]), _bundle.Loaded()
    bundle, loaded = known
    return bundle.open(loaded if key & REUSABLE else None)


def _compare(context: Context, may_reload: bool = False) -> bool:
    """Raises Mismatch. Returns False if this process has imported nothing since the last comparison."""
    if context.generation == _modules.generation():
        return False
    context.generation = None
    _modules.adopt_paths(context.modules)
    if _modules.compare(context.modules, may_reload):
        _State.functions.clear()
    context.generation = _modules.generation()
    return True


def check_late_imports(context: Context) -> None:
    _libraries.check()
    try:
        _compare(context)
    except Mismatch as failure:
        raise CodeMismatchError(f"the result of a worker is not used, because {failure}", "build_mismatch") from None


def _initialize(key: int, context: Context) -> None:
    function, args, _ = _function(key)
    _settings.apply(context.settings)
    _generators.reseed_libraries()
    try:
        with _bundle.initializing():
            function(*args)
    except Exception as failure:
        raise Error(f"the executor's initializer has raised {failure!r}") from failure
    _settings.keep_directory()
    _State.initializer = key


def _take_context(job: Job, context: Context) -> None:
    """Raises Stale if only a new process can start from the script's values."""
    is_reused = _kept.has_run_task and _channel.is_in_plain_task() and not _channel.is_threaded
    # Undoing what tasks have changed here could break the modules that they have imported.
    if is_reused and context.scope.number > _State.newest_scope and _libraries.are_changed_by_tasks():
        raise Stale
    _State.newest_scope = max(_State.newest_scope, context.scope.number)
    follows_ended, changed = context.scope.follows_ended(_State.scopes), _module_variables.changes_in(context.variables)
    if is_reused and (follows_ended or changed):
        _module_variables.start_again(follows_ended, changed)
    if is_reused and changed:
        _State.functions.clear()
    _kept.changes = frozenset(context.variables.values.items())
    if context.scope != _kept.scope:
        _kept.scope = context.scope
        _kept.generation += 1
    _settings.apply_before_loading(context.settings)
    is_special = job.actor is not None and (job.actor.description.gang or os.path.exists("/dev/nvidiactl"))
    _module_variables.adopt(context.variables.only_certain() if is_special else context.variables, may_restart=is_reused)
    _State.context = context


def _load(job: Job, context: Context, is_method: bool, takes_settings: bool) -> Call:
    """Raises Stale, or Mismatch if this worker cannot load the call."""
    try:
        _compare(context, may_reload=is_method)
    except _modules.Outdated as failure:
        raise (Stale if _kept.has_run_task else Mismatch)(str(failure)) from None
    _classes.current = set(_State.own_classes)
    try:
        if takes_settings and (context is not _State.context or _settings.Applied.failure):
            _take_context(job, context)
            _settings.check_directory()
        if job.initializer != _State.initializer:
            _initialize(job.initializer, context)
        function = _function(job.function) if job.function else None
        if job.flags & HAS_LINKS:
            payload, inputs = payload_of(job)
            target, args, kwargs, retry_on = _pickling.load(payload, inputs, then=_bundle.unpack)
        else:
            target, args, kwargs, retry_on = _bundle.unpack(pickle.loads(job.data))
        job.data = None
    except ImportError as failure:
        raise Mismatch(f"{type(failure).__name__}: {failure}") from None
    finally:
        has_imported = _compare(context)
    if takes_settings and (has_imported or context.settings is not _settings.Applied.settings):
        _settings.apply(context.settings)
    if takes_settings and (has_imported or is_method or _channel.is_threaded):  # some settings belong to a thread
        _libraries.apply(context.settings.libraries, is_forced=has_imported and _channel.is_in_plain_task())
    if (has_imported or not _kept.has_run_task) and _channel.is_in_plain_task():
        _generators.reseed_libraries()  # an installed package may have seeded them
    _libraries.check()
    function = function if job.function else target
    return Call(function.__wrapped__ if isinstance(function, Wrapper) else function, args, kwargs, retry_on, context)


def load_task(job: Job) -> Call:
    if not _channel.is_threaded:
        _settings.restore_directory()
    _pickling.state.reads_in_place = True
    try:
        with _State.lock:
            return _load(job, _context(job.context), is_method=False, takes_settings=True)
    finally:
        _pickling.state.reads_in_place, _kept.has_run_task = False, True


def load_method(job: Job) -> Call:
    """What a task or another actor has set does not reach an actor."""
    with _State.lock:
        return _load(job, _context(job.context), is_method=True, takes_settings=bool(job.flags & IS_FROM_SCRIPT))


def load_constructor(job: Job, pickled_context: bytes) -> Call:
    with _State.lock:
        loaded = _load(job, _context(pickled_context), is_method=True, takes_settings=True)
        _State.own_classes = frozenset(_classes.current or ())
        return loaded
