"""The rules for GPUs that tasks, actors, functions, stages and trials share. It needs only the standard library."""

import contextlib
import io
import os
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

# The results after which a context is unusable until its process ends. Source: CUresult in CUDA's cuda.h. covey::gpu::ends_context has
# the same. An exception's text does not tell: CUBLAS_STATUS_ALLOC_FAILED is a "CUDA error" and only a shortage (pytorch issue 128601),
# and JAX's fatal errors start with "INTERNAL:" (openxla/xla issue 15945).
_FATAL = {214, 220, 226, 700, 702, 710, 714, 715, 716, 717, 718, 719, 721, 810, 911}
_STREAM_PER_THREAD = 2
_CAPTURE_MODE_RELAXED = 2
_SEARCH_INTERVAL_S = 0.05  # less than it takes to load the driver and create a context
_WATCH_INTERVAL_S = 1

held: list[int] = []  # the indices of the visible GPUs that this process has reserved; empty if it may use any

_driver: Any = None
_next_search = 0.0


def are_visible() -> bool:
    named = os.environ.get("CUDA_VISIBLE_DEVICES")
    return os.path.exists("/dev/nvidiactl") if named is None else bool(named)


def select() -> None:
    """Makes the first GPU that this process holds the current one of this thread. CUDA's runtime, and so PyTorch, follows the driver."""
    if not held or held[0] == 0:
        return
    from ctypes import CDLL, byref, c_int, c_void_p

    with contextlib.suppress(OSError):  # there is no driver, and so nothing that could use another GPU
        driver, device, context = CDLL("libcuda.so.1"), c_int(), c_void_p()
        if driver.cuInit(0):
            return  # the user's code gets the same error
        result = driver.cuDeviceGet(byref(device), held[0])
        if result := result or driver.cuDevicePrimaryCtxRetain(byref(context), device) or driver.cuCtxSetCurrent(context):
            raise RuntimeError(f'cannot select GPU {held[0]} for this rank: CUDA\'s error {result}; try visible_gpus="own"')


def _results_of(driver: Any) -> Iterator[int]:
    """Queries each context that exists. That reports a lasting error, and neither waits for kernels nor creates a context."""
    from ctypes import byref, c_int, c_void_p

    count, device, flags, is_active, context, stream = c_int(), c_int(), c_int(), c_int(), c_void_p(), c_void_p(_STREAM_PER_THREAD)
    yield driver.cuDeviceGetCount(byref(count))  # which fails until the user's code has initialized the driver
    if not count.value:
        return
    mode = c_int(_CAPTURE_MODE_RELAXED)  # or a query would invalidate the graph that another thread is capturing
    driver.cuThreadExchangeStreamCaptureMode(byref(mode))
    yield driver.cuStreamQuery(stream)  # this thread's context need not be a primary one
    for index in range(count.value):
        result = driver.cuDeviceGet(byref(device), index) or driver.cuDevicePrimaryCtxGetState(device, byref(flags), byref(is_active))
        if not result and is_active.value and not (result := driver.cuDevicePrimaryCtxRetain(byref(context), device)):
            if not (result := driver.cuCtxPushCurrent_v2(context)):
                result = driver.cuStreamQuery(stream)
                driver.cuCtxPopCurrent_v2(byref(context))
            driver.cuDevicePrimaryCtxRelease_v2(device)
        yield result
    driver.cuThreadExchangeStreamCaptureMode(byref(mode))


def fatal_error(has_failed: bool) -> str:
    """Returns the name of the error that has spoiled CUDA in this process, or an empty text. It never loads the driver.

    Unless the user's code `has_failed`, it searches for the driver only now and then, because that takes longer than a short call.
    """
    global _driver, _next_search
    if _driver is None and (has_failed or time.monotonic() >= _next_search):
        _next_search = time.monotonic() + _SEARCH_INTERVAL_S
        with contextlib.suppress(ImportError, OSError):
            import ctypes

            found = ctypes.CDLL("libcuda.so.1", os.RTLD_NOLOAD)
            _driver = found if hasattr(found, "cuDevicePrimaryCtxRelease_v2") else None  # CUDA 11
    if _driver is None or not (fatal := [each for each in _results_of(_driver) if each in _FATAL]):
        return ""
    from ctypes import byref, c_char_p

    _driver.cuGetErrorName(fatal[0], byref(name := c_char_p()))
    return (name.value or b"CUDA_ERROR_UNKNOWN").decode()


def watch(on_fatal_error: Callable[[str], None]) -> None:
    """For code that runs outside covey's calls, such as a web framework's handlers. Calls the function once, on another thread."""

    def keep_asking() -> None:
        while not (name := fatal_error(has_failed=False)):
            time.sleep(_WATCH_INTERVAL_S)
        on_fatal_error(name)

    if are_visible():
        threading.Thread(target=keep_asking, name="covey-gpus", daemon=True).start()


def load_storage(data: bytes) -> Any:
    """Loads the memory of a PyTorch tensor. That of a GPU arrives on a GPU of this process, or else on the CPU.

    It replaces `_load_from_bytes` of PyTorch's torch/storage.py, which needs a device with the sender's index.
    """
    import torch

    def place(storage: Any, location: str) -> Any:
        kind, _, number = location.partition(":")
        if kind != "cuda":
            return None  # PyTorch decides
        visible = range(torch.cuda.device_count() if torch.cuda.is_available() else 0)
        own, index = [each for each in held if each in visible] or list(visible), int(number or 0)
        return storage.cuda(index if index in own else own[index if index < len(own) else 0]) if own else storage

    return torch.load(io.BytesIO(data), map_location=place, weights_only=False)
