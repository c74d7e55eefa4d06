"""Types that carry a function's signature to its calls. Only type checkers import this."""

from typing import Any, Generic, ParamSpec, TypeAlias, TypeVar, overload

from ._future import Future
from ._objects import Ref
from ._remote import RemoteFunction, RemoteGenerator
from ._streams import Stream

_P = ParamSpec("_P")
_R = TypeVar("_R")
_F = TypeVar("_F")
_T = TypeVar("_T")

# The arguments of a call are not checked if one of the first four stands for its value.
Later: TypeAlias = Future[Any] | Ref[Any]


class _Typed(Generic[_P, _R, _F]):
    """_R is what a local call returns, and _F what a remote one does."""

    def __call__(self, /, *args: _P.args, **kwargs: _P.kwargs) -> _R: ...

    @overload
    def remote(self, /, *args: _P.args, **kwargs: _P.kwargs) -> _F: ...
    @overload
    def remote(self, later: Later, /, *args: Any, **kwargs: Any) -> _F: ...
    @overload
    def remote(self, a: Any, later: Later, /, *args: Any, **kwargs: Any) -> _F: ...
    @overload
    def remote(self, a: Any, b: Any, later: Later, /, *args: Any, **kwargs: Any) -> _F: ...
    @overload
    def remote(self, a: Any, b: Any, c: Any, later: Later, /, *args: Any, **kwargs: Any) -> _F: ...


class TypedFunction(_Typed[_P, _R, Future[_T]], RemoteFunction[_T], Generic[_P, _R, _T]): ...  # type: ignore[misc]


class TypedGenerator(_Typed[_P, Any, Stream[_T]], RemoteGenerator[_T], Generic[_P, _T]):
    """_T is the type of its items."""
