"""Commits the volumes of a function, and tells the script what was lost."""

import contextlib
import os
import time
from collections.abc import Iterable
from typing import Literal

from .._control import Client, Loss, warn
from .._control_errors import NotFoundError, error_for
from .._exceptions import CodeMismatchError
from .routes import Route, route_to
from .values import dump_json, sign

_EARLIER_S = 3600  # for the calls that another script has spawned


def expire(route: Route, token: str) -> None:
    """Makes one replica give way to a new one at its next call."""
    route.request("PUT", "/expire", token, dump_json({"signature": sign(route.key() or "", "expire", route.name)}))


def report_losses(losses: Iterable[tuple[Route, Loss]], may_raise: bool = True) -> None:
    """Reports each once. It raises for a commit that has failed while this process has used the app, and otherwise warns."""
    failed = []
    for route, loss in losses:
        if loss.id in route.reported_losses:
            continue
        route.reported_losses.add(loss.id)
        if may_raise and loss.kind != "dangling_link" and loss.age_s <= time.monotonic() - route.began:
            failed.append(f"app {route.name}: {loss.cause}")
        else:
            warn(f"app {route.name}: {loss.cause}")
    if failed:
        cause = "\n".join(failed)
        raise error_for("commit_failed", cause, "see `peerd volume kept`", cause)


def losses_with_hosts(client: Client, route: Route) -> list[tuple[Route, Loss]]:
    """A daemon commits for a replica that has died. If the daemon is gone too, so may be the files of calls that had returned."""
    writers, route.writers = route.writers, set()
    has_lost_replica, route.has_lost_replica = route.has_lost_replica, False
    if not has_lost_replica or not writers or writers <= set(client.ask_about_function(route.name, {"verb": "identity"}, asks_all=True)):
        return []
    cause = "its machine was lost, so its volumes may lack the files of calls that had returned; spawn commits each call"
    return [(route, Loss("unconfirmed", cause, os.urandom(8).hex()))]


def commit_after_map(route: Route) -> None:
    """A map succeeds only with its files. Without the login, each call has committed."""
    if route.has_cluster():
        commit(route.cluster("commit"), route, "app.commit")


def commit_called(app: str) -> None:
    """An app that has ended has committed."""
    if (route := route_to(app)).has_cluster():
        with contextlib.suppress(CodeMismatchError):
            commit(route.cluster("commit"), route, "app.commit")


def commit(client: Client, route: Route, op: Literal["app.commit", "app.refresh", "app.reload", "app.update"]) -> None:
    lost = losses_with_hosts(client, route)
    try:
        done = client.commit(op, route.name, time.monotonic() - route.began + _EARLIER_S)
    except NotFoundError as error:  # as a call does
        raise error_for("unknown_function", error.cause, error.remedy, kind=CodeMismatchError) from None
    report_losses([*lost, *((route, each) for each in done.losses)])
