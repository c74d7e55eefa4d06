"""Gives the workers' copies of a `functools.cache` the script's entries, and lets its `cache_clear()` reach them."""

import functools
import gc
import types
import weakref
from collections.abc import Callable
from typing import Any

from ._protocol import is_plain

Entry = tuple[tuple[Any, ...], dict[str, Any], Any]  # the arguments, keywords and result

_CACHE = type(functools.cache(int))


class _CountedClear:
    """Takes the place of a cache's `cache_clear`."""

    def __init__(self, cache: Any) -> None:
        self._cache, self.count = weakref.ref(cache), 0
        self.received: list[Entry] | None = None  # in a worker, which passes on only these, so that the pickle stays the same

    def __call__(self) -> None:
        self.count += 1
        self.received = None if self.received is None else []
        if (cache := self._cache()) is not None:
            type(cache).cache_clear(cache)


def is_cache(value: Any) -> bool:
    return type(value) is _CACHE


def count_clearings(cache: Any) -> int:
    """Returns their number since the first call of this function."""
    if "cache_clear" not in vars(cache):
        cache.cache_clear = _CountedClear(cache)
    return getattr(cache.cache_clear, "count", 0)


def _all_entries(cache: Any) -> list[Entry]:
    """Only the garbage collector can list them."""
    parameters, held = cache.cache_parameters(), gc.get_referents(cache)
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


def entries_of(cache: Any) -> list[Entry]:
    """Returns those with plain arguments and a result. A function that returns None sets its process up, so each process runs it."""
    if (received := getattr(cache.cache_clear, "received", None)) is not None:
        return received  # type: ignore[no-any-return]
    if not cache.cache_info().currsize or type(cache.__wrapped__) is not types.FunctionType:
        return []
    return [each for each in _all_entries(cache) if each[2] is not None and is_plain((*each[0], *each[1].values()))]


def _next_result(*args: Any, _covey_next: Callable[[], Any], **kwargs: Any) -> Any:
    return _covey_next()


def _fill(cache: Any, entries: list[Entry]) -> None:
    """Replaces its entries. A cache takes them only from its function, so that returns them for a moment."""
    type(cache).cache_clear(cache)
    if not entries:
        return
    function = cache.__wrapped__
    own = function.__code__, function.__kwdefaults__
    function.__code__ = _next_result.__code__.replace(co_freevars=own[0].co_freevars)
    function.__kwdefaults__ = {"_covey_next": (each[2] for each in entries).__next__}
    try:
        for args, kwargs, _ in entries:
            cache(*args, **kwargs)
    finally:
        function.__code__, function.__kwdefaults__ = own


def make(function: Callable[..., Any], parameters: dict[str, Any], clearings: int) -> Any:
    """Loads a cache of the script. `clearings` changes its pickle, so that a worker replaces its copy."""
    cache: Any = functools.lru_cache(**parameters)(function)
    cache.cache_clear = _CountedClear(cache)
    cache.cache_clear.count, cache.cache_clear.received = clearings, []
    return cache


def receive(cache: Any, entries: list[Entry] | None = None) -> None:
    """Gives a worker's cache the script's entries, by default those that it has had."""
    count_clearings(cache)
    cache.cache_clear.received = cache.cache_clear.received or [] if entries is None else entries
    _fill(cache, cache.cache_clear.received)
