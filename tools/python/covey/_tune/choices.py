"""Stores the Python values of choices in a study, which otherwise knows only their texts. Reading them imports and runs nothing."""

import ast
import contextlib
import enum
import json
import sys
from collections.abc import Mapping, Sequence
from typing import Any

from .digest import digest_of
from .ranges import Range

_Description = dict[str, str]
_UNKNOWN = object()


def _literal(value: Any) -> _Description:
    if type(value) is float:
        return {"float": repr(value)}  # inf and nan are no literals
    with contextlib.suppress(ValueError, SyntaxError, TypeError):
        is_built_in = type(value) in (type(None), bool, int, complex, str, bytes, tuple, list, dict)
        if is_built_in and ast.literal_eval(repr(value)) == value:
            return {"literal": repr(value)}
    return {}


def _look_up(module: str, name: str) -> Any:
    found: Any = sys.modules.get(module, _UNKNOWN)
    for part in name.split("."):
        found = getattr(found, part, _UNKNOWN)
    return found


def _describe(value: Any) -> _Description:
    if literal := _literal(value):
        return literal
    kind = type(value)
    described = {"type": kind.__qualname__, "digest": digest_of(value)}
    if kind.__module__ == "numpy" and getattr(value, "shape", None) == ():
        return described | _literal(value.item())
    module = str(getattr(value, "__module__", kind.__module__))
    name = f"{kind.__qualname__}.{value.name}" if isinstance(value, enum.Enum) else getattr(value, "__qualname__", None)
    for each in (name, getattr(value, "__name__", None), str(value).removeprefix(module + ".")):
        if isinstance(each, str) and _look_up(module, each) is value:
            return described | {"module": module, "name": each}
    return described


def _restore(stored: _Description) -> Any:
    if "float" in stored:
        return float(stored["float"])
    if "literal" in stored:
        return ast.literal_eval(stored["literal"])
    return _look_up(stored["module"], stored["name"]) if "module" in stored else _UNKNOWN


class Choices:
    """The choices of the current space, and those of the study's revisions."""

    def __init__(self, space: Mapping[str, Range]) -> None:
        self._values = {name: each.alternatives for name, each in space.items() if each.alternatives is not None}
        self._current = {name: {label: _describe(each) for label, each in values.items()} for name, values in self._values.items()}
        self._revisions: list[dict[str, dict[str, _Description]]] = []
        self.warnings: set[str] = set()

    def dump(self) -> bytes:
        """The study finds the text of an alternative in this layout, to notice that its value has changed."""
        return json.dumps(self._current, ensure_ascii=False).encode(errors="backslashreplace")

    def read_revisions(self, texts: Sequence[str]) -> None:
        self._revisions = [json.loads(each or "{}") for each in texts]

    def value_of(self, name: str, label: str, revision: int | None) -> Any:
        """Returns the value that a trial had. Without a revision, it has the latest that knows the label."""
        candidates = self._revisions[::-1] if revision is None else self._revisions[revision:]
        stored = next((each[name][label] for each in candidates if label in each.get(name, {})), None)
        current = self._current.get(name, {}).get(label)
        if current is not None and stored in (None, current):
            return self._values[name][label]
        value = _restore(stored or {})
        if value is not _UNKNOWN:
            return value
        if current is not None and stored is not None and current.get("type") == stored.get("type"):
            return self._values[name][label]
        if self._values or any(self._revisions):
            self.warnings.add(f"the choice {name}={label} is given as text, because neither the study nor the space has its Python value")
        return label
