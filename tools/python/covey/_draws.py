"""Warns when calls draw from copies of one random generator that has come with their function or arguments.

The caller marks a generator that it sends again. The worker warns only if the call has advanced its copy.
"""

import collections
import pickle
import threading
from collections.abc import Callable
from typing import Any

from . import _channel
from ._pickling import PROTOCOL

_MAX_SENT = 1024
_MAX_WATCHED = 16

are_seeded_by_calls = False  # so the state that they get does not matter
_lock = threading.Lock()
_sent: dict[int, tuple[Any, int | None]] = {}  # by id, oldest first; NumPy's allow no weak references
watched: collections.deque[list[Any]] = collections.deque(maxlen=_MAX_WATCHED)  # each with its state at the start of the call


def _state_of(generator: Any) -> int:
    try:
        return hash(pickle.dumps(generator.__reduce_ex__(PROTOCOL)[1:], PROTOCOL))
    except Exception:  # noqa: BLE001
        return 0  # a subclass holds something else


def _is_sent_again(generator: Any) -> bool:
    """One that has been given a new seed counts as another."""
    state = _state_of(generator) if hasattr(generator, "seed") else None
    with _lock:
        before, _sent[id(generator)] = _sent.pop(id(generator), None), (generator, state)
        if len(_sent) > _MAX_SENT:
            del _sent[next(iter(_sent))]
    return before is not None and before[1] == state


def _make(maker: Callable[..., Any], arguments: tuple[Any, ...]) -> Any:
    generator = maker(*arguments)
    watched.append([generator, None])
    return generator


def reduce(generator: Any, is_repeated: bool) -> Any:
    """`is_repeated` says that the pickle serves several calls."""
    is_inner = hasattr(generator, "random_raw")  # NumPy's bit generator, whose owner stands for it
    if is_inner or are_seeded_by_calls or not (is_repeated or _is_sent_again(generator)):
        return NotImplemented
    reduced = generator.__reduce_ex__(PROTOCOL)
    return _make, reduced[:2], *reduced[2:]


def note_states() -> None:
    """Runs when a call is loaded."""
    for each in list(watched):
        each[1] = _state_of(each[0]) if each[1] is None else each[1]


def check(is_lasting: bool) -> None:
    """Runs after a call. Where state lasts, a later one may draw."""
    has_drawn = any(state is not None and state != _state_of(generator) for generator, state in list(watched))
    if has_drawn:
        _channel.warn(
            "several calls get copies of one random generator with their function or arguments, and draw the same numbers; "
            "pass each call its own seed or generator"
        )
    if has_drawn or not is_lasting:
        watched.clear()
