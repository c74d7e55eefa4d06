"""Runs Python functions and classes on local workers or on a cluster. See docs/python.md in covey's repository."""

from . import _bootstrap

_bootstrap.become_worker_if_asked()

from . import _session, tune
from ._actors import ActorClass, ActorHandle, get_actor, kill, stop
from ._errors import (
    ActorLostError,
    ActorNotFoundError,
    CodeMismatchError,
    CppError,
    DeadlockError,
    Error,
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
from ._native import version as __version__
from ._objects import Ref, get, put
from ._programs import Program
from ._remote import RemoteFunction, RemoteGenerator, remote
from ._session import gpus, init, shutdown, workers
from ._streams import Stream

__all__ = [
    "ActorClass",
    "ActorHandle",
    "ActorLostError",
    "ActorNotFoundError",
    "CodeMismatchError",
    "CppError",
    "DeadlockError",
    "Error",
    "Executor",
    "Future",
    "NameTakenError",
    "ObjectLostError",
    "Program",
    "Ref",
    "RemoteFunction",
    "RemoteGenerator",
    "RemoteTraceback",
    "ResourceError",
    "ShutdownError",
    "Stream",
    "TimedOutError",
    "WorkerLostError",
    "__version__",
    "cancel",
    "get",
    "get_actor",
    "gpus",
    "init",
    "kill",
    "put",
    "remote",
    "shutdown",
    "stop",
    "tune",
    "workers",
]

_session.join_job_if_launched()
