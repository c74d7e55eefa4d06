"""Sends a NumPy array in a mapped file as its place in that file. A receiver that cannot reach the file gets a read-only copy."""

import contextlib
import copyreg
import functools
import mmap
import os
import sys
import weakref
from typing import Any, NamedTuple

from ._exceptions import Error, Reduced

_MAX_SPARE_BYTES = 1 << 20  # up to this size, a copy goes along even to this host, in case the file is deleted meanwhile
_COPYING_PROTOCOL = 4  # with 5, an array could lend its memory to the pickle

Identity = tuple[str, int, int]
are_workers_local = False


class _File(NamedTuple):
    path: str
    identity: Identity | None  # None: it is deleted
    origin: int  # the address that its first byte would have


_files: "weakref.WeakKeyDictionary[mmap.mmap, _File | None]" = weakref.WeakKeyDictionary()
_opened: "weakref.WeakValueDictionary[Any, mmap.mmap]" = weakref.WeakValueDictionary()  # each holds a descriptor


@functools.cache
def _host() -> str:
    """Hosts that share a file system do not share their mappings, and would overwrite each other's pages."""
    with contextlib.suppress(OSError), open("/proc/sys/kernel/random/boot_id") as file:
        return file.read()
    return os.uname().nodename


def identity_of(file: str | int) -> Identity | None:
    """Returns a value that is equal for the processes that have the very same file or folder."""
    with contextlib.suppress(OSError):
        about = os.stat(file)
        return _host(), about.st_dev, about.st_ino
    return None


def _file_at(address: int) -> _File | None:
    with open("/proc/self/maps", "rb") as lines:
        for line in lines:
            span, rights, offset, _, _, *name = line.rstrip(b"\n").split(None, 5)
            start, end = (int(each, 16) for each in span.split(b"-"))
            if start <= address < end:
                path = os.fsdecode(b"".join(name))
                is_file = rights.endswith(b"s") and not path.startswith("/dev/zero")
                return _File(path, identity_of(path), start - int(offset, 16)) if is_file else None
    return None


def is_array(kind: type) -> bool:
    """Returns True for NumPy's array and its subclasses, without importing NumPy."""
    return issubclass(kind, getattr(sys.modules.get("numpy"), "ndarray", ()))


def _has_own_pickle(kind: type) -> bool:
    """Such a class may have more than its elements, as a masked array has, so it cannot be made from the file alone."""
    plain = sys.modules["numpy"].ndarray
    names = "__reduce__", "__reduce_ex__", "__setstate__"
    return kind is not plain and (kind in copyreg.dispatch_table or any(getattr(kind, each) is not getattr(plain, each) for each in names))


def file_of(array: Any) -> _File | None:
    """Returns None unless it is an array that is sent as its place in a file."""
    return _file_behind(array) if is_array(type(array)) and not _has_own_pickle(type(array)) else None


def _file_behind(array: Any) -> _File | None:
    """Returns None unless the array's elements are those of a file. Those of a private mapping are not."""
    owner = array.base
    while owner is not None and not isinstance(owner, mmap.mmap):
        owner = owner.obj if isinstance(owner, memoryview) else getattr(owner, "base", None)
    if owner is None or not array.size or array.dtype.hasobject:
        return None
    if owner not in _files:
        _files[owner] = _file_at(array.ctypes.data)
    return _files[owner]


def reduce(array: Any, is_for_call: bool) -> Any:
    """Returns None for an array that is sent as any other.

    A result or object keeps its value when the file changes, so it is a copy. That is read-only if a write was meant for the file.
    """
    kind = type(array)
    file = _file_behind(array) if is_for_call or (array.flags.writeable and _is_from_memmap(array)) else None
    if file is None:
        return None
    if _has_own_pickle(kind):
        own = copyreg.dispatch_table[kind](array) if kind in copyreg.dispatch_table else array.__reduce_ex__(_COPYING_PROTOCOL)
        return _read_only, (Reduced(*own),)
    is_reachable = is_for_call and are_workers_local and file.identity is not None and file.identity == identity_of(file.path)
    copy = None if is_reachable and array.nbytes > _MAX_SPARE_BYTES else sys.modules["numpy"].array(array)
    layout = {"shape": array.shape, "dtype": array.dtype, "offset": array.ctypes.data - file.origin, "strides": array.strides}
    end = layout["offset"] + array.itemsize + sum((count - 1) * max(step, 0) for count, step in zip(array.shape, array.strides))
    return _load, (file.path, file.identity if is_for_call else None, end, layout, array.flags.writeable, kind, copy)


def _is_from_memmap(array: Any) -> bool:
    """Returns True for a `memmap`, and for a view of one as another subclass. `numpy.asarray` asks for plain values."""
    numpy = sys.modules["numpy"]
    if type(array) is numpy.ndarray:
        return False
    while isinstance(array, numpy.ndarray) and not isinstance(array, numpy.memmap):
        array = array.base
    return isinstance(array, numpy.memmap)


def _map(path: str, identity: Identity | None, size: int, is_writable: bool) -> mmap.mmap | None:
    if identity is None or identity_of(path) != identity:
        return None
    with contextlib.suppress(OSError), open(path, "r+b" if is_writable else "rb") as file:
        if identity_of(file.fileno()) != identity or os.fstat(file.fileno()).st_size < size:
            return None
        mapping = _opened.get((identity, is_writable))
        if mapping is None or mapping.closed or len(mapping) < size:
            access = mmap.ACCESS_WRITE if is_writable else mmap.ACCESS_READ
            mapping = _opened[identity, is_writable] = mmap.mmap(file.fileno(), 0, access=access)
        return mapping
    return None


def _read_only(copy: Any) -> Any:
    if is_array(type(copy)):
        copy.flags.writeable = False
    return copy


def _load(path: str, identity: Any, end: int, layout: dict[str, Any], is_writable: bool, kind: Any, copy: Any) -> Any:
    import numpy

    mapping = _map(path, identity, end, is_writable)
    if mapping is None:
        if copy is None:
            raise Error(f"cannot map {path}: it was deleted or replaced after the call was made; keep it until the call has ended")
        return numpy.ndarray.view(_read_only(copy), kind)
    array: Any = numpy.ndarray.__new__(kind, buffer=mapping, **layout)
    if isinstance(array, numpy.memmap):
        array._mmap, array.filename, array.offset, array.mode = mapping, path, layout["offset"], "r+" if is_writable else "r"
    return array
