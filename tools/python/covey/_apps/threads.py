"""Starts a replica's threads with the settings that the user's file has made, of which libraries keep some for each thread."""

import contextlib
import contextvars
import decimal
import sys
import threading
from collections.abc import Callable

from .._library_settings import LIBRARIES, Library

_GRADIENTS = Library(lambda torch: {"enabled": torch.is_grad_enabled()}, lambda torch, _, value: torch.set_grad_enabled(value))
_PER_THREAD = {name: each for name, each in LIBRARIES.items() if each.is_per_thread} | {"torch": _GRADIENTS}


def start_thread(function: Callable[[], object]) -> None:
    settings = []
    for name, library in _PER_THREAD.items():
        with contextlib.suppress(KeyError, AttributeError):  # it is not imported, or is another module of that name
            settings += [(library, sys.modules[name], key, value) for key, value in library.read(sys.modules[name]).items()]

    def run() -> None:
        decimal.setcontext(decimal.getcontext().copy())  # or all threads would share the file's
        for library, module, key, value in settings:
            library.write(module, key, value)
        function()

    threading.Thread(target=contextvars.copy_context().run, args=(run,), daemon=True).start()
