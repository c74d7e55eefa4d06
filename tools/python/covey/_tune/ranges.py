"""The values that a parameter can have."""

import dataclasses
import numbers
from collections.abc import Collection, Mapping
from typing import Any


@dataclasses.dataclass(frozen=True)
class Range:
    """The values of a parameter. Make one with `uniform`, `log_uniform`, `integer`, `log_integer`, `choice` or `flag`."""

    text: str
    alternatives: Mapping[str, Any] | None = None

    def _value(self, given: Any) -> Any:
        if self.alternatives is not None:
            return self.alternatives.get(given, given)
        if self.text.startswith(("integer", "log_integer")):
            return int(given)
        return float(given)

    def _label(self, value: Any) -> str:
        for label, each in (self.alternatives or {}).items():
            if each is value or (type(each) is type(value) and each == value):
                return label
        if isinstance(value, numbers.Real):
            for label, each in (self.alternatives or {}).items():
                if isinstance(each, numbers.Real) and each == value:
                    return label
        return str(value)


def uniform(low: float, high: float, step: float | None = None) -> Range:
    """A number from `low` to `high`. With a `step`, it is one of `low`, `low + step` and so on."""
    return Range(f"uniform:{float(low)!r}:{float(high)!r}" + ("" if step is None else f":{float(step)!r}"))


def log_uniform(low: float, high: float) -> Range:
    """The same on a logarithmic scale."""
    return Range(f"log_uniform:{float(low)!r}:{float(high)!r}")


def integer(low: int, high: int) -> Range:
    """An integer from `low` to `high`, both included."""
    return Range(f"integer:{low}:{high}")


def log_integer(low: int, high: int) -> Range:
    """The same on a logarithmic scale."""
    return Range(f"log_integer:{low}:{high}")


def choice(*alternatives: Any) -> Range:
    """One of these values, or of one list or range. The study knows each by its text, or a class or function by its name."""
    if len(alternatives) == 1 and isinstance(alternatives[0], list | range):
        alternatives = tuple(alternatives[0])
    elif len(alternatives) == 1 and isinstance(alternatives[0], Collection) and not isinstance(alternatives[0], str):
        raise ValueError(f"{alternatives[0]!r} may be one alternative or several; write choice([value]) or choice(*values)")
    labels = [each if isinstance(each, str) else getattr(each, "__qualname__", None) or str(each) for each in alternatives]
    if not labels or len(set(labels)) != len(labels) or any(" at 0x" in each for each in labels):
        raise ValueError(f"a choice needs alternatives whose texts differ and are the same in each run, not {labels}; choose among names")
    return _choice(dict(zip(labels, alternatives, strict=True)))


def flag() -> Range:
    """False or True."""
    return _choice({"off": False, "on": True})


def _choice(alternatives: Mapping[str, Any]) -> Range:
    return Range("choice:" + ",".join(map(escaped, alternatives)), alternatives)


def escaped(text: str) -> str:
    return text.replace("\\", "\\\\").replace(",", "\\,")
