"""Resources that are taken together: by the ranks of one computation, or as slots for any work."""

import contextlib
import os
import weakref
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Generic, Literal, TypeVar, get_args

from . import _native, _session
from ._actors import ActorClass, ActorHandle, ActorMethod, Handle, Method, actor_class_of, dump_constructor
from ._errors import error_of
from ._exceptions import ActorLostError, GroupBrokenError, WorkerLostError
from ._future import Future, finish
from ._options import FOR_SLOTS, Options, Slot
from ._protocol import FAILED
from ._waiting import all_results, wait

T = TypeVar("T")
Layout = Literal["pack", "spread", "strict_pack", "strict_spread"]
_CAUSE_TIMEOUT_S = 30


def _check(size: int, layout: Layout) -> None:
    if type(size) is not int or size < 1:
        raise ValueError(f"the size must be an integer from 1, not {size!r}")
    if layout not in get_args(Layout):
        raise ValueError(f"layout must be one of {', '.join(get_args(Layout))}, not {layout!r}")


class Reservation(tuple[Slot, ...]):
    """Slots that are reserved together or not at all, for tasks and actors of any kind. This waits until there is room for all.

    With the option `within=reservation[i]`, a task or actor runs on that slot's host and has its resources, which all that run there
    share. The slots are freed by `release`, a `with` block or the last reference; an actor keeps its slot until it ends.

    Args:
        size: The number of slots.
        layout: As for a Gang.
        needs: The `cores`, `gpus`, `memory_mib`, `resources` and `where` of each slot, by default one core.

    Raises:
        ResourceError: The workers could not hold all slots even if they were idle.

    Examples:
        >>> with covey.Reservation(2, cores=0.5) as slots:
        ...     covey.remote(abs).options(within=slots[1]).remote(-1).result()
        1
    """

    _holding: _native.Call

    def __new__(cls, size: int, *, layout: Layout = "pack", **needs: Any) -> "Reservation":  # noqa: PYI034
        _check(size, layout)
        options = Options(needs, FOR_SLOTS, "a slot", f"each of {size} slots")
        session = _session.kept()
        holding, ready = session.native.reserve((options if options.held else options.updated({"cores": 1})).native, size, layout)
        try:
            slots: Any = [Slot(*map(int, line.split())) for line in bytes(finish(ready, session, frees_worker=True)[0]).splitlines()]
            made = super().__new__(cls, slots)
        except BaseException:
            holding.interrupt()
            raise
        made._holding = holding
        return made

    def release(self) -> None:
        """Frees the slots. Later calls within them fail."""
        self._holding.interrupt()

    def __enter__(self) -> "Reservation":  # noqa: PYI034
        return self

    def __exit__(self, *arguments: object) -> None:
        self.release()

    def __del__(self) -> None:
        with contextlib.suppress(RuntimeError, OSError):  # in a forked child, or at the end of an interpreter
            self.release()

    def __reduce__(self) -> tuple[Any, ...]:
        return tuple, (tuple(self),)  # only its maker holds the slots


def _has_lost_its_actor(future: Future[Any]) -> bool:
    ended = future._call.result()
    return ended is not None and ended[0] == FAILED and isinstance(error_of(ended[2], ""), (ActorLostError, WorkerLostError))


class GangFutures(list[Future[Any]]):
    """The futures of one method, by rank."""

    def result(self, timeout: float | None = None) -> list[Any]:
        """Returns all results. It raises the first failure at once, because the other ranks may wait for that one for ever."""
        try:
            return all_results(self, timeout)
        except GroupBrokenError as broken:
            # The failure of a rank that has waited can arrive before its cause.
            rank = broken._failed_rank
            if rank is None or rank >= len(self) or not wait([self[rank]], timeout=_CAUSE_TIMEOUT_S)[0]:
                raise
            failure = self[rank].exception() or broken
        raise failure


class GangMethod(Method):
    """A method of a gang's class. A call goes to all ranks."""

    def remote(self, /, *args: Any, **kwargs: Any) -> GangFutures:
        """Starts a call on each rank with the same arguments, as for a remote function."""
        ranks, options = self._owner._ranks, self._options.for_group({})
        futures = GangFutures(ActorMethod(each, self._name, options).remote(*args, **kwargs) for each in ranks)
        alive = weakref.ref(ranks)

        def end_all_after_loss(future: Future[Any]) -> None:
            if _has_lost_its_actor(future) and (others := alive()) is not None:
                others.kill(waits=False)

        for each in futures:
            each.add_done_callback(end_all_after_loss)
        return futures

    def options(self, *, timeout: float | None = None, time_limit: float | None = None) -> "GangMethod":  # type: ignore[override]
        """Returns the same method with `timeout` or `time_limit`; see `covey.remote`."""
        return super().options(timeout=timeout, time_limit=time_limit)


class _Ranks(list[ActorHandle[Any]]):
    is_killed = False

    def kill(self, waits: bool) -> None:
        if not self or self[0]._session.is_closed or (self.is_killed and not waits):
            return
        self.is_killed = True
        calls = [each._session.native.kill(each._native, each._description.identity) for each in self]
        for call in calls if waits else ():
            call.wait(None, True)


class Gang(Handle[GangMethod], Generic[T]):
    """Actors that start together or not at all. This waits until all are constructed, and raises what a constructor raises.

    Each has its rank in `covey.context()`, and the variables for `torch.distributed.init_process_group()`, from its constructor on. It can
    also use `covey.collective`. The gang's attributes are the methods, whose `remote` calls all ranks, and its items are their handles.
    When a call loses its rank, all ranks are killed. It ends as an actor does, or with its `with` block.

    Args:
        kind: The class, or a remote one. Its options give each rank's resources, by default one core.
        size: The number of ranks.
        layout: "pack" and "spread" prefer few or many hosts. "strict_pack" needs one host, and "strict_spread" one for each rank.
        args, kwargs: Those of the constructor, as for a remote function.
        visible_gpus: With "host", the ranks look as under `torchrun`: those of a host see each other's GPUs, and each has its own as the
            current device. With "own", a rank sees only its GPUs, and counts as a host of its own. The default is "host" for whole GPUs,
            and "own" for parts of GPUs and MIG devices.

    Raises:
        ResourceError: The workers could not hold all ranks even if they were idle.

    Examples:
        >>> class Rank:
        ...     def rank(self):
        ...         return covey.context().rank
        >>> with covey.Gang(Rank, 2) as gang:
        ...     gang.rank.remote().result()
        [0, 1]
    """

    def __init__(
        self,
        kind: ActorClass[T] | type[T],
        size: int,
        *,
        layout: Layout = "pack",
        args: Iterable[Any] = (),
        kwargs: Mapping[str, Any] | None = None,
        visible_gpus: Literal["own", "host"] | None = None,
    ) -> None:
        remote = actor_class_of(kind, "a gang", without=("name", "restarts", "shared", "within"))
        if visible_gpus not in (None, "own", "host"):
            raise ValueError(f'visible_gpus must be "own" or "host", not {visible_gpus!r}')
        if visible_gpus == "host" and (remote._options.given.get("gpus") or 0) % 1:
            raise ValueError('visible_gpus="host" needs whole GPUs, because each rank selects its own by LOCAL_RANK')
        self._kind, self._layout, self._visible_gpus = remote.options(shared=False), layout, visible_gpus or ""
        self._args, self._kwargs = tuple(args), dict(kwargs or {})
        self._ranks = _Ranks()
        self._size = size
        self.reform(size)

    def reform(self, size: int | None = None, *, args: Iterable[Any] | None = None, kwargs: Mapping[str, Any] | None = None) -> None:
        """Kills the ranks that are left, and constructs all again on the hosts that are there now. Their state is lost.

        Args:
            size, args, kwargs: Replace those that the gang has, such as with fewer ranks and the path of a checkpoint.
        """
        size = self._size if size is None else size
        _check(size, self._layout)
        self._ranks.kill(waits=True)
        self._size = size
        self._args, self._kwargs = self._args if args is None else tuple(args), self._kwargs if kwargs is None else dict(kwargs)
        session, name = _session.kept(), os.urandom(16).hex()
        self._description, data, links = dump_constructor(session, self._kind, self._args, self._kwargs, name, self._visible_gpus)
        call = session.native.spawn_gang(self._kind._options.native, size, self._layout, name, data, links)
        try:
            handles = enumerate(finish(call, session, frees_worker=True)[1])
        except KeyboardInterrupt:
            call.interrupt()
            raise
        self._ranks = _Ranks(ActorHandle(each, self._description._replace(identity=f"{name}-{rank}"), session) for rank, each in handles)

    def _method(self, name: str) -> GangMethod:
        if self._description.methods[name]:
            raise TypeError(f"{name} is a generator; call it on each rank, as in gang[0].{name}.remote()")
        return GangMethod(self, name, self[0]._method(name)._options)

    def __len__(self) -> int:
        return len(self._ranks)

    def __iter__(self) -> Iterator[ActorHandle[T]]:
        return iter(self._ranks)

    def __getitem__(self, rank: int) -> ActorHandle[T]:
        return self._ranks[rank]

    def _stop(self) -> None:
        if self._ranks.is_killed:
            return self._kill()
        for each, call in [(each, each._session.native.stop(each._native)) for each in self._ranks]:
            finish(call, each._session, frees_worker=True)

    def _kill(self) -> None:
        self._ranks.kill(waits=True)
