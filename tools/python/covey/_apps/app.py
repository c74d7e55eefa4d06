"""`covey.App`, and the definitions of its functions."""

import contextlib
import dataclasses
import inspect
import os
import sys
from collections.abc import Callable, Coroutine, Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, ParamSpec, Protocol, TypeVar, overload

from .._exceptions import Error
from .cluster import shared_cluster
from .function import Function, Method, check_callable
from .image import Image
from .loading import end_if_loading, main_name
from .options import Needs, Serving, check_name
from .own_daemon import any_cluster
from .routes import Route, route_to, token_in
from .storage import Secret, Volume

if TYPE_CHECKING:
    from .function import AsyncFunction

P = ParamSpec("P")
R = TypeVar("R")
T = TypeVar("T")

_MAX_NAMES = 56  # peerd's 64, without a dot and the suffix of a run

# In a replica: its app's name with the prefix under which that was deployed, and all that its files define.
replica_prefixes: dict[str, str] = {}
replica_definitions: dict[tuple[str, str], "Definition"] = {}


class Definition:
    """A function or class with its options, which becomes one app of peerd. `place` is its file and line."""

    is_python = True

    def __init__(self, app: "App", name: str, value: Any, place: str, needs: Needs, serving: Serving) -> None:
        self.app, self.name, self.value, self.place, self.needs, self.serving = app, name, value, place, needs, serving
        self.retries = serving.retries
        self.is_class = isinstance(value, type)
        self.methods: dict[str, Method[..., Any, Any]] = {}
        if self.is_class:
            members = {key: each for base in reversed(value.__mro__) for key, each in vars(base).items()}
            self.methods = {check_name(key, "a method"): each for key, each in members.items() if isinstance(each, Method)}
        self._check()
        module = sys.modules[value.__module__]
        self.module = main_name() if value.__module__ == "__main__" else value.__module__
        self.path = Path(os.path.abspath(module.__file__ or ""))
        # The calls that keep one replica busy.
        self.slots = serving.concurrency * max([1, *(each.max_size for each in self.methods.values())])

    def _check(self) -> None:
        if not self.is_class:
            check_callable(self.value)
        elif not self.methods:
            raise TypeError("it has no method with @covey.method or @covey.batched")
        elif self.serving.asgi or self.serving.schedule is not None:
            raise TypeError("asgi and schedule are options of functions, not of classes")
        if not os.path.isfile(getattr(sys.modules.get(self.value.__module__), "__file__", None) or ""):
            raise TypeError("replicas import it, so it must be defined in a file; a notebook can import that file")
        if "." in self.value.__qualname__ or self.value.__name__ == "<lambda>":
            raise TypeError("replicas import it, so it must be defined at the top level of its file")
        if self.is_class or self.serving.asgi or self.serving.schedule is not None:
            try:
                inspect.signature(self.value).bind()
            except TypeError as error:
                raise TypeError(f"its replicas or its schedule call it without arguments, but it is {error}") from None
        if len(self.app.name + self.name) > _MAX_NAMES:
            raise ValueError(f"its name and its app's have more than {_MAX_NAMES} characters together")

    def route(self) -> Route:
        prefix = self.app._prefix or (replica_prefixes.get(self.app.name, self.app.name) if replica_prefixes else None)
        if prefix is None:
            advice = f"call it inside `with app.run():`, or find the deployed one with covey.lookup({self.app.name!r}, ...)"
            raise Error(f"{self.name} is not running; {advice}", "shut_down")
        return route_to(f"{prefix}.{self.name}")

    def token(self) -> str:
        return token_in(self.serving.token_secret or "") or token_in()

    def capacity(self) -> int:
        return self.slots * self.serving.replicas

    def web_path(self, name: str) -> str:
        if self.serving.listen is None:
            raise Error(f"{self.name} is no web endpoint; give it the option listen", "bad_argument")
        return f"/{name}" if self.is_class else "/"


class _Decorator(Protocol):
    @overload
    def __call__(self, value: type[T], /) -> type[T]: ...  # type: ignore[misc]
    @overload
    def __call__(self, value: Callable[P, Coroutine[Any, Any, R]], /) -> "AsyncFunction[P, R]": ...  # type: ignore[misc]
    @overload
    def __call__(self, value: Callable[P, R], /) -> Function[P, R]: ...


class App:
    """Functions and classes that run together. Each has its own environment, resources and replicas, and can call the others.

    Args:
        name: Letters, digits, '_' and '-'. The function `f` is deployed as the app `NAME.f` of peerd.

    Examples:
        >>> app = covey.App("numbers")
        >>> @app.function(max_replicas=4)  # doctest: +SKIP
        ... def square(number: int) -> int:
        ...     return number * number
        >>> with app.run():  # doctest: +SKIP
        ...     square.map(range(4))
        [0, 1, 4, 9]
    """

    def __init__(self, name: str) -> None:
        self.name = check_name(name, "an app")
        if name.startswith("_"):
            raise ValueError(f"the name of an app begins with a letter or digit, unlike {name!r}")
        self._definitions: dict[str, Definition] = {}
        self._prefix: str | None = None

    def __repr__(self) -> str:
        return f"covey.App({self.name!r})"

    @overload
    def function(self, value: type[T], /) -> type[T]: ...  # type: ignore[misc]
    @overload
    def function(self, value: Callable[P, Coroutine[Any, Any, R]], /) -> "AsyncFunction[P, R]": ...  # type: ignore[misc]
    @overload
    def function(self, value: Callable[P, R], /) -> Function[P, R]: ...
    @overload
    def function(
        self,
        /,
        *,
        name: str | None = None,
        image: Image | None = None,
        cpus: int = 0,
        gpus: int = 0,
        memory_mib: int = 0,
        resources: Mapping[str, int] | None = None,
        where: Mapping[str, str] | None = None,
        volumes: Mapping[str, str | Volume] | None = None,
        secrets: Sequence[str | Secret] = (),
        env: Mapping[str, str] | None = None,
        files: Sequence[str | os.PathLike[str]] = (),
        min_replicas: int = 0,
        max_replicas: int | None = None,
        concurrency: int = 1,
        idle_timeout: float = 60,
        start_timeout: float = 600,
        retries: int = 0,
        listen: int | str | None = None,
        token_secret: str | None = None,
        allow_unauthenticated: bool = False,
        asgi: bool = False,
        schedule: str | None = None,
        zone: str | None = None,
    ) -> _Decorator: ...
    def function(self, value: Any = None, /, **options: Any) -> Any:
        """Adds a function or class at the top level of a file to the app. `cls` is the same decorator.

        Each replica of a class makes one instance, without arguments, and serves its methods with `covey.method` or `covey.batched`.

        Args:
            name: Its name in the app, by default its own.
            image: Its environment. By default it uses the hosts' Python, and prefers one at the path of yours.
            cpus: The CPUs that each replica reserves.
            gpus: The GPUs of each replica.
            memory_mib: The memory that each replica reserves.
            resources: Custom resources that each replica reserves.
            where: Labels that the daemons of its replicas must have.
            volumes: Maps each folder to a volume. A folder with ":ro" at its end is read-only.
            secrets: The secrets that it gets as variables.
            env: Other variables, which are stored in plain text.
            files: Files and folders for its working directory, relative to its own file. The modules that it imports are sent anyway.
            min_replicas: The replicas that always run once it is deployed.
            max_replicas: The most that it gets. By default it is `min_replicas`, or 1.
            concurrency: The calls or batches that one replica runs at a time.
            idle_timeout: The seconds without calls after which its last replica stops.
            start_timeout: The seconds that a replica may take to import its file and make its instance.
            retries: How often a call is repeated if its replica is lost.
            listen: Makes it a web endpoint at this port or "IP:PORT". 0 is any free port.
            token_secret: The secret with the token that all its callers need once it is deployed.
            allow_unauthenticated: Lets it listen beyond loopback without a token.
            asgi: The function returns an ASGI app, which uvicorn serves. Its image must have uvicorn.
            schedule: A cron expression, by which a job calls the deployed function.
            zone: The time zone of the schedule, by default UTC.

        Raises:
            TypeError, ValueError: An option or the function does not fit. The message begins with the file and line.
        """
        caller = sys._getframe(1)
        place = f"{os.path.relpath(caller.f_code.co_filename)}:{caller.f_lineno}"
        with _located(place):
            if unknown := set(options) - set(_DEFAULTS):
                raise TypeError(f"there is no option {min(unknown)!r}; the options are {', '.join(_DEFAULTS)}")
            given = _DEFAULTS | options
            needs, serving = Needs(given), Serving(**{each.name: given[each.name] for each in dataclasses.fields(Serving)})

        def decorate(value: Any) -> Any:
            name = given["name"] if given["name"] is not None else getattr(value, "__name__", "it")
            with _located(f"{place}: {name}"):
                definition = Definition(self, name, value, place, needs, serving)
                if check_name(name, "a function") in self._definitions:
                    raise ValueError(f"the app has this name already, from {self._definitions[name].place}")
            self._definitions[name] = definition
            if replica_prefixes:
                replica_definitions[self.name, name] = definition
            if not definition.is_class:
                return Function(name, definition, value)
            value._covey_target = definition
            return value

        return decorate if value is None else decorate(value)

    cls = function

    @contextlib.contextmanager
    def run(self) -> Iterator[None]:
        """Runs the functions for the time of a `with` block, on the login's cluster, or on this machine if there is none.

        They have names of their own, so a deployment of the app is not affected. They end with the block, or with this process.

        Raises:
            covey.DeploymentError: A secret is missing, an image cannot be built, or a function does not start.
            covey.CommitError: At the end of the block, a volume lacks files that a function has written.
        """
        end_if_loading()
        from .deployment import running

        if self._prefix is not None:
            raise Error(f"the app {self.name} is running already")
        with running(any_cluster(f"run the app {self.name}"), self.name, list(self._definitions.values())) as prefix:
            self._prefix = prefix
            try:
                yield
            finally:
                self._prefix = None

    def deploy(self) -> None:
        """Keeps the functions under their names on the login's cluster, as `peerd deploy FILE.py` does.

        Raises:
            covey.DeploymentError: A secret is missing, an image cannot be built, or a function does not start. All keep their old builds.
        """
        end_if_loading()
        from .deployment import deploy

        deploy(shared_cluster(f"deploy the app {self.name}"), self.name, list(self._definitions.values()))


_DEFAULTS: dict[str, Any] = {
    **dict.fromkeys(("name", "image", "resources", "where", "volumes", "env", "max_replicas")),
    **dict.fromkeys(("listen", "token_secret", "schedule", "zone")),
    **dict.fromkeys(("cpus", "gpus", "memory_mib", "min_replicas", "retries"), 0),
    **dict.fromkeys(("secrets", "files"), ()),
    **dict.fromkeys(("allow_unauthenticated", "asgi"), False),
    "concurrency": 1,
    "idle_timeout": 60,
    "start_timeout": 600,
}


@contextlib.contextmanager
def _located(place: str) -> Iterator[None]:
    try:
        yield
    except (TypeError, ValueError) as error:
        raise type(error)(f"{place}: {error}") from None
