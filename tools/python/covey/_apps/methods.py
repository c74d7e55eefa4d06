"""The decorators for the methods of an app's classes, and for batches."""

import inspect
from collections.abc import Callable, Coroutine
from typing import Any, Concatenate, Generic, ParamSpec, Protocol, TypeVar, overload

from .function import Function
from .options import check_count

P = ParamSpec("P")
R = TypeVar("R")
T = TypeVar("T")
L = TypeVar("L")


class Method(Generic[P, R, L]):
    """A Function when it is taken from its class, and an ordinary method, of the type L, when it is taken from an instance."""

    def __init__(self, function: Callable[..., Any], max_size: int = 0, max_wait: float = 0) -> None:
        if not inspect.isfunction(function):
            raise TypeError(f"only what `def` or `class` defines can be part of an app, not {function!r}")
        self.function: Callable[..., Any] = function
        self.max_size, self.max_wait = max_size, max_wait
        self._name = function.__name__

    def __set_name__(self, owner: type, name: str) -> None:
        self._name = name

    @overload
    def __get__(self, instance: None, owner: type) -> Function[P, R]: ...
    @overload
    def __get__(self, instance: object, owner: type) -> L: ...
    def __get__(self, instance: object, owner: type) -> Any:
        if instance is not None:
            return self.function.__get__(instance, owner)
        if "_covey_target" not in vars(owner):  # a base class, which need not belong to an app
            return self.function
        return Function(self._name, vars(owner)["_covey_target"], self.function)


@overload
def method(  # type: ignore[misc]
    function: Callable[Concatenate[Any, P], Coroutine[Any, Any, R]],
) -> Method[P, R, Callable[P, Coroutine[Any, Any, R]]]: ...
@overload
def method(function: Callable[Concatenate[Any, P], R]) -> Method[P, R, Callable[P, R]]: ...
def method(function: Callable[..., Any]) -> Any:
    """Lets callers reach a method of a class that has `@app.cls`, as `Class.name.call(...)`.

    Args:
        function: The method, which may be async.

    Examples:
        >>> class Model:
        ...     @covey.method
        ...     def double(self, number: int) -> int:
        ...         return 2 * number
        >>> Model().double(2)
        4
    """
    return Method(function)


class _Batcher(Protocol):
    @overload
    def __call__(
        self, function: Callable[[Any, list[T]], Coroutine[Any, Any, list[R]]], /
    ) -> "Method[[T], R, Callable[[list[T]], Coroutine[Any, Any, list[R]]]]": ...
    @overload
    def __call__(self, function: Callable[[Any, list[T]], list[R]], /) -> "Method[[T], R, Callable[[list[T]], list[R]]]": ...
    @overload
    def __call__(self, function: Callable[[list[T]], Coroutine[Any, Any, list[R]]], /) -> Callable[[T], Coroutine[Any, Any, R]]: ...
    @overload
    def __call__(self, function: Callable[[list[T]], list[R]], /) -> Callable[[T], R]: ...


def batched(*, max_size: int = 32, max_wait: float = 0.01) -> _Batcher:
    """Like `covey.method`, for a method that takes a list of items and returns a list of their results. Each caller passes one item.

    If a batch raises an exception, all its items fail with it. Below `@app.function`, it batches a plain function.

    Args:
        max_size: The largest batch.
        max_wait: The seconds that an item waits for others.

    Examples:
        >>> class Model:
        ...     @covey.batched(max_size=8)
        ...     def double(self, numbers: list[int]) -> list[int]:
        ...         return [2 * each for each in numbers]
        >>> Model().double([1, 2])
        [2, 4]
    """
    check_count("max_size", max_size, 1, 1000)
    if isinstance(max_wait, bool) or not isinstance(max_wait, int | float) or not 0 <= max_wait <= 60:
        raise ValueError(f"max_wait must be from 0 to 60 seconds, not {max_wait!r}")

    def decorate(function: Callable[..., Any]) -> Any:
        result: Method[..., Any, Any] = Method(function, max_size, max_wait)
        kinds = [each.kind for each in inspect.signature(function).parameters.values()]
        if len(kinds) != 2 and (len(kinds) != 1 or "." in function.__qualname__) or kinds[-1] > inspect.Parameter.POSITIONAL_OR_KEYWORD:
            raise TypeError(f"{function.__name__} must take self and one list, or as a function only the list, because it is batched")
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError(f"{function.__name__} is a generator, but must return a list, because it is batched")
        return result

    return decorate
