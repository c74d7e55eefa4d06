"""Keeps covey's signal handlers out of the processes that users' code forks."""

import contextlib
import os
import signal
import threading
from collections.abc import Callable, Iterable
from typing import Any


def reset_in_forked_children(numbers: Iterable[signal.Signals], handler: Callable[..., Any]) -> None:
    """Gives a child the default action for each of these signals that still has `handler`.

    The signals are blocked until then. Python discards those that arrive earlier, and multiprocessing would wait for ever for a
    process that it has terminated right after its start.
    """
    numbers = tuple(numbers)
    forking = threading.local()

    def block() -> None:
        forking.blocked = set(numbers).difference(signal.pthread_sigmask(signal.SIG_BLOCK, numbers))

    def unblock() -> None:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, vars(forking).pop("blocked", ()))

    def reset() -> None:
        for number in numbers:
            if signal.getsignal(number) == handler:
                with contextlib.suppress(ValueError):
                    signal.signal(number, signal.default_int_handler if number == signal.SIGINT else signal.SIG_DFL)
        unblock()

    os.register_at_fork(before=block, after_in_parent=unblock, after_in_child=reset)
