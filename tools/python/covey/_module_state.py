"""Warns when a variable or class of one of the user's modules has other contents in a worker than in the script.

The script passes those that its calls read to `publish`, and sends `published`. A worker passes that to `compare` after its imports.
"""

import collections
import enum
import itertools
import os
import sys
import time
import types
import zlib
from collections.abc import Iterable, Mapping
from typing import Any

from . import _channel, _modules
from ._protocol import ATOMS

Variable = tuple[str, str]  # a module and a name
Summary = dict[str, int]  # by a path such as ".sizes['batch']", a checksum, so that no password is sent or printed

_MAX_ENTRIES = 512
_FEW_ENTRIES = 32
_MAX_BYTES = 4096
_MAX_VERSIONS = 16
_WORK_PER_CHECK = 10
_WITH_TEXT = frozenset({"datetime", "decimal", "fractions", "pathlib", "re", "uuid"})
_WITH_ATTRIBUTES = frozenset({"argparse", "configparser", "omegaconf", "types"})

published: Mapping[Variable, tuple[Summary, frozenset[str]]] = {}  # with the attributes left out; it is replaced, and never changed
# In a worker, the objects that calls use in place of the script's, and so may change, each with an unchanged copy.
unchanged: dict[Variable, tuple[Any, Any]] = {}
_versions: collections.Counter[Variable] = collections.Counter()
_due: dict[Variable, float] = {}
_ignored: set[Variable] = set()
_compared: dict[Variable, Summary] = {}


def _text(value: Any) -> str | None:
    """Returns None unless it is plain data, whose text is the same in each process."""
    kind = type(value)
    if kind is str or kind is bytes:
        return repr(value[:_MAX_BYTES])
    if kind is int:
        return hex(value)
    package = str(kind.__module__).partition(".")[0]
    if kind in ATOMS or kind is range or package in _WITH_TEXT:
        return repr(value)
    if issubclass(kind, enum.Enum):
        return str(value.name)
    if kind is types.FunctionType:
        return str(value.__qualname__)
    if kind is set or kind is frozenset:
        return str(sorted(_text(each) or "" for each in value) if len(value) <= _MAX_ENTRIES else len(value))
    if package == "numpy" and hasattr(value, "flat") and not value.dtype.hasobject:
        return f"{value.shape} {zlib.crc32(value.flat[:: value.size // _MAX_ENTRIES + 1].tobytes())}"
    return None


def _parts(value: Any, left_out: frozenset[str]) -> Iterable[tuple[str, Any]]:
    kind = type(value)
    if issubclass(kind, dict):
        items = dict.items(value) if dict.__len__(value) <= _MAX_ENTRIES else ()
        named = [(f"[{key!r}]", each) for key, each in items if type(key) in ATOMS]
        return [*sorted(named, key=lambda each: each[0]), (".__len__()", dict.__len__(value))]
    if issubclass(kind, (list, tuple)):
        return itertools.chain([(".__len__()", len(value))], ((f"[{index}]", each) for index, each in enumerate(value)))
    module = str((value if issubclass(kind, type) else kind).__module__)
    if module.partition(".")[0] not in _WITH_ATTRIBUTES and not _modules.fingerprint_of(module).startswith("hash"):
        return ()
    try:
        attributes = vars(value) if issubclass(kind, type) else object.__getattribute__(value, "__dict__")
    except AttributeError:
        attributes = {name: getattr(value, name, None) for name, each in vars(kind).items() if type(each) is types.MemberDescriptorType}
    # An attribute that hides a descriptor is the value of a `cached_property`.
    names = (name for name in list(attributes) if not name.endswith("_") or not name.startswith("_"))
    return [(f".{name}", attributes[name]) for name in names if name not in left_out and not hasattr(vars(kind).get(name), "attrname")]


def _summary(variable: Variable, left_out: frozenset[str]) -> Summary:
    found = {}
    own = getattr(sys.modules.get(variable[0]), "__dict__", {}).get(variable[1])
    entries = [("", next((copy for each, copy in unchanged.values() if each is own), own))]
    for path, value in entries:
        if value is None:
            continue
        if (text := _text(value)) is not None:
            found[path] = zlib.crc32(text.encode(errors="replace"))
        elif len(entries) < _MAX_ENTRIES:
            entries += [(path + step, each) for step, each in itertools.islice(_parts(value, left_out), _MAX_ENTRIES - len(entries))]
    return found


def ignore(variables: set[Variable]) -> None:
    """Takes variables that calls change, so that each process has its own contents."""
    global published
    _ignored.update(variables)
    if not variables.isdisjoint(published):
        published = {key: each for key, each in published.items() if key not in variables}


def publish(variables: Iterable[Variable], left_out: frozenset[str]) -> None:
    """In a burst of calls, a large value is read only now and then. One that has changed many times has had its warning."""
    global published
    for variable in variables:
        if variable in _ignored or _versions[variable] >= _MAX_VERSIONS or (start := time.monotonic()) < _due.get(variable, 0):
            continue
        before = published.get(variable)
        skipped = left_out | before[1] if before else left_out
        try:
            summary = _summary(variable, skipped)
        except RuntimeError:  # another thread is changing it
            continue
        if (summary, skipped) != before:
            published = {**published, variable: (summary, skipped)}
            _versions[variable] += 1
        elif len(summary) > _FEW_ENTRIES:
            _due[variable] = start + _WORK_PER_CHECK * (time.monotonic() - start)


def compare(theirs: Mapping[Variable, tuple[Summary, frozenset[str]]]) -> None:
    """Warns once for each variable that differs, in the modules that this process has loaded."""
    for variable, (wanted, left_out) in theirs.items():
        if variable[0] not in sys.modules or variable in _ignored or _compared.get(variable) == wanted:
            continue
        try:
            own = _summary(variable, left_out)
        except RuntimeError:  # another thread is changing it
            continue
        _compared[variable] = wanted
        pid = zlib.crc32(hex(os.getpid()).encode())
        if paths := [path for path in {**wanted, **own} if own.get(path) not in (wanted.get(path), pid)]:
            _ignored.add(variable)
            _channel.warn(
                f"{'.'.join(variable)}{paths[0]} differs between the script and a worker, which imports that module for itself; "
                "pass the value as an argument, or set it in an initializer"
            )
