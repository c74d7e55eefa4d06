"""Commits what calls have written, also before this process reads it or records that their work is done, and reports what was lost."""

import contextlib
import os
import time
from collections.abc import Container, Iterable, Mapping, Sequence
from typing import Any, Literal

from .._control import Loss
from .._control_errors import NotFoundError, error_for
from .._exceptions import CodeMismatchError
from . import host
from .context import note_write
from .routes import Route, route_to, routes

EARLIER_S = 3600  # so that a commit or removal also covers the calls of a script that has ended


def describe_writes(began: float) -> dict[str, Any]:
    """In a replica: returns the field for the outcome of a call that has started at `began`, which has its nested calls' volumes too."""
    nested = [(route.name, name) for route in list(routes.values()) for name, at in route.written.copy().items() if at >= began]
    copies = [(*each, 0, True) for each in (*((host.this.app, name) for name in host.this.written_volumes), *nested)]
    return {"copies": copies} if copies else {}


def note_call(route: Route, outcome: Mapping[str, Any]) -> None:
    if isinstance(daemon := outcome.get("writes"), str):
        route.writers.add(daemon)
    for app, volume, _, is_writable in outcome.get("copies", ()):
        if is_writable:
            route_to(app).written[volume] = time.monotonic()
            note_write(volume)


def check_losses(losses: Iterable[tuple[Route, Loss]], others: Sequence[str] = ()) -> None:
    """Raises CommitError for those that it has not raised yet. Its text also has the `others`."""
    causes = []
    for route, loss in losses:
        if loss.id not in route.reported_losses:
            route.reported_losses.add(loss.id)
            causes.append(f"app {route.name}: {loss.cause}")
    if causes:
        raise error_for("commit_failed", "\n".join(causes), "see `peerd volume kept`", "\n".join([*causes, *others]))


def losses_with_hosts(route: Route) -> list[tuple[Route, Loss]]:
    """A daemon commits for a replica that has died. If the daemon is gone too, so may be the files of calls that had returned."""
    writers, route.writers = route.writers, set()
    has_lost_replica, route.has_lost_replica = route.has_lost_replica, False
    if not has_lost_replica or not writers:
        return []
    if writers <= set(route.cluster("commit").ask_about_function(route.name, {"verb": "identity"}, asks_all=True)):
        return []
    cause = "its machine was lost, so its volumes may lack the files of calls that had returned; spawn commits each call"
    return [(route, Loss("unconfirmed", cause, os.urandom(8).hex()))]


def commit(route: Route, op: Literal["app.commit", "app.refresh", "app.reload", "app.update"], earlier_s: float = 0) -> None:
    """Also raises for the commits that have failed since this process first used the app, or up to `earlier_s` before that."""
    client, began, lost = route.cluster(f"commit the volumes of {route.name}"), time.monotonic(), losses_with_hosts(route)
    try:
        done = client.commit(op, route.name, began - route.began + earlier_s)
    except NotFoundError as error:  # as a call does
        raise error_for("unknown_function", error.cause, error.remedy, kind=CodeMismatchError) from None
    route.committed_at = began
    check_losses([*lost, *((route, each) for each in done.losses)])


def commit_calls(volume: str | None = None, besides: Container[Route] = ()) -> None:
    """Commits the apps whose calls have written this volume, or any, since their last commit. Raises CommitError."""
    for route in list(routes.values()):
        is_due = any(at >= route.committed_at and volume in (None, name) for name, at in route.written.copy().items())
        if is_due and route not in besides and route.has_cluster():
            with contextlib.suppress(CodeMismatchError):  # an app that has ended has committed
                commit(route, "app.commit")


def commit_before_record() -> None:
    """For a step's result or an acknowledgement, after which the work is never repeated."""
    host.commit_for_outcome()
    commit_calls()
