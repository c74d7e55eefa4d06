"""The decorator `covey.remote`."""

import functools
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Iterator, Mapping
from typing import Any, Generic, Protocol, TypeVar, overload

from . import _calls, _session
from ._actors import ActorClass, is_generator
from ._code import Wrapper, is_importable, look_up
from ._future import Future
from ._options import FOR_ACTORS, FOR_FUNCTIONS, FOR_GENERATORS, Options
from ._progress import map_in_order
from ._streams import Stream

T = TypeVar("T")
Self = TypeVar("Self", bound="_Function")


class _Function(Wrapper):
    def __init__(self, function: Callable[..., Any], options: Options, original: "_Function | None" = None) -> None:
        functools.update_wrapper(self, function, updated=())
        self._options = options
        self._original: Any = original or self  # the one that has the name in the module

    def options(self: Self, **options: Any) -> Self:  # noqa: PYI019
        """Returns the same function with other options; see `covey.remote`."""
        return type(self)(self.__wrapped__, self._options.updated(options), self._original)

    def __reduce__(self) -> tuple[Any, ...]:
        function = self.__wrapped__
        if is_importable(self, function):
            return look_up, (function.__module__, function.__qualname__)
        if self._original is not self:
            return functools.partial(_Function.options, self._original, **self._options.given), ()
        return type(self), (function, self._options)


class RemoteFunction(_Function, Generic[T]):
    """A function with `@covey.remote`. Calling it runs it in this process."""

    def __call__(self, /, *args: Any, **kwargs: Any) -> T:
        return self.__wrapped__(*args, **kwargs)  # type: ignore[no-any-return]

    def remote(self, /, *args: Any, **kwargs: Any) -> Future[T]:
        """Starts a call. A future among the arguments stands for its result, and a Ref that is an argument by itself for its value."""
        return _calls.submit(_session.kept(), self._options, None, self._original, args, kwargs)

    def map(self, *iterables: Iterable[Any], progress: bool = False) -> list[T]:
        """Calls it as the built-in `map` would, and returns the results in order. `progress` shows a bar on standard error."""
        if not iterables:
            raise TypeError("map needs at least one iterable")
        session = _session.kept()
        function = session.code.for_map(self._original)
        label = getattr(self.__wrapped__, "__name__", "map") if progress else None
        return map_in_order(lambda args: _calls.submit(session, self._options, None, function, args, {}), iterables, label)


class RemoteGenerator(_Function, Generic[T]):
    """A generator function with `@covey.remote`. Calling it runs it in this process."""

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        return self.__wrapped__(*args, **kwargs)

    def remote(self, /, *args: Any, **kwargs: Any) -> Stream[T]:
        """Starts the generator on a worker."""
        session = _session.kept()
        data, links = _calls.dump_call(self._original, args, kwargs)
        return Stream(session.native.generate(self._options.native, None, session.code.modules(), data, links), session)


class _Decorator(Protocol):
    @overload
    def __call__(self, target: type[T], /) -> ActorClass[T]: ...  # type: ignore[misc]
    @overload
    def __call__(self, target: Callable[..., Iterator[T] | AsyncIterator[T]], /) -> RemoteGenerator[T]: ...  # type: ignore[misc]
    @overload
    def __call__(self, target: Callable[..., Coroutine[Any, Any, T]], /) -> RemoteFunction[T]: ...
    @overload
    def __call__(self, target: Callable[..., T], /) -> RemoteFunction[T]: ...


@overload
def remote(target: type[T], /) -> ActorClass[T]: ...  # type: ignore[misc]
@overload
def remote(target: Callable[..., Iterator[T] | AsyncIterator[T]], /) -> RemoteGenerator[T]: ...  # type: ignore[misc]
@overload
def remote(target: Callable[..., Coroutine[Any, Any, T]], /) -> RemoteFunction[T]: ...
@overload
def remote(target: Callable[..., T], /) -> RemoteFunction[T]: ...
@overload
def remote(
    *,
    cores: float | None = None,
    gpus: float | None = None,
    memory_mib: int | None = None,
    resources: Mapping[str, int] | None = None,
    where: str | Mapping[str, str] | None = None,
    retries: int | None = None,
    retry_on: type[BaseException] | tuple[type[BaseException], ...] | None = None,
    timeout: float | None = None,
    name: str | None = None,
    restarts: int | None = None,
) -> _Decorator: ...
def remote(target: Any = None, /, **options: Any) -> Any:
    """Makes a function, generator or class remote, as `@covey.remote` or `@covey.remote(gpus=1)`.

    `cores`, `gpus`, `memory_mib` and `resources` are held during a call, or for an actor's life. `where` names labels of the worker.
    A function runs again up to `retries` times, 3 by default, if its worker is lost or it raises one of `retry_on`. `timeout` is in
    seconds, for all attempts. An actor can have a `name`, and is constructed again up to `restarts` times if its worker is lost.
    """
    if target is None:
        return functools.partial(remote, **options)
    if isinstance(target, Wrapper) or not callable(target):
        raise TypeError(f"covey.remote takes a function or a class, not {target!r}; write options as keywords")
    if isinstance(target, type):
        return ActorClass(target, Options(options, FOR_ACTORS, "an actor"))
    if is_generator(target):
        return RemoteGenerator(target, Options(options, FOR_GENERATORS, "a generator"))
    return RemoteFunction(target, Options(options, FOR_FUNCTIONS, "a function"))
