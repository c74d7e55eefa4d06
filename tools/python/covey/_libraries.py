"""Carries the global settings of well-known libraries, such as the precision of `decimal`, from a caller to its workers.

The caller runs `refresh` and sends `thread.state`. A worker runs `watch_imports` at its start, and `apply` with what it gets. Neither imports
a library for this: a worker sets one up when its own code imports it.
"""

import contextlib
import pickle
import sys
import threading
from collections.abc import Callable, Iterator, Mapping
from typing import Any

import cloudpickle

from . import _environment, _modules, _registries
from ._exceptions import Error
from ._library_settings import LIBRARIES, Library, copy_sign
from ._protocol import ATOMS

# By module, the pickle of each setting. It is empty if the value has none.
State = Mapping[str, Mapping[str, bytes]]


def _registrations(steps: Callable[[Any], list[_registries.Step]], sign: Callable[[Any], Any]) -> Library:
    return Library(lambda module: {"registrations": steps(module)}, lambda module, _, value: _registries.repeat(value), sign)


_LIBRARIES = {
    **LIBRARIES,
    "sqlite3": _registrations(_registries.sqlite_steps, lambda module: (*module.converters.items(), *module.adapters.items())),
    "yaml": _registrations(_registries.yaml_steps, lambda module: [tuple(each.values()) for _, _, each in _registries.yaml_tables(module)]),
}


class _Thread(threading.local):
    def __init__(self) -> None:
        self.state: State = {}  # as of the last `refresh`; it is replaced, and never changed
        self.signs: dict[str, Any] = {}
        self.taken: State | None = None
        self.applied: dict[str, Mapping[str, bytes]] = {}


thread = _Thread()
_defaults: dict[str, Mapping[str, bytes]] = {}
_applied: dict[str, Mapping[str, bytes]] = {}
_wanted: State = {}
_failures: dict[tuple[str, str], str] = {}  # why a setting could not be taken, by module and key


def _dump(value: Any) -> bytes:
    try:
        return pickle.dumps(value) if type(value) in ATOMS else bytes(cloudpickle.dumps(value))
    except Exception:  # noqa: BLE001
        return b""


def _read(name: str) -> dict[str, bytes]:
    return {key: _dump(value) for key, value in _LIBRARIES[name].read(sys.modules[name]).items()}


def refresh() -> None:
    """Puts the settings of the libraries that are loaded into `thread.state`, which stays the same object until one changes."""
    _environment.refresh()
    signs, modules = thread.signs, sys.modules
    for name, library in _LIBRARIES.items():
        if name in modules:
            try:
                if (sign := (library.sign or library.read)(modules[name])) != signs.get(name):
                    thread.state, signs[name] = {**thread.state, name: _read(name)}, copy_sign(sign)
            except (AttributeError, TypeError, ValueError):  # it is half imported, or another module of that name
                continue


def _set_up(name: str, is_forced: bool = False) -> None:
    library, defaults = _LIBRARIES[name], _defaults[name]
    applied = thread.applied if library.is_per_thread else _applied
    before, wanted = applied.get(name, defaults), _wanted.get(name, defaults)
    applied[name] = wanted
    for key, data in wanted.items():
        if key in defaults and (data != before.get(key) or (is_forced and data != defaults[key])):
            try:
                library.write(sys.modules[name], key, pickle.loads(data))
                _failures.pop((name, key), None)
            except Exception as failure:  # noqa: BLE001
                _failures[name, key] = repr(failure) if data else "it cannot be pickled"


def check() -> None:
    """Raises while this process lacks a setting of its caller. Imports must not, because few libraries survive a second import."""
    if _failures:
        (name, key), cause = min(_failures.copy().items())
        raise Error(f"a worker cannot take the caller's setting {key!r} of {name}: {cause}; set it only in the call", "bad_argument")


def apply(theirs: State, is_forced: bool = False) -> None:
    """Sets what the caller has changed since the last call. `is_forced` also repeats its earlier changes, which an import may have undone."""
    global _wanted
    if is_forced or theirs is not thread.taken or theirs is not _wanted:
        _wanted = thread.taken = theirs
        for name in list(_defaults):
            _set_up(name, is_forced)


def are_changed_by_tasks() -> bool:
    applied = {**_defaults, **_applied, **thread.applied}
    names = _defaults.keys() & sys.modules.keys()
    has_other_settings = any(data != applied[name].get(key, data) for name in names for key, data in _read(name).items())
    return has_other_settings or _environment.is_changed_by_tasks()


def _note_import(name: str) -> None:
    with contextlib.suppress(AttributeError, TypeError):  # another module of that name
        if name in sys.modules and name not in _defaults:
            _defaults[name] = _read(name)
            _set_up(name)


@contextlib.contextmanager
def _around_import(module: Any) -> Iterator[None]:
    yield
    _note_import(module.__name__)


def watch_imports() -> None:
    """Notes the defaults of each library, now or when it is imported. It must run before the user's code."""
    for name in _LIBRARIES:
        _modules.around_imports[name] = _around_import
        _note_import(name)
