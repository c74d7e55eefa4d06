"""Turns the outcome of a call into its result or exception, and waits for that of a spawned call."""

import json
import re
import time
from concurrent.futures import CancelledError
from typing import Any, Generic, TypeVar

from .._exceptions import CppError, Error, TimedOutError, WorkerLostError
from .._running import unpickle_exception
from . import stored_calls
from .cluster import warn_once
from .commits import note_call
from .context import check_wait
from .routes import Route, print_output, route_to, token_in
from .values import is_same_secret, load_pickle, sign

R = TypeVar("R")

NAME = r"[A-Za-z0-9_][A-Za-z0-9._-]*"
CANCELLED = 499


def token_of(given: str | None) -> str:
    if given is not None and not (isinstance(given, str) and re.fullmatch("[!-~]*", given.strip())):
        raise ValueError("a token is a text of visible ASCII characters")
    return token_in() if given is None else given.strip()


def value_of(route: Route, outcome: Any, token: str) -> Any:
    if not isinstance(outcome, dict) or "status" not in outcome:
        raise Error(f"app {route.name} does not serve functions: its answer is no outcome", "protocol_error")
    status, value = outcome["status"], outcome.get("value")
    if "pickle" in outcome:
        key = route.key()
        if not (is_same_secret(outcome.get("signature"), sign(key, "outcome", outcome["pickle"])) if key else token):
            raise Error(f"app {route.name}: the result is a pickle, which needs the owner's login or the app's token", "auth_failed")
        for each in outcome.get("warnings", ()):
            warn_once(each)
        stored_calls.take_over(outcome)
        note_call(route, outcome)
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
    if status == 504 and outcome.get("language") == "python":
        raise TimedOutError(f"app {route.name}: {value}", "timed_out")
    if status == 502:
        raise WorkerLostError(f"app {route.name}: {value}", "link_lost")
    raise (Error if outcome.get("language") == "python" else CppError)(f"app {route.name}: {value}")


def await_unfetched(route: Route, token: str) -> list[str]:
    """At the end of a run: waits for the spawned calls that nobody has waited for, prints their output, and returns their failures."""
    failures = []
    for handle in list(route.unfetched):
        outcome = SpawnedCall[Any](f"{route.name}/{handle}", token=token)._outcome(None)
        stored_calls.take_over(outcome)
        if outcome["status"] not in (200, CANCELLED):
            failures.append(outcome.get("traceback", outcome["value"]))
    return [f"app {route.name}: {len(failures)} of its spawned calls have failed, one with:\n{failures[0]}"] if failures else []


class SpawnedCall(Generic[R]):
    """A stored call, which runs at least once and has one outcome, once its files are committed. That is kept for seven days.

    Args:
        id: The attribute `id` of what `Function.spawn` has returned, in any program.
        token: The app's token, if it has one. The default is COVEY_HTTP_TOKEN.
    """

    __module__ = "covey._apps.function"  # stored pickles name it

    def __init__(self, id: str, *, token: str | None = None) -> None:
        if not isinstance(id, str) or not re.fullmatch(NAME + "/[0-9a-f]{40}", id):
            raise ValueError(f"this is not the id of a spawned call: {id!r}")
        self.id, self._token = id, token_of(token)
        self._app, _, self._handle = id.partition("/")
        self._path = f"/calls/{self._handle}"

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
        value: R = value_of(route_to(self._app), self._outcome(timeout), self._token)
        return value

    def _outcome(self, timeout: float | None) -> Any:
        route, pause = route_to(self._app), 0.01
        give_up = time.monotonic() + (float("inf") if timeout is None else timeout)
        is_known, outcome = stored_calls.find_outcome(route, self._handle)
        while outcome is None:  # a request that waited in the replica would count as load, and start another
            has_limit = is_known and timeout is not None  # otherwise it may have ended long ago
            if self._ask_if_done(route, max(give_up - time.monotonic(), stored_calls.PATIENCE_S) if has_limit else None):
                outcome = route.request("GET", self._path, self._token)
                break
            if timeout is None:
                check_wait(self._app)
            if (left := give_up - time.monotonic()) <= 0:
                raise TimeoutError(f"the call {self.id} has not ended within {timeout} s")
            time.sleep(min(pause, left))
            pause = min(1.5 * pause, 1)
        if self._handle in route.unfetched:
            route.unfetched.discard(self._handle)
            for line in outcome.get("output", "").splitlines():
                print_output(*json.loads(line))
        return outcome

    def cancel(self) -> None:
        """Cancels it unless it has ended. `result` then raises `concurrent.futures.CancelledError`."""
        route = route_to(self._app)
        if not stored_calls.ask_daemon(route, verb="cancel", handle=self._handle):
            route.request("DELETE", self._path, self._token)
        route.unfetched.discard(self._handle)
