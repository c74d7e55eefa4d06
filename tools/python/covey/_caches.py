"""Lets `cache_clear()` in the script reach the workers' copies of a `functools.cache`, although the script's own may be empty."""

import functools
import sys
import weakref
from collections.abc import Callable, Mapping
from typing import Any

# By module and name, how often the caches that workers import for themselves were cleared. It is replaced, and never changed.
imported: Mapping[tuple[str, str], int] = {}


class _CountedClear:
    """Takes the place of a cache's `cache_clear`."""

    def __init__(self, cache: Any, count: int, is_imported: bool) -> None:
        self._cache, self.count, self._is_imported = weakref.ref(cache), count, is_imported

    def __call__(self) -> None:
        global imported
        self.count += 1
        if (cache := self._cache()) is not None:
            type(cache).cache_clear(cache)
            if self._is_imported:
                key = cache.__module__, cache.__qualname__
                imported = {**imported, key: imported.get(key, 0) + 1}


def count_clearings(cache: Any, is_imported: bool = False) -> int:
    """Returns their number since the first call of this function."""
    return getattr(vars(cache).setdefault("cache_clear", _CountedClear(cache, 0, is_imported)), "count", 0)


def make(function: Callable[..., Any], parameters: dict[str, Any], clearings: int) -> Any:
    """Loads a cache of the script. `clearings` changes its pickle, so that a worker replaces its copy."""
    cache: Any = functools.lru_cache(**parameters)(function)
    cache.cache_clear = _CountedClear(cache, clearings, is_imported=False)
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
