"""Runs Python functions and classes on local workers or on a cluster. See docs/how-to/python.md in covey's repository."""

from . import _bootstrap

_bootstrap.become_worker_if_asked()

import contextlib
from typing import TYPE_CHECKING

with contextlib.suppress(ImportError):
    import _ssl  # noqa: F401  # loads Python's OpenSSL, which the extension module then shares

from . import _session, collective, tune
from ._actor_pool import ActorPool
from ._actors import ActorClass, ActorHandle, get_actor, get_or_create, kill, stop
from ._cancelling import cancel
from ._context import Context, context
from ._control_errors import *
from ._exceptions import *
from ._executor import Executor
from ._future import Future
from ._gangs import Gang, Reservation
from ._native import version as __version__
from ._objects import Ref, get, put
from ._pools import Pool
from ._programs import Program
from ._queue import Queue
from ._remote import RemoteFunction, RemoteGenerator, remote
from ._session import cluster_resources, gpus, init, shutdown, workers
from ._streams import Stream
from ._waiting import wait

if TYPE_CHECKING:
    from . import durable
    from ._apps import App, Function, Image, Job, Secret, SpawnedCall, Volume, batched, lookup, method, on_exit, submit
    from ._sandbox import Sandbox
    from ._sandbox_process import SandboxProcess
else:

    def __getattr__(name: str) -> object:
        """Imports these names at their first use, so that workers do not wait for them."""
        if name not in __all__:
            raise AttributeError(f"module 'covey' has no attribute {name!r}")
        from importlib import import_module

        if name == "durable":
            return import_module(".durable", __name__)
        return getattr(import_module("._sandbox" if name.startswith("Sandbox") else "._apps", __name__), name)

    def __dir__() -> list[str]:
        return sorted({*globals(), *__all__})


__all__ = [
    "AccessDeniedError",
    "ActorClass",
    "ActorHandle",
    "ActorLostError",
    "ActorNotFoundError",
    "ActorPool",
    "App",
    "CodeMismatchError",
    "CommitError",
    "ConflictError",
    "Context",
    "CppError",
    "DeadlockError",
    "DeploymentError",
    "Error",
    "Executor",
    "FencedError",
    "Function",
    "Future",
    "Gang",
    "GroupBrokenError",
    "Image",
    "InvalidRequestError",
    "Job",
    "NameTakenError",
    "NotFoundError",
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
    "Sandbox",
    "SandboxProcess",
    "Secret",
    "ShutdownError",
    "SpawnedCall",
    "StartError",
    "Stream",
    "SuspendedError",
    "TimedOutError",
    "UnreachableError",
    "UpgradeRequiredError",
    "Volume",
    "WorkerLostError",
    "__version__",
    "batched",
    "cancel",
    "cluster_resources",
    "collective",
    "context",
    "durable",
    "get",
    "get_actor",
    "get_or_create",
    "gpus",
    "init",
    "kill",
    "lookup",
    "method",
    "on_exit",
    "put",
    "remote",
    "shutdown",
    "stop",
    "submit",
    "tune",
    "wait",
    "workers",
]

_session.join_job_if_launched()
