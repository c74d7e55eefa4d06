"""How a value lies in an object: the number of its parts, each part's offset and size, and the parts: a pickle, and then its buffers."""

import pickle
import struct
from typing import Any

_ALIGNMENT = 64
ON_HEAP = bytes(8)  # precedes the same bytes in a payload; a pickle starts with another byte


def lay_out(data: bytes, buffers: list[pickle.PickleBuffer]) -> tuple[list[tuple[int, Any]], int]:
    """Returns the offset and buffer of each piece, and the size of the whole."""
    parts = [memoryview(data), *(each.raw() for each in buffers)]
    table: list[int] = []
    end = 8 + 16 * len(parts)
    for part in parts:
        table += [-(-end // _ALIGNMENT) * _ALIGNMENT, part.nbytes]
        end = table[-2] + table[-1]
    header = struct.pack(f"<{1 + len(table)}Q", len(parts), *table)
    return [(0, header), *zip(table[::2], parts, strict=True)], end


def ranges_of(whole: memoryview) -> list[tuple[int, int]]:
    """Returns the offset and size of each part."""
    (count,) = struct.unpack_from("<Q", whole)
    table = struct.unpack_from(f"<{2 * count}Q", whole, 8)
    return list(zip(table[::2], table[1::2], strict=True))
