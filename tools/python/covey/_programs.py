"""Calls the functions that a C++ program exports."""

import os
from typing import Any

from . import _native, _pickling, _session
from ._exceptions import CppError
from ._future import Future
from ._options import FOR_CPP, Options
from ._protocol import CPP_CALL_EXPORT, CPP_RETURNED

_DEFAULT = Options({}, FOR_CPP, "a C++ function")


class _CppFuture(Future[Any]):
    def _load_value(self, payload: Any) -> Any:
        from ._convert import make_array

        status, _, (type_name, text), value = _native.decode_message(payload[0], payload[1], make_array)
        if status == CPP_RETURNED:
            return value
        raise TypeError(text) if type_name == "TypeError" else CppError(text, type_name)

    def __reduce__(self) -> tuple[Any, ...]:
        return _pickling.note_input, (self.result(),)


class CppFunction:
    """An exported function. Calling it waits for the result."""

    def __init__(self, command: list[str], name: str, options: Options = _DEFAULT) -> None:
        self._command, self._name, self._options = command, name, options

    def remote(self, /, *args: Any, **kwargs: Any) -> Future[Any]:
        """Starts a call, once the futures among the arguments have finished.

        The future raises a TypeError that names the argument if one does not fit, and CppError for an exception of the function.
        """
        from ._convert import Path, for_cpp

        session = _session.kept()
        named = [*((index + 1, each) for index, each in enumerate(args)), *kwargs.items()]
        values = [for_cpp(each, Path(f"argument {name!r} of {self._name}")) for name, each in named]
        data, handles = _native.encode_message(values, CPP_CALL_EXPORT, [self._name, *kwargs])
        return _CppFuture(session.native.call_cpp(self._options.native, session.calls, self._command, data, (handles, [], [])), session)

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        return self.remote(*args, **kwargs).result()

    def options(self, **options: Any) -> "CppFunction":
        """Returns the same function with resources, `where`, `retries` or `timeout`; see `covey.remote`."""
        return CppFunction(self._command, self._name, self._options.updated(options))


class Program:
    """A C++ program, whose attributes are the functions that it exports with `covey::python::exported`.

    `Program("./kernels", "--its-option")` is started on each host that gets a call, and kept. `Program()` stands for the C++
    peers that the job has already, such as the one that has called this code.

    Args:
        command: The program and its arguments.

    Examples:
        >>> kernels = covey.Program("./kernels")  # doctest: +SKIP
        >>> kernels.scale([{"x": 1, "y": 2}], factor=2)  # doctest: +SKIP
        [{'x': 2.0, 'y': 4.0}]
    """

    def __init__(self, *command: str | os.PathLike[str]) -> None:
        self._command = [os.fspath(each) for each in command]

    def __getattr__(self, name: str) -> CppFunction:
        if name.startswith("_"):
            raise AttributeError(name)
        return CppFunction(self._command, name)
