"""The numbers that Python shares with native/messages.hpp and covey/python/detail/protocol.hpp."""

from typing import Any

CALL, CREATE, CALL_METHOD, OPEN, OPEN_METHOD, NEXT, DROP, FOREIGN, CANCEL, INTERRUPT = range(10)
RETURNED, RAISED, RAISED_RETRYABLE, REFUSED, ENDED, CANCELLED, FAILED, STALE, CRASHED, PENDING, PRINTED, STARTED, LOST = range(13)
STDOUT, STDERR, LOG_RECORD, WARNING, DRAWN, FILE_PART, LAST_FILES, FAILURE, ITEM = range(1, 10)
WORKING, BLOCKED, IDLE = range(3)  # native/job.hpp

CPP_CALL_EXPORT, CPP_CALL_FUNCTION, CPP_CREATE, CPP_CALL_METHOD, CPP_DROP = range(5)
CPP_RETURNED, CPP_RAISED, CPP_REFUSED = range(3)

# A pickle, as bytes or a buffer, and the handles in it.
Payload = tuple[Any, list[Any] | None]

# Values that the standard pickler writes as cloudpickle does, and that cannot change.
ATOMS = frozenset({type(None), bool, int, float, complex, str, bytes})


def is_plain(value: Any, depth: int = 8) -> bool:
    """Returns whether it has only atoms and Python's own containers."""
    if type(value) in (dict, list, tuple, frozenset):
        return depth > 0 and all(is_plain(each, depth - 1) for each in ([*value, *value.values()] if type(value) is dict else value))
    return type(value) in ATOMS
