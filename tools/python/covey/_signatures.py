"""Types that carry a function's signature to its calls. Only type checkers import this."""

from typing import Any, Generic, ParamSpec, TypeAlias, TypeVar, overload

from ._future import Future
from ._objects import Ref
from ._remote import RemoteFunction, RemoteGenerator
from ._streams import Stream

P = ParamSpec("P")
R = TypeVar("R")
F = TypeVar("F")
T = TypeVar("T")

# The arguments of a call are not checked if one of the first four stands for its value.
Later: TypeAlias = Future[Any] | Ref[Any]


class _Typed(Generic[P, R, F]):
    """R is what a local call returns, and F what a remote one does."""

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        raise NotImplementedError

    @overload
    def remote(self, /, *args: P.args, **kwargs: P.kwargs) -> F: ...
    @overload
    def remote(self, later: Later, /, *args: Any, **kwargs: Any) -> F: ...
    @overload
    def remote(self, a: Any, later: Later, /, *args: Any, **kwargs: Any) -> F: ...
    @overload
    def remote(self, a: Any, b: Any, later: Later, /, *args: Any, **kwargs: Any) -> F: ...
    @overload
    def remote(self, a: Any, b: Any, c: Any, later: Later, /, *args: Any, **kwargs: Any) -> F: ...
    def remote(self, /, *args: Any, **kwargs: Any) -> F:
        raise NotImplementedError


class TypedFunction(_Typed[P, R, Future[T]], RemoteFunction[T], Generic[P, R, T]):  # type: ignore[misc]
    pass


class TypedGenerator(_Typed[P, Any, Stream[T]], RemoteGenerator[T], Generic[P, T]):
    """T is the type of its items."""
