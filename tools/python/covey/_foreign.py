"""Serves the calls of C++ programs."""

import functools
import inspect
import pkgutil
import sys
from collections.abc import Coroutine, Hashable
from typing import Any, NamedTuple

from . import _convert, _modules, _native
from ._code import Wrapper
from ._errors import format_traceback
from ._protocol import CPP_CALL_METHOD, CPP_CREATE, CPP_DROP, CPP_RAISED, CPP_REFUSED, CPP_RETURNED, Payload

instances: dict[int, Any] = {}


class Failure(NamedTuple):
    """The payload of a reply that carries an exception."""

    data: Any
    handles: list[Any] | None


@functools.lru_cache(maxsize=1024)
def _parameters(function: Any, is_bound: bool) -> tuple[inspect.Signature, dict[str, Any]] | None:
    try:
        signature = inspect.signature(functools.partial(function, None) if is_bound else function)
    except (TypeError, ValueError):
        return None
    is_plain_class = isinstance(function, type) and inspect.isfunction(function.__init__)  # type: ignore[misc]
    return signature, _convert.hints_of(function.__init__ if is_plain_class else function)


def convert_arguments(function: Any, name: str, args: list[Any]) -> list[Any]:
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


def resolve(name: str) -> Any:
    found = pkgutil.resolve_name(name)
    return found.__wrapped__ if isinstance(found, Wrapper) else found


def _reply(status: int, value: Any = None, kind: str = "", text: str = "", traceback: str = "", version: str = "") -> Payload:
    return _native.encode_message(
        value, status, [each.encode(errors="backslashreplace").decode() for each in (kind, text, traceback, version)]
    )


def _raised(error: BaseException) -> Payload:
    return Failure(*_reply(CPP_RAISED, None, type(error).__name__, str(error), format_traceback(error)))


def _returned(result: Any, action: int, instance: int, name: str, function: Any) -> Payload:
    if action == CPP_CREATE:
        instances[instance], result = result, None
    fingerprint = _modules.fingerprint_of(str(getattr(function, "__module__", "")))
    version = f"Python {sys.version_info[0]}.{sys.version_info[1]} {fingerprint}".rstrip() if action != CPP_CALL_METHOD else ""
    return _reply(CPP_RETURNED, _convert.for_cpp(result, _convert.Path(f"the result of {name}")), version=version)


async def _returned_later(result: Any, *request: Any) -> Payload:
    try:
        return _returned(await result, *request)
    except BaseException as error:  # noqa: BLE001
        return _raised(error)


def answer(payload: Payload) -> Payload | Coroutine[Any, Any, Payload]:
    """Returns the reply to a request."""
    try:
        action, instance, (name,), arguments = _native.decode_message(*payload, _convert.make_array)
        if action == CPP_DROP:
            instances.pop(instance, None)
            return _reply(CPP_RETURNED)
        try:
            function = getattr(instances[instance], name) if action == CPP_CALL_METHOD else resolve(name)
        except (ImportError, AttributeError) as error:
            if action == CPP_CALL_METHOD:
                raise
            return _reply(CPP_REFUSED, text=f"{type(error).__name__}: {error}")
        result = function(*convert_arguments(function, name, arguments))
        if inspect.iscoroutine(result):
            return _returned_later(result, action, instance, name, function)
        return _returned(result, action, instance, name, function)
    except BaseException as error:
        if _native.is_forked():
            raise
        return _raised(error)
