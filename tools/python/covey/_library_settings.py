"""How to read and write the global settings of well-known libraries, such as the precision of `decimal`."""

import operator
import os
from collections.abc import Callable
from typing import Any, NamedTuple


class Library(NamedTuple):
    read: Callable[[Any], dict[str, Any]]
    write: Callable[[Any, str, Any], object]
    sign: Callable[[Any], Any] | None = None  # changes with the settings, and is faster than `read`
    is_per_thread: bool = False


def copy_sign(sign: Any) -> Any:
    return {key: copy_sign(value) for key, value in sign.items()} if type(sign) is dict else sign


def _attributes(owner: Callable[[Any], Any], *names: str) -> Library:
    get = operator.attrgetter(*names)
    return Library(
        lambda module: dict(zip(names, get(owner(module)), strict=True)),
        lambda module, name, value: setattr(owner(module), name, value),
        lambda module: get(owner(module)),
    )


def _functions(**getters: str) -> Library:
    """Takes the name of each getter by that of its setter."""
    return Library(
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


def _write_dask(config: Any, _: str, theirs: dict[str, Any]) -> None:
    for name in _read_dask(config)["configuration"]:
        del config.config[name]
    config.config.update(theirs)


def _read_dask(config: Any) -> dict[str, Any]:
    """A task that computes a collection itself uses its own scheduler."""
    return {"configuration": {name: each for name, each in config.config.items() if name not in ("scheduler", "pool", "num_workers")}}


LIBRARIES = {
    "os": Library(lambda module: {"umask": _Umask.read(module)}, lambda module, _, mask: module.umask(mask), _Umask.read),
    "dask.config": Library(_read_dask, _write_dask),
    "astropy.cosmology": Library(
        lambda module: {"default": module.default_cosmology._value}, lambda module, _, value: module.default_cosmology.set(value)
    ),
    "tempfile": Library(
        lambda module: {"tempdir": _chosen_tempdir(module)},
        lambda module, name, value: setattr(module, name, value),
        lambda module: [module.tempdir],
    ),
    "sys": _functions(setrecursionlimit="getrecursionlimit", set_int_max_str_digits="get_int_max_str_digits"),
    "calendar": _functions(setfirstweekday="firstweekday"),
    "csv": Library(_read_csv, _write_csv, lambda module: (module.field_size_limit(), *map(module.get_dialect, module.list_dialects()))),
    "xml.etree.ElementTree": Library(
        lambda module: {"prefixes": module._namespace_map},
        lambda module, _, prefixes: [module.register_namespace(prefix, uri) for uri, prefix in prefixes.items()],
    ),
    "gmpy2": _attributes(lambda module: module.get_context(), "precision", "round")._replace(is_per_thread=True),
    "locale": Library(
        lambda module: {name: module.setlocale(getattr(module, name)) for name in _LOCALE},
        lambda module, name, value: module.setlocale(getattr(module, name), value),
        lambda module: module.setlocale(module.LC_ALL),
    ),
    "decimal": Library(
        lambda module: {**_DECIMAL.read(module), "traps": module.getcontext().traps.copy()}, _DECIMAL.write, is_per_thread=True
    ),
    "mpmath": _attributes(lambda module: module.mp, "prec", "pretty", "trap_complex"),
    "numpy": Library(
        lambda module: {**module.geterr(), "call": module.geterrcall(), **module.get_printoptions()}, _write_numpy, is_per_thread=True
    ),
    "pandas": Library(
        lambda module: {name: value for name, value in _flat(module.options.d).items() if name != "display.encoding"},
        lambda module, name, value: module.set_option(name, value),
        lambda module: module.options.d,
    ),
    "sklearn": Library(
        lambda module: dict(module.get_config()), lambda module, name, value: module.set_config(**{name: value}), is_per_thread=True
    ),
    "keras": Library(_read_keras, lambda module, setter, value: value and getattr(module.config, setter)(value), is_per_thread=True),
    "matplotlib": Library(
        lambda module: {name: value for name, value in dict.items(module.rcParams) if not name.startswith(("backend", "interactive"))},
        lambda module, name, value: module.rcParams.update({name: value}),
        lambda module: tuple(dict.values(module.rcParams)),
    ),
    "torch": _functions(set_default_dtype="get_default_dtype"),
}
