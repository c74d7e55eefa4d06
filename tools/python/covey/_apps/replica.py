"""The program of a replica, which loads the user's file and serves one definition, or of a schedule's job."""

import json
import os
import signal
import sys
import threading
from pathlib import Path

from .. import _devices
from .._running import result_of
from . import scheduled
from .app import Definition, replica_definitions, replica_prefixes
from .calls import Calls
from .loading import describe, load_module
from .output import Output
from .server import Server, Service
from .sidecar import sidecar
from .spawned import SpawnedCalls
from .workers import Handler, Workers, report_replacement


def _end_asgi(cuda_error: str) -> None:
    report_replacement(cuda_error)
    os.kill(os.getpid(), signal.SIGTERM)  # uvicorn answers the requests that it has


def _serve_asgi(definition: Definition) -> None:
    try:
        import uvicorn
    except ImportError:
        sys.exit('an ASGI app needs uvicorn; add pip_install("uvicorn") to its image')
    application = result_of(definition.value())
    if not callable(application):
        sys.exit(f"{definition.name} must return an ASGI app, not {application!r:.80}")
    _devices.watch(_end_asgi)
    # A client's own X-Forwarded-Proto reaches the replica, so uvicorn must not trust it.
    uvicorn.run(application, host="127.0.0.1", port=int(os.environ["PORT"]), log_level="warning", proxy_headers=False)


def _serve(definition: Definition, app: str, output: Output | None, is_run: bool) -> None:
    if definition.is_class:
        instance = definition.value()
        handlers = [Handler(name, getattr(instance, name), each.max_size, each.max_wait) for name, each in definition.methods.items()]
    else:
        handlers = [Handler(definition.name, definition.value)]
    serving = definition.serving
    calls, workers = Calls(handlers), Workers(serving.concurrency)
    spawned = SpawnedCalls(calls, workers, definition.slots)
    paths = {name: definition.web_path(name) for name in calls.handlers if serving.listen is not None}
    follows_volumes = bool(definition.needs.latest_volumes()) and serving.min_replicas == 0
    service = Service(app, calls, workers, spawned, output, paths, definition.capacity(), serving.replicas > 1, is_run, follows_volumes)
    server = Server(int(os.environ["PORT"]), service)
    threading.Thread(target=server.serve, daemon=True).start()
    workers.serve(server.retire)
    spawned.stop()
    workers.end_coroutines()


def main() -> None:
    """The mode is "serve", "run" for `app.run()`, or "call" for a schedule."""
    mode, *words = json.loads(sys.argv[1])
    sidecar()  # takes its socket before any child process can
    if mode == "call":
        sys.exit(scheduled.run(*words))
    module, file, app, name, prefix, gpus = words
    if gpus == 0:
        os.environ["CUDA_VISIBLE_DEVICES"] = ""  # a local app would see all of its gateway's
    folder = os.getcwd()
    sys.argv = [file]
    sys.path.insert(1, folder)
    replica_prefixes[app] = prefix
    output = Output() if mode == "run" else None
    try:
        load_module(module, Path(folder, file))
        definition = replica_definitions.get((app, name))
        if definition is None:
            sys.exit(f'importing {file} does not define {name}; move it out of `if __name__ == "__main__"`, and above app.run()')
        if output is None and definition.serving.schedule is not None:
            output = Output()
        if definition.serving.asgi:
            _serve_asgi(definition)
        else:
            _serve(definition, f"{prefix}.{name}", output, mode == "run")
    except Exception as error:  # noqa: BLE001
        sys.exit(describe(error, folder))
    finally:
        if output is not None:
            output.close()
