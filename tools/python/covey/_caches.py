"""Gives the workers' copies of a `functools.cache` the script's entries, and lets its `cache_clear()` reach them."""

import functools
import gc
import pickle
import sys
import types
import weakref
from collections.abc import Callable, Mapping
from typing import Any

Entry = tuple[tuple[Any, ...], dict[str, Any], Any]  # the arguments, keywords and result

_MAX_ENTRIES = 1000
_MAX_BYTES = 256 << 10
_WITH_DATA = frozenset({"argparse", "collections", "datetime", "decimal", "fractions", "numpy", "pandas", "pathlib", "types", "uuid"})

# By module and name, how often the caches that workers import for themselves were cleared. It is replaced, and never changed.
imported: Mapping[tuple[str, str], int] = {}


class _CountedClear:
    """Takes the place of a cache's `cache_clear`."""

    def __init__(self, cache: Any, count: int, is_imported: bool) -> None:
        self._cache, self.count, self._is_imported = weakref.ref(cache), count, is_imported
        self.received: list[Entry] | None = None  # in a worker
        self.refused: set[int] = set()  # the ids of the results that are not sent

    def __call__(self) -> None:
        global imported
        self.count += 1
        self.received, self.refused = None if self.received is None else [], set()
        if (cache := self._cache()) is not None:
            type(cache).cache_clear(cache)
            if self._is_imported:
                key = cache.__module__, cache.__qualname__
                imported = {**imported, key: imported.get(key, 0) + 1}


def count_clearings(cache: Any, is_imported: bool = False) -> int:
    """Returns their number since the first call of this function."""
    return getattr(vars(cache).setdefault("cache_clear", _CountedClear(cache, 0, is_imported)), "count", 0)


def entries_of(cache: Any) -> list[Entry] | None:
    """Returns None if there are too many. Only the garbage collector can list them."""
    size, parameters = cache.cache_info().currsize, cache.cache_parameters()
    if not 0 < size <= _MAX_ENTRIES:
        return None if size else []
    held = gc.get_referents(cache)
    table = next(each for each in reversed(held) if type(each) is dict and each is not vars(cache)).copy()
    mark = next(each for each in reversed(held) if type(each) is object)  # which precedes the keywords in a key
    if parameters["maxsize"] is not None:  # each key is followed by its result
        keys, items = set(map(id, table)), iter(held)
        results = {id(each): next(items, None) for each in items if id(each) in keys}
        table = {key: results[id(key)] for key in table if id(key) in results}
    entries: list[Entry] = []
    for key, result in table.items():
        key = key if type(key) is tuple else (key,)
        start = next((index for index, each in enumerate(key) if each is mark), None)
        if start is None:
            entries.append((key[: len(key) // 2] if parameters["typed"] else key, {}, result))
        else:
            words = key[start + 1 :][: (len(key) - 1 - 2 * start) // 3 * 2 if parameters["typed"] else None]
            entries.append((key[:start], dict(zip(words[::2], words[1::2])), result))
    return entries


class _Scale:
    """A file that takes a limited number of bytes."""

    size = 0

    def write(self, data: Any) -> None:
        self.size += memoryview(data).nbytes
        if self.size > _MAX_BYTES:
            raise OverflowError


class _DataPickler(pickle.Pickler):
    """Refuses what may belong to one process, such as a connection, a random generator or a library's model."""

    def reducer_override(self, value: Any) -> Any:
        if value is int:
            return NotImplemented
        if isinstance(value, type):
            return int, ()
        if isinstance(value, (types.FunctionType, types.BuiltinFunctionType)) or type(value).__name__.startswith("cython_func"):
            if value.__module__ == "__main__":  # it would bring its globals
                raise TypeError
            return NotImplemented
        module = str(type(value).__module__)
        package, file = module.partition(".")[0], str(getattr(sys.modules.get(module), "__file__", ""))
        is_users = package not in sys.stdlib_module_names and package != __package__ and "-packages/" not in file
        is_data = type(value) in (complex, range, slice) or package in _WITH_DATA or module == "__main__" or is_users
        if not is_data or module.startswith("numpy.random") or hasattr(type(value), "__del__"):
            raise TypeError
        return NotImplemented


def _is_plain(key: Any) -> bool:
    return all(map(_is_plain, key)) if type(key) in (tuple, frozenset) else key is None or type(key) in (bool, int, float, str, bytes)


def entries_to_send(cache: Any) -> tuple[list[Entry], bool]:
    """Also returns whether those are all. A worker passes on only what it has received, so that the pickle stays the same."""
    state = vars(cache).get("cache_clear")
    if type(state) is not _CountedClear:
        return [], True
    if state.received is not None:
        return state.received, True
    entries, chosen, scale = entries_of(cache), [], _Scale()
    for args, kwargs, result in entries or ():
        if id(result) not in state.refused and _is_plain((*args, *kwargs.values())):
            before = scale.size
            try:
                _DataPickler(scale, 5).dump(result)
                chosen.append((args, kwargs, result))
            except Exception:  # noqa: BLE001
                scale.size = before
                state.refused = {id(result), *(state.refused if len(state.refused) < _MAX_ENTRIES else ())}
    return chosen, entries is not None and len(chosen) == len(entries)


def make_fillable(function: Callable[..., Any], parameters: dict[str, Any], clearings: int) -> Any:
    """As `make`. The cache calls a `partial`, whose function `fill` can replace for a moment."""
    cache = make(target := functools.partial(function), parameters, clearings)
    vars(cache)["_target"] = target, function
    return cache


def fill(cache: Any, entries: list[Entry]) -> None:
    target, function = vars(cache).pop("_target")
    results = (each[2] for each in entries)
    state = target.__reduce__()[2]
    target.__setstate__((lambda *args, **kwargs: next(results), (), {}, None))
    for args, kwargs, _ in entries:
        cache(*args, **kwargs)
    target.__setstate__(state)
    functools.update_wrapper(cache, function).cache_clear.received = entries


def make(function: Callable[..., Any], parameters: dict[str, Any], clearings: int) -> Any:
    """Loads a cache of the script. `clearings` changes its pickle, so that a worker replaces its copy."""
    cache: Any = functools.lru_cache(**parameters)(function)
    cache.cache_clear = _CountedClear(cache, clearings, is_imported=False)
    cache.cache_clear.received = []
    return cache


def clear_imported(theirs: Mapping[tuple[str, str], int]) -> None:
    """Takes a caller's `imported`."""
    global imported
    for (module, name), count in theirs.items():
        if count > imported.get((module, name), 0):
            imported = {**imported, (module, name): count}
            cache: Any = sys.modules.get(module)
            for part in name.split("."):
                cache = getattr(cache, part, None)
            if hasattr(type(cache), "cache_clear"):
                type(cache).cache_clear(cache)
