"""The options of calls and actors."""

import math
from collections.abc import Mapping
from typing import Any

from . import _native
from ._session import joined

_PLACEMENT = ("cores", "gpus", "memory_mib", "resources", "where")
FOR_FUNCTIONS = (*_PLACEMENT, "retries", "retry_on", "timeout")
FOR_GENERATORS = (*_PLACEMENT, "timeout")
FOR_ACTORS = (*_PLACEMENT, "name", "restarts")
FOR_METHODS = ("timeout",)
FOR_CPP = (*_PLACEMENT, "retries", "timeout")

_MAX_NUMBER = 2**31 - 1


def _number(given: Mapping[str, Any], name: str, kind: type[int] | type[float], default: int = 0) -> Any:
    value = given.get(name)
    if value is None:
        return kind(default)
    if isinstance(value, bool) or not isinstance(value, (int, kind)) or not math.isfinite(value) or not 0 <= value <= _MAX_NUMBER:
        raise ValueError(f"{name} must be {'an integer' if kind is int else 'a number'} from 0 to {_MAX_NUMBER}, not {value!r}")
    return kind(value)


def _pairs(value: str | Mapping[str, object] | None) -> str:
    return value if isinstance(value, str) else joined(value or {})


class Options:
    """Checked options. None stands for the default."""

    def __init__(self, given: Mapping[str, Any], allowed: tuple[str, ...], what: str) -> None:
        if unknown := set(given) - set(allowed):
            raise TypeError(f"{what} has no option {min(unknown)!r}; its options are {', '.join(allowed)}")
        self.given = dict(given)
        self._rules = allowed, what
        retry_on = given.get("retry_on") or ()
        self.retry_on: tuple[type[BaseException], ...] = tuple(retry_on) if isinstance(retry_on, (tuple, list)) else (retry_on,)
        if not all(isinstance(each, type) and issubclass(each, BaseException) for each in self.retry_on):
            raise TypeError(f"retry_on must be an exception class or a tuple of them, not {retry_on!r}")
        if given.get("timeout") == 0:
            raise ValueError("timeout must be greater than 0; use None for no limit")
        if not isinstance(given.get("name") or "", str):
            raise TypeError(f"name must be a str, not {given['name']!r}")
        self.native = _native.Options(
            _number(given, "cores", float),
            _number(given, "gpus", float),
            _number(given, "memory_mib", int),
            _pairs(given.get("resources")),
            _pairs(given.get("where")),
            _number(given, "retries", int, -1),
            bool(self.retry_on),
            _number(given, "timeout", float),
            given.get("name") or "",
            _number(given, "restarts", int),
        )

    def updated(self, changes: Mapping[str, Any]) -> "Options":
        return Options({**self.given, **changes}, *self._rules)

    def __reduce__(self) -> tuple[Any, ...]:
        return Options, (self.given, *self._rules)


DEFAULT = Options({}, FOR_FUNCTIONS, "a function")
