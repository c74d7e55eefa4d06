"""Keeps one copy of each class that is pickled by value, and decides whether a pickle may change it."""

import weakref
from collections.abc import Callable
from typing import Any

SetState = Callable[[type, Any], Any]

_known: "weakref.WeakValueDictionary[str, type]" = weakref.WeakValueDictionary()
received: "weakref.WeakSet[type]" = weakref.WeakSet()
_empty: "weakref.WeakSet[type]" = weakref.WeakSet()
_filled: "weakref.WeakKeyDictionary[type, frozenset[str]]" = weakref.WeakKeyDictionary()  # the names in the last pickle
# By identity, the classes that an interpreter has from the script, with the digest of their attributes.
installed: dict[str, tuple[type, int | None]] = {}
# In an interpreter, the classes that its current call or its actor has brought, and that are therefore up to date. Any other class may be
# older than the one in a pickle. None in a script, whose classes never change.
current: set[str] | None = None
# While it is a list, it collects the updates of classes that other threads may be using, whose new methods still lack their globals.
postponed: list[tuple[type, SetState, Any]] | None = None
# The classes that keep their attributes, although the pickle that is being loaded has them too.
unchanged: list[type] = []


def identify(kind: type, arguments: tuple[Any, ...]) -> str:
    """`arguments` are those with which cloudpickle makes the class without its attributes."""
    identity: str = arguments[-2]
    _known[identity] = kind
    return identity


def make(maker: Callable[..., type], arguments: tuple[Any, ...]) -> type:
    """Unlike cloudpickle, it makes no second class, which `__init_subclass__` or a metaclass would notice."""
    kind = _known.get(arguments[-2])
    if kind is None:
        kind = _known[arguments[-2]] = maker(*arguments)
        received.add(kind)
        _empty.add(kind)
    return kind


def fill(kind: type, setter: SetState, state: Any) -> type:
    if kind in unchanged:
        return kind
    if postponed is not None and kind not in _empty:
        postponed.append((kind, setter, state))
        return kind
    set_attributes(kind, setter, state)
    _empty.discard(kind)
    return kind


def set_attributes(kind: type, setter: SetState, state: Any) -> None:
    """Also removes those that the script has deleted."""
    setter(kind, state)
    if type(state[0]) is dict:
        for name in _filled.get(kind, frozenset()).difference(state[0]).intersection(vars(kind)):
            if not name.startswith("__") or callable(vars(kind)[name]):
                delattr(kind, name)
        _filled[kind] = frozenset(state[0])


def may_fill(kind: type, identity: str) -> bool:
    return kind in _empty or (current is not None and identity not in current and kind in received)


def fill_if_needed(kind: type, parts: tuple[str, SetState, Any]) -> None:
    identity, setter, state = parts
    if may_fill(kind, identity):
        installed.pop(identity, None)
        fill(kind, setter, state)
