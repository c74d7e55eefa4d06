"""Where the queues, dictionaries and workflows of an app are, and how its script reaches them through a replica."""

import functools
import os
import time
from collections.abc import Callable, Sequence

from .._exceptions import Error
from . import host
from .outcomes import value_of
from .routes import Route
from .sidecar import Field, sidecar
from .values import dump_json, pickled_call

_WAIT_S = 1.0

# In a replica: its app's name with the prefix under which that was deployed.
replica_prefixes: dict[str, str] = {}
# In a script: the apps that it is running, each with the route and token of one of its functions.
running_apps: dict[str, Callable[[], tuple[Route, str]]] = {}


@functools.cache
def location() -> str:
    """For a replica. Raises an Error if each daemon would have its own."""
    ((app, prefix),) = replica_prefixes.items()
    storage = os.environ.get("COVEY_JOB_STORAGE", "").rstrip("/")
    if not storage or storage.startswith("/dev/null/"):
        raise Error("no durable location: start all daemons with the same `--storage`, or give a location", "bad_argument")
    if obstacle := host.ask({"verb": "storage"}):  # why the daemons do not have the same
        raise Error(f"the app {app} cannot have queues, dictionaries or workflows, because {obstacle}", "bad_argument")
    return f"{storage}/apps/{prefix}/run" if host.this.is_isolated else f"{storage}/apps/{app}/durable"


def request_here(kind: str, place: Sequence[Field], verb: str, arguments: Sequence[Field], timeout: float | None) -> list[bytes]:
    """`place` is the location, the name and the options of a collection, which is opened once in each process."""
    own = sidecar()
    if (key := (kind, *place)) not in own.handles:
        (own.handles[key],) = own.request(f"{kind}.open", *place)
    return own.request(f"{kind}.{verb}", own.handles[key], *arguments, timeout=timeout)


def request_of_replica(kind: str, place: Sequence[Field], verb: str, arguments: Sequence[Field], timeout: float | None) -> list[bytes]:
    """`place` has no location. A `pop` asks repeatedly, so that no request outlasts the script for long."""
    if len(running_apps) > 1:
        raise Error(f"{place[0]!r} could belong to the app {' or '.join(running_apps)}; give it a location", "bad_argument")
    route, token = next(iter(running_apps.values()))()
    give_up = time.monotonic() + (float("inf") if timeout is None else timeout)
    while True:
        wait = min(max(give_up - time.monotonic(), 0), _WAIT_S) if verb == "pop" else None
        body = dump_json(pickled_call(route.key(), route.name, "/state", (kind, place, verb, arguments, wait)))
        found: list[bytes] = value_of(route, route.request("POST", "/state", token, body), token)
        if found or verb != "pop" or time.monotonic() >= give_up:
            return found
