"""Finds the versions of installed packages in the names of their metadata folders, and imports nothing."""

import contextlib
import functools
import importlib.machinery
import os
import sys
from collections.abc import Callable, Iterable
from pathlib import Path


def _file_of(module: str) -> str:
    """Returns the file of its outermost package that is not a namespace, which several distributions may share."""
    folders = None
    for part in module.split("."):
        spec = importlib.machinery.PathFinder.find_spec(part, folders)
        if spec is None:
            break
        if spec.origin:
            return spec.origin
        folders = list(spec.submodule_search_locations or ())
    return ""


def _contents(path: Path) -> bytes:
    with contextlib.suppress(OSError):
        return b"\n" + path.read_bytes() + b"\n"
    return b""


def _owners(file: str, read: Callable[[Path], bytes]) -> list[Path]:
    start, middle, inner = file.rpartition("-packages/")
    top = inner.partition("/")[0].partition(".")[0]
    with os.scandir(start + middle) as entries:
        installed = [Path(each) for each in entries if each.name.endswith((".dist-info", ".egg-info"))]
    if named := [each for each in installed if each.name.lower().startswith(top.lower() + "-")]:
        return named
    listed = [each for each in installed if os.fsencode(f"\n{inner},") in read(each / "RECORD")]
    return listed or [each for each in installed if not read(each / "RECORD") and os.fsencode(top) in read(each / "top_level.txt").split()]


def installed_versions(modules: Iterable[str]) -> list[tuple[str, ...]]:
    """Returns the name and the version of each distribution that has one of the modules. Builds such as 2.9+cpu count as 2.9."""
    left_out = {*sys.stdlib_module_names, "__main__", "covey", "cloudpickle"}
    files = {_file_of(each) for each in modules if each.partition(".")[0] not in left_out}
    read = functools.cache(_contents)
    owners: set[Path] = set()
    for file in files:
        with contextlib.suppress(OSError):  # it is in an archive
            owners.update(_owners(file, read) if "-packages/" in file else ())
    return sorted({tuple(each.stem.lower().partition("+")[0].split("-")[:2]) for each in owners})
