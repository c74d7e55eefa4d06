"""Types that carry a function's signature to its calls. Only type checkers import this."""

from typing import Any, Generic, ParamSpec, TypeAlias, TypeVar, overload

from ._future import Future
from ._objects import Ref
from ._remote import RemoteFunction, RemoteGenerator
from ._streams import Stream

P = ParamSpec("P")
R = TypeVar("R")
T = TypeVar("T")

# The arguments of a call are not checked if one of the first four stands for its value.
Later: TypeAlias = Future[Any] | Ref[Any]


class TypedFunction(RemoteFunction[T], Generic[P, R, T]):
    """R is what a local call returns."""

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> R:  # type: ignore[override]
        raise NotImplementedError

    @overload
    def remote(self, /, *args: P.args, **kwargs: P.kwargs) -> Future[T]: ...
    @overload
    def remote(self, later: Later, /, *args: Any, **kwargs: Any) -> Future[T]: ...
    @overload
    def remote(self, a: Any, later: Later, /, *args: Any, **kwargs: Any) -> Future[T]: ...
    @overload
    def remote(self, a: Any, b: Any, later: Later, /, *args: Any, **kwargs: Any) -> Future[T]: ...
    @overload
    def remote(self, a: Any, b: Any, c: Any, later: Later, /, *args: Any, **kwargs: Any) -> Future[T]: ...
    def remote(self, /, *args: Any, **kwargs: Any) -> Future[T]:
        raise NotImplementedError


class TypedGenerator(RemoteGenerator[T], Generic[P, T]):
    """T is the type of its items."""

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> Any:
        raise NotImplementedError

    @overload
    def remote(self, /, *args: P.args, **kwargs: P.kwargs) -> Stream[T]: ...
    @overload
    def remote(self, later: Later, /, *args: Any, **kwargs: Any) -> Stream[T]: ...
    @overload
    def remote(self, a: Any, later: Later, /, *args: Any, **kwargs: Any) -> Stream[T]: ...
    @overload
    def remote(self, a: Any, b: Any, later: Later, /, *args: Any, **kwargs: Any) -> Stream[T]: ...
    @overload
    def remote(self, a: Any, b: Any, c: Any, later: Later, /, *args: Any, **kwargs: Any) -> Stream[T]: ...
    def remote(self, /, *args: Any, **kwargs: Any) -> Stream[T]:
        raise NotImplementedError
