"""Sends the annotations that Python 3.14 computes lazily, which cloudpickle drops from classes and fails to compute for functions."""

import importlib
import sys
import types
from typing import Any

ARE_LAZY = sys.version_info >= (3, 14)


def computed(owner: Any) -> dict[str, Any]:
    """A name that does not exist at run time becomes a forward reference."""
    library = importlib.import_module("annotationlib")
    return dict(library.get_annotations(owner, format=library.Format.FORWARDREF))


def with_computed(function: types.FunctionType) -> types.FunctionType:
    """Returns a copy of the function whose annotations can be read."""
    copy = types.FunctionType(function.__code__, function.__globals__, function.__name__, function.__defaults__, function.__closure__)
    for name in ("__qualname__", "__module__", "__doc__", "__kwdefaults__", "__dict__"):
        setattr(copy, name, getattr(function, name))
    copy.__annotations__ = computed(function)
    return copy


def reduce_reference(reference: Any) -> Any:
    """Leaves out the namespaces that it holds."""
    is_lazy = type(reference).__module__ == "annotationlib"
    return (type(reference), (getattr(reference, "__resolved_str__", reference.__forward_arg__),)) if is_lazy else NotImplemented
