"""Pools of interchangeable actors."""

from collections.abc import Iterable, Mapping
from typing import Any, Generic, NoReturn, TypeVar

from . import _code, _native, _session
from ._actors import ActorClass, Handle, Method, actor_class_of, dump_constructor, method_options
from ._calls import futures_of, prepare
from ._future import Future, finish
from ._maps import Maps, Submit
from ._options import Options

T = TypeVar("T")
_MAX_SIZE = 4096
_DEFAULT_RETRIES = 3


class PoolMethod(Method, Maps[Any]):
    """A method of a pool's class. Each call goes to a free instance."""

    def remote(self, /, *args: Any, **kwargs: Any) -> Any:
        """Starts a call, with arguments as for a remote function, and returns its Future."""
        return futures_of(self._start(self._options, args, kwargs), self._owner._session, self._options)

    def _begin_map(self) -> tuple[Submit[Any], str]:
        _code.refresh(is_thorough=True)
        options = self._options.for_map()
        return lambda args: Future(self._start(options, args, {}), self._owner._session), self._name

    def _in_flight(self) -> int:
        return 2 * int(self._owner._capacity)

    def _start(self, options: Options, args: tuple[Any, ...], kwargs: dict[str, Any]) -> _native.Call:
        pool: Pool[Any] = self._owner
        session = pool._session
        target = pool._native, pool._description.is_concurrent, *prepare(session, self._name, args, kwargs)
        return session.native.call_method(options.native, session.actor_calls, *target, True)


class Pool(Handle[PoolMethod], Generic[T]):
    """Instances of a class that share its calls. It replaces one whose process or host is lost, and repeats that call, with a warning.

    Its attributes are the methods, with `remote` and the maps of a function. Its length is the number of instances that are ready. It
    ends with `covey.stop`, its `with` block or its last reference, and cannot be sent to other processes.

    Args:
        kind: The class, or a remote one. Its options give each instance's resources, `max_concurrency`, and the `retries` of a call,
            3 by default.
        size: How many instances it has. With a pair, their number follows the load between the two; one that is idle for a minute ends.
        args, kwargs: Those of the constructor, as for a remote function. Its calls raise what that raises.

    Examples:
        >>> with covey.Pool(str, 2, args=["{} squared"]) as pool:
        ...     pool.format.map([2, 3])
        ['2 squared', '3 squared']
    """

    def __init__(
        self,
        kind: ActorClass[T] | type[T],
        size: int | tuple[int, int],
        *,
        args: Iterable[Any] = (),
        kwargs: Mapping[str, Any] | None = None,
    ) -> None:
        remote = actor_class_of(kind, "a pool", without=("name", "restarts", "within"))
        least, most = size if isinstance(size, tuple) else (size, size)
        if not (type(least) is type(most) is int and 0 <= least <= most and 1 <= most <= _MAX_SIZE):
            raise ValueError(f"the size of a pool must be from 1 to {_MAX_SIZE}, or a pair of its least and greatest, not {size!r}")
        self._session = session = _session.kept()
        self._description, data, links = dump_constructor(session, remote, tuple(args), dict(kwargs or {}))
        concurrency = self._description.max_concurrency or 1
        self._capacity = most * concurrency
        self._native = session.native.spawn_pool(remote._options.native, least, most, concurrency, self._description.identity, data, links)
        session.pools.add(self)

    def _method(self, name: str) -> PoolMethod:
        if self._description.methods[name]:
            raise TypeError(f"{name} is a generator, which a pool cannot run; return a list, or use an actor")
        retries = self._description.retries
        return PoolMethod(self, name, method_options(self._description.title, name, _DEFAULT_RETRIES if retries is None else retries))

    def __len__(self) -> int:
        return self._native.ready_instances()

    def __bool__(self) -> bool:
        return True

    def _stop(self) -> None:
        finish(self._session.native.stop_pool(self._native), self._session, frees_worker=True)

    def _kill(self) -> None:
        if self._session.is_closed:
            return
        self._session.native.interrupt_calls(self._native)
        finish(self._session.native.kill_everywhere(self._description.identity), self._session)
        self._stop()

    def __reduce__(self) -> NoReturn:
        raise TypeError("a covey.Pool belongs to the process that has made it, and cannot be sent; pass its futures instead")
