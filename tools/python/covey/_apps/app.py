"""`covey.App`, and the definitions of its functions."""

import contextlib
import datetime
import os
import sys
import types
from collections.abc import Callable, Coroutine, Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, ParamSpec, Protocol, TypeVar, overload

from .._exceptions import Error
from . import host
from .app_state import replica_prefixes
from .cluster import shared_cluster
from .digest import digest_of
from .function import Function
from .image import Image
from .instances import needs_arguments
from .loading import end_if_loading, main_name
from .methods import Method
from .options import OPTIONS, POLICY_OPTIONS, SERVING_OPTIONS, Needs, Policy, Serving, check_name
from .own_daemon import any_cluster
from .routes import Route, route_to, token_in
from .sources import root_of
from .storage import Secret, Volume
from .work import Handler

if TYPE_CHECKING:
    from .deployment import Run
    from .function import AsyncFunction

P = ParamSpec("P")
R = TypeVar("R")
T = TypeVar("T")

_MAX_NAMES = 56  # peerd's 64, without a dot and the suffix of a run

# In a replica: all that its files define.
replica_definitions: dict[tuple[str, str], "Definition"] = {}


class Definition:
    """A function or class with its options, which becomes one app of peerd. `place` is its file and line."""

    is_python = True

    def __init__(self, app: "App", name: str, decorated: Any, place: str, given: Mapping[str, Any]) -> None:
        self._decorated, is_batched = decorated, isinstance(decorated, Method) and decorated.max_size
        value: Any = decorated.function if is_batched else decorated
        self.app, self.name, self.value, self.place, self._given = app, name, value, place, given
        self.deployed_name = name  # another for a variant
        self.needs, self.serving, self.policy = _read_options(given)
        self.retries = self.policy.retries
        self.is_class = isinstance(value, type)
        if self.is_class:
            members = {key: each for base in reversed(value.__mro__) for key, each in vars(base).items()}
            self.methods = {check_name(key, "a method"): each for key, each in members.items() if isinstance(each, Method)}
        else:
            self.methods = {name: decorated if is_batched else Method(value)}
        self._check()
        module = sys.modules[value.__module__]
        self.module = main_name() if value.__module__ == "__main__" else value.__module__
        self.path = Path(os.path.abspath(module.__file__ or ""))
        self.file = str(self.path.relative_to(root_of(self.module, self.path)))  # in a replica's folder

    @property
    def slots(self) -> int:
        """The calls that keep one replica busy."""
        return self.serving.concurrency * max(each.max_size or 1 for each in self.methods.values())

    def handlers(self) -> list[Handler]:
        def bound(function: Any) -> Any:
            return types.MethodType(function, self) if self.is_class else function

        return [Handler(name, bound(each.function), each.max_size, each.max_wait) for name, each in self.methods.items()]

    def variant(self, options: Mapping[str, Any]) -> "Definition":
        """Returns it with other replicas, which a run starts at their first call."""
        given: dict[str, Any] = {**self._given, "min_replicas": 0, "max_replicas": self.serving.replicas}
        given |= {"gpu_model": None} if options.get("gpus") == 0 else {}
        result = Definition(self.app, self.name, self._decorated, self.place, _merged(given, options))
        needs, serving = result.needs, result.serving
        suffix = digest_of([self.name, needs.counts, needs.pairs, needs.secrets, serving.replicas, serving.concurrency]).hex()[:10]
        result.deployed_name = f"{self.name[: max(_MAX_NAMES - len(self.app.name) - 11, 0)]}-{suffix}"
        return result

    def _check(self) -> None:
        if not self.methods:
            raise TypeError("it has no method with @covey.method or @covey.batched")
        if self.is_class and (self.serving.asgi or self.serving.schedule is not None):
            raise TypeError("asgi, server and schedule are options of functions, not of classes")
        if not os.path.isfile(getattr(sys.modules.get(self.value.__module__), "__file__", None) or ""):
            raise TypeError("replicas import it, so it must be defined in a file; a notebook can import that file")
        if "." in self.value.__qualname__ or self.value.__name__ == "<lambda>":
            raise TypeError("replicas import it, so it must be defined at the top level of its file")
        has_no_caller = self.serving.asgi or self.serving.schedule is not None or (self.is_class and self.serving.listen is not None)
        if has_no_caller and (lack := needs_arguments(self.value)):
            raise TypeError(f"its replicas or its schedule call it without arguments, but it is {lack}")
        if self.serving.asgi and (self.policy.timeout or self.policy.retry_on):
            raise TypeError("timeout and retry_on do not apply to the requests of an ASGI or WSGI app, or of a server")
        if self.serving.server and (self._given.get("asgi") or self.serving.wsgi):
            raise TypeError("it either starts a server, or returns an app for asgi or wsgi")
        if len(self.app.name + self.name) > _MAX_NAMES:
            raise ValueError(f"its name and its app's have more than {_MAX_NAMES} characters together")

    def route(self) -> Route:
        if (run := self.app._run) is not None:
            return run.route_of(self)
        prefix = replica_prefixes.get(self.app.name, self.app.name) if replica_prefixes else None
        if prefix is None:
            advice = f"call it inside `with app.run():`, or find the deployed one with covey.lookup({self.app.name!r}, ...)"
            raise Error(f"{self.name} is not running; {advice}", "shut_down")
        if self.app.name in host.this.other_runs:  # the call would reach the deployment, whose code may differ
            advice = f"put both functions in one covey.App, or find the deployed one with covey.lookup({self.app.name!r}, ...)"
            raise Error(f"{self.name} belongs to another `app.run()` than its caller; {advice}", "bad_argument")
        if self.deployed_name != self.name:
            raise Error(f"only the script of `app.run()` can give {self.name} other replicas; define a second function", "bad_argument")
        return route_to(f"{prefix}.{self.name}")

    def all_routes(self) -> list[Route]:
        return self.app._run.routes_of(self.name) if self.app._run is not None else [self.route()]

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
        image: The environment of the functions that name none.
        volumes: Volumes for all its functions, in addition to their own.
        secrets: The same for secrets.
        env: The same for variables.

    Examples:
        >>> app = covey.App("numbers")
        >>> @app.function(max_replicas=4)  # doctest: +SKIP
        ... def square(number: int) -> int:
        ...     return number * number
        >>> with app.run():  # doctest: +SKIP
        ...     square.map(range(4))
        [0, 1, 4, 9]
    """

    def __init__(
        self,
        name: str,
        *,
        image: Image | None = None,
        volumes: Mapping[str, str | Volume] | None = None,
        secrets: Sequence[str | Secret] = (),
        env: Mapping[str, str] | None = None,
    ) -> None:
        self.name = check_name(name, "an app")
        if name.startswith("_"):
            raise ValueError(f"the name of an app begins with a letter or digit, unlike {name!r}")
        self._definitions: dict[str, Definition] = {}
        self._run: Run | None = None
        self._defaults = {"image": image, "volumes": volumes, "secrets": secrets, "env": env}
        Needs(self._defaults)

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
        schedule: str | float | datetime.timedelta | None = None,
        zone: str | None = None,
        wsgi: bool = False,
        gpu_model: str | None = None,
        timeout: float | None = None,
        retry_on: type[BaseException] | tuple[type[BaseException], ...] = (),
        retry_delay: float = 1,
        max_instances: int = 4,
        server: bool | int = False,
        disposable_files: bool = False,
    ) -> _Decorator: ...
    def function(self, value: Any = None, /, **options: Any) -> Any:
        """Adds a function or class at the top level of a file to the app. `cls` is the same decorator.

        A class serves its methods with `covey.method` or `covey.batched`. Each replica makes an instance without arguments at its start, if
        the class allows that, and others for `Function.bind`.

        Args:
            name: Its name in the app, by default its own.
            image: Its environment. By default it uses the hosts' Python, and prefers one at the path of yours.
            cpus: The CPUs that each replica reserves.
            gpus: The GPUs of each replica.
            memory_mib: The memory that each replica reserves.
            resources: Custom resources that each replica reserves.
            where: Labels that the daemons of its replicas must have.
            volumes: Maps each folder to a volume. Its writers share one folder on one machine. A folder with ":shared" at its
                end is written from many machines, and one with ":ro" is read-only.
            secrets: The secrets that it gets as variables.
            env: Other variables, which are stored in plain text.
            files: Files and folders for its working directory, relative to its own file. The modules that it imports are sent anyway.
            min_replicas: The replicas that always run once it is deployed.
            max_replicas: The most that it gets. By default it is `min_replicas`, or 1.
            concurrency: The calls or batches that one replica runs at a time.
            idle_timeout: The seconds without calls after which its last replica stops.
            start_timeout: The seconds that a replica may take to import its file and make its instance.
            retries: How often a call is repeated if its replica is lost, and how often after an exception of `retry_on`.
            listen: Makes it a route of FastAPI at this port or "IP:PORT". 0 is any free port. Without an image, it needs `covey[web]`.
            token_secret: The secret with the token that all its callers need once it is deployed.
            allow_unauthenticated: Lets it listen beyond loopback without a token.
            asgi: The function returns an ASGI app, which uvicorn serves.
            schedule: A cron expression or a period in seconds, by which a job calls the deployed function.
            zone: The time zone of the schedule, by default UTC.
            wsgi: As `asgi`, for a WSGI app such as Flask's.
            gpu_model: A model such as "A100" or "L4", which is the label `gpu_model` of daemons. `gpus` is then at least 1.
            timeout: The seconds that each attempt may run, without its time in the queue. It then raises `covey.TimedOutError`.
            retry_on: The exceptions after which a call is repeated.
            retry_delay: The seconds before the first such repetition. They double each time, up to 60.
            max_instances: The instances of a class that a replica keeps. It closes the least recently used one first.
            server: The function starts an HTTP server of its own, at the port in its variable PORT, or at the port given here.
            disposable_files: Lets an ASGI or WSGI app or a server write to its working directory, which is lost with each replica.

        Raises:
            TypeError, ValueError: An option or the function does not fit. The message begins with the file and line.
        """
        caller = sys._getframe(1)
        place = f"{os.path.relpath(caller.f_code.co_filename)}:{caller.f_lineno}"
        with _located(place):
            if unknown := options.keys() - OPTIONS:
                raise TypeError(f"there is no option {min(unknown)!r}; the options are {', '.join(OPTIONS)}")
            given = _merged(self._defaults, options)
            _read_options(given)

        def decorate(value: Any) -> Any:
            name: Any = given.get("name")
            if name is None:
                name = getattr(value.function if isinstance(value, Method) else value, "__name__", "it")
            with _located(f"{place}: {name}"):
                definition = Definition(self, name, value, place, given)
                if check_name(name, "a function") in self._definitions:
                    raise ValueError(f"the app has this name already, from {self._definitions[name].place}")
            self._definitions[name] = definition
            if replica_prefixes:
                replica_definitions[self.name, name] = definition
            if not definition.is_class:
                return Function(name, definition, definition.value)
            if getattr(vars(value).get("_covey_target"), "app", None) is self:  # the class itself goes on calling its first name
                value = type(value.__name__, (value,), {"__module__": value.__module__})
            value._covey_target = definition
            return value

        return decorate if value is None else decorate(value)

    cls = function

    @contextlib.contextmanager
    def run(self, *, isolated: bool = True) -> Iterator[None]:
        """Runs the functions for the time of a `with` block, on the login's cluster, or on this machine if there is none.

        They have names of their own, so a deployment of the app is not affected. They end with this process, or with the block, which
        waits for their spawned calls. They get the script's values, and a secret from its variable of that name, if there is one.

        Args:
            isolated: Its queues, dictionaries and workflows of `covey.durable` start empty, and end with it. With False, they are those of
                the deployment and of other such runs, and a stored secret outranks the script's variable.

        Raises:
            covey.DeploymentError: A secret is missing, an image cannot be built, or a function does not start.
            covey.CommitError: At the end of the block, a volume lacks files that a function has written.
            covey.Error: At the end of the block, the functions cannot be removed, an exit hook has failed, or a spawned call has whose
                result nobody has read.
        """
        end_if_loading()
        from .deployment import running

        if self._run is not None:
            raise Error(f"the app {self.name} is running already")
        with running(any_cluster(f"run the app {self.name}"), self.name, list(self._definitions.values()), bool(isolated)) as run:
            self._run = run
            try:
                yield
            finally:
                self._run = None

    def deploy(self) -> None:
        """Keeps the functions under their names on the login's cluster, as `peerd deploy FILE.py` does.

        It removes the functions and schedules that the app no longer has.

        Raises:
            covey.DeploymentError: A secret is missing, an image cannot be built, or a function does not start or would see other values
                than in this script. All keep their old builds. If only a schedule cannot be added, the new builds stay, and the
                message says so.
            covey.CommitError: All is deployed, but a volume lacks files that a removed function has written.
        """
        end_if_loading()
        from .deployment import deploy

        deploy(shared_cluster(f"deploy the app {self.name}"), self.name, list(self._definitions.values()))


def _merged(inherited: Mapping[str, Any], own: Mapping[str, Any]) -> dict[str, Any]:
    """Volumes, secrets and variables add up, and other options replace."""
    given = {**inherited, **own}
    Needs(given)
    given["image"] = given["image"] or inherited["image"]
    given["secrets"] = list({each if isinstance(each, str) else each.name: None for each in (*inherited["secrets"], *given["secrets"])})
    return given | {name: {**(inherited[name] or {}), **(given[name] or {})} for name in ("volumes", "env")}


def _read_options(given: Mapping[str, Any]) -> tuple[Needs, Serving, Policy]:
    policy = Policy(**{name: given[name] for name in given.keys() & POLICY_OPTIONS})
    policy.check_retries()
    return Needs(given), Serving(**{name: given[name] for name in given.keys() & SERVING_OPTIONS}), policy


@contextlib.contextmanager
def _located(place: str) -> Iterator[None]:
    try:
        yield
    except (TypeError, ValueError) as error:
        raise type(error)(f"{place}: {error}") from None
