"""Gives the replica of a run the values, arguments, environment variables and secrets of its script."""

import base64
import contextlib
import functools
import os
import pickle
import sys
import threading
import time
from collections.abc import Mapping
from typing import Any, NamedTuple

from .. import _environment, _generators
from .._changes import MISSING
from .._exceptions import Error
from .._library_settings import LIBRARIES
from . import host
from .sidecar import sidecar
from .variables import Place, is_users, read

_MIN_MASKED = 8
_PATIENCE_S = 30  # the script gives a new daemon its values within seconds


class Entry(NamedTuple):
    changes: Mapping[Place, tuple[str, tuple[str, ...]]]  # a title, and the parts of a pickled change
    environment: _environment.Variables
    arguments: list[str]
    secrets: Mapping[str, str]
    other_runs: list[str]


def _fetch(keys: tuple[str, ...], title: str) -> Any:
    data, give_up = bytearray(), time.monotonic() + _PATIENCE_S
    for key in keys:
        while (text := host.ask({"verb": "value", "key": key})) is None:
            if time.monotonic() > give_up:
                raise Error(f"the script no longer has {title} as of this call; pass what changes often as an argument", "object_lost")
            time.sleep(0.2)
        data += base64.b64decode(text)
    return pickle.loads(data)


def _fetch_entry(key: str) -> Entry:
    entry: Entry = _fetch((key,), "its values")
    return entry


def reseed() -> None:
    """Replicas that run side by side must not draw the same numbers."""
    _generators.reseed_libraries()
    for module in [each for name, each in list(sys.modules.items()) if is_users(name)]:
        for each in filter(_generators.is_generator, list(vars(module).values())):
            _generators.reseed(each)


class Received:
    """It is made before the import. Only one entry is in use at a time. Thread-safe."""

    def __init__(self, first: str) -> None:
        self.first, self.function, self.has_siblings = first, None, False
        self._entry_of = functools.lru_cache(8)(_fetch_entry)
        self._mutex, self._thread, self._key = threading.Lock(), threading.local(), ""
        self._imported: dict[Place, Any] = {}
        self._applied: dict[Place, tuple[str, ...]] = {}
        for name, value in self._entry_of(first).secrets.items():
            os.environ[name] = value
            host.this.secrets += [each for each in os.fsencode(value).splitlines() if len(each) >= _MIN_MASKED]
            sidecar().send("", "setenv", name, value)
        self._set_process(self._entry_of(first))

    @staticmethod
    def _set_process(entry: Entry) -> None:
        _environment.apply(entry.environment)
        sys.argv[1:], host.this.other_runs = entry.arguments, entry.other_runs

    def use(self, key: str) -> None:
        """Each thread calls it, because libraries keep some settings for each."""
        if key == self._key == getattr(self._thread, "key", ""):
            return
        with self._mutex:
            self._set_process(entry := self._entry_of(key))
            for place in {**self._imported, **entry.changes}:
                title, keys = entry.changes.get(place, ("", ()))
                if keys != self._applied.get(place) or None in place:
                    change = _fetch(keys, title) if keys else None
                    with contextlib.suppress(ImportError):  # the function meets that too if it needs the module
                        self._assign(place, change, title)
                    self._applied[place] = keys
            self._key = self._thread.key = key

    def _assign(self, place: Place, change: Any, title: str) -> None:
        own = self._imported.setdefault(place, read(place, self.function))
        value = own if change is None else change.merge(own, title)
        if self.has_siblings and _generators.is_generator(value):
            _generators.reseed(value)
        if None in place:
            LIBRARIES[place[0]].write(sys.modules[place[0]], place[2], value)
        elif place[-1] == "cache_clear":
            read(place[:-1], self.function).cache_clear() if change is not None else None
        elif (owner := read(place[:-1], self.function)) is not MISSING:
            delattr(owner, place[-1]) if value is MISSING else setattr(owner, place[-1], value)
