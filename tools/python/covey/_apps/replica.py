"""The program of a replica, which loads the user's file and serves one definition, or of a schedule's job."""

import atexit
import dataclasses
import json
import os
import signal
import sys
import threading
from pathlib import Path
from typing import Any

from .. import _devices
from .._running import result_of
from . import host, own_server, scheduled
from .app import Definition, replica_definitions
from .app_state import replica_prefixes, warn_of_sharing
from .calls import Calls
from .execution import Loop
from .instances import Instances
from .late_imports import check_when_imported
from .leftovers import Leftovers
from .loading import describe, load_module
from .open_files import flush_files
from .output import Output
from .server import Server, Service
from .settings import Settings
from .sidecar import sidecar
from .spawned import SpawnedCalls
from .storage import KEY_SECRET
from .workers import Workers, report_replacement
from .wsgi import completed


def _flush_last() -> None:
    try:
        flush_files(is_last=True)
    except OSError as error:
        host.tell_script(f"app {os.environ['COVEY_APP']}: an open file cannot be written at the replica's end: {error}", True)


def _abort() -> None:
    _flush_last()
    os._exit(0)


def _report_doubts(definition: Definition, start: dict[str, Any]) -> None:
    doubts = list(definition.web_doubts(is_final=True))
    key = os.environ[KEY_SECRET]

    def compare_module(module: str) -> None:
        of_script = {name: each for name, each in start["settings"].items() if name.startswith(f"{module}.")}
        for each in Settings(definition.value, host.this.folder).differences(key, of_script, start["variables"]):
            host.tell_everyone(f"{start['place']}: {definition.name} {each}")

    check_when_imported(start["late_modules"], compare_module)
    if start["settings"]:
        doubts += Settings(definition.value, host.this.folder).differences(key, start["settings"], start["variables"])
    for each in doubts:
        host.tell_script(f"{start['place']}: {definition.name} {each}")
    if start["uses_durable"]:
        warn_of_sharing(definition.app.name)


def _end_server(cuda_error: str) -> None:
    report_replacement(cuda_error)
    os.kill(os.getpid(), signal.SIGTERM)  # uvicorn answers the requests that it has


def _serve_asgi(definition: Definition) -> None:
    try:
        import uvicorn
    except ImportError:
        sys.exit('an ASGI app needs uvicorn; add pip_install("uvicorn") to its image')
    application = result_of(definition.value())
    if not callable(application):
        sys.exit(f"{definition.name} must return {'a WSGI' if definition.serving.wsgi else 'an ASGI'} app, not {application!r:.80}")
    _devices.watch(_end_server)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))  # uvicorn raises it again at its end, which would skip Python's own
    more: dict[str, Any] = {"interface": "wsgi"} if definition.serving.wsgi else {}
    application = completed(application) if definition.serving.wsgi else application
    uvicorn.run(application, host="127.0.0.1", port=int(os.environ["PORT"]), log_level="warning", **more)


def _serve(definition: Definition, app: str, output: Output | None, is_run: bool) -> None:
    serving, loop = definition.serving, Loop()
    instances = Instances(definition.value, serving.max_instances, loop.finish) if definition.is_class else None
    workers = Workers(serving.concurrency, loop, instances, serving.start_timeout)
    calls = Calls(definition.handlers(), workers, definition.policy)
    spawned = SpawnedCalls(calls, workers, definition.slots, output if is_run else None)
    paths = {name: definition.web_path(name) for name in calls.handlers if serving.listen is not None}
    follows_volumes = bool(definition.needs.latest_volumes()) and serving.min_replicas == 0
    service = Service(
        app,
        calls,
        workers,
        spawned,
        output,
        paths,
        definition.capacity(),
        serving.replicas > 1,
        is_run,
        follows_volumes,
        bool(definition.policy.retry_on),
    )
    server = Server(int(os.environ["PORT"]), service)
    threading.Thread(target=server.serve, daemon=True).start()

    def close() -> None:
        spawned.stop()
        if instances is not None:
            instances.close()
        loop.cancel_tasks()

    workers.serve(server.retire, close, _abort)


def main() -> None:
    """The mode is "serve", "run" for `app.run()`, or "call" for a schedule."""
    mode, *words = json.loads(sys.argv[1])
    sidecar()  # takes its socket before any child process can
    if mode == "call":
        sys.exit(scheduled.run(*words))
    module, file, app, name, prefix, gpus, start = words
    if gpus == 0:
        os.environ["CUDA_VISIBLE_DEVICES"] = ""  # a local app would see all of its gateway's
    folder = os.getcwd()
    sys.argv = [file]
    sys.path.insert(1, folder)
    if os.path.dirname(file):
        sys.path.append(os.path.join(folder, os.path.dirname(file)))  # as a script, it can import its neighbours
    replica_prefixes[app] = prefix
    this = host.this
    this.log, this.folder, this.volumes, this.written_volumes = os.dup(2), folder, set(start["volumes"]), start["written_volumes"]
    this.is_isolated, this.shadows_deployment = (start["is_isolated"], start["shadows_deployment"])
    this.function, this.run_prefix = (f"{prefix}.{name}", f"{prefix}." if mode == "run" else "")
    this.latest_volumes = start["latest_volumes"]
    atexit.register(_flush_last)  # the first runs last
    output = Output() if mode == "run" else None
    leftovers = None
    try:
        load_module(module, Path(folder, file))
        definition = replica_definitions.get((app, name))
        if definition is None:
            sys.exit(f'importing {file} does not define {name}; move it out of `if __name__ == "__main__"`, and above app.run()')
        # The script may have computed these from its arguments.
        definition.serving = dataclasses.replace(definition.serving, **start["serving"])
        definition.policy = dataclasses.replace(definition.policy, **start["policy"])
        _report_doubts(definition, start)
        leftovers = Leftovers(folder, start["mounts"]) if mode == "run" else None  # what the import writes, it writes in the script too
        if output is None and definition.serving.schedule is not None:
            output = Output()
        if server := definition.serving.server:
            _devices.watch(_end_server)
            own_server.serve(definition.value, None if server is True else server)
        elif definition.serving.asgi:
            _serve_asgi(definition)
        else:
            _serve(definition, start["name"], output, mode == "run")
    except Exception as error:  # noqa: BLE001
        sys.exit(describe(error, folder))
    finally:
        if leftovers is not None and (names := leftovers.describe()):
            host.tell_script(f"{start['place']}: {name} has written {names} outside its volumes, and that is deleted with its replica")
        if output is not None:
            output.close()
