"""Describes the variables of modules as changes, which include the insides of caches, context variables and dispatchers."""

import contextlib
import contextvars
import pickle
from collections.abc import Container
from typing import Any, NamedTuple

from . import _caches, _modules, _pickling, _registries
from ._changes import DATA_MODULES, Describer, Entries, Unsent, Whole
from ._protocol import ATOMS

_tokens: dict[contextvars.ContextVar[Any], Any] = {}


def is_foreign(value: Any) -> bool:
    """Returns whether it is an object of a library, whose insides are its own."""
    kind = type(value)
    is_data = kind in ATOMS or kind.__module__ in DATA_MODULES
    return not is_data and not _pickling.is_by_value(str(kind.__module__)) and not _modules.is_users(str(kind.__module__))


class Insides(NamedTuple):
    """Of a cache, a context variable or a function of `singledispatch`."""

    data: bytes
    clearings: int = 0  # which only changes the pickle

    def merge(self, own: Any, title: str) -> Any:
        insides = pickle.loads(self.data)
        if _caches.is_cache(own):
            _caches.receive(own, insides)
        elif type(own) is contextvars.ContextVar:
            if (token := _tokens.pop(own, None)) is not None:
                with contextlib.suppress(ValueError):  # another thread has set it
                    own.reset(token)
            for each in insides:  # none if it has no value
                _tokens[own] = own.set(each)
        elif _registries.is_dispatcher(own):
            _registries.repeat([(own, "register", *each) for each in insides])
        return own


Change = Whole | Unsent | Entries | Insides


def _dump(value: Any) -> bytes:
    """Refuses actors, objects and futures, which the workers would keep alive."""
    return _pickling.dump(value, None)


def _insides_of(value: Any) -> Insides | None:
    if _caches.is_cache(value):
        return Insides(_dump(_pickling.sendable(_caches.entries_of(value))), _caches.count_clearings(value))
    if type(value) is contextvars.ContextVar:
        return Insides(_dump([value.get()] if value in contextvars.copy_context() else []))
    return Insides(_dump(_registries.registered_with(value))) if _registries.is_dispatcher(value) else None


def _whole(value: Any, is_original: bool) -> Change:
    return (is_original and _insides_of(value)) or Whole(_dump(value), is_original)


def describe(value: Any, is_original: bool, originals: Container[int]) -> Change | None:
    """`originals` has the ids of the objects that were in it at the import. Returns None if the worker's own value is to stay."""
    change: Change | None = Describer(_whole, lambda each: id(each) in originals, is_foreign).describe(value, is_original)
    return change
