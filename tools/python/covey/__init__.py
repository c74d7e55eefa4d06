"""Runs Python functions and classes on local workers or on a cluster. See docs/how-to/python.md in covey's repository."""

from . import _bootstrap

_bootstrap.become_worker_if_asked()

from . import _session, collective, tune
from ._actors import ActorClass, ActorHandle, get_actor, get_or_create, kill, stop
from ._context import Context, context
from ._errors import (
    ActorLostError,
    ActorNotFoundError,
    CodeMismatchError,
    CppError,
    DeadlockError,
    Error,
    GroupBrokenError,
    NameTakenError,
    ObjectLostError,
    RemoteTraceback,
    ResourceError,
    ShutdownError,
    TimedOutError,
    WorkerLostError,
)
from ._executor import Executor
from ._future import Future, cancel
from ._gangs import Gang, Reservation
from ._native import version as __version__
from ._objects import Ref, get, put
from ._pools import Pool
from ._programs import Program
from ._queue import Queue
from ._remote import RemoteFunction, RemoteGenerator, remote
from ._session import gpus, init, shutdown, workers
from ._streams import Stream
from ._waiting import wait

__all__ = [
    "ActorClass",
    "ActorHandle",
    "ActorLostError",
    "ActorNotFoundError",
    "CodeMismatchError",
    "Context",
    "CppError",
    "DeadlockError",
    "Error",
    "Executor",
    "Future",
    "Gang",
    "GroupBrokenError",
    "NameTakenError",
    "ObjectLostError",
    "Pool",
    "Program",
    "Queue",
    "Ref",
    "RemoteFunction",
    "RemoteGenerator",
    "RemoteTraceback",
    "Reservation",
    "ResourceError",
    "ShutdownError",
    "Stream",
    "TimedOutError",
    "WorkerLostError",
    "__version__",
    "cancel",
    "collective",
    "context",
    "get",
    "get_actor",
    "get_or_create",
    "gpus",
    "init",
    "kill",
    "put",
    "remote",
    "shutdown",
    "stop",
    "tune",
    "wait",
    "workers",
]

_session.join_job_if_launched()
