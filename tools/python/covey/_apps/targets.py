"""Where the calls of a function go: to its definition in app.py, or to a deployed app."""

from collections.abc import Mapping, Sequence
from typing import Any, Protocol

from .._exceptions import CodeMismatchError, Error
from .routes import Route, route_to


class Target(Protocol):
    is_python: bool
    retries: int

    def route(self) -> Route: ...
    def all_routes(self) -> list[Route]: ...  # with those of its variants
    def values(self) -> Mapping[str, str] | None: ...  # in the script of a run, the entries for a call
    def follow(self, arguments: Sequence[Any]) -> bool: ...  # whether their code adds to those
    def token(self) -> str: ...
    def capacity(self) -> int: ...
    def web_path(self, name: str) -> str: ...
    def variant(self, options: Mapping[str, Any]) -> "Target": ...


class _Deployed:
    """A function that was found by its name."""

    __module__ = "covey._apps.function"  # as in the pickles of all releases

    def __init__(self, app: str, is_python: bool, retries: int, token: str) -> None:
        self._app, self.is_python, self.retries, self._token = app, is_python, retries, token

    def token(self) -> str:
        return self._token

    def values(self) -> None:
        return None

    def follow(self, arguments: Sequence[Any]) -> bool:
        return False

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
