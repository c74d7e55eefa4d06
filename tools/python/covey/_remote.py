"""The decorator `covey.remote`."""

import functools
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator, Mapping
from typing import TYPE_CHECKING, Any, Generic, ParamSpec, Protocol, TypeVar, overload

from . import _calls, _session
from ._actors import ActorClass, is_generator
from ._code import Wrapper
from ._future import Future
from ._maps import Maps, Submit
from ._options import FOR_ACTORS, FOR_FUNCTIONS, FOR_GENERATORS, Options, Slot
from ._streams import Stream

if TYPE_CHECKING:
    from ._signatures import TypedFunction, TypedGenerator

T = TypeVar("T")
P = ParamSpec("P")
Self = TypeVar("Self", bound="_Function")


class _Function(Wrapper):
    def __init__(self, function: Callable[..., Any], options: Options, original: "_Function | None" = None) -> None:
        functools.update_wrapper(self, function, updated=())
        self._options = options
        self._derived_from = original

    @overload
    def options(self, *, returns: int, **options: Any) -> Any: ...
    @overload
    def options(self: Self, **options: Any) -> Self: ...
    def options(self, **options: Any) -> Any:
        """Returns the same function with other options, which are those of `covey.remote`.

        Examples:
            >>> covey.remote(abs).options(cores=1, time_limit=60).remote(-1).result()
            1
        """
        return super().options(**options)


class RemoteFunction(_Function, Maps[T]):
    """A function with `@covey.remote`. Calling it runs it in this process."""

    def __call__(self, /, *args: Any, **kwargs: Any) -> T:
        return self.__wrapped__(*args, **kwargs)  # type: ignore[no-any-return]

    def remote(self, /, *args: Any, **kwargs: Any) -> Future[T]:
        """Starts a call, and returns its future, or a tuple of them with the option `returns`.

        Args:
            args, kwargs: Those of the function. A future among them stands for its result, and a `Ref` that is an argument by itself
                for its value.

        Examples:
            >>> covey.remote(pow).remote(2, exp=10).result()
            1024
        """
        session = _session.kept()
        call = _calls.start(session, self._options, session.calls, self._original, args, kwargs)
        return _calls.futures_of(call, session, self._options)  # type: ignore[no-any-return]

    def _begin_map(self) -> tuple[Submit[T], str]:
        session = _session.kept()
        function, options = session.code.for_map(self._original), self._options.for_map()
        name = getattr(self, "__name__", "map")
        return lambda args: Future(_calls.start(session, options, session.calls, function, args, {}), session), name

    def _in_flight(self) -> int:
        return 4 * max(_session.slots_of(_session.kept()), 1)


class RemoteGenerator(_Function, Generic[T]):
    """A generator function with `@covey.remote`. Calling it runs it in this process."""

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        return self.__wrapped__(*args, **kwargs)

    def remote(self, /, *args: Any, **kwargs: Any) -> Stream[T]:
        """Starts the generator on a worker, with arguments as for a remote function, and returns the `Stream` of its items.

        With the option `returns`, it is a function that returns its items, and this returns a future for each.
        """
        session = _session.kept()
        if self._options.returns:
            call = _calls.start(session, self._options, session.calls, self._original, args, kwargs)
            return _calls.futures_of(call, session, self._options)  # type: ignore[no-any-return]
        return Stream(session.native.generate(self._options.native, None, False, *_calls.prepare(session, self._original, args, kwargs)), session)


class _Decorator(Protocol):
    @overload
    def __call__(self, target: type[T], /) -> ActorClass[T]: ...  # type: ignore[misc]
    @overload
    def __call__(self, target: Callable[P, Iterator[T] | AsyncIterator[T]], /) -> "TypedGenerator[P, T]": ...  # type: ignore[misc]
    @overload
    def __call__(self, target: Callable[P, Coroutine[Any, Any, T]], /) -> "TypedFunction[P, Coroutine[Any, Any, T], T]": ...  # type: ignore[misc]
    @overload
    def __call__(self, target: Callable[P, T], /) -> "TypedFunction[P, T, T]": ...


@overload
def remote(target: type[T], /) -> ActorClass[T]: ...  # type: ignore[misc]
@overload
def remote(target: Callable[P, Iterator[T] | AsyncIterator[T]], /) -> "TypedGenerator[P, T]": ...  # type: ignore[misc]
@overload
def remote(target: Callable[P, Coroutine[Any, Any, T]], /) -> "TypedFunction[P, Coroutine[Any, Any, T], T]": ...  # type: ignore[misc]
@overload
def remote(target: Callable[P, T], /) -> "TypedFunction[P, T, T]": ...
@overload
def remote(*, returns: int, **options: Any) -> Callable[[Callable[..., Any]], Any]: ...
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
    time_limit: float | None = None,
    name: str | None = None,
    restarts: int | None = None,
    max_concurrency: int | None = None,
    shared: bool | None = None,
    within: Slot | None = None,
    max_calls: int | None = None,
    idempotent: bool | None = None,
) -> _Decorator: ...
def remote(target: Any = None, /, **options: Any) -> Any:
    """Makes a function, generator or class remote, as `@covey.remote` or `@covey.remote(gpus=1)`.

    Args:
        target: The function or class. Calling the result still runs it here, and its method `remote` on a worker.
        cores: Held during a call, or for an actor's life. Its thread pools get this size.
        gpus: Likewise. It sees only these GPUs.
        memory_mib: Likewise.
        resources: Likewise, for those that the workers offer, such as `{"licence": 1}`.
        where: Labels that the worker must have.
        retries: How often a function runs again if its process or host is lost, or it raises one of `retry_on`; the default is 3,
            unless it has called an actor or used a queue. With 0, a large result goes to the caller at once, instead of being computed again when its host is lost. For a class, how often a method runs again that a restart has interrupted; the default is 1.
        retry_on: Exception classes after which a function runs again.
        idempotent: Whether a function may run again whatever it has changed, and give another result than one that has been read.
        timeout: Seconds for all attempts of a call, including the wait for a worker.
        time_limit: Seconds that each attempt may run. It is then stopped.
        name: By which `get_actor` finds the actor.
        restarts: How often in a row the actor is constructed again if its process or host is lost.
        max_concurrency: How many methods run at a time, plain ones in threads. The default is 1, and no limit for async methods.
        shared: Whether the actor shares a process, with its globals and its fate, with other such actors. By default it does so,
            with a warning, only on a host that is crowded with actors.
        within: A slot of a `Reservation`, whose host and resources it uses.
        max_calls: After so many calls of this function, a process ends, which frees whatever they have leaked or loaded.
        returns: How many values a function returns or yields. Its `remote` then gives a tuple with a future for each.

    Raises:
        TypeError, ValueError: An option does not apply to the target, or is out of range.

    Examples:
        >>> @covey.remote(retries=5)
        ... def add(a, b):
        ...     return a + b
        >>> add.remote(1, 2).result()
        3
    """
    if target is None:
        return functools.partial(remote, **options)
    if isinstance(target, Wrapper) or not callable(target):
        raise TypeError(f"covey.remote takes a function or a class, not {target!r}; write options as keywords")
    title = str(getattr(target, "__name__", "the task"))
    if isinstance(target, type):
        return ActorClass(target, Options(options, FOR_ACTORS, "an actor", title))
    if is_generator(target):
        return RemoteGenerator(target, Options(options, FOR_GENERATORS, "a generator", title))
    return RemoteFunction(target, Options(options, FOR_FUNCTIONS, "a function", title))
