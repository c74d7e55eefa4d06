"""Ends the replicas of a function, because peerd commits a volume on demand only at an end, and mounts one only at a start."""

import time
from typing import Any

from .._exceptions import CodeMismatchError, Error
from .cluster import Cluster
from .routes import Route
from .values import dump_json, sign

_LIMIT_S = 3900  # calls in progress have an hour


def order(route: Route, verb: str, token: str) -> None:
    """Sends "expire" or "retire" to one replica."""
    route.request("PUT", f"/{verb}", token, dump_json({"signature": sign(route.key() or "", verb, route.name)}))


def end_replicas(cluster: Cluster, route: Route, token: str) -> None:
    """Returns when those that run now have answered their calls, ended and committed."""
    give_up, pause = time.monotonic() + _LIMIT_S, 0.05

    def replicas() -> list[dict[str, Any]]:
        for app in cluster.listing("app"):
            if app["name"] == route.name:
                return [each for each in app["replicas"] if each["state"] not in ("queued", "ended")]
        raise CodeMismatchError(f"there is no app {route.name}; see `peerd app list`", "unknown_function")

    def wait() -> None:
        nonlocal pause
        if time.monotonic() > give_up:
            raise Error(f"app {route.name}: its replicas have not ended; see `peerd app list`", "timed_out")
        time.sleep(pause)
        pause = min(1.5 * pause, 1)

    # Replicas reuse their ids, so only a pid tells one from its successor.
    while (old := replicas()) and any(each["state"] == "starting" and not each["pid"] for each in old):
        wait()
    for each in old:
        if each["state"] == "stopping":
            continue
        if each["id"].rpartition(":")[2].startswith("local"):  # it is no job, and the only replica
            try:
                order(route, "retire", token)
            except CodeMismatchError:
                raise Error(f"app {route.name}: the replica of an ASGI app ends only when it is idle or deployed again") from None
        else:
            code, _, errors = cluster.attempt("stop", "--", each["id"])
            if code != 0 and "no job" not in errors:
                raise Error(f"app {route.name}: cannot stop a replica. {errors.strip()}")
    pids = {each["id"]: each["pid"] for each in old}
    while pids := {
        each["id"]: pids[each["id"]]
        for each in replicas()
        if each["id"] in pids and (each["pid"] == pids[each["id"]] or (not each["pid"] and each["state"] != "starting"))
    }:
        wait()
