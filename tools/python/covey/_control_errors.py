"""The exceptions for the codes with which requests to a cluster fail. It needs only the standard library."""

from typing import TypedDict

from ._exceptions import Error, ResourceError, TimedOutError


class InvalidRequestError(Error):
    """An option or a name is not valid, or would expose a port. Nothing was changed."""


class NotFoundError(Error):
    """There is no such job, app, schedule, secret or volume, or no such file in a volume."""


class ConflictError(Error):
    """The present state does not allow it, as when a job has ended, or a volume is in use."""


class AccessDeniedError(Error):
    """The cluster refuses the login, or that lacks the right."""


class UpgradeRequiredError(Error):
    """The cluster runs another release of peerd, or a later release has written the data."""


class UnreachableError(Error):
    """There is no cluster, or no daemon answers. A later attempt may succeed."""


class StartError(Error):
    """A program is missing, or does not start."""


class CommitError(Error):
    """Files that were written are not in their volume, or no daemon has confirmed that they are."""


class Failure(TypedDict):
    code: str
    cause: str
    remedy: str
    message: str


_CLASSES: dict[str, type[Error]] = {
    "bad_argument": InvalidRequestError,
    "insecure_bind": InvalidRequestError,
    "not_found": NotFoundError,
    "conflict": ConflictError,
    "auth_failed": AccessDeniedError,
    "too_old": UpgradeRequiredError,
    "unreachable": UnreachableError,
    "timed_out": TimedOutError,
    "overloaded": ResourceError,
    "start_failed": StartError,
    "commit_failed": CommitError,
}
for _kind in _CLASSES.values():
    _kind.__module__ = "covey"


def error_for(code: str, cause: str, remedy: str, message: str = "", kind: type[Error] | None = None) -> Error:
    """Returns an exception of `kind`, or else of the code's class."""
    if kind is None:
        kind = _CLASSES.get(code, Error)
    error = kind(message or f"{cause}; {remedy}", code)
    error.cause, error.remedy = cause, remedy
    return error
