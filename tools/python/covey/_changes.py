"""Carries a value into another process's own variable, whose object other code there may hold already.

A *change* is one of the classes here. Where a value cannot be pickled as a whole, its entries are sent one by one.
"""

import collections
import contextlib
import pickle
import types
from collections.abc import Callable
from typing import Any, NamedTuple, NoReturn

from . import _caches
from ._exceptions import Error
from ._protocol import ATOMS

MISSING: Any = NotImplemented  # stands for a name or key that does not exist
_MAX_DEPTH = 8
_OPERATORS = "getattr setattr call bool len iter next contains getitem setitem delitem enter exit eq ne lt le gt ge hash str format index"
_ARITHMETIC = "add sub mul matmul truediv floordiv mod pow and or xor"
DATA_MODULES = "builtins", "collections", "types", "argparse", "functools", "_contextvars"


class Unsendable:
    """Stands for a value that the script has changed, and that cannot be pickled. Any use raises."""

    _text: str

    def __init__(self, text: str) -> None:
        vars(self)["_text"] = text

    def __repr__(self) -> str:
        return f"<{self._text}>"

    def __reduce__(self) -> NoReturn:
        self._raise()

    def _raise(self, *args: Any, **kwargs: Any) -> NoReturn:
        raise Error(f"{self._text}; create it in the task, an initializer or an actor, or pass it as an argument", "bad_argument")


for _name in [*_OPERATORS.split(), "int", "float", "fspath", *(side + each for each in _ARITHMETIC.split() for side in ("", "r"))]:
    setattr(Unsendable, f"__{_name}__", Unsendable._raise)


def attributes_of(value: Any) -> dict[str, Any] | None:
    """Runs no `__getattr__`."""
    try:
        found = object.__getattribute__(value, "__dict__")
    except Exception:  # noqa: BLE001  # it has none, or is a proxy
        return None
    return found if type(found) is dict else None


def _has_only_attributes(kind: Any) -> bool:
    """An object with slots that is hashed by its value, such as a UUID, may be a shared constant."""
    is_plain = kind.__new__ is object.__new__ or kind is types.SimpleNamespace
    return is_plain and (kind.__hash__ in (None, object.__hash__) or not any(vars(each).get("__slots__") for each in kind.__mro__))


def entries_of(value: Any) -> Any:
    """Returns the dictionary or list that has its items or attributes, or None."""
    kind = type(value)
    if issubclass(kind, (dict, list)):
        return value
    return None if issubclass(kind, (type, types.ModuleType, types.FunctionType)) or _caches.is_cache(value) else attributes_of(value)


def refill(entries: Any, contents: dict[Any, Any]) -> None:
    """Replaces those of a dictionary, or of a list by their indices."""
    entries.clear()
    entries.extend(contents.values()) if isinstance(entries, list) else entries.update(contents)


def copy_of(entries: Any) -> dict[Any, Any]:
    return dict(enumerate(entries) if isinstance(entries, list) else entries.items())


class Whole(NamedTuple):
    data: bytes
    is_in_place: bool  # the script's object is still the one of the import

    def merge(self, own: Any, title: str) -> Any:
        try:
            value = pickle.loads(self.data)
        except Exception as failure:  # noqa: BLE001
            return Unsent(f"a worker cannot load it: {failure!r}").merge(own, title)
        if not self.is_in_place or type(own) is not type(value) or own is value or hasattr(type(own), "__del__"):
            return value
        if isinstance(own, (dict, set)):
            own.clear()
            own.update(value)
        elif isinstance(own, (list, collections.deque, bytearray)):
            own.clear()
            own.extend(value)
        elif type(own).__name__ == "ndarray" and own.flags.owndata and own.flags.writeable and (own.shape, own.dtype) == (value.shape, value.dtype):
            own[...] = value
        elif not _has_only_attributes(type(own)):
            return value
        for slot in [each for kind in type(own).__mro__ for each in vars(kind).values() if type(each) is types.MemberDescriptorType]:
            with contextlib.suppress(AttributeError):  # both lack it, or it is read-only
                slot.__set__(own, slot.__get__(value)) if hasattr(value, slot.__name__) else slot.__delete__(own)
        if (attributes := attributes_of(own)) is not None:
            refill(attributes, vars(value))
        return own


class Unsent(NamedTuple):
    cause: str

    def merge(self, own: Any, title: str) -> Any:
        return None if own is None else Unsendable(f"the script has changed {title}, and covey cannot send it: {self.cause}")


class Entries(NamedTuple):
    """Of an object of the import. None stands for an entry that stays the worker's own."""

    changes: dict[Any, Any]
    is_complete: bool

    def merge(self, own: Any, title: str) -> Any:
        if (entries := entries_of(own)) is None:
            return Unsent("it holds something that cannot be pickled").merge(own, title) if self.changes else own
        before = copy_of(entries)
        after = {} if self.is_complete else dict(before)
        for key, change in self.changes.items():
            place = f"{title}[{key!r}]" if entries is own else f"{title}.{key}"
            after[key] = before.get(key, MISSING) if change is None else change.merge(before.get(key, MISSING), place)
        refill(entries, {key: each for key, each in after.items() if each is not MISSING})
        return own


class Describer(NamedTuple):
    whole: Callable[[Any, bool], Any]  # takes a value and whether it is that of the import, and raises if it cannot be pickled
    is_original: Callable[[Any], bool]  # the object was in the value at the import
    is_foreign: Callable[[Any], bool]  # it is an object of a library, whose insides are its own

    def describe(self, value: Any, is_original: bool, depth: int = 0) -> Any:
        """Returns a change, or None if the receiver's own value is to stay."""
        try:
            return self.whole(value, is_original)
        except Exception as failure:  # noqa: BLE001
            cause = str(failure)
        if not is_original or depth == _MAX_DEPTH:
            return Unsent(cause)
        if (entries := entries_of(value)) is None:
            return None
        items = list(copy_of(entries).items())
        if self.is_foreign(value):  # such as a client with a connection, of which only the settings can be told from its workings
            items = [(key, each) for key, each in items if type(each) in ATOMS and not str(key).startswith("_")]
        if not ATOMS.issuperset(type(key) for key, _ in items):
            return Unsent(cause)
        is_own = [self.is_original(each) or type(each) in (dict, list, tuple) for _, each in items]
        changes = {key: self.describe(each, own, depth + 1) for (key, each), own in zip(items, is_own)}
        return Entries(changes, not self.is_foreign(value))
