"""The instances of a replica's class, one for each set of parameters."""

import gc
import inspect
import os
import threading
from collections.abc import Callable, Container
from typing import Any, NamedTuple, TypeVar

from .digest import digest_of
from .host import report_failure
from .loading import describe

F = TypeVar("F", bound=Callable[..., Any])


def on_exit(function: F) -> F:
    """Marks a method of a class with `@app.cls`, which runs before its instance is dropped and its volumes get their last commit.

    A replica has 30 seconds to end. If the method fails or takes longer, the end of `app.run()` raises `covey.Error`.

    Args:
        function: The method, which takes no arguments and may be async.

    Examples:
        >>> class Store:
        ...     @covey.on_exit
        ...     def close(self) -> None:
        ...         print("saved")
        >>> Store().close()
        saved
    """
    if not hasattr(function, "__code__"):
        raise TypeError(f"on_exit marks a plain method, not {function!r}")
    inspect.signature(function).bind(None)
    vars(function)["_covey_on_exit"] = True
    return function


def needs_arguments(value: Callable[..., Any]) -> str:
    """Returns why it cannot be called without any, or an empty text."""
    try:
        inspect.signature(value).bind()
    except TypeError as error:
        return str(error)
    return ""


class Choice(NamedTuple):
    """The arguments of a constructor. Equal ones have the same key."""

    key: bytes
    args: tuple[Any, ...]
    kwargs: dict[str, Any]


DEFAULT = Choice(b"", (), {})


class Instances:
    """Keeps up to `limit`, and more while calls use them. `finish` runs a coroutine. Thread-safe."""

    def __init__(self, kind: type, limit: int, finish: Callable[[Any], Any]) -> None:
        self._kind, self._limit, self._finish, self._folder = kind, limit, finish, os.getcwd()
        self._signature = inspect.signature(kind)
        members = [each for base in kind.__mro__ for each in vars(base).items()]
        self._hooks = {name: None for name, each in members if inspect.isfunction(each) and hasattr(each, "_covey_on_exit")}
        self._mutex = threading.Lock()  # guards the next
        self._kept: dict[bytes, Any] = {}  # the least recently used first
        self._making = threading.Lock()
        self._has_default = not needs_arguments(kind)
        if self._has_default:
            self._kept[DEFAULT.key] = kind()

    def choose(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Choice:
        """Raises TypeError."""
        if self._has_default and not args and not kwargs:
            return DEFAULT
        try:
            given = self._signature.bind(*args, **kwargs).arguments
        except TypeError as error:
            raise TypeError(f"{self._kind.__name__}: {error}; its parameters are given as in Class.method.bind(...).call(...)") from None
        own = {name: value for name, value in given.items() if not self._is_default(name, value)}
        return Choice(digest_of(own, is_exact=True), args, kwargs) if own else DEFAULT

    def _is_default(self, name: str, value: object) -> bool:
        usual = self._signature.parameters[name].default
        return value is usual or (type(value) is type(usual) and isinstance(value, str | int | float) and value == usual)

    def _find(self, key: bytes) -> Any:
        with self._mutex:
            if (instance := self._kept.pop(key, None)) is not None:
                self._kept[key] = instance
            return instance

    def get(self, key: bytes, construct: Callable[[type], Any], in_use: Callable[[], Container[bytes]]) -> Any:
        """`in_use` returns the keys of all calls that have begun and not ended."""
        if (instance := self._find(key)) is None:
            with self._making:
                if (instance := self._find(key)) is None:
                    self._shrink(self._limit - 1, in_use)
                    instance = construct(self._kind)
                    with self._mutex:
                        self._kept[key] = instance
        return instance

    def _shrink(self, limit: int, in_use: Callable[[], Container[bytes]]) -> None:
        with self._mutex:
            idle = [key for key in self._kept if key not in in_use()]
            dropped = [self._kept.pop(key) for key in idle[: max(len(self._kept) - limit, 0)]]
        while dropped:
            self._run_hooks(dropped.pop())
            gc.collect()

    def _run_hooks(self, instance: Any) -> None:
        for name in self._hooks:
            try:
                self._finish(getattr(instance, name)())
            except BaseException as error:  # noqa: BLE001
                report_failure(f"the exit hook {self._kind.__name__}.{name} has failed:\n{describe(error, self._folder)[-3500:]}")

    def close(self) -> None:
        self._shrink(0, lambda: ())
