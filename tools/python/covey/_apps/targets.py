"""Where the calls of a deployed function go. Those of a decorated one go to its `Definition`, which has the same methods."""

from collections.abc import Mapping
from typing import Any, NoReturn

from .._exceptions import CodeMismatchError, Error
from .routes import Route, route_to


class _Deployed:
    """A function that was found by its name."""

    __module__ = "covey._apps.function"  # as in the pickles of all releases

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
