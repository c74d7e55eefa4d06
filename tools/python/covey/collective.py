"""Collectives for the ranks of a `covey.Gang`, on NumPy arrays and PyTorch's CPU tensors.

All ranks call the same operations in the same order and in the same call of the gang, with the same shape and element type. Otherwise,
and after the loss of a rank, all raise GroupBrokenError until the gang is formed again.
"""

import sys
from typing import Any, Literal, TypeVar, get_args

from . import _channel, _objects, _session
from ._context import Rank
from ._exceptions import Error, GroupBrokenError
from ._future import finish

__all__ = ["all_gather", "all_reduce", "barrier", "broadcast", "reduce_scatter"]

Array = TypeVar("Array")
Reduction = Literal["sum", "product", "minimum", "maximum"]

# The same numbers are in native/collectives.hpp.
_BARRIER, _ALL_REDUCE, _BROADCAST, _ALL_GATHER = range(4)
_ELEMENTS = ("float32", "float64", "int64", "uint64")


def _is_tensor(data: Any) -> bool:
    return "torch" in sys.modules and isinstance(data, sys.modules["torch"].Tensor)


def _as_array(data: Any, is_written: bool) -> Any:
    """Returns its elements, which are not always a view."""
    import numpy

    if _is_tensor(data):
        if data.device.type != "cpu":
            raise TypeError(f"covey's collectives take CPU tensors, not one on {data.device}; use torch.distributed with NCCL")
        is_narrow = data.is_floating_point() and data.element_size() < 4  # NumPy lacks most of those
        return (data.float() if is_narrow else data).numpy(force=True)
    if not isinstance(data, numpy.ndarray) or isinstance(data, numpy.ma.MaskedArray) or data.dtype.hasobject:
        raise TypeError(f"covey's collectives take NumPy arrays of plain elements and CPU tensors, not this {type(data).__name__}")
    if is_written and not data.flags.writeable:
        raise ValueError("this collective writes to its array, which is read-only; pass a copy")
    return data


def _like(data: Any, values: Any) -> Any:
    """Returns a copy of the values with the class and element type of `data`."""
    return sys.modules["torch"].tensor(values).to(data.dtype) if _is_tensor(data) else values.astype(data.dtype)


def _assign(data: Any, values: Any) -> None:
    if _is_tensor(data):
        data.detach().copy_(_like(data, values))
    else:
        data[...] = values.astype(data.dtype, copy=False)


def _take_part(what: str, numbers: list[int], size: int, sent: Any) -> Any:
    """Returns the output's memory, if there is any. `sent` is a buffer of `size` bytes, or None."""
    if not Rank.gang:
        raise Error("covey.collective is for the actors of a covey.Gang", "bad_argument")
    session = _session.kept()
    blob = None if sent is None else _objects.store(session, [(0, sent)], size)
    job = _channel.current.get()  # a background thread belongs to no call
    numbers = [*(numbers if size else [_BARRIER, 0, 0, 0]), int(job is not None and not job.is_done)]
    call = session.native.collective(Rank.gang, Rank.number, what, numbers, size, blob)
    try:
        call.wait(None, False)
    except BaseException:
        call.interrupt()
        raise
    failure, handles = finish(call, session)
    if failure := bytes(failure):  # see local_ranks::run
        rank, _, message = failure.partition(b" ")
        broken = GroupBrokenError(message.decode(errors="replace"), "group_broken")
        broken._failed_rank = int(rank)
        raise broken
    return handles[0].memory() if size else None


def _run(what: str, numbers: list[int], data: Any = None, array: Any = None, is_sent: bool = True) -> Any:
    """Returns the output as a flat array of the same type as `array`, which has the elements of `data`."""
    size = 0 if array is None else array.nbytes
    if array is not None:
        what += f" of {tuple(data.shape)} {str(data.dtype).removeprefix('torch.')}"
    output = _take_part(what, numbers, size, array.ravel().view("u1") if size and is_sent else None)
    return sys.modules["numpy"].frombuffer(output, array.dtype) if size else array


def _reduce(name: str, data: Any, op: Reduction, is_written: bool) -> Any:
    if op not in get_args(Reduction):
        raise ValueError(f"op must be one of {', '.join(get_args(Reduction))}, not {op!r}")
    array = _as_array(data, is_written)
    kind, size = array.dtype.kind, array.dtype.itemsize
    if kind not in "biuf" and not (kind == "c" and op == "sum") or size > (16 if kind == "c" else 8):
        raise TypeError(f"{name} cannot take the {op} of {array.dtype}")
    bits = 4 * size if kind == "c" else 8 * size
    element = {"b": "int64", "i": "int64", "u": "uint64"}.get(kind) or f"float{max(bits, 32)}"
    wide = array.astype(f"complex{2 * bits}" if kind == "c" else element, copy=False)
    numbers = [_ALL_REDUCE, _ELEMENTS.index(element), get_args(Reduction).index(op), 0]
    return _run(f"{name} ({op})", numbers, data, wide).reshape(array.shape)


def all_reduce(data: Array, op: Reduction = "sum") -> Array:
    """Replaces the elements with their reduction over all ranks, which get the same bits.

    Args:
        data: An array or tensor, which is also returned. Floats of less than 32 bits are rounded only at the end.
        op: "sum", "product", "minimum" or "maximum".

    Examples:
        >>> covey.collective.all_reduce(gradient)  # doctest: +SKIP
    """
    _assign(data, _reduce("all_reduce", data, op, is_written=True))
    return data


def reduce_scatter(data: Array, op: Reduction = "sum") -> Array:
    """Returns this rank's rows of the reduction over all ranks, divided as by `numpy.array_split`.

    Args:
        data: An array or tensor, which stays unchanged.
        op: As for `all_reduce`.

    Examples:
        >>> shard = covey.collective.reduce_scatter(gradient)  # doctest: +SKIP
    """
    values = _reduce("reduce_scatter", data, op, is_written=False)
    return _like(data, sys.modules["numpy"].array_split(values, Rank.count)[Rank.number])  # type: ignore[no-any-return]


def broadcast(data: Array, root: int = 0) -> Array:
    """Replaces the elements with those of one rank.

    Args:
        data: An array or tensor, which is also returned.
        root: That rank.

    Examples:
        >>> covey.collective.broadcast(weights)  # doctest: +SKIP
    """
    if Rank.gang and (type(root) is not int or not 0 <= root < Rank.count):
        raise ValueError(f"root must be a rank from 0 to {Rank.count - 1}, not {root!r}")
    is_root = root == Rank.number
    array = _as_array(data, is_written=not is_root)
    values = _run(f"broadcast from {root}", [_BROADCAST, 0, 0, root], data, array, is_root)
    if not is_root:
        _assign(data, values.reshape(array.shape))
    return data


def all_gather(data: Array) -> Array:
    """Returns a new array or tensor with one more dimension, whose first index is the rank.

    Args:
        data: This rank's.

    Examples:
        >>> losses = covey.collective.all_gather(loss)  # doctest: +SKIP
    """
    array = _as_array(data, is_written=False)
    values = _run("all_gather", [_ALL_GATHER, 0, 0, 0], data, array)
    return _like(data, values.reshape(Rank.count, *array.shape))  # type: ignore[no-any-return]


def barrier() -> None:
    """Returns when all ranks have called it.

    Examples:
        >>> covey.collective.barrier()  # doctest: +SKIP
    """
    _run("barrier", [])
