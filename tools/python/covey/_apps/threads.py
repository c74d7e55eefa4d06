"""Starts a replica's threads with the settings that the user's file has made, of which libraries keep some for each thread."""

import contextvars
import functools
import sys
import threading
from collections.abc import Callable


def _settings() -> list[Callable[[], object]]:
    """Returns functions that give another thread those of this one."""
    found: list[Callable[[], object]] = []
    if (decimal := sys.modules.get("decimal")) and hasattr(decimal, "setcontext"):
        found.append(functools.partial(decimal.setcontext, decimal.getcontext().copy()))
    if (numpy := sys.modules.get("numpy")) and hasattr(numpy, "geterr"):
        found.append(functools.partial(numpy.seterr, **numpy.geterr()))
    if (sklearn := sys.modules.get("sklearn")) and hasattr(sklearn, "get_config"):
        found.append(functools.partial(sklearn.set_config, **sklearn.get_config()))
    if (torch := sys.modules.get("torch")) and hasattr(torch, "is_grad_enabled"):
        found.append(functools.partial(torch.set_grad_enabled, torch.is_grad_enabled()))
    return found


def start_thread(function: Callable[[], object]) -> None:
    settings = _settings()

    def run() -> None:
        for apply in settings:
            apply()
        function()

    threading.Thread(target=contextvars.copy_context().run, args=(run,), daemon=True).start()
