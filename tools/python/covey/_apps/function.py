"""The caller's view of a function. Pickles name this module for its class, and for `SpawnedCall` and `_Deployed`."""

import contextlib
import copy
import functools
import os
import re
from collections.abc import AsyncGenerator, AsyncIterable, Callable, Coroutine, Generator, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, Generic, Literal, NoReturn, ParamSpec, TypeVar, overload

from .._control_errors import error_for
from .._exceptions import CodeMismatchError, Error
from . import context, host, mapping, stored_calls
from .cluster import is_replica, shared_cluster
from .commits import EARLIER_S, commit, commit_calls
from .options import POLICY_OPTIONS, REPLICA_OPTIONS, Policy, check_count
from .outcomes import NAME, SpawnedCall, token_of, value_of
from .routes import Route, Stopper, can_ask_daemons, listed_apps, route_to
from .values import dump_json, pickled_call
from .work import Overrides

if TYPE_CHECKING:
    from .app import Definition

P = ParamSpec("P")
R = TypeVar("R")

_MAX_IN_FLIGHT = 240  # `peerd forward` carries 256 connections


class _Deployed:
    """Where the calls of a function that was found by its name go. A decorated one has its `Definition`, with the same methods."""

    def __init__(self, app: str, is_python: bool, retries: int, token: str) -> None:
        self._app, self.is_python, self.retries, self._token = app, is_python, retries, token

    def token(self) -> str:
        return self._token

    def route(self) -> Route:
        return route_to(self._app)

    def all_routes(self) -> list[Route]:
        return [self.route()]

    def variant(self, options: Mapping[str, Any]) -> NoReturn:
        raise TypeError(f"the {min(options)} of a deployed function cannot be overridden; deploy a second function with that option")

    def capacity(self) -> int:
        return int(self.route().request("GET", "/about", self._token)["capacity"]) if self.is_python else 8

    def web_path(self, name: str) -> str:
        try:
            paths = self.route().request("GET", "/about", self._token)["paths"] if self.is_python else {}
        except CodeMismatchError:  # an ASGI app has no such route
            return "/"
        if name not in paths:
            raise Error(f"{name} of the app {self._app} is no web endpoint; deploy it with the option listen", "bad_argument")
        return str(paths[name])


class Function(Generic[P, R]):
    """A function or method of an app, from `App.function`, `covey.method`, `covey.batched` or `covey.lookup`.

    Calling it directly runs it in this process. Its methods run it in a replica. They raise the function's own exception, with the
    replica's traceback as its cause, `covey.WorkerLostError` if the replica has ended, and `covey.ResourceError` if none can start.
    """

    _has_own_env = False

    def __init__(self, name: str, target: "Definition | _Deployed", local: Callable[..., Any] | None) -> None:
        if local is not None:
            functools.update_wrapper(self, local, updated=())
        self._name, self._target, self._local = name, target, local
        self._overrides: dict[str, Any] = {}
        self._parameters: tuple[tuple[Any, ...], dict[str, Any]] | None = None

    def __repr__(self) -> str:
        return f"<covey.Function {self._name}>"

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        if self._local is None:
            raise TypeError(f"{self._name} runs only in its app; use {self._name}.call(...)")
        value: R = self._local(*args, **kwargs)
        return value

    def options(self, **options: Any) -> "Function[P, R]":
        """Returns the same function with other options for its calls.

        Args:
            options: `timeout`, `retries`, `retry_on` and `retry_delay`, as for `App.function`. In the script of `app.run()`, also `cpus`,
                `gpus`, `gpu_model`, `memory_mib`, `resources`, `where`, `env`, `secrets`, `max_replicas` and `concurrency`. Each
                combination of those has replicas of its own, from its first call on. With `env`, it cannot be a durable step.
        """
        if unknown := options.keys() - {*POLICY_OPTIONS, *REPLICA_OPTIONS}:
            raise TypeError(f"a call cannot override {min(unknown)!r}, only {', '.join(POLICY_OPTIONS + REPLICA_OPTIONS)}")
        result = copy.copy(self)
        result._overrides = self._overrides | {name: each for name, each in options.items() if name in POLICY_OPTIONS}
        Policy(**result._overrides)
        if others := {name: each for name, each in options.items() if name in REPLICA_OPTIONS}:
            result._target = self._target.variant(others)
            result._has_own_env = self._has_own_env or bool(others.get("env"))
        return result

    def bind(self, /, *args: Any, **kwargs: Any) -> "Function[P, R]":
        """For a method: returns that of the instance with these arguments, which each replica makes at their first use."""
        result = copy.copy(self)
        result._parameters, result._local = copy.deepcopy((args, kwargs)), None
        return result

    def _context(self, args: tuple[Any, ...], kwargs: Mapping[str, Any], waits: bool = True) -> Overrides:
        """Belongs on the caller's thread. It also starts a variant."""
        route, overrides = self._target.route(), Overrides(self._overrides)
        values = route.store.entries_for_call(route.name, (*args, *kwargs.values(), self._parameters)) if route.store else None
        if found := context.for_call(route.name, values, waits):
            overrides.context = found
        return overrides

    def _encode(self, route: Route, args: tuple[Any, ...], kwargs: dict[str, Any], overrides: Overrides) -> dict[str, Any]:
        key = route.key() if self._target.is_python else None
        if key or (self._target.is_python and self._target.token()):
            more = (overrides, self._parameters) if overrides or overrides.context or self._parameters else ()
            return pickled_call(key, route.name, self._name, (args, kwargs, *more))
        if kwargs:
            raise TypeError(f"{self._name} is called with JSON, so it takes no keyword arguments")
        if self._parameters or self._overrides.keys() - {"retries"}:
            raise TypeError(f"{self._name} is called with JSON, so it takes no parameters, and no option but retries")
        return {"function": self._name, "arguments": args}

    def _send(self, route: Route, token: str, body: bytes, stopper: Stopper, path: str = "/call") -> Iterator[Any]:
        return route.call(path, token, body, self._overrides.get("retries", self._target.retries), stopper)

    def _call(self, args: tuple[Any, ...], kwargs: dict[str, Any], overrides: Overrides, stopper: Stopper) -> R:
        route, token = self._target.route(), self._target.token()
        [outcome] = self._send(route, token, dump_json(self._encode(route, args, kwargs, overrides)), stopper)
        value: R = value_of(route, outcome, token)
        return value

    def call(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        """Runs it in a replica, and returns its result, which for a generator is a list. Ctrl-C cancels the call."""
        return self._call(args, kwargs, self._context(args, kwargs), Stopper())

    async def call_async(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        """The same for asyncio. Cancelling the task cancels the call."""
        overrides = self._context(args, kwargs)
        results = mapping.stream_async(lambda put, stopper: put(self._call(args, kwargs, overrides, stopper)))
        async with contextlib.aclosing(results):
            value: R = await anext(results)
        return value

    def _items(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Callable[[Stopper], Generator[Any, None, None]]:
        route, token = self._target.route(), self._target.token()
        body = dump_json(self._encode(route, args, kwargs, self._context(args, kwargs)))

        def read(stopper: Stopper) -> Generator[Any, None, None]:
            for each in self._send(route, token, body, stopper, "/stream"):
                if type(each) is list:
                    yield value_of(route, each[0], token)
                elif type(rest := value_of(route, each, token)) is not list or rest:
                    raise TypeError(f"{self._name} is no generator; use its method call")

        return read

    def stream(self, /, *args: P.args, **kwargs: P.kwargs) -> Generator[Any, None, None]:
        """Runs a generator in a replica, and yields its items as they come. It starts at the first `next`, and `close` cancels it."""
        return self._items(args, kwargs)(Stopper())

    def stream_async(self, /, *args: P.args, **kwargs: P.kwargs) -> AsyncGenerator[Any, None]:
        """The same for `async for`."""
        read = self._items(args, kwargs)

        def fill(put: Callable[[Any], None], stopper: Stopper) -> None:
            for each in read(stopper):
                put(each)

        return mapping.stream_async(fill)

    def _mapper(self, kwargs: Mapping[str, Any] | None, ordered: bool, returns_exceptions: bool, progress: bool) -> mapping.Mapper:
        token, common, overrides = self._target.token(), dict(kwargs or {}), self._context((), kwargs or {})
        then = {"then": "flush" if self._target.route().has_cluster() else "commit"}  # only a login can commit all replicas at the end

        def prepare(args: tuple[Any, ...]) -> Callable[[Stopper], mapping.Ended]:
            nonlocal overrides
            route = self._target.route()
            try:
                overrides = self._context((), {}) if route.store and route.store.follow(route.name, args) else overrides
                request = self._encode(route, args, common, overrides)
                return functools.partial(call, route, dump_json(request | then if self._target.is_python else request))
            except Exception as error:  # noqa: BLE001
                refused = mapping.Ended(None, error, is_fatal=isinstance(error, Error))
                return lambda _: refused

        def call(route: Route, body: bytes, stopper: Stopper) -> mapping.Ended:
            size = None
            try:
                [outcome] = self._send(route, token, body, stopper)
                size = len(outcome.get("pickle") or str(outcome)) if isinstance(outcome, dict) else None
                return mapping.Ended(value_of(route, outcome, token), None, size or 0)
            except Exception as error:  # noqa: BLE001
                is_fatal = size is None and getattr(error, "code", "") not in ("link_lost", "build_mismatch", "message_too_large")
                return mapping.Ended(None, error.with_traceback(None), size or 0, is_fatal)  # its frames have the arguments

        return mapping.Mapper(self._name, prepare, min(2 * self._target.capacity(), _MAX_IN_FLIGHT), ordered, returns_exceptions, progress)

    @overload
    def map(  # type: ignore[misc]
        self,
        iterable: Iterable[Any],
        /,
        *iterables: Iterable[Any],
        kwargs: Mapping[str, Any] | None = None,
        return_exceptions: Literal[False] = False,
        progress: bool = False,
    ) -> list[R]: ...
    @overload
    def map(
        self,
        iterable: Iterable[Any],
        /,
        *iterables: Iterable[Any],
        kwargs: Mapping[str, Any] | None = None,
        return_exceptions: bool,
        progress: bool = False,
    ) -> list[R | Exception]: ...
    def map(
        self,
        iterable: Iterable[Any],
        /,
        *iterables: Iterable[Any],
        kwargs: Mapping[str, Any] | None = None,
        return_exceptions: bool = False,
        progress: bool = False,
    ) -> list[Any]:
        """Calls it for each item on as many replicas as it may have, commits their volumes, and returns the results in order.

        The first failure cancels the other calls, and is raised. It has a note that names its input, whose position is its `map_index`.

        Args:
            iterable: The first argument of each call.
            iterables: Further arguments. All must have the same length.
            kwargs: Keyword arguments for all calls.
            return_exceptions: An exception, a timeout or the loss of its replica becomes the result of that input.
            progress: Shows a bar on standard error.
        """
        mapper = self._mapper(kwargs, False, return_exceptions, progress)
        results: list[Any] = []
        with contextlib.closing(mapper.run((iterable, *iterables))) as calls:
            for index, ended in calls:
                results += [None] * (index + 1 - len(results))
                results[index] = mapper.value_of(ended)
        commit_calls()
        return results

    def imap(
        self,
        iterable: Iterable[Any],
        /,
        *iterables: Iterable[Any],
        kwargs: Mapping[str, Any] | None = None,
        ordered: bool = True,
        return_exceptions: bool = False,
        progress: bool = False,
    ) -> Generator[R, None, None]:
        """As `map`, but it reads the inputs and yields the results as it goes, in bounded memory. Nothing runs until it is iterated.

        Without `ordered`, results come as they are completed. `close` cancels the calls in flight.
        """
        mapper = self._mapper(kwargs, ordered, return_exceptions, progress)
        with contextlib.closing(mapper.run((iterable, *iterables))) as calls:
            for _, ended in calls:
                value = mapper.value_of(ended)
                if mapper.is_exhausted:  # `zip` would not ask for more
                    commit_calls()
                yield value
        commit_calls()

    async def imap_async(
        self,
        iterable: Iterable[Any] | AsyncIterable[Any],
        /,
        *iterables: Iterable[Any] | AsyncIterable[Any],
        kwargs: Mapping[str, Any] | None = None,
        ordered: bool = True,
        return_exceptions: bool = False,
        progress: bool = False,
    ) -> AsyncGenerator[R, None]:
        """The same for `async for`. The inputs may be async too."""
        import asyncio

        mapper = await asyncio.to_thread(self._mapper, kwargs, ordered, return_exceptions, progress)
        async with contextlib.aclosing(mapper.run_async((iterable, *iterables))) as calls:
            async for ended in calls:
                yield mapper.value_of(ended)
        await asyncio.to_thread(commit_calls)

    def spawn(self, /, *args: P.args, **kwargs: P.kwargs) -> SpawnedCall[R]:
        """Stores a call and returns. It outlives this process, and runs again if its replica is lost, up to four times in all."""
        route, token = self._target.route(), self._target.token()
        call = self._encode(route, args, kwargs, self._context(args, kwargs, waits=False))
        handle = stored_calls.spawn(route, token, call, dump_json(call))
        stored_calls.remember(route, handle)
        return SpawnedCall(f"{route.name}/{handle}", token=token)

    def commit(self, *, restart: bool = True) -> None:
        """Returns when its volumes have all that its calls have written, or raises `covey.CommitError`.

        Inside the function itself, it is `Volume.commit`. Another function cannot use it.

        Args:
            restart: A replica finishes its calls and ends if it runs any, has a file open for writing, or lacks what others have committed.
                Otherwise all go on, and what they have not yet flushed is left for a later commit.
        """
        self._commit("commit", "app.refresh" if restart else "app.commit")

    def reload(self, *, restart: bool = True) -> None:
        """Commits, and makes later calls see the latest version of its volumes. Inside the function itself, it is `Volume.reload`.

        Args:
            restart: Its replicas finish their calls and end, so that a class loads its files again. Otherwise the files change in place.
        """
        self._commit("reload", "app.reload" if restart else "app.update")

    def _commit(self, verb: str, op: Literal["app.commit", "app.refresh", "app.reload", "app.update"]) -> None:
        if not self._target.is_python:
            raise TypeError(f"{verb} is for Python's functions, and {self._name} is not one")
        if not is_replica():
            own = self._target.all_routes()
            commit_calls(besides=own)  # such as those that its calls have made
            for route in own:
                commit(route, op, EARLIER_S)
        elif self._target.route().name in (os.environ["COVEY_APP"], host.this.function):
            host.order_volumes(verb)
        else:
            cause = f"cannot {verb} the volumes of {self._name}: the replica of a function has no login"
            raise error_for("auth_failed", cause, f"call the volume's {verb}() inside {self._name}")

    @property
    def url(self) -> str:
        """The URL at which this process reaches its web endpoint or ASGI app. It needs the option `listen`."""
        path, route = self._target.web_path(self._name), self._target.route()
        for address in route.addresses():
            return (address if "://" in address else f"http://{address}") + path
        raise Error(f"app {route.name}: no address is known; see `peerd app list`", "unreachable")


if TYPE_CHECKING:

    class AsyncFunction(Function[P, R]):
        def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> Coroutine[Any, Any, R]: ...  # type: ignore[override]


def lookup(app: str, name: str, *, retries: int = 0, token: str | None = None) -> "Function[..., Any]":
    """Finds a function of a deployed app, which may be a C++ program. It starts no replica.

    It needs the cluster's login, or COVEY_APPS_FILE, which daemons give to jobs and apps.

    Args:
        app: The name of the app.
        name: The name of the function, or "Class.method".
        retries: How often a call is repeated if its replica is lost.
        token: The app's token, if it has one. The default is COVEY_HTTP_TOKEN.

    Raises:
        covey.CodeMismatchError: There is no such app or function.

    Examples:
        >>> embed = covey.lookup("embedder", "embed")  # doctest: +SKIP
        >>> vectors = embed.map(["one text", "another"])  # doctest: +SKIP
    """
    if not all(isinstance(each, str) and re.fullmatch(NAME, each) for each in (app, name)):
        raise ValueError(f"names have letters, digits and '._-', unlike {app!r} or {name!r}")
    check_count("retries", retries, 0, 1000)
    owner, _, member = name.partition(".")
    own_name = f"{app}.{owner}"
    known = set(listed_apps())
    if own_name not in known and (can_ask_daemons() or "COVEY_APPS_FILE" not in os.environ):
        known |= shared_cluster(f"find the app {app}").apps()
    if own_name in known:
        return Function(member or owner, _Deployed(own_name, True, retries, token_of(token)), None)
    if app in known:
        return Function(name, _Deployed(app, False, retries, token_of(token)), None)
    others = sorted(each.removeprefix(f"{app}.") for each in known if each.startswith(f"{app}."))
    cause = f"the app {app} has no function {owner}, only {', '.join(others)}" if others else f"there is no app {app}"
    raise CodeMismatchError(f"{cause}; see `peerd app list`", "unknown_function")
