"""What a task or actor knows about itself."""

from collections.abc import Mapping
from typing import NamedTuple

from . import _channel, _proxy, _session


class Context(NamedTuple):
    """Where the calling code runs; see `covey.context`.

    Examples:
        >>> covey.remote(covey.context).options(cores=1).remote().result().resources
        {'cores': 1}
    """

    worker: str  # the name of its peer, which is one for each host
    attempt: int = 0  # how often this call may have run before
    resources: Mapping[str, float] = {}  # what the task or actor holds, with custom resources under their names
    actor: str | None = None  # the actor's name, or else that of its class
    rank: int | None = None  # these two: in a gang
    ranks: int | None = None


class Rank:
    """Of the actor in this process, if it is in a gang."""

    gang = ""
    number = 0
    count = 0


def parse_resources(held: str) -> dict[str, float]:
    pairs = (each.partition("=") for each in held.split(",") if each)
    return {name.strip(): int(value) if value.strip().isdigit() else float(value) for name, _, value in pairs}


def context() -> Context:
    """Returns the worker, the attempt and the resources of the running task or method. In the script, only `worker` is set.

    Examples:
        >>> @covey.remote(retry_on=ConnectionError)
        ... def download():
        ...     if covey.context().attempt < 2:
        ...         raise ConnectionError
        ...     return "third time"
        >>> download.remote().result()
        'third time'
    """
    worker, job = _session.kept().native.name(), _channel.job_of_thread()
    attempt, held, _ = (job and _proxy.ask_job("describe")) or (0, "", [])
    actor = job.actor if job is not None else _channel.only_actor
    if actor is None:
        return Context(worker, attempt, parse_resources(held))
    ranks = (Rank.number, Rank.count) if Rank.gang else (None, None)
    held = actor.description.held or ("cores=1" if Rank.gang else "")
    return Context(worker, attempt, parse_resources(held), actor.description.name or actor.description.title, *ranks)
