"""Sends a large global or variable once: a call has only its key, by which an interpreter fetches it if it lacks it."""

import threading
import time
from collections.abc import Callable
from typing import Any

from . import _native, _proxy
from ._contents import hash_of

Part = bytes | int  # a pickle, or its key
MIN_BYTES = 16 << 10
MAX_AGE_S = 10.0
_MAX_PUBLISHED = 64
_MAX_FETCHED_BYTES = 256 << 20

_fetched: dict[int, bytes] = {}  # oldest first


class Published:
    """A large pickle that is available to workers while a call keeps `code`."""

    def __init__(self, code: _native.Code) -> None:
        self.code = code
        self.used_at = 0.0
        self.objects: tuple[int | None, dict[int, Any]] = None, {}  # for _globals.py: a digest, and the objects that can change


class Parts:
    """Those of a session's recent calls. Thread-safe."""

    def __init__(self, publish: Callable[[int, bytes], _native.Code]) -> None:
        self._publish = publish
        self._lock = threading.RLock()
        self._recent: dict[int, Published] = {}  # by hash, oldest first

    def publish(self, data: bytes, digest: int | None = None) -> Published:
        digest = hash_of(data) if digest is None else digest
        with self._lock:
            part = self._recent[digest] = self._recent.pop(digest) if digest in self._recent else Published(self._publish(digest, data))
            part.used_at = time.monotonic()
            if len(self._recent) > _MAX_PUBLISHED:
                del self._recent[next(iter(self._recent))]
        return part

    def forget(self, max_age_s: float) -> None:
        with self._lock:
            self._recent = {key: each for key, each in self._recent.items() if time.monotonic() - each.used_at < max_age_s}


def fetch(part: Part) -> bytes:
    """In an interpreter."""
    if not isinstance(part, int):
        return part
    data: bytes = _fetched.pop(part) if part in _fetched else _proxy.request("code", part)[0]
    _fetched[part] = data
    while len(_fetched) > 1 and sum(map(len, _fetched.values())) > _MAX_FETCHED_BYTES:
        del _fetched[next(iter(_fetched))]
    return data
