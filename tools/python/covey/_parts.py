"""Sends a large global or variable once: a call has only its key, by which an interpreter fetches it if it lacks it."""

from . import _proxy

Part = bytes | int  # a pickle, or its key
MIN_BYTES = 16 << 10
_MAX_FETCHED_BYTES = 256 << 20

_fetched: dict[int, bytes] = {}  # oldest first


def fetch(part: Part) -> bytes:
    """In an interpreter."""
    if not isinstance(part, int):
        return part
    data: bytes = _fetched.pop(part) if part in _fetched else _proxy.request("code", part)[0]
    _fetched[part] = data
    while len(_fetched) > 1 and sum(map(len, _fetched.values())) > _MAX_FETCHED_BYTES:
        del _fetched[next(iter(_fetched))]
    return data
