"""The records of spawned calls in a storage directory, as include/covey/app/impl/call_store.hpp keeps them.

Replicas agree only through `_write` without `replaces`: one claims each attempt, and the first outcome is final.
"""

import contextlib
import functools
import hashlib
import json
import os
import struct
import time
from pathlib import Path
from typing import Any

from .calls import Refusal

_HEADER = struct.Struct("<8sIIQ16s")
_TEMPORARY = ".covey-tmp-"
# AES-128 with a zero key, of a zero block and of the first counter block of a zero nonce.
_HASH_KEY, _TAG_MASK = 0x66E94BD4EF8A2C3B884CFA59CA342B2E, 0x58E2FCCEFA7E3061367F1D57A4E7455A


class DamagedRecord(Exception):
    pass


@functools.cache
def _products() -> list[list[int]]:
    """Returns the product of the hash key with each value of each byte of a block."""
    tables, power = [], _HASH_KEY
    for _ in range(16):
        table = [0]
        for _ in range(8):
            table = [each ^ term for each in table for term in (0, power)]
            power = power >> 1 ^ (0xE1 << 120 if power & 1 else 0)
        tables.append(table)
    return tables


def checksum(value: bytes) -> bytes:
    """Returns the GMAC of a blob, which Python's standard library cannot compute."""
    data, tables, state = value + bytes(-len(value) % 16) + struct.pack(">QQ", 8 * len(value), 0), _products(), 0
    for at in range(0, len(data), 16):
        block = (state ^ int.from_bytes(data[at : at + 16], "big")).to_bytes(16, "big")
        state = 0
        for table, byte in zip(tables, block, strict=False):
            state ^= table[byte]
    return (state ^ _TAG_MASK).to_bytes(16, "big")


def _blob(value: bytes) -> bytes:
    return _HEADER.pack(b"COVEYBLB", 1, 0xFFFFFFFE, len(value), checksum(value)) + value


def _now_ms() -> int:
    return time.time_ns() // 1_000_000


def _sync(path: Path) -> None:
    file = os.open(path, os.O_RDONLY)
    try:
        os.fsync(file)
    finally:
        os.close(file)


class Records:
    """Its methods raise OSError, DamagedRecord and Refusal. Thread-safe."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._identity = ""

    def _write(self, key: str, fields: dict[str, Any] | None, replaces: bool = False) -> bool:
        """Returns False if the record exists and stays."""
        path = self._folder / key
        missing = [each for each in path.parents if not each.exists()]
        path.parent.mkdir(parents=True, exist_ok=True)
        temporary = path.parent / (_TEMPORARY + os.urandom(16).hex())
        try:
            temporary.write_bytes(_blob(b"" if fields is None else json.dumps({"version": 1, "time_ms": _now_ms(), **fields}).encode()))
            _sync(temporary)
            if replaces:
                os.replace(temporary, path)
            else:
                os.link(temporary, path)
        except FileExistsError:
            if temporary.stat().st_nlink != 2:  # NFS reports a failure if it repeats a request whose reply was lost
                return False
        finally:
            temporary.unlink(missing_ok=True)
        for each in (path, *missing):
            _sync(each.parent)
        return True

    def _read(self, key: str) -> dict[str, Any]:
        """Returns an empty record if there is none."""
        try:
            data = (self._folder / key).read_bytes()
        except FileNotFoundError:
            return {}
        value = data[_HEADER.size :]
        if _blob(value) != data:
            raise DamagedRecord(f"{key} is damaged")
        record: dict[str, Any] = json.loads(value)
        if record["version"] != 1:
            raise OSError(f"{key} was written by a newer covey; deploy the app again")
        return record

    def _list(self, folder: str) -> list[str]:
        try:
            return sorted(each for each in os.listdir(self._folder / folder) if not each.startswith("."))
        except FileNotFoundError:
            return []

    def identity(self) -> str:
        """Returns the random name by which a replica recognizes the calls of other storage."""
        if not self._identity:
            if not self._read("identity"):
                self._write("identity", {"identity": os.urandom(4).hex()})
            self._identity = self._read("identity")["identity"]
        return self._identity

    def add(self, key: str, call: dict[str, Any]) -> None:
        digest = hashlib.sha256(json.dumps(call, sort_keys=True).encode()).hexdigest()[:32]
        earlier = self._read(f"outcomes/{key}")
        if not earlier and not self._write(f"pending/{key}", {"call": call, "digest": digest}):
            earlier = self._read(f"pending/{key}") or self._read(f"outcomes/{key}")
        if earlier.get("digest", digest) != digest:
            raise Refusal(409, "this key has a call with other arguments")

    def pending(self) -> list[str]:
        return self._list("pending")

    def has_ended(self, key: str) -> bool:
        return (self._folder / "outcomes" / key).exists()

    def contains(self, key: str) -> bool:
        return (self._folder / "pending" / key).exists() or self.has_ended(key)

    def call(self, key: str) -> dict[str, Any] | None:
        return self._read(f"pending/{key}").get("call")

    def outcome(self, key: str) -> dict[str, Any] | None:
        return self._read(f"outcomes/{key}").get("outcome")

    def next_attempt(self, key: str, lease_s: float) -> int:
        """Returns the number of the attempt that may be claimed, from 1, or 0 while a replica holds the last one."""
        attempts = self._list(f"attempts/{key}")
        if not attempts:
            return 1
        renewed = self._read(f"attempts/{key}/{attempts[-1]}").get("time_ms")
        return 0 if renewed is None or abs(_now_ms() - renewed) < 1000 * lease_s else int(attempts[-1], 16) + 1

    def claim(self, key: str, attempt: int, renews: bool = False) -> bool:
        return self._write(f"attempts/{key}/{attempt:08x}", {}, renews)

    def release(self, key: str, attempt: int) -> None:
        """Gives an attempt back, so that it does not count."""
        (self._folder / f"attempts/{key}/{attempt:08x}").unlink(missing_ok=True)

    def finish(self, key: str, outcome: dict[str, Any]) -> None:
        """Records the outcome unless the call has one."""
        fields: dict[str, Any] = {"outcome": outcome}
        with contextlib.suppress(DamagedRecord, KeyError):
            fields["digest"] = self._read(f"pending/{key}")["digest"]
        self._write(f"ended/{_now_ms():016x}-{key}", None, replaces=True)
        self._write(f"outcomes/{key}", fields)
        self.remove_pending(key)

    def remove_pending(self, key: str) -> None:
        for each in self._list(f"attempts/{key}"):
            self.release(key, int(each, 16))
        with contextlib.suppress(OSError):
            (self._folder / "attempts" / key).rmdir()
        (self._folder / "pending" / key).unlink(missing_ok=True)

    def remove_expired(self, retention_s: float) -> None:
        limit_ms = _now_ms() - 1000 * retention_s
        for mark in self._list("ended"):
            marked, _, key = mark.partition("-")
            if int(marked, 16) >= limit_ms:
                break
            try:  # a replica may have died between a mark and its outcome, so that the call has ended much later
                ended_ms = self._read(f"outcomes/{key}").get("time_ms")
            except DamagedRecord:
                ended_ms = 0
            if ended_ms is not None and ended_ms >= limit_ms:
                continue
            if ended_ms is not None:
                self.remove_pending(key)
                (self._folder / "outcomes" / key).unlink(missing_ok=True)
            (self._folder / "ended" / mark).unlink(missing_ok=True)
