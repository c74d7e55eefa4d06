"""Serves the calls of C++ programs."""

import functools
import inspect
import pkgutil
import sys
from collections.abc import Callable, Hashable
from typing import Any

from . import _convert, _modules, _native
from ._code import Wrapper
from ._errors import format_traceback
from ._protocol import CPP_CALL_FUNCTION, CPP_CALL_METHOD, CPP_CREATE, CPP_DROP, CPP_RAISED, CPP_REFUSED, CPP_RETURNED

_instances: dict[int, Any] = {}


@functools.lru_cache(maxsize=1024)
def _parameters(function: Any, is_bound: bool) -> tuple[inspect.Signature, dict[str, Any]] | None:
    try:
        signature = inspect.signature(function)
    except (TypeError, ValueError):
        return None
    if is_bound:
        signature = inspect.signature(functools.partial(function, None))
    is_plain_class = isinstance(function, type) and inspect.isfunction(function.__init__)  # type: ignore[misc]
    return signature, _convert.hints_of(function.__init__ if is_plain_class else function)


def _convert_arguments(function: Any, name: str, args: list[Any]) -> list[Any]:
    is_bound = inspect.ismethod(function)
    plain: Any = function.__func__ if is_bound else function
    known = _parameters(plain, is_bound) if isinstance(plain, Hashable) else None
    if known is None:
        return args
    signature, hints = known
    try:
        bound = signature.bind(*args).arguments
    except TypeError as error:
        raise TypeError(f"{name}{signature}: {error}") from None
    converted = []
    for parameter, value in bound.items():
        path, annotation = _convert.Path(f"argument {parameter!r} of {name}"), hints.get(parameter, Any)
        if signature.parameters[parameter].kind is inspect.Parameter.VAR_POSITIONAL:
            converted += [_convert.from_cpp(each, annotation, path.at(index)) for index, each in enumerate(value)]
        else:
            converted.append(_convert.from_cpp(value, annotation, path))
    return converted


def _import(name: str) -> Any:
    found = pkgutil.resolve_name(name)
    return found.__wrapped__ if isinstance(found, Wrapper) else found


def _version(function: Any) -> str:
    module = str(getattr(function, "__module__", ""))
    return f"Python {sys.version_info[0]}.{sys.version_info[1]} {_modules.fingerprint_of(module)}".rstrip()


def answer(lane: _native.Lane, run_async: Callable[[Any], Any]) -> None:
    """Answers the lane's current job."""
    action, name, instance = lane.cpp_request()
    try:
        if action == CPP_DROP:
            _instances.pop(instance, None)
            return
        try:
            function = getattr(_instances[instance], name) if action == CPP_CALL_METHOD else _import(name)
        except (ImportError, AttributeError) as error:
            if action == CPP_CALL_METHOD:
                raise
            lane.answer_cpp(CPP_REFUSED, None, "", f"{type(error).__name__}: {error}", "", "")
            return
        result = function(*_convert_arguments(function, name, lane.cpp_arguments(_convert.make_array)))
        if inspect.iscoroutine(result):
            result = run_async(result)
        if action == CPP_CREATE:
            _instances[instance], result = result, None
        version = _version(function) if action in (CPP_CALL_FUNCTION, CPP_CREATE) else ""
        lane.answer_cpp(CPP_RETURNED, _convert.for_cpp(result, _convert.Path(f"the result of {name}")), "", "", "", version)
    except BaseException as error:  # noqa: BLE001
        texts = (each.encode(errors="backslashreplace").decode() for each in (type(error).__name__, str(error), format_traceback(error)))
        lane.answer_cpp(CPP_RAISED, None, next(texts), next(texts), next(texts), "")
