"""covey's exceptions. This file needs only the standard library, because the replicas of apps get it too."""

from typing import Any


class Error(RuntimeError):
    """An operation of covey has failed. Each common cause has a subclass. A task's own exceptions keep their types.

    Args:
        message: What has failed, and why.
        code: The name of a `covey::errc`, such as "timed_out" or "actor_lost". It becomes the attribute `code`.

    Attributes:
        cause: For a request to a cluster, the part of the message that says what is wrong. Otherwise the whole message.
        remedy: What to do about such a request. Otherwise it is empty.

    Examples:
        >>> future = covey.remote(abs).options(gpus=64).remote(-1)
        >>> isinstance(future.exception(), covey.Error), future.exception().code
        (True, 'no_such_resources')
    """

    def __init__(self, message: str, code: str = "failed") -> None:
        super().__init__(message)
        self.code, self.cause, self.remedy = code, message, ""


class TimedOutError(Error):
    """A call has exceeded its `timeout` or `time_limit`. A wait that ends before the call does raises the built-in TimeoutError."""


class WorkerLostError(Error):
    """The process or host that ran a call has ended, and the call is not repeated."""


class ActorLostError(Error):
    """The actor was stopped or killed, or has crashed without a restart left."""


class ActorNotFoundError(Error, LookupError):
    """No actor has the name."""


class NameTakenError(Error):
    """Another actor has the name."""


class ObjectLostError(Error):
    """All copies of an object were on hosts that have gone."""


class ResourceError(Error):
    """No worker has the resources or labels, or a limit has been reached."""


class CodeMismatchError(Error):
    """The workers lack a module, or have other code than the caller."""


class DeadlockError(Error):
    """Calls wait for each other in a cycle."""


class GroupBrokenError(Error):
    """A collective has failed, because a rank has ended, or has called another one."""

    _failed_rank: int | None = None  # whose exception or cancellation is the cause


class ShutdownError(Error):
    """The workers have shut down."""


class CppError(Error):
    """A C++ function has thrown an exception of the class `type_name`."""

    def __init__(self, message: str, type_name: str = "") -> None:
        super().__init__(message)
        self.type_name = type_name


class DeploymentError(Error):
    """A function of a `covey.App` could not be built or started. The message begins with its file and line."""


class SuspendedError(Error):
    """A durable step differs from its record, or a durable collection holds the values of a C++ program."""


class FencedError(Error):
    """Another process has taken over a journal, so this one can record nothing more."""


class RemoteTraceback(Exception):
    """The `__cause__` of a task's exception, which is never raised. Its text is the traceback in the worker."""


for _kind in (Error, *Error.__subclasses__(), RemoteTraceback):
    _kind.__module__ = "covey"


def _rebuild(kind: type[BaseException], args: tuple[Any, ...], attributes: dict[str, Any]) -> BaseException:
    """Loads an exception without calling its constructor, which often takes other arguments than it stores."""
    exception = kind.__new__(kind)
    exception.args = args
    exception.__dict__.update(attributes)
    return exception


class Reduced:
    """Is pickled as a call."""

    def __init__(self, *reduced: Any) -> None:
        self.reduced = reduced

    def __reduce__(self) -> tuple[Any, ...]:
        return self.reduced
