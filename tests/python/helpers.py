"""What programs/kernels.cpp calls."""

import enum
import os
import time
from dataclasses import dataclass
from typing import NamedTuple

import covey
import numpy as np
from numpy.typing import NDArray


@dataclass
class Point:
    x: float
    y: float


def mirror(p: Point) -> Point:
    return Point(p.y, p.x)


def divide(a: float, b: float) -> float:
    return a / b


def call_back(name: str) -> str:
    return covey.Program().greet(name)


@covey.remote
def square(x):
    return x * x


def sum_of_squares(count: int) -> int:
    return sum(square.map(range(count)))


def crash_once(marker: str) -> bool:
    if not os.path.exists(marker):
        open(marker, "w").close()
        os.abort()
    return True


def mapped_file(address):
    """Returns the name of what is mapped at an address of this process."""
    with open("/proc/self/maps") as lines:
        for line in lines:
            first, end = (int(each, 16) for each in line.split()[0].split("-"))
            if first <= address < end:
                return " ".join(line.split()[5:])
    raise LookupError(address)


def require_shared(cells: NDArray[np.int32]) -> NDArray[np.int32]:
    assert "covey-objects" in mapped_file(cells.ctypes.data) and not cells.flags.writeable
    assert (cells == np.arange(300_000).reshape(1000, 300)).all()
    return cells


class Counter:
    def __init__(self, start: int):
        if start < 0:
            raise ValueError("the start is negative")
        self.value = start

    def add(self, amount: int) -> int:
        self.value += amount
        return self.value

    def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    def variable(self, name: str) -> str:
        return os.environ[name]

    def process_id(self) -> int:
        return os.getpid()


class Colour(enum.Enum):
    RED = 0
    GREEN = 1


class Pair(NamedTuple):
    x: float
    y: float


@dataclass
class Everything:
    flag: bool
    tiny: int
    wide: int
    huge: int
    single: float
    real: float
    text: str
    bytes: bytes
    shade: Colour
    maybe: int | None
    points: list[Pair]
    bits: list[bool]
    couple: tuple[int, int]
    mixed: tuple[int, str]
    distinct: set[int]
    named: dict[str, list[float]]
    keyed: dict[tuple[int, int], str]
    either: int | str


def echo(everything: Everything) -> Everything:
    assert type(everything.shade) is Colour and type(everything.distinct) is set and type(everything.couple) is tuple
    assert all(type(each) is Pair for each in everything.points)
    return everything
