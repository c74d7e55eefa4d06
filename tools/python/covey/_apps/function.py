"""The caller's view of functions, methods and spawned calls."""

import contextlib
import copy
import functools
import inspect
import json
import os
import re
import threading
import time
from collections.abc import AsyncGenerator, AsyncIterable, Callable, Coroutine, Generator, Iterable, Mapping
from concurrent.futures import CancelledError, Future
from typing import TYPE_CHECKING, Any, Concatenate, Generic, Literal, ParamSpec, Protocol, TypeVar, overload

from .._control_errors import error_for
from .._exceptions import CodeMismatchError, CppError, Error, TimedOutError, WorkerLostError
from .._running import unpickle_exception
from . import host, mapping, stored_calls
from .channel import Channel
from .cluster import is_replica, shared_cluster
from .commits import commit, commit_after_map, commit_called
from .freshness import check_copies, note_reload
from .loading import main_name
from .notices import warn_once
from .options import POLICY_OPTIONS, REPLICA_OPTIONS, Policy, check_count
from .routes import Route, Stopper, can_ask_daemons, listed_apps, print_output, route_to, token_in
from .uncommitted import commit_calls, forget_calls, note_call
from .values import dump_json, dump_pickle, is_same_secret, load_pickle, sign
from .work import Overrides

P = ParamSpec("P")
R = TypeVar("R")
T = TypeVar("T")
L = TypeVar("L")

CANCELLED = 499
_MAX_IN_FLIGHT = 240  # `peerd forward` carries 256 connections
_NAME = r"[A-Za-z0-9_][A-Za-z0-9._-]*"


class Target(Protocol):
    """Where the calls of a function go."""

    is_python: bool
    retries: int

    def route(self) -> Route: ...
    def all_routes(self) -> list[Route]: ...  # with those of its variants
    def token(self) -> str: ...
    def capacity(self) -> int: ...
    def web_path(self, name: str) -> str: ...
    def variant(self, options: Mapping[str, Any]) -> "Target": ...


def _token_of(given: str | None) -> str:
    if given is not None and not (isinstance(given, str) and re.fullmatch("[!-~]*", given.strip())):
        raise ValueError("a token is a text of visible ASCII characters")
    return token_in() if given is None else given.strip()


def _value_of(route: Route, outcome: Any, token: str) -> Any:
    if not isinstance(outcome, dict) or "status" not in outcome:
        raise Error(f"app {route.name} does not serve functions: its answer is no outcome", "protocol_error")
    status, value = outcome["status"], outcome.get("value")
    if "pickle" in outcome:
        key = route.key()
        if not (is_same_secret(outcome.get("signature"), sign(key, "outcome", outcome["pickle"])) if key else token):
            raise Error(f"app {route.name}: the result is a pickle, which needs the owner's login or the app's token", "auth_failed")
        if "warnings" in outcome:
            warn_once(outcome["warnings"])
        if "writes" in outcome:
            route.writes_volumes = True
        stored_calls.take_over(outcome)
        if status == 200:
            try:
                return load_pickle(outcome["pickle"])
            except (ImportError, AttributeError) as error:
                advice = "install the package of its class here, or return plain values such as lists and dicts"
                raise Error(f"app {route.name} has returned a result that cannot be loaded here: {error}; {advice}") from error
        failure = unpickle_exception(lambda: load_pickle(outcome["pickle"]), outcome["traceback"], f"app {route.name}")
        if isinstance(failure, ModuleNotFoundError) and failure.name == Overrides.__module__:
            raise error_for("too_old", f"app {route.name} was deployed by a covey without options() and bind()", "deploy it again")
        raise failure
    if status == 200:
        return value
    if status == CANCELLED:
        raise CancelledError(value)
    if status == 504 and outcome.get("language") == "python":
        raise TimedOutError(f"app {route.name}: {value}", "timed_out")
    if status == 502:
        raise WorkerLostError(f"app {route.name}: {value}", "link_lost")
    raise (Error if outcome.get("language") == "python" else CppError)(f"app {route.name}: {value}")


class SpawnedCall(Generic[R]):
    """A stored call, which runs at least once and has one outcome, once its files are committed. That is kept for seven days.

    Args:
        id: The attribute `id` of what `Function.spawn` has returned, in any program.
        token: The app's token, if it has one. The default is COVEY_HTTP_TOKEN.
    """

    def __init__(self, id: str, *, token: str | None = None) -> None:
        if not isinstance(id, str) or not re.fullmatch(_NAME + "/[0-9a-f]{40}", id):
            raise ValueError(f"this is not the id of a spawned call: {id!r}")
        self.id, self._token = id, _token_of(token)
        self._app, _, self._handle = id.partition("/")
        self._path = f"/calls/{self._handle}"
        self._sent_at = 0.0  # known only to the process that has spawned it

    def __repr__(self) -> str:
        return f"covey.SpawnedCall({self.id!r})"

    def done(self) -> bool:
        """Returns whether it has an outcome. Raises `covey.ObjectLostError` if it is unknown or has expired."""
        route = route_to(self._app)
        known = stored_calls.ask_daemon(route, verb="done", handle=self._handle)
        return bool(known and known["done"]) or self._ask_if_done(route, stored_calls.PATIENCE_S if known else None)

    def _ask_if_done(self, route: Route, limit: float | None) -> bool:
        """The request also starts a replica for a call that waits."""
        return stored_calls.ask_replica(route, limit, "GET", self._path + "/done", self._token) is True

    def result(self, timeout: float | None = None) -> R:
        """Waits for its result, or raises its exception. Raises TimeoutError after `timeout` seconds, and the call goes on."""
        route, pause = route_to(self._app), 0.01
        give_up = time.monotonic() + (float("inf") if timeout is None else timeout)
        is_known, outcome = stored_calls.find_outcome(route, self._handle)
        while outcome is None:  # a request that waited in the replica would count as load, and start another
            has_limit = is_known and timeout is not None  # otherwise it may have ended long ago
            if self._ask_if_done(route, max(give_up - time.monotonic(), stored_calls.PATIENCE_S) if has_limit else None):
                outcome = route.request("GET", self._path, self._token)
                break
            if (left := give_up - time.monotonic()) <= 0:
                raise TimeoutError(f"the call {self.id} has not ended within {timeout} s")
            time.sleep(min(pause, left))
            pause = min(1.5 * pause, 1)
        if route.unfetched is not None and self._handle in route.unfetched:
            route.unfetched.discard(self._handle)
            for line in outcome.get("output", "").splitlines():
                print_output(*json.loads(line))
        if isinstance(outcome, dict):
            check_copies(outcome, self._sent_at)
            note_call(outcome, commit_called)
        value: R = _value_of(route, outcome, self._token)
        return value

    def cancel(self) -> None:
        """Cancels it unless it has ended. `result` then raises `concurrent.futures.CancelledError`."""
        route = route_to(self._app)
        if not stored_calls.ask_daemon(route, verb="cancel", handle=self._handle):
            route.request("DELETE", self._path, self._token)
        if route.unfetched is not None:
            route.unfetched.discard(self._handle)


class Function(Generic[P, R]):
    """A function or method of an app, from `App.function`, `covey.method`, `covey.batched` or `covey.lookup`.

    Calling it directly runs it in this process. Its methods run it in a replica. They raise the function's own exception, with the
    replica's traceback as its cause, `covey.WorkerLostError` if the replica has ended, and `covey.ResourceError` if none can start.
    """

    def __init__(self, name: str, target: Target, local: Callable[..., Any] | None) -> None:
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
                combination of those has replicas of its own, from its first call on.
        """
        if unknown := options.keys() - {*POLICY_OPTIONS, *REPLICA_OPTIONS}:
            raise TypeError(f"a call cannot override {min(unknown)!r}, only {', '.join(POLICY_OPTIONS + REPLICA_OPTIONS)}")
        result = copy.copy(self)
        result._overrides = self._overrides | {name: each for name, each in options.items() if name in POLICY_OPTIONS}
        Policy(**result._overrides)
        if others := {name: each for name, each in options.items() if name in REPLICA_OPTIONS}:
            result._target = self._target.variant(others)
        return result

    def bind(self, /, *args: Any, **kwargs: Any) -> "Function[P, R]":
        """For a method: returns that of the instance with these arguments, which each replica makes at their first use."""
        result = copy.copy(self)
        result._parameters, result._local = copy.deepcopy((args, kwargs)), None
        return result

    def _encode(self, route: Route, args: tuple[Any, ...], kwargs: dict[str, Any]) -> dict[str, Any]:
        key = route.key() if self._target.is_python else None
        if key or (self._target.is_python and self._target.token()):
            more = (Overrides(self._overrides), self._parameters) if self._overrides or self._parameters else ()
            text, main = dump_pickle((args, kwargs, *more), f"the arguments of {self._name}"), main_name()
            signature = sign(key, "call", route.name, self._name, main, text) if key else None
            return {"function": self._name, "main": main, "pickle": text, "signature": signature}
        if kwargs:
            raise TypeError(f"{self._name} is called with JSON, so it takes no keyword arguments")
        if self._parameters or self._overrides.keys() - {"retries"}:
            raise TypeError(f"{self._name} is called with JSON, so it takes no parameters, and no option but retries")
        return {"function": self._name, "arguments": args}

    def _send(self, route: Route, token: str, body: bytes, stopper: Stopper | None, items: Channel | None = None) -> Any:
        retries, sent_at = (self._overrides.get("retries", self._target.retries), time.time())
        while True:
            try:
                outcome = route.request("POST", "/call" if items is None else "/stream", token, body, stopper)
                if isinstance(outcome, dict):
                    check_copies(outcome, sent_at)
                    note_call(outcome, commit_called)
                return outcome
            except WorkerLostError:
                route.has_lost_replica = True
                if retries == 0 or (items is not None and items.has_had_items):
                    raise
                retries -= 1
                route.request("GET", "/hold?load=false", token, None, stopper)  # waits for a gateway and a replica

    def _call(self, args: tuple[Any, ...], kwargs: dict[str, Any], stopper: Stopper | None) -> R:
        route, token = self._target.route(), self._target.token()
        value: R = _value_of(route, self._send(route, token, dump_json(self._encode(route, args, kwargs)), stopper), token)
        return value

    def call(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        """Runs it in a replica, and returns its result, which for a generator is a list. Ctrl-C cancels the call."""
        return self._call(args, kwargs, None)

    async def call_async(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        """The same for asyncio. Cancelling the task cancels the call."""
        import asyncio

        stopper = Stopper()
        future: Future[R] = Future()
        future.set_running_or_notify_cancel()

        def run() -> None:
            try:
                future.set_result(self._call(args, kwargs, stopper))
            except StopIteration as error:  # asyncio refuses it
                future.set_exception(RuntimeError(f"{self._name} has raised {error!r}"))
            except BaseException as error:  # noqa: BLE001
                future.set_exception(error)

        threading.Thread(target=run, daemon=True).start()
        try:
            return await asyncio.wrap_future(future)
        finally:
            stopper.stop()

    def _source(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> mapping.Source:
        route, token = self._target.route(), self._target.token()
        body = dump_json(self._encode(route, args, kwargs))

        def fill(items: Channel, stopper: Stopper) -> None:
            stopper.on_item = lambda item: items.put(_value_of(route, item, token), len(item["pickle"]))
            rest = _value_of(route, self._send(route, token, body, stopper, items), token)
            if type(rest) is not list or rest:
                raise TypeError(f"{self._name} is no generator; use its method call")

        return fill

    def stream(self, /, *args: P.args, **kwargs: P.kwargs) -> Generator[Any, None, None]:
        """Runs a generator in a replica, and yields its items as they come. It starts at the first `next`, and `close` cancels it."""
        return mapping.stream(self._source(args, kwargs))

    def stream_async(self, /, *args: P.args, **kwargs: P.kwargs) -> AsyncGenerator[Any, None]:
        """The same for `async for`."""
        return mapping.stream_async(self._source(args, kwargs))

    def _mapper(self, kwargs: Mapping[str, Any] | None, ordered: bool, returns_exceptions: bool, progress: bool) -> mapping.Mapper:
        token, common = self._target.token(), dict(kwargs or {})
        then = {"then": "flush" if self._target.route().has_cluster() else "commit"}  # only a login can commit all replicas at the end

        def prepare(args: tuple[Any, ...]) -> Callable[[Stopper], mapping.Ended]:
            route = self._target.route()
            try:
                request = self._encode(route, args, common)
                return functools.partial(call, route, dump_json(request | then if self._target.is_python else request))
            except Exception as error:  # noqa: BLE001
                refused = mapping.Ended(None, error, is_fatal=isinstance(error, Error))
                return lambda _: refused

        def call(route: Route, body: bytes, stopper: Stopper) -> mapping.Ended:
            size = None
            try:
                outcome = self._send(route, token, body, stopper)
                size = len(outcome.get("pickle") or str(outcome)) if isinstance(outcome, dict) else None
                return mapping.Ended(_value_of(route, outcome, token), None, size or 0)
            except Exception as error:  # noqa: BLE001
                is_fatal = size is None and getattr(error, "code", "") not in ("link_lost", "build_mismatch", "message_too_large")
                return mapping.Ended(None, error.with_traceback(None), size or 0, is_fatal)  # its frames have the arguments

        return mapping.Mapper(self._name, prepare, min(2 * self._target.capacity(), _MAX_IN_FLIGHT), ordered, returns_exceptions, progress)

    def _finish_map(self) -> None:
        if (route := self._target.route()).writes_volumes:
            forget_calls(route.name)
            commit_after_map(route, self._target.token())
        commit_calls()  # those that its calls have made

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
        if results:
            self._finish_map()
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
                    self._finish_map()
                    yield value
                    return
                yield value
        self._finish_map()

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
        await asyncio.to_thread(self._finish_map)

    def spawn(self, /, *args: P.args, **kwargs: P.kwargs) -> SpawnedCall[R]:
        """Stores a call and returns. It outlives this process, and runs again if its replica is lost, up to four times in all."""
        route, token = self._target.route(), self._target.token()
        call, sent_at = self._encode(route, args, kwargs), time.time()
        handle = stored_calls.spawn(route, token, call, dump_json(call))
        stored_calls.remember(route, handle)
        spawned: SpawnedCall[R] = SpawnedCall(f"{route.name}/{handle}", token=token)
        spawned._sent_at = sent_at
        return spawned

    def commit(self, *, restart: bool = True) -> None:
        """Returns when its volumes have all that its calls have written, or raises `covey.CommitError`. Warns of replaced files.

        Inside the function itself, it is `Volume.commit`. Another function cannot use it.

        Args:
            restart: A replica ends as in `reload` if it runs calls, has a file open for writing, or lacks what others have committed.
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
            for route in own:
                forget_calls(route.name)
            commit_calls()  # such as those that its calls have made
            for route in own:
                began = time.time()
                commit(route.cluster(f"{verb} the volumes of {self._name}"), route, op, self._target.token())
                if verb == "reload":
                    note_reload(route.name, began)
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


class Method(Generic[P, R, L]):
    """A Function when it is taken from its class, and an ordinary method, of the type L, when it is taken from an instance."""

    def __init__(self, function: Callable[..., Any], max_size: int = 0, max_wait: float = 0) -> None:
        check_callable(function)
        self.function, self.max_size, self.max_wait = function, max_size, max_wait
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


def check_callable(function: object) -> None:
    if not inspect.isfunction(function):
        raise TypeError(f"only what `def` or `class` defines can be part of an app, not {function!r}")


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

    If a batch raises an exception, each of its items runs again alone, so that one bad item fails no other. Below `@app.function`,
    it batches a plain function.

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


class _Deployed:
    """A function that was found by its name."""

    def __init__(self, app: str, is_python: bool, retries: int, token: str) -> None:
        self._app, self.is_python, self.retries, self._token = app, is_python, retries, token

    def token(self) -> str:
        return self._token

    def route(self) -> Route:
        return route_to(self._app)

    def all_routes(self) -> list[Route]:
        return [self.route()]

    def variant(self, options: Mapping[str, Any]) -> Target:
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
    if not all(isinstance(each, str) and re.fullmatch(_NAME, each) for each in (app, name)):
        raise ValueError(f"names have letters, digits and '._-', unlike {app!r} or {name!r}")
    check_count("retries", retries, 0, 1000)
    owner, _, member = name.partition(".")
    own_name = f"{app}.{owner}"
    known = set(listed_apps())
    if own_name not in known and (can_ask_daemons() or "COVEY_APPS_FILE" not in os.environ):
        known |= shared_cluster(f"find the app {app}").apps()
    if own_name in known:
        return Function(member or owner, _Deployed(own_name, True, retries, _token_of(token)), None)
    if app in known:
        return Function(name, _Deployed(app, False, retries, _token_of(token)), None)
    others = sorted(each.removeprefix(f"{app}.") for each in known if each.startswith(f"{app}."))
    cause = f"the app {app} has no function {owner}, only {', '.join(others)}" if others else f"there is no app {app}"
    raise CodeMismatchError(f"{cause}; see `peerd app list`", "unknown_function")
