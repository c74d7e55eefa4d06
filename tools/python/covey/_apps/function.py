"""The caller's view of functions, methods and spawned calls."""

import functools
import inspect
import os
import re
import threading
import time
from collections.abc import Callable, Coroutine, Iterable
from concurrent.futures import CancelledError, Future
from typing import TYPE_CHECKING, Any, Concatenate, Generic, ParamSpec, Protocol, TypeVar, overload

from .._exceptions import CodeMismatchError, CppError, Error, WorkerLostError
from .._running import unpickle_exception
from .cluster import shared_cluster
from .commits import commit
from .loading import main_name
from .options import check_count
from .routes import Route, Stopper, can_ask_daemons, listed_apps, route_to, token_in
from .values import dump_json, dump_pickle, is_same_secret, load_pickle, sign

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
    def token(self) -> str: ...
    def capacity(self) -> int: ...
    def web_path(self, name: str) -> str: ...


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
        if status == 200:
            try:
                return load_pickle(outcome["pickle"])
            except (ImportError, AttributeError) as error:
                advice = "install the package of its class here, or return plain values such as lists and dicts"
                raise Error(f"app {route.name} has returned a result that cannot be loaded here: {error}; {advice}") from error
        raise unpickle_exception(lambda: load_pickle(outcome["pickle"]), outcome["traceback"], f"app {route.name}")
    if status == 200:
        return value
    if status == CANCELLED:
        raise CancelledError(value)
    if status == 502:
        raise WorkerLostError(f"app {route.name}: {value}", "link_lost")
    raise (Error if outcome.get("language") == "python" else CppError)(f"app {route.name}: {value}")


class SpawnedCall(Generic[R]):
    """A stored call, which runs at least once and has one outcome. Its result is kept for seven days.

    Args:
        id: The attribute `id` of what `Function.spawn` has returned, in any program.
        token: The app's token, if it has one. The default is COVEY_HTTP_TOKEN.
    """

    def __init__(self, id: str, *, token: str | None = None) -> None:
        if not isinstance(id, str) or not re.fullmatch(_NAME + "/[0-9a-f]{40}", id):
            raise ValueError(f"this is not the id of a spawned call: {id!r}")
        self.id, self._token = id, _token_of(token)
        self._app, _, handle = id.partition("/")
        self._path = f"/calls/{handle}"

    def __repr__(self) -> str:
        return f"covey.SpawnedCall({self.id!r})"

    def done(self) -> bool:
        """Returns whether it has an outcome. Raises `covey.ObjectLostError` if it is unknown or has expired."""
        return route_to(self._app).request("GET", self._path + "/done", self._token) is True

    def result(self, timeout: float | None = None) -> R:
        """Waits for its result, or raises its exception. Raises TimeoutError after `timeout` seconds, and the call goes on."""
        began, pause = time.monotonic(), 0.01
        while not self.done():  # a request that waited in the replica would count as load, and start another
            left = float("inf") if timeout is None else began + timeout - time.monotonic()
            if left <= 0:
                raise TimeoutError(f"the call {self.id} has not ended within {timeout} s")
            time.sleep(min(pause, left))
            pause = min(1.5 * pause, 1)
        route = route_to(self._app)
        value: R = _value_of(route, route.request("GET", self._path, self._token), self._token)
        return value

    def cancel(self) -> None:
        """Cancels it unless it has ended. `result` then raises `concurrent.futures.CancelledError`."""
        route_to(self._app).request("DELETE", self._path, self._token)


class Function(Generic[P, R]):
    """A function or method of an app, from `App.function`, `covey.method`, `covey.batched` or `covey.lookup`.

    Calling it directly runs it in this process. Its methods run it in a replica. They raise the function's own exception, with the
    replica's traceback as its cause, `covey.WorkerLostError` if the replica has ended, and `covey.ResourceError` if none can start.
    """

    def __init__(self, name: str, target: Target, local: Callable[..., Any] | None) -> None:
        if local is not None:
            functools.update_wrapper(self, local, updated=())
        self._name, self._target, self._local = name, target, local

    def __repr__(self) -> str:
        return f"<covey.Function {self._name}>"

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        if self._local is None:
            raise TypeError(f"{self._name} runs only in its app; use {self._name}.call(...)")
        value: R = self._local(*args, **kwargs)
        return value

    def _encode(self, route: Route, args: tuple[Any, ...], kwargs: dict[str, Any]) -> bytes:
        key = route.key() if self._target.is_python else None
        if key or (self._target.is_python and self._target.token()):
            text, main = dump_pickle((args, kwargs), f"the arguments of {self._name}"), main_name()
            signature = sign(key, "call", route.name, self._name, main, text) if key else None
            return dump_json({"function": self._name, "main": main, "pickle": text, "signature": signature})
        if kwargs:
            raise TypeError(f"{self._name} is called with JSON, so it takes no keyword arguments")
        return dump_json({"function": self._name, "arguments": args})

    def _call(self, args: tuple[Any, ...], kwargs: dict[str, Any], stopper: Stopper | None) -> R:
        route = self._target.route()
        body, retries, token = self._encode(route, args, kwargs), self._target.retries, self._target.token()
        while True:
            try:
                outcome = route.request("POST", "/call", token, body, stopper)
            except WorkerLostError:
                if retries == 0:
                    raise
                retries -= 1
                route.request("GET", "/hold?load=false", token, None, stopper)  # waits for a gateway and a replica
            else:
                value: R = _value_of(route, outcome, token)
                return value

    def call(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        """Runs it in a replica, and returns its result. Ctrl-C cancels the call."""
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

    def map(self, iterable: Iterable[Any], /, *iterables: Iterable[Any]) -> list[R]:
        """Calls it for each item on as many replicas as it may have, and returns the results in order.

        Several iterables give several arguments, and must have the same length. The first failure cancels the other calls, and is raised.
        """
        slots = threading.Semaphore(min(2 * self._target.capacity(), _MAX_IN_FLIGHT))
        stopper = Stopper()
        results: list[Any] = []
        failures: list[BaseException] = []
        running: set[threading.Thread] = set()

        def run(index: int, args: tuple[Any, ...]) -> None:
            try:
                results[index] = self._call(args, {}, stopper)
            except BaseException as error:  # noqa: BLE001
                failures.append(error)
                stopper.stop()
            finally:
                running.discard(threading.current_thread())
                slots.release()

        try:
            for index, args in enumerate(zip(iterable, *iterables, strict=True)):
                slots.acquire()
                if failures:
                    break
                results.append(None)
                running.add(thread := threading.Thread(target=run, args=(index, args), daemon=True))
                thread.start()
            for thread in list(running):
                thread.join()
        finally:
            stopper.stop()
        if failures:
            raise failures[0]
        return results

    def spawn(self, /, *args: P.args, **kwargs: P.kwargs) -> SpawnedCall[R]:
        """Stores a call and returns. It outlives this process, and runs again if its replica is lost, up to four times in all."""
        route, token = self._target.route(), self._target.token()
        handle = route.request("PUT", f"/spawn/{os.urandom(16).hex()}", token, self._encode(route, args, kwargs))
        return SpawnedCall(f"{route.name}/{handle}", token=token)

    def commit(self) -> None:
        """Returns when its volumes have all that its calls have written, or raises `covey.CommitError`. Warns of replaced files.

        A replica goes on, unless it runs calls, has a file open for writing, or lacks what others have committed. Then it ends as in
        `reload`. It needs the login, so another function cannot use it.
        """
        self._commit("commit")

    def reload(self) -> None:
        """Commits, and makes later calls see the latest version of its volumes. For that, its replicas finish their calls and end."""
        self._commit("reload")

    def _commit(self, verb: str) -> None:
        if not self._target.is_python:
            raise TypeError(f"{verb} is for Python's functions, and {self._name} is not one")
        route = self._target.route()
        cluster = route.cluster(f"{verb} the volumes of {self._name}")
        commit(cluster, route, "app.reload" if verb == "reload" else "app.refresh", self._target.token())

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
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise TypeError(f"{function.__name__} is a generator, which an app cannot run; return a list, or stream from an ASGI app")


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


def batched(*, max_size: int = 32, max_wait: float = 0.01) -> _Batcher:
    """Like `covey.method`, for a method that takes a list of items and returns a list of their results. Each caller passes one item.

    If a batch raises an exception, each of its items runs again alone, so that one bad item fails no other.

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
        if len(kinds) != 2 or kinds[1] > inspect.Parameter.POSITIONAL_OR_KEYWORD:
            raise TypeError(f"{function.__name__} must take self and one list, because it is batched")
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
