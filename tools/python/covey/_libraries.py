"""Carries the global settings of well-known libraries, such as the precision of `decimal`, from a caller to its workers.

The caller runs `refresh` and sends the result. A worker runs `watch_imports` at its start, and `apply` with what it gets. Neither imports
a library for this: a worker sets one up when its own code imports it.
"""

import contextlib
import operator
import os
import pickle
import sys
import threading
from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple

import cloudpickle

from . import _channel, _environment, _modules, _registries
from ._protocol import ATOMS

# By module, the pickle of each setting. It is empty if the value has none.
State = Mapping[str, Mapping[str, bytes]]


class _Library(NamedTuple):
    read: Callable[[Any], dict[str, Any]]
    write: Callable[[Any, str, Any], object]
    sign: Callable[[Any], Any] | None = None  # changes with the settings, and is faster than `read`
    is_per_thread: bool = False


def _attributes(owner: Callable[[Any], Any], *names: str) -> _Library:
    get = operator.attrgetter(*names)
    return _Library(
        lambda module: dict(zip(names, get(owner(module)), strict=True)),
        lambda module, name, value: setattr(owner(module), name, value),
        lambda module: get(owner(module)),
    )


def _functions(**getters: str) -> _Library:
    """Takes the name of each getter by that of its setter."""
    return _Library(
        lambda module: {setter: getattr(module, getter)() for setter, getter in getters.items() if hasattr(module, getter)},
        lambda module, setter, value: getattr(module, setter)(value),
    )


_DECIMAL = _attributes(lambda module: module.getcontext(), "prec", "rounding", "Emin", "Emax", "capitals", "clamp")
_LOCALE = "LC_COLLATE", "LC_MONETARY", "LC_NUMERIC", "LC_TIME"


def _write_numpy(numpy: Any, name: str, value: Any) -> None:
    if name == "call":
        numpy.seterrcall(value)
    elif name in numpy.geterr():
        numpy.seterr(**{name: value})
    else:
        numpy.set_printoptions(**{"formatter": numpy.get_printoptions()["formatter"], name: value})


def _flat(options: dict[str, Any], prefix: str = "") -> dict[str, Any]:
    found = {}
    for name, value in options.items():
        found.update(_flat(value, f"{prefix}{name}.") if type(value) is dict else {prefix + name: value})
    return found


def _read_keras(keras: Any) -> dict[str, Any]:
    policy = keras.src.backend.common.global_state.get_global_attribute("dtype_policy")  # the public getter would set one
    found = {"set_" + name: getattr(keras.config, name)() for name in ("floatx", "epsilon", "image_data_format")}
    return {**found, "set_dtype_policy": policy and policy.name}


def _read_csv(csv: Any) -> dict[str, Any]:
    fields = "delimiter", "doublequote", "escapechar", "lineterminator", "quotechar", "quoting", "skipinitialspace", "strict"
    dialects = {name: {each: getattr(csv.get_dialect(name), each) for each in fields} for name in csv.list_dialects()}
    return {"field_size_limit": csv.field_size_limit(), "dialects": dialects}


def _write_csv(csv: Any, name: str, value: Any) -> None:
    if name == "field_size_limit":
        csv.field_size_limit(value)
    else:
        for dialect, fields in value.items():
            csv.register_dialect(dialect, **fields)


class _Umask:
    """Reading it means setting it. Setting the last known one changes nothing for other threads."""

    known = 0o022

    @classmethod
    def read(cls, module: Any = os) -> int:
        if (now := module.umask(cls.known)) != cls.known:
            module.umask(now)
            cls.known = now
        return cls.known


def _chosen_tempdir(tempfile: Any) -> Any:
    """Returns None for a folder that the module has found itself, which describes the host."""
    return None if tempfile.tempdir in tempfile._candidate_tempdir_list()[:-1] else tempfile.tempdir


def _registrations(steps: Callable[[Any], list[_registries.Step]], sign: Callable[[Any], Any]) -> _Library:
    return _Library(lambda module: {"registrations": steps(module)}, lambda module, _, value: _registries.repeat(value), sign)


def _write_dask(config: Any, _: str, theirs: dict[str, Any]) -> None:
    for name in _read_dask(config)["configuration"]:
        del config.config[name]
    config.config.update(theirs)


def _read_dask(config: Any) -> dict[str, Any]:
    """A task that computes a collection itself uses its own scheduler."""
    return {"configuration": {name: each for name, each in config.config.items() if name not in ("scheduler", "pool", "num_workers")}}


_LIBRARIES = {
    "os": _Library(lambda module: {"umask": _Umask.read(module)}, lambda module, _, mask: module.umask(mask), _Umask.read),
    "sqlite3": _registrations(_registries.sqlite_steps, lambda module: (*module.converters.items(), *module.adapters.items())),
    "yaml": _registrations(_registries.yaml_steps, lambda module: [tuple(each.values()) for _, _, each in _registries.yaml_tables(module)]),
    "dask.config": _Library(_read_dask, _write_dask),
    "astropy.cosmology": _Library(
        lambda module: {"default": module.default_cosmology._value}, lambda module, _, value: module.default_cosmology.set(value)
    ),
    "tempfile": _Library(
        lambda module: {"tempdir": _chosen_tempdir(module)}, lambda module, name, value: setattr(module, name, value), lambda module: [module.tempdir]
    ),
    "sys": _functions(setrecursionlimit="getrecursionlimit", set_int_max_str_digits="get_int_max_str_digits"),
    "calendar": _functions(setfirstweekday="firstweekday"),
    "csv": _Library(_read_csv, _write_csv, lambda module: (module.field_size_limit(), *map(module.get_dialect, module.list_dialects()))),
    "xml.etree.ElementTree": _Library(
        lambda module: {"prefixes": module._namespace_map},
        lambda module, _, prefixes: [module.register_namespace(prefix, uri) for uri, prefix in prefixes.items()],
    ),
    "gmpy2": _attributes(lambda module: module.get_context(), "precision", "round")._replace(is_per_thread=True),
    "locale": _Library(
        lambda module: {name: module.setlocale(getattr(module, name)) for name in _LOCALE},
        lambda module, name, value: module.setlocale(getattr(module, name), value),
        lambda module: module.setlocale(module.LC_ALL),
    ),
    "decimal": _Library(
        lambda module: {**_DECIMAL.read(module), "traps": module.getcontext().traps.copy()}, _DECIMAL.write, is_per_thread=True
    ),
    "mpmath": _attributes(lambda module: module.mp, "prec", "pretty", "trap_complex"),
    "numpy": _Library(
        lambda module: {**module.geterr(), "call": module.geterrcall(), **module.get_printoptions()}, _write_numpy, is_per_thread=True
    ),
    "pandas": _Library(
        lambda module: {name: value for name, value in _flat(module.options.d).items() if name != "display.encoding"},
        lambda module, name, value: module.set_option(name, value),
        lambda module: module.options.d,
    ),
    "sklearn": _Library(
        lambda module: dict(module.get_config()), lambda module, name, value: module.set_config(**{name: value}), is_per_thread=True
    ),
    "keras": _Library(_read_keras, lambda module, setter, value: value and getattr(module.config, setter)(value), is_per_thread=True),
    "matplotlib": _Library(
        lambda module: {name: value for name, value in dict.items(module.rcParams) if not name.startswith(("backend", "interactive"))},
        lambda module, name, value: module.rcParams.update({name: value}),
        lambda module: tuple(dict.values(module.rcParams)),
    ),
    "torch": _functions(set_default_dtype="get_default_dtype"),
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


def _dump(value: Any) -> bytes:
    try:
        return pickle.dumps(value) if type(value) in ATOMS else bytes(cloudpickle.dumps(value))
    except Exception:  # noqa: BLE001
        return b""


def _read(name: str) -> dict[str, bytes]:
    return {key: _dump(value) for key, value in _LIBRARIES[name].read(sys.modules[name]).items()}


def _copy(sign: Any) -> Any:
    return {key: _copy(value) for key, value in sign.items()} if type(sign) is dict else sign


def refresh() -> State:
    """Returns the settings of the libraries that are loaded, as the same object until one changes."""
    _environment.refresh()
    signs, modules = thread.signs, sys.modules
    for name, library in _LIBRARIES.items():
        if name in modules:
            try:
                if (sign := (library.sign or library.read)(modules[name])) != signs.get(name):
                    thread.state, signs[name] = {**thread.state, name: _read(name)}, _copy(sign)
            except (AttributeError, TypeError, ValueError):  # it is half imported, or another module of that name
                continue
    return thread.state


def _set_up(name: str, is_forced: bool = False) -> None:
    library, defaults = _LIBRARIES[name], _defaults[name]
    applied = thread.applied if library.is_per_thread else _applied
    before, wanted = applied.get(name, defaults), _wanted.get(name, defaults)
    applied[name] = wanted
    for key, data in wanted.items():
        if key in defaults and (data != before.get(key) or (is_forced and data != defaults[key])):
            try:
                library.write(sys.modules[name], key, pickle.loads(data))
            except Exception as failure:  # noqa: BLE001
                cause = repr(failure) if data else "it cannot be pickled"
                _channel.warn(f"a worker cannot take the caller's setting {key!r} of {name}: {cause}; set it in the task")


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
