"""Stores and reads spawned calls through a daemon, so that the caller waits for no replica."""

import contextlib
import json
import os
import threading
from typing import Any

from .._exceptions import Error
from . import host
from .cluster import warn_once
from .routes import Route, Stopper, route_to, routes
from .values import sign

PATIENCE_S = 1.0  # a running replica answers, and a gateway refuses, within this time
_MAX_BYTES = 7 << 20


def ask_daemon(route: Route, **request: str) -> Any:
    """Returns None if only a replica can answer."""
    try:
        if host.has_host():
            return host.ask(request | {"app": route.name})
        if route.has_cluster():
            return next(iter(route.cluster("find a call").ask_about_function(route.name, request)), None)
    except Error:
        pass
    return None


def ask_replica(route: Route, limit: float | None, verb: str, path: str, token: str, body: bytes | None = None) -> Any:
    """Returns None if none has answered within `limit` seconds."""
    if limit is None:
        return route.request(verb, path, token, body)
    stopper = Stopper()
    timer = threading.Timer(min(limit, threading.TIMEOUT_MAX), stopper.stop)
    timer.daemon = True
    timer.start()
    try:
        return route.request(verb, path, token, body, stopper)
    except Error:
        if not stopper.stopped.is_set():
            raise
        if stopper.obstacle:
            warn_once(f"app {route.name}: its spawned calls wait: {stopper.obstacle}")
        return None
    finally:
        timer.cancel()


def spawn(route: Route, token: str, call: dict[str, Any], body: bytes) -> str:
    """Returns the call's handle. All ways use one key, so the call is stored once."""
    key = os.urandom(16).hex()
    if call.get("signature") and len(body) < _MAX_BYTES:
        fields = {name: call[name] for name in ("function", "main", "pickle")} | {"key": key, "token": token}
        if route.is_waking and (handle := ask_daemon(route, verb="spawn_if_waking", **fields)):
            return str(handle)
        route.is_waking = False
        if handle := ask_replica(route, PATIENCE_S, "PUT", f"/spawn/{key}", token, body):
            return str(handle)
        if handle := ask_daemon(route, verb="spawn", **fields):
            route.is_waking = True
            return str(handle)
    return str(route.request("PUT", f"/spawn/{key}", token, body))


def remember(route: Route, handle: str) -> None:
    """In a run, the script waits for the calls that nobody has waited for."""
    if route.store is not None or (host.this.run_prefix and route.name.startswith(host.this.run_prefix)):
        route.unfetched.add(handle)


def hand_over() -> dict[str, list[str]]:
    """In a replica: returns the field of an outcome with which its caller remembers those calls instead."""
    calls = []
    for route in list(routes.values()):
        with contextlib.suppress(KeyError):  # another thread has taken the last
            while route.unfetched:
                calls.append(f"{route.name}/{route.unfetched.pop()}")
    return {"spawned": calls} if calls else {}


def take_over(outcome: dict[str, Any]) -> None:
    for each in outcome.get("spawned", ()):
        app, _, handle = each.partition("/")
        remember(route_to(app), handle)


def find_outcome(route: Route, handle: str) -> tuple[bool, Any]:
    """Returns whether the call is known to be unfinished, and its outcome as a replica would give it, or None."""
    found = ask_daemon(route, verb="result", handle=handle) or {}
    if not (stored := found.get("outcome")):
        return found.get("done") is False, None
    if stored["result_type"] != "pickle":
        return False, stored if stored["status"] in (200, 499, 502) else None  # other failures depend on the app's language
    outcome = json.loads(stored["value"])
    return False, outcome | {"signature": sign(route.key() or "", "outcome", outcome["pickle"])}
