"""Gives tasks the script's arguments, working directory, warning filters, logging and library settings, and the key of its multiprocessing managers."""

import contextlib
import logging
import os
import pickle
import re
import sys
import warnings
from collections.abc import Collection
from typing import Any, NamedTuple

from . import _channel, _environment, _libraries, _mapped, _new_files, _open_files
from ._exceptions import Error
from ._protocol import LOG_RECORD, is_plain

# A logger's level, whether it propagates, whether it is disabled, and whether it has handlers.
LoggerState = tuple[int, bool, bool, bool]
_PLAIN_LOGGER: LoggerState = logging.NOTSET, True, False, False
_MAX_RECORDS = 64
_MARK = -1  # a level that nobody logs at


class Settings(NamedTuple):
    start_directory: str  # in which the workers have started
    directory: str
    filters: list[tuple[Any, ...]]  # each category as its module and name, so that it needs no import
    loggers: dict[str, LoggerState]
    special_loggers: set[str]  # a library's import makes each with a class of its own, and fails if it exists already
    disabled_level: int
    authkey: bytes | None
    argv: list[str]
    libraries: _libraries.State
    environment: _environment.Variables
    logs: list[str]
    files: list[_mapped.Identity]
    folder: _mapped.Identity | None  # the one that gets the files of calls, if the workers may have a copy of it
    are_workers_local: bool


def _directory() -> str:
    try:
        return os.getcwd()
    except OSError:  # it was deleted
        return _start_directory


_records: dict[tuple[Any, ...], logging.LogRecord | None] = {}  # the latest ones of tasks, after the filters
_start_directory = ""
_folder: _mapped.Identity | None = None
_current: tuple[tuple[Any, ...], Settings, tuple[Any, ...]] | None = None


def note_start(has_local_workers: bool | None = None, variables: Collection[str] = (), folder: str = ".") -> None:
    """None stands for a worker. The workers are given these variables and this folder."""
    global _current, _folder, _start_directory
    _start_directory, _current = _directory(), None
    _folder = _mapped.identity_of(folder) if has_local_workers is False else None
    _environment.note_start(has_local_workers, variables)
    _mapped.are_workers_local = bool(has_local_workers)


def current() -> Settings:
    """Returns the same object until a setting changes. This runs for each call, so it looks at the loggers only after a change."""
    global _current
    root: Any = logging.root
    # Each change of a level clears `_cache`, and each new handler is in `_handlerList`.
    handlers = len(logging._handlerList)  # type: ignore[attr-defined]
    signs = _directory(), warnings.filters, _MARK in root._cache, len(root.handlers), handlers, len(sys.modules)
    known, carried = _current, (sys.argv, _libraries.thread.state, _environment.current)
    if known is not None and signs == known[0] and carried == known[2]:
        return known[1]
    root._cache[_MARK] = False
    named = {name: each for name, each in root.manager.loggerDict.copy().items() if isinstance(each, logging.Logger)}
    states = {name: _state_of(each) for name, each in {"": root, **named}.items()}
    process = sys.modules.get("multiprocessing.process")
    settings = Settings(
        _start_directory,
        signs[0],
        [(action, text, _name_of(category), *rest) for action, text, category, *rest in warnings.filters],
        {name: state for name, state in states.items() if state != _PLAIN_LOGGER or not name},
        {name for name, each in named.items() if type(each) not in (logging.Logger, logging.getLoggerClass())},
        root.manager.disable,
        bytes(process.current_process().authkey) if hasattr(process, "current_process") else None,  # type: ignore[union-attr]
        [str(each) for each in sys.argv],
        *carried[1:],
        _open_files.logs_of([root, *named.values()]),
        _open_files.of_modules(),
        _folder,
        _mapped.are_workers_local,
    )
    if known is not None and settings == known[1]:
        settings = known[1]
    _current = (signs[0], list(signs[1]), True, *signs[3:]), settings, (sys.argv[:], *carried[1:])
    return settings


def _state_of(logger: logging.Logger) -> LoggerState:
    return logger.level, bool(logger.propagate), logger.disabled, any(type(each) is not logging.NullHandler for each in logger.handlers)


def _name_of(category: Any) -> list[tuple[str, str]]:
    if isinstance(category, _CategoryByName):
        return category.names
    return [(each.__module__, each.__qualname__) for each in (category if isinstance(category, tuple) else (category,))]


class _CategoryByName(type):
    """The type of a stand-in for a category of warnings."""

    names: list[tuple[str, str]]

    def __subclasscheck__(cls, other: type) -> bool:
        return any((each.__module__, each.__qualname__) in cls.names for each in other.__mro__)


def _category(names: list[tuple[str, str]]) -> type:
    if len(names) == 1 and names[0][0] == "builtins" and hasattr(sys.modules["builtins"], names[0][1]):
        return getattr(sys.modules["builtins"], names[0][1])  # type: ignore[no-any-return]
    return _CategoryByName(re.sub(r"\W", "_", names[0][1]) if names else "Nothing", (Warning,), {"names": names})


def _handlers_of(logger: str | None) -> list[logging.Handler]:
    return list(filter(None, [logging.lastResort])) if logger is None else logging.getLogger(logger).handlers


def _signature_of(handler: logging.Handler) -> tuple[str, str]:
    return type(handler).__qualname__, getattr(handler, "baseFilename", "")


def _name_of_filter(each: Any) -> tuple[str, str]:
    return str(getattr(each, "__module__", "")), getattr(each, "__qualname__", type(each).__qualname__)


class _Forwarder(logging.Handler):
    """Stands for the handlers that a logger has in the script, or with None for the handler of last resort."""

    def __init__(self, logger: str | None, level: int = logging.NOTSET) -> None:
        super().__init__(level)
        self._logger = logger

    def emit(self, record: logging.LogRecord) -> None:
        try:
            # A module that adds a handler when it is imported has done so in both processes.
            own = [_signature_of(each) for each in _handlers_of(self._logger) if not _open_files.is_left_to_script(each)]
            filters = [_name_of_filter(each) for each in logging.getLogger(record.name).filters]
            fields = {name: value if is_plain(value) else str(value) for name, value in vars(record).items()}
            text = logging.Formatter().formatException(record.exc_info) if record.exc_info else record.exc_text
            fields.update(exc_info=None, exc_text=text)
            if not is_plain((record.msg, record.args)):
                fields.update(msg=record.getMessage(), args=None)
            if not _channel.send_output(LOG_RECORD, pickle.dumps((self._logger, own, filters, id(record), fields))) and len(own) == 1:
                print(self.format(record), file=sys.stderr)
        except Exception:  # noqa: BLE001
            self.handleError(record)


def _filtered(record: logging.LogRecord, passed: list[tuple[str, str]]) -> logging.LogRecord | None:
    filterer = logging.Filterer()
    filterer.filters = [each for each in logging.getLogger(record.name).filters if _name_of_filter(each) not in passed]
    result: Any = filterer.filter(record)
    return result if isinstance(result, logging.LogRecord) else record if result else None


def handle_record(data: bytes) -> None:
    """Gives the record of a task to the script's filters and handlers. It arrives for each logger with handlers, and is filtered once."""
    name, served, passed, address, fields = pickle.loads(data)
    key = address, fields.get("process"), fields.get("created"), str(fields.get("msg"))
    if key not in _records:
        if len(_records) >= _MAX_RECORDS:
            del _records[next(iter(_records))]
        _records[key] = _filtered(logging.makeLogRecord(fields), passed)
    if (record := _records[key]) is None:
        return
    for handler in _handlers_of(name):
        if record.levelno >= handler.level and _signature_of(handler) not in served:
            handler.handle(record)


class Applied:
    """What this interpreter has taken from its callers. Only what they change replaces what a task or actor has set itself."""

    settings: Settings | None = None
    filters: list[tuple[Any, ...]] = []  # noqa: RUF012
    loggers: dict[str, LoggerState] = {}  # noqa: RUF012
    directory = ""
    failure = ""  # why it is not in its caller's working directory


def _apply_directory(theirs: Settings) -> None:
    Applied.failure = ""
    inner = os.path.relpath(theirs.directory, theirs.start_directory) if theirs.directory and theirs.start_directory else "."
    wanted = theirs.directory if inner.partition("/")[0] == ".." else os.path.join(_start_directory, inner)
    try:
        if wanted != theirs.directory:
            os.makedirs(wanted, exist_ok=True)  # which the script has made since the launch
        os.chdir(wanted)
    except OSError as error:
        Applied.failure = f"a worker cannot enter {wanted}, the script's working directory: {error.strerror}"
    keep_directory()


def check_directory() -> None:
    """In any other folder, a relative path would name another file."""
    if Applied.failure:
        raise Error(f"{Applied.failure}; change back before the call, or use a folder that all hosts have", "bad_argument")


def keep_directory() -> None:
    Applied.directory = _directory()


def restore_directory() -> None:
    """Undoes what an earlier task has done."""
    if _directory() != Applied.directory:
        with contextlib.suppress(OSError):
            os.chdir(Applied.directory)


def _apply_logger(name: str, state: LoggerState) -> None:
    logger = logging.getLogger(name)
    level, logger.propagate, logger.disabled, has_handlers = state
    logger.setLevel(level)
    logger.handlers = [each for each in logger.handlers if not isinstance(each, _Forwarder)] + ([_Forwarder(name)] if has_handlers else [])


def apply_before_loading(theirs: Settings) -> None:
    """Arguments may connect to a manager, and modules may read files and the command line when they are imported."""
    global _folder
    before, _folder = Applied.settings, theirs.folder
    _environment.apply(theirs.environment)
    if _new_files.outbox is not None:
        _new_files.outbox.use_for(theirs.folder)
    _open_files.protect(theirs.files)
    _mapped.are_workers_local = theirs.are_workers_local
    _open_files.script_logs = set(theirs.logs)
    if theirs.authkey is not None and (before is None or theirs.authkey != before.authkey):
        sys.modules["multiprocessing"].current_process().authkey = theirs.authkey
    if before is None or before.argv != theirs.argv:
        sys.argv[:] = theirs.argv
    if before is None or before[:2] != theirs[:2] or Applied.failure:
        _apply_directory(theirs)


def apply(theirs: Settings) -> None:
    """Comes after the imports, as the settings of a script do."""
    before, Applied.settings = Applied.settings, theirs
    _libraries.apply(theirs.libraries)
    if before is None or before.filters != theirs.filters:
        own = [each for each in warnings.filters if each not in Applied.filters] if before is not None else []
        Applied.filters = [(action, text, _category(names), *rest) for action, text, names, *rest in theirs.filters]
        warnings.resetwarnings()
        warnings.filters.extend([*Applied.filters, *own])  # type: ignore[attr-defined]
    if before is None:
        logging.lastResort = _Forwarder(None, logging.WARNING)  # type: ignore[assignment]
    missing = {name for name in theirs.special_loggers if not isinstance(logging.root.manager.loggerDict.get(name), logging.Logger)}
    loggers, Applied.loggers = Applied.loggers, {name: each for name, each in theirs.loggers.items() if name not in missing}
    for name in {name for name, _ in loggers.items() ^ Applied.loggers.items()}:
        _apply_logger(name, Applied.loggers.get(name, _PLAIN_LOGGER))
    if before is None or before.disabled_level != theirs.disabled_level:
        logging.disable(theirs.disabled_level)
