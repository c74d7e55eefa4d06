"""Loads the file that defines an app, in a replica or for `peerd deploy`."""

import importlib
import importlib.machinery
import importlib.util
import os
import sys
import traceback
from pathlib import Path
from types import ModuleType

from .cluster import PACKAGE

_is_loading = False


class _EndOfDefinitions(BaseException):
    pass


def end_if_loading() -> None:
    """A script needs no `if __name__ == "__main__"`: loading it ends where it would run or deploy its app."""
    if _is_loading:
        raise _EndOfDefinitions


def main_name() -> str:
    """Returns the name that the main module has when it is imported, or an empty one if it has no file."""
    main = sys.modules["__main__"]
    if main.__spec__ is not None and main.__spec__.name != "__main__":
        return main.__spec__.name
    return Path(getattr(main, "__file__", None) or "").stem.replace(".", "_")


def load_module(name: str, path: Path) -> ModuleType:
    """Unlike `import`, it keeps a module whose loading has ended early."""
    global _is_loading
    _is_loading = True
    try:
        if parent := name.rpartition(".")[0]:
            importlib.import_module(parent)
        if name in sys.modules:
            if os.path.realpath(getattr(sys.modules[name], "__file__", None) or "") != os.path.realpath(path):
                raise ImportError(f"{path.name} has the name of the module {name}, which Python or covey uses; rename the file")
            return sys.modules[name]
        loader = None if path.name == "__init__.py" else importlib.machinery.SourceFileLoader(name, str(path))
        spec = importlib.util.spec_from_file_location(name, path, loader=loader)
        assert spec is not None and spec.loader is not None
        module = sys.modules[name] = importlib.util.module_from_spec(spec)
        try:
            spec.loader.exec_module(module)
        except _EndOfDefinitions:
            pass
        return module
    finally:
        _is_loading = False


def describe(exception: BaseException, folder: str) -> str:
    """Returns a traceback without covey's frames, in which the files of `folder` have relative paths."""
    whole = traceback.TracebackException.from_exception(exception)
    whole.stack[:] = [each for each in whole.stack if not each.filename.startswith((f"{PACKAGE}/", "covey/", "<frozen importlib"))]
    return "".join(whole.format()).rstrip().replace(f'File "{folder}/', 'File "')
