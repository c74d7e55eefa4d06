"""Puts PyTorch's CPU tensors into objects, which its own pickles would copy, and moves other tensors to the receiver's devices."""

import ctypes
import pickle
import sys
from typing import Any

from . import _devices, _native
from ._exceptions import Reduced


def memory_under(buffer: Any) -> tuple[_native.Memory, int] | None:
    """Returns the runtime's memory that an array or view is part of, if any, and the address of the view's first byte."""
    owner = buffer
    while owner is not None and not isinstance(owner, _native.Memory):
        owner = owner.obj if isinstance(owner, memoryview) else getattr(owner, "base", None)
    return None if owner is None else (owner, _native.address_of(buffer))


def _load_storage(data: memoryview) -> Any:
    import torch

    found = memory_under(data)
    if found is None:  # a small object, which an interpreter gets as a copy
        return torch.frombuffer(bytearray(data), dtype=torch.uint8).untyped_storage()
    # PyTorch has no read-only tensors, and a write would crash a reader or change the object.
    writable = found[0].copy_on_write(found[1] - found[0].address, data.nbytes)
    return torch.frombuffer(writable, dtype=torch.uint8).untyped_storage()


def _load_tensor(storage: Any, dtype: Any, offset: int, shape: tuple[int, ...], strides: tuple[int, ...], requires_grad: bool) -> Any:
    import torch

    return torch.empty(0, dtype=dtype, device="cpu").set_(storage, offset, shape, strides).requires_grad_(requires_grad)


def _load_cpu_storage(data: bytes, dtype: Any) -> Any:
    import torch

    storage = torch.UntypedStorage(len(data))
    ctypes.memmove(storage.data_ptr(), data, len(data))
    return torch.storage.TypedStorage(wrap_storage=storage, dtype=dtype, _internal=True)


def reduce_storage(storage: Any) -> Any:
    """The receiver may see other GPUs than this process, or none. PyTorch's own pickle has an address, so equal results would differ."""
    if not type(storage).__module__.startswith("torch"):
        return NotImplemented
    untyped = getattr(storage, "_untyped_storage", storage)
    location = sys.modules["torch"].serialization.location_tag(untyped)
    if location == "cpu" and untyped is not storage and untyped.nbytes():
        return _load_cpu_storage, (bytes((ctypes.c_char * untyped.nbytes()).from_address(untyped.data_ptr())), storage.dtype)
    return (_devices.load_storage, storage.__reduce__()[1]) if location.startswith("cuda") else NotImplemented


def reduce(value: Any, storages: dict[tuple[int, int], Reduced]) -> tuple[Any, ...] | None:
    """Returns None for anything but a plain, dense CPU tensor. A parameter's pickle contains such a tensor."""
    torch: Any = sys.modules.get("torch")
    if type(value) is not getattr(torch, "Tensor", None) or vars(value) or value.device.type != "cpu" or value.layout != torch.strided:
        return None
    if value.is_quantized or value.is_nested or value.is_conj() or value.is_neg() or value.numel() == 0:
        return None
    storage = value.untyped_storage()
    data = (ctypes.c_char * storage.nbytes()).from_address(storage.data_ptr())
    data.owner = storage
    # Tensors that share a storage share it when they are loaded.
    shared = storages.setdefault((storage.data_ptr(), storage.nbytes()), Reduced(_load_storage, (pickle.PickleBuffer(data),)))
    return _load_tensor, (shared, value.dtype, value.storage_offset(), tuple(value.shape), value.stride(), value.requires_grad)
