"""The `covey/__init__.py` of a replica, whose image need not have covey. An installed copy provides all names but those for apps."""

import importlib
import importlib.machinery
import sys

_package = sys.modules[__name__]
_shipped = _package.__path__[0]
_installed = importlib.machinery.PathFinder.find_spec("covey", [each for each in sys.path if each != _shipped.removesuffix("/covey")])
if _installed is not None and _installed.origin is not None:
    _package.__path__.extend(_installed.submodule_search_locations or ())


def __getattr__(name: str) -> object:
    if name[:1] == "_" and name not in ("__version__", "__all__"):
        raise AttributeError(name)  # a module of the package, which the import system looks for next
    if name == "durable":
        return importlib.import_module("covey.durable")
    for module in map(importlib.import_module, ("covey._apps", "covey._exceptions", "covey._control_errors")):
        if name in vars(module) and name != "__all__":
            return getattr(module, name)
    if _installed is None or _installed.origin is None or _installed.loader is None:
        raise AttributeError(f"covey.{name} needs the whole package, which this function's image lacks; add covey's wheel to it")
    del globals()["__getattr__"]
    _installed.loader.exec_module(_package)
    return getattr(_package, name)
