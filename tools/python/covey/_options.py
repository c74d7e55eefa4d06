"""The options of calls and actors."""

import math
import os
from collections.abc import Mapping
from typing import Any, NamedTuple

from . import _native
from ._session import joined

_PLACEMENT = ("cores", "gpus", "memory_mib", "resources", "where")
FOR_FUNCTIONS = (*_PLACEMENT, "retries", "retry_on", "timeout", "time_limit", "returns", "within", "max_calls", "idempotent")
FOR_GENERATORS = (*_PLACEMENT, "timeout", "time_limit", "returns", "within")
FOR_ACTORS = (*_PLACEMENT, "name", "restarts", "retries", "max_concurrency", "shared", "within")
FOR_METHODS = ("retries", "timeout", "time_limit", "returns")
FOR_SLOTS = _PLACEMENT
FOR_CPP = (*_PLACEMENT, "retries", "timeout")

_MAX_NUMBER = 2**31 - 1
_MAX_RETURNS = 2**16 - 1


class Slot(NamedTuple):
    """A part of a `covey.Reservation`."""

    peer: int
    number: int


def _number(given: Mapping[str, Any], name: str, kind: type[int] | type[float], default: int = 0) -> Any:
    value = given.get(name)
    if value is None:
        return kind(default)
    if isinstance(value, bool) or not isinstance(value, (int, kind)) or not math.isfinite(value) or not 0 <= value <= _MAX_NUMBER:
        raise ValueError(f"{name} must be {'an integer' if kind is int else 'a number'} from 0 to {_MAX_NUMBER}, not {value!r}")
    return kind(value)


def _counts(resources: Any) -> str:
    for name, count in resources.items() if isinstance(resources, Mapping) else ():
        if isinstance(count, float) and count != int(count):
            raise ValueError(f"the resource {name!r} needs a whole number, not {count}")
    return _pairs(resources)


def _pairs(value: str | Mapping[str, object] | None) -> str:
    return value if isinstance(value, str) else joined(value or {})


class Options:
    """Checked options. None stands for the default."""

    def __init__(self, given: Mapping[str, Any], allowed: tuple[str, ...], what: str, title: str = "the task", holder: int = 0) -> None:
        """`title` names the function, class or method in messages. The calls of one `holder` may use the same process for a GPU."""
        if unknown := set(given) - set(allowed):
            raise TypeError(f"{what} has no option {min(unknown)!r}; its options are {', '.join(allowed)}")
        self.given = dict(given)
        self._rules = allowed, what, title
        retry_on = given.get("retry_on") or ()
        self.retry_on: tuple[type[BaseException], ...] = tuple(retry_on) if isinstance(retry_on, (tuple, list)) else (retry_on,)
        if not all(isinstance(each, type) and issubclass(each, BaseException) for each in self.retry_on):
            raise TypeError(f"retry_on must be an exception class or a tuple of them, not {retry_on!r}")
        for name in ("timeout", "time_limit", "max_concurrency", "max_calls"):
            if given.get(name) == 0:
                raise ValueError(f"{name} must be greater than 0; use None for the default")
        for name, kind in (("name", str), ("shared", bool), ("idempotent", bool)):
            if not isinstance(given.get(name) or kind(), kind):
                raise TypeError(f"{name} must be a {kind.__name__}, not {given[name]!r}")
        numbers = {name: _number(given, name, float) for name in ("cores", "gpus", "timeout", "time_limit")}
        numbers |= {name: _number(given, name, int) for name in ("memory_mib", "max_calls", "restarts", "returns", "max_concurrency")}
        needs: dict[str, Any] = {name: numbers[name] for name in ("cores", "gpus", "memory_mib")}
        needs["resources"] = _counts(given.get("resources"))
        slot = Slot(0, 0) if given.get("within") is None else given["within"]
        if not isinstance(slot, Slot):
            raise TypeError(f"within must be a slot of a reservation, as in reservation[0], not {slot!r}")
        if slot.number and (given.get("name") or given.get("restarts") or given.get("shared")):
            raise ValueError("an actor within a slot cannot have a name or restarts, or be shared")
        if given.get("shared") and (needs["gpus"] or needs["cores"] > 1):
            raise ValueError("an actor with gpus or several cores needs a process of its own; leave out shared")
        self.max_concurrency: int = numbers["max_concurrency"]
        self.returns: int = numbers["returns"]
        if given.get("returns") is not None and not 2 <= self.returns <= _MAX_RETURNS:
            raise ValueError(f"returns must be from 2 to {_MAX_RETURNS}, or None for one result")
        self.held = ",".join(value if name == "resources" else f"{name}={value:.10g}" for name, value in needs.items() if value)
        is_for_method = allowed in (FOR_METHODS, FOR_ACTORS)
        self.native = _native.Options(
            numbers
            | needs
            | {
                "where": _pairs(given.get("where")),
                "title": title,
                "needs": f"{title} needs {self.held.replace(',', ', ')}" if self.held and not slot.number else "",
                "threads": math.ceil(needs["cores"]),
                "call_retries": -1 if is_for_method else _number(given, "retries", int, -1),
                "retries": 0
                if allowed == FOR_GENERATORS and not self.returns
                else _number(given, "retries", int, 1 if is_for_method else 3),
                "idempotent": int(bool(given.get("idempotent"))),
                "slot_peer": slot.peer,
                "slot_number": slot.number,
                "held": self.held,
                "holder": holder,
                "name": given.get("name") or "",
                "shared": int(bool(given.get("shared"))),
                "may_share": int(given.get("shared") is None and not slot.number and not needs["gpus"] and needs["cores"] <= 1),
            }
        )

    def for_map(self) -> "Options":
        """A map may queue more calls than the workers finish within `timeout`, so that starts when a worker has the call."""
        if self.returns:
            raise TypeError("a map gives one result for each call; leave out returns")
        limits = [self.given[name] for name in ("timeout", "time_limit") if self.given.get(name)]
        return self.for_group({"timeout": None, "time_limit": min(limits, default=None)})

    def for_group(self, changes: Mapping[str, Any]) -> "Options":
        """Returns options whose calls belong together, as those of one map or on all ranks of a gang do."""
        return Options({**self.given, **changes}, *self._rules, int.from_bytes(os.urandom(8), "little") | 1)

    def updated(self, changes: Mapping[str, Any]) -> "Options":
        return Options({**self.given, **changes}, *self._rules)

    def __reduce__(self) -> tuple[Any, ...]:
        return Options, (self.given, *self._rules)


DEFAULT = Options({}, FOR_FUNCTIONS, "a function")
