"""The program of a replica, which loads the user's file and serves one definition, or of a schedule's job."""

import atexit
import contextlib
import dataclasses
import json
import os
import pickle
import signal
import sys
import threading
from pathlib import Path
from typing import Any

from .. import _devices, _environment
from .._running import result_of
from . import host, own_server, scheduled
from .app import Definition, replica_definitions
from .app_state import replica_prefixes
from .calls import Calls
from .execution import Loop
from .instances import Instances
from .loading import describe, load_module
from .open_files import flush_files
from .output import Output
from .received import Received, reseed
from .server import Server
from .sidecar import sidecar
from .spawned import SpawnedCalls
from .variables import fingerprint_of, read
from .workers import Workers, report_replacement
from .wsgi import completed


def _flush_last() -> None:
    try:
        flush_files(is_last=True)
    except OSError as error:
        host.report_failure(f"app {os.environ['COVEY_APP']}: an open file cannot be written at the replica's end: {error}")


def _abort() -> None:
    _flush_last()
    os._exit(0)


def _end_server(cuda_error: str) -> None:
    report_replacement(f"it cannot use CUDA after {cuda_error}")
    os.kill(os.getpid(), signal.SIGTERM)  # uvicorn answers the requests that it has


def _serve_asgi(definition: Definition) -> None:
    try:
        import uvicorn
    except ImportError:
        sys.exit('an ASGI app needs uvicorn; install covey[web], or add pip_install("uvicorn") to its image')
    application = result_of(definition.value())
    if not callable(application):
        sys.exit(f"{definition.name} must return {'a WSGI' if definition.serving.wsgi else 'an ASGI'} app, not {application!r:.80}")
    if definition.serving.replicas > 1:
        reseed()
    _devices.watch(_end_server)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))  # uvicorn raises it again at its end, which would skip Python's own
    more: dict[str, Any] = {"interface": "wsgi"} if definition.serving.wsgi else {}
    application = completed(application) if definition.serving.wsgi else application
    uvicorn.run(application, host="127.0.0.1", port=int(os.environ["PORT"]), log_level="warning", **more)


def _server_class(is_web: bool) -> type[Server]:
    if not is_web:
        return Server
    try:
        from .web import WebServer
    except ImportError as error:
        sys.exit(f"a web endpoint needs FastAPI and uvicorn ({error}); run `pip install 'covey[web]'`, or give the function an image")
    return WebServer


def _serve(definition: Definition, output: Output | None, received: Received | None) -> None:
    serving, loop = definition.serving, Loop()
    instances = Instances(definition.value, serving.max_instances, loop.finish) if definition.is_class else None
    if serving.replicas > 1:
        reseed()  # after the constructor, whose model must be the same in all
    workers = Workers(serving.concurrency, loop, instances, serving.start_timeout, received)
    calls = Calls(definition.handlers(), workers, definition.policy)
    spawned = SpawnedCalls(calls, definition.slots, output if received is not None else None)
    server = _server_class(is_web=serving.listen is not None)(definition, calls, spawned, output)
    threading.Thread(target=server.serve, daemon=True).start()

    def close() -> None:
        spawned.stop()
        if instances is not None:
            instances.close()
        loop.cancel_tasks()

    workers.serve(server.retire, close, _abort)


def _load(module: str, file: str, app: str, names: list[str]) -> list[Definition]:
    sys.path.insert(1, folder := os.getcwd())
    if os.path.dirname(file):
        sys.path.append(os.path.join(folder, os.path.dirname(file)))  # as a script, it can import its neighbours
    load_module(module, Path(folder, file))
    if missing := [name for name in names if (app, name) not in replica_definitions]:
        sys.exit(f'importing {file} does not define {missing[0]}; move it out of `if __name__ == "__main__"`, and above app.run()')
    return [replica_definitions[app, name] for name in names]


def _compare(module: str, file: str, top: str) -> None:
    """Runs on the script's machine, and writes the fingerprints of what an import gives."""
    app, wanted, folders, script, withheld, arguments = pickle.loads(Path(top, "asked").read_bytes())
    sys.argv, replica_prefixes[app], folders = [file, *arguments], app, [os.getcwd(), *folders]
    _environment.note_start(None, ())
    _environment.apply(_environment.Variables(withheld=withheld))
    found: list[list[Any]] = []
    for definition, (_, places, packages) in zip(_load(module, file, app, [each[0] for each in wanted]), wanted, strict=True):
        found.append([])
        for place in places:
            found[-1].append(None)
            if None not in place or place[0] in sys.modules or place[0].partition(".")[0] in packages:
                found[-1][-1] = ["", ""]
                with contextlib.suppress(Exception):
                    found[-1][-1] = fingerprint_of(read(place, definition.value), folders, script)
    Path(top, "found").write_text(json.dumps(found))
    os._exit(0)  # the file may have started threads


def _run_replica(is_run: bool, module: str, file: str, app: str, name: str, prefix: str, gpus: int, start: dict[str, Any]) -> None:
    if gpus == 0:
        os.environ["CUDA_VISIBLE_DEVICES"] = ""  # a local app would see all of its gateway's
    sys.argv, replica_prefixes[app], this = [file], prefix, host.this
    this.log, this.folder, this.app, this.is_isolated = os.dup(2), os.getcwd(), start["name"], start["is_isolated"]
    this.volumes, this.followed_volumes = set(start["volumes"]), set(start["followed_volumes"])
    this.written_volumes = start["written_volumes"]
    this.function, this.run_prefix = (f"{prefix}.{name}", f"{prefix}." if is_run else "")
    atexit.register(_flush_last)  # the first runs last
    _environment.note_start(None, ())
    received = Received(start["values"]) if is_run else None
    output = Output() if is_run else None
    try:
        (definition,) = _load(module, file, app, [name])
        # The script may have computed these from its arguments.
        serving = definition.serving = dataclasses.replace(definition.serving, **start["serving"])
        definition.policy = dataclasses.replace(definition.policy, **start["policy"])
        this.capacity = serving.concurrency * serving.replicas
        if received is not None:
            received.function, received.has_siblings = definition.value, serving.replicas > 1
            received.use(received.first)
        else:  # the deployment has tried the import, with the checksums that are not stored
            _environment.apply(_environment.Variables(withheld=dict.fromkeys(start["withheld"], (-1, False))))
        if output is None and serving.schedule is not None:
            output = Output()
        if serving.server:
            _devices.watch(_end_server)
            own_server.serve(definition.value, None if serving.server is True else serving.server)
        elif serving.asgi:
            _serve_asgi(definition)
        else:
            _serve(definition, output, received)
    finally:
        if output is not None:
            output.close()


def main() -> None:
    """The mode is "serve", "run" for `app.run()`, "call" for a schedule, or "compare"."""
    mode, *words = json.loads(sys.argv[1])
    folder = os.getcwd()
    try:
        if mode == "compare":
            _compare(*words)
        sidecar()  # takes its socket before any child process can
        if mode == "call":
            sys.exit(scheduled.run(*words))
        _run_replica(mode == "run", *words)
    except Exception as error:  # noqa: BLE001
        sys.exit(host.masked(describe(error, folder).encode(errors="replace")).decode())
