"""Runs a check when a call has imported a module. The replica cannot import it earlier, because the call may prepare for that."""

import importlib.machinery
import sys
import types
from collections.abc import Callable, Collection
from typing import Any


class _Loader(importlib.machinery.SourceFileLoader):
    check: Callable[[str], None]

    def exec_module(self, module: types.ModuleType) -> None:
        super().exec_module(module)
        self.check(self.name)


class _Finder:
    def __init__(self, names: Collection[str], check: Callable[[str], None]) -> None:
        self._names, self._check = names, check

    def find_spec(self, name: str, path: Any = None, target: Any = None) -> importlib.machinery.ModuleSpec | None:
        spec = importlib.machinery.PathFinder.find_spec(name, path, target) if name in self._names else None
        if spec is not None and spec.origin and type(spec.loader) is importlib.machinery.SourceFileLoader:
            spec.loader = loader = _Loader(name, spec.origin)
            loader.check = self._check
            return spec
        return None


def check_when_imported(names: Collection[str], check: Callable[[str], None]) -> None:
    if missing := set(names) - sys.modules.keys():
        sys.meta_path.insert(sys.meta_path.index(importlib.machinery.PathFinder), _Finder(missing, check))
