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

from . import _caches, _channel, _modules
from ._protocol import ATOMS

Variable = tuple[str, str]  # a module and a name
Summary = dict[str, int]  # by a path such as ".sizes['batch']", a checksum, so that no password is sent or printed

# Marks a name that calls fill on first use, among those that are left out, and the paths below it. They count if both processes have them.
LAZY = "\0"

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
pending: dict[Variable, tuple[Summary, frozenset[str]]] = {}  # in a worker, those with parts that it has not filled yet
_next_comparison = 0.0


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
    if kind.__name__ == "_lru_cache_wrapper":
        entries = [each for each in _caches.entries_of(value) or () if ATOMS.issuperset(map(type, (*each[0], *each[1].values())))]
        return [(f"{LAZY}({zlib.crc32(ascii(each[:2]).encode()) if any(each[:2]) else ''})", each[2]) for each in entries]
    if issubclass(kind, (list, tuple, collections.deque)):
        return itertools.chain([(".__len__()", len(value))], ((f"[{index}]", each) for index, each in enumerate(value)))
    module = str((value if issubclass(kind, type) else kind).__module__)
    if module.partition(".")[0] == "pandas" and kind.__name__ in ("Series", "DataFrame"):
        rows = value if value.size < _MAX_ENTRIES // 4 else value.iloc[:: 4 * value.size // _MAX_ENTRIES + 1]
        labels = [(f".{name}", each.tolist()) for name, each in zip(("index", "columns"), rows.axes)]
        return [(".shape", value.shape), *labels, (".values", rows.to_numpy().tolist())]
    is_foreign = module.partition(".")[0] not in _WITH_ATTRIBUTES and not _modules.fingerprint_of(module).startswith("hash")
    if is_foreign and (issubclass(kind, type) or callable(value) or not _modules.fingerprint_of(module).startswith("version")):
        return ()
    try:
        attributes = vars(value) if issubclass(kind, type) else object.__getattribute__(value, "__dict__")
    except AttributeError:
        attributes = {name: getattr(value, name, None) for name, each in vars(kind).items() if type(each) is types.MemberDescriptorType}
    # An attribute that hides a descriptor is the value of a `cached_property`.
    names = (name for name in list(attributes) if not name.endswith("_") or not name.startswith("_"))
    names = (name for name in names if name not in left_out and not hasattr(vars(kind).get(name), "attrname"))
    if is_foreign:  # only what its constructor takes is a setting
        code = getattr(kind.__init__, "__code__", None)
        taken = code.co_varnames[: code.co_argcount + code.co_kwonlyargcount] if code else ()
        return [(f".{name}", attributes[name]) for name in names if name in taken and type(attributes[name]) in ATOMS]
    steps = ((f"{LAZY * (LAZY + name in left_out)}.{name}", attributes[name]) for name in names)
    return [(step, each) for step, each in steps if LAZY not in step or not _is_empty(each)]


def _is_empty(value: Any) -> bool:
    return type(value) in (*ATOMS, dict, list, set, tuple) and not value


def _summary(variable: Variable, left_out: frozenset[str]) -> Summary:
    found = {}
    own = getattr(sys.modules.get(variable[0]), "__dict__", {}).get(variable[1])
    is_lazy = LAZY + variable[1] in left_out
    if is_lazy and _is_empty(own):
        return {}
    entries = [(LAZY * is_lazy, next((copy for each, copy in unchanged.values() if each is own), own))]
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
    global _next_comparison
    _next_comparison = 0.0
    for variable, (wanted, left_out) in theirs.items():
        pending.pop(variable, None)
        if variable[0] not in sys.modules or variable in _ignored or _compared.get(variable) == wanted:
            continue
        try:
            own = _summary(variable, left_out)
        except RuntimeError:  # another thread is changing it
            continue
        if any(LAZY in path and path not in own for path in wanted):
            pending[variable] = wanted, left_out
        else:
            _compared[variable] = wanted
        pid = zlib.crc32(hex(os.getpid()).encode())
        shared = [path for path in {**wanted, **own} if LAZY not in path or (path in wanted and path in own)]
        if paths := [path.replace(LAZY, "") for path in shared if own.get(path) not in (wanted.get(path), pid)]:
            _ignored.add(variable)
            _channel.warn(
                f"{'.'.join(variable)}{paths[0]} differs between the script and a worker, which imports that module for itself; "
                "pass the value as an argument, or set it in an initializer"
            )


def compare_pending() -> None:
    """Runs after a call. The comparisons take a small share of the time."""
    global _next_comparison
    if (start := time.monotonic()) >= _next_comparison:
        compare(dict(pending))
        _next_comparison = start + 2 * _WORK_PER_CHECK * (time.monotonic() - start)
