"""Makes sure that a worker has imported the same code as its caller.

Pickles refer to imported functions and classes by name. So the caller sends a fingerprint of each of its modules, and the worker compares
those that it has loaded too.
"""

import contextlib
import functools
import importlib
import importlib.util
import os
import sys
import threading
import time
from collections.abc import Callable
from typing import Any

# The caller's own folders in sys.path, and its fingerprints by module.
Listing = tuple[list[str], dict[str, str]]
Around = Callable[[Any], contextlib.AbstractContextManager[None]]  # takes a module, and encloses the run of its code

around_imports: dict[str, Around] = {}  # by the module's name; "" stands for the user's modules
_EDITED = "edited after its import"
_NEVER_USERS = __package__, "cloudpickle", "__main__", "__mp_main__", "sitecustomize", "usercustomize"
_started = time.time()
_lock = threading.RLock()
_imported_at: dict[str, float] = {}
_changed: set[str] = set()  # since the last look
_seen: set[str] = set()
_count = 0
_generation = 0
_fingerprints: dict[str, str] = {}
_paths: list[str] = []


class Mismatch(Exception):
    """This process has other code than the caller."""


class Outdated(Mismatch):
    """This process has imported a module before the caller has loaded a newer version of the same file."""


def _execute(loader: Any, around: Around, module: Any) -> None:
    del loader.exec_module
    with around(module):
        loader.exec_module(module)


class _ImportWatcher:
    """Notes each import and reload, and adds `around_imports` to what the other finders find."""

    @classmethod
    def find_spec(cls, name: str, path: Any = None, target: Any = None) -> Any:
        if name not in sys.modules or target is not None:
            _imported_at[name] = time.time()
            _changed.add(name)
        if name not in around_imports and not may_be_users(name):
            return None
        later: list[Any] = sys.meta_path[sys.meta_path.index(cls) + 1 :]
        spec = next(filter(None, (each.find_spec(name, path, target) for each in later if hasattr(each, "find_spec"))), None)
        around = around_imports.get("" if name not in around_imports and is_users_source(spec) else name)
        if around and spec is not None and getattr(spec.loader, "name", None) == name:  # the loader serves only this module
            spec.loader.exec_module = functools.partial(_execute, spec.loader, around)
        return spec


def _note_auto_reloads(shell: Any) -> None:
    """IPython's %autoreload patches modules in place, which no import shows."""
    if _before_cell not in shell.events.callbacks["pre_run_cell"]:
        shell.events.register("pre_run_cell", _before_cell)
    reloader: Any = getattr(shell.magics_manager.registry.get("AutoreloadMagics"), "_reloader", None)
    for name, modified in dict(getattr(reloader, "modules_mtimes", {})).items():
        if modified > _imported_at.get(name, _started) and getattr(sys.modules.get(name), "__file__", None) not in reloader.failed:
            _imported_at[name] = modified
            _changed.add(name)


def _before_cell(info: Any = None) -> None:
    _changed.add(__name__)  # so that the cell's first call looks again


def _hash_file(path: str) -> str:
    with open(path, "rb") as file:
        return importlib.util.source_hash(file.read()).hex()  # type: ignore[attr-defined, no-any-return]


def _installed_version(name: str, origin: str, attributes: dict[str, Any]) -> str:
    version = attributes.get("__version__")
    if isinstance(version, str):
        return version.partition("+")[0]  # builds of one version, such as 2.9+cpu and 2.9+cu128, are the same code
    prefix = name.lower() + "-"
    folder = origin[: origin.rindex("-packages/") + len("-packages")]
    found = sorted(each for each in os.listdir(folder) if each.lower().startswith(prefix) and each.endswith(".dist-info"))
    return found[0][len(prefix) : -len(".dist-info")].partition("+")[0] if found else _hash_file(origin)


def may_be_users(name: str) -> bool:
    package = name.partition(".")[0]
    return package not in sys.stdlib_module_names and package not in _NEVER_USERS


def is_users_source(spec: Any) -> bool:
    origin = getattr(spec, "origin", None)
    return isinstance(origin, str) and origin.endswith(".py") and "-packages/" not in origin


def is_users(name: str) -> bool:
    """Returns whether a loaded module is neither installed nor the script."""
    file = getattr(sys.modules.get(name), "__dict__", {}).get("__file__")
    return may_be_users(name) and isinstance(file, str) and "-packages/" not in file


def _fingerprint(name: str) -> str | None:
    """Returns the version of an installed package, or the hash of another module's file. None: the module is not compared."""
    package = name.partition(".")[0]
    if not may_be_users(name):
        return None
    try:
        attributes = object.__getattribute__(sys.modules[name], "__dict__")  # which does not load a lazy module
        origin = attributes["__spec__"].origin
        if attributes["__spec__"].name != name:
            return None
        if "-packages/" in origin:
            # A private name is part of another package, or a hook that an installer runs in every process.
            is_compared = name == package and not name.startswith("_")
            return "version " + _installed_version(name, origin, attributes) if is_compared else None
        if _imported_at.get(name, _started) < os.stat(origin).st_mtime <= time.time():
            return _EDITED
        return "hash " + _hash_file(origin)
    except (AttributeError, KeyError, OSError, TypeError):
        return None


def _own_paths() -> list[str]:
    prefixes = tuple(os.path.join(each, "lib") for each in (sys.prefix, sys.base_prefix))
    paths = [os.path.abspath(each) for each in sys.path if isinstance(each, str)]
    return [each for each in paths if not each.startswith(prefixes) and not each.endswith("-packages")]


def generation() -> int:
    """Returns a number that changes with the listing."""
    global _count, _generation, _paths
    if not _changed and len(sys.modules) == _count:
        return _generation
    with _lock:
        if (shell := getattr(sys.modules.get("IPython"), "get_ipython", lambda: None)()) is not None:
            _note_auto_reloads(shell)
        names = set(sys.modules.copy())
        before = dict(_fingerprints), _paths
        for name in (names ^ _seen) | {_changed.pop() for _ in range(len(_changed))}:
            _fingerprints.pop(name, None)
            if (found := _fingerprint(name)) is not None:
                _fingerprints[name] = found
        _seen.clear()
        _seen.update(names)
        _paths = _own_paths()
        _generation += before != (_fingerprints, _paths)
        _count = len(names)
        return _generation


def listing() -> Listing:
    with _lock:
        generation()
        return _paths, dict(sorted(_fingerprints.items()))


def fingerprint_of(name: str) -> str:
    generation()
    return _fingerprints.get(name) or _fingerprints.get(name.partition(".")[0]) or ""


def adopt_paths(theirs: Listing) -> None:
    """Lets this process import from the caller's folders, where it has them, after its own first one."""
    sys.path[1:1] = [each for each in theirs[0] if each not in sys.path and os.path.exists(each)]
    importlib.invalidate_caches()


def compare(theirs: Listing, may_reload: bool = False) -> bool:
    """Raises Mismatch. Returns True if it has reloaded a module instead of raising Outdated."""
    has_reloaded = False
    for name, own in listing()[1].items():
        wanted = theirs[1].get(name)
        if wanted is None or (wanted == own and own != _EDITED):
            continue
        if wanted == _EDITED:
            raise Mismatch(f"the module {name} was edited after the caller had imported it; reload it with importlib.reload")
        origin = getattr(getattr(sys.modules.get(name), "__spec__", None), "origin", "")
        is_outdated = os.path.isfile(origin) and wanted == "hash " + _hash_file(origin)
        if not is_outdated or not may_reload:
            text = f"its module {name} ({origin}, {own}) differs from the caller's ({wanted}); give both the same code"
            raise Outdated(text) if is_outdated else Mismatch(text)
        importlib.reload(sys.modules[name])
        has_reloaded = True
    return has_reloaded


sys.meta_path.insert(0, _ImportWatcher)
