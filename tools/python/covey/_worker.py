"""A worker's process. Its peer owns the host's resources and objects, and runs no code of the script: that is left to interpreters."""

import contextlib
import faulthandler
import importlib
import os
import resource
import socket
import sys
import time
from typing import NamedTuple, NoReturn

from . import _classes, _globals, _libraries, _module_baselines, _modules, _native, _new_files, _open_files, _output, _session, _settings

_STOP_GRACE_S = 30
_THREAD_VARIABLES = ("OPENBLAS_NUM_THREADS", "MKL_NUM_THREADS", "NUMBA_NUM_THREADS", "NUMEXPR_NUM_THREADS", "RAYON_NUM_THREADS")


class _Share(NamedTuple):
    """What this peer offers."""

    workers: int  # that it stands for
    slots: int  # the tasks that it runs at a time
    cores: int


def _number(name: str) -> int:
    text = os.environ.get(name, "").strip()
    return int(text) if text.isdigit() else 0


def _take_share(is_companion: bool) -> _Share:
    """Where a launcher has divided a host among several workers, the first takes it all, so that a task can hold any part of it."""
    local_workers = int(os.environ.pop("COVEY_PYTHON_WORKERS", 0))
    host = os.environ.pop("COVEY_HOST_SHARE", "").split()
    host = [] if is_companion else host
    if host and host[0] != "0":
        os.environ["COVEY_GPUS"] = "0"
        return _Share(0, 0, 1)
    if host[2:] and not local_workers:
        os.environ.pop("COVEY_GPUS", None)
        os.environ["CUDA_VISIBLE_DEVICES"] = ",".join(host[2:])
    workers = local_workers or (int(host[1]) if host else 1)
    cores = _native.available_cpus() if host or local_workers else _number("COVEY_THREADS") or _native.available_cpus()
    each = _number("COVEY_PYTHON_THREADS") or (1 if local_workers else 0)
    slots = workers * each or max(cores, workers)
    if workers > 1 and (memory := _number("COVEY_MEMORY_MIB")):
        os.environ["COVEY_MEMORY_MIB"] = str(min(workers * memory, max(memory, os.sysconf("SC_PHYS_PAGES") * resource.getpagesize() >> 20)))
    if workers > 1 and os.environ.get("COVEY_RESOURCES"):
        pairs = [each.partition("=") for each in os.environ["COVEY_RESOURCES"].split(",")]
        scaled = [(name, str(workers * int(count)) if count.strip().isdigit() else count) for name, _, count in pairs]
        os.environ["COVEY_RESOURCES"] = ",".join(map("=".join, scaled))
    return _Share(workers, slots, max(cores, slots))


def _set_threads(threads: int, share: _Share) -> None:
    """A number that the user has set holds unless the task or actor has `cores`."""
    if threads:
        os.environ.update(dict.fromkeys(_THREAD_VARIABLES, str(threads)))
    elif os.environ.get("OMP_NUM_THREADS", "") not in ("", os.environ.get("COVEY_OPENMP_SHARE")):
        return
    os.environ["OMP_NUM_THREADS"] = os.environ["COVEY_OPENMP_SHARE"] = str(threads or share.cores // share.slots)


def _set_gpus(gpus: int, task_index: int | None, share: _Share) -> int:
    """Returns how many it holds. An executor cannot ask for any, so a task that holds none sees a worker's share."""
    named = os.environ.get("CUDA_VISIBLE_DEVICES")
    devices = named.split(",") if named else []
    held = [devices[index] if index < len(devices) else str(index) for index in range(gpus.bit_length()) if gpus >> index & 1]
    if task_index is not None and devices:
        os.environ["CUDA_VISIBLE_DEVICES"] = ",".join(devices[task_index % share.slots % len(devices) :: share.slots])
    elif task_index is None and os.environ.get("COVEY_GPUS") != "0":
        os.environ["CUDA_VISIBLE_DEVICES"] = ",".join(held)
    return len(held)


def _prepare_interpreters() -> None:
    """Does once, before the forks, what each of them needs."""
    sys.path[:] = [os.path.abspath(each) for each in sys.path]  # tasks follow the script to other folders
    importlib.invalidate_caches()  # in newer Pythons, the first call imports some 60 modules
    _settings.note_start()
    _settings.keep_directory()
    _libraries.watch_imports()
    _globals.share_with_spawned_processes()
    _modules.generation()
    _module_baselines.in_worker = True
    _classes.current = set()
    _open_files.protect_logs()
    _output.install()
    faulthandler.enable(2)


def _become_forker(control: socket.socket, connector: socket.socket, share: _Share, worker: int) -> NoReturn:
    from . import _forker, _interpreter
    from ._launch import PEER_VARIABLES

    for name in PEER_VARIABLES:
        value = os.environ.pop(name, "")
        if name.endswith("_FD") and value.isdigit():
            with contextlib.suppress(OSError):
                os.close(int(value))
    _prepare_interpreters()
    _interpreter.forked_kib = _interpreter.anonymous_kib()
    started = _forker.serve(control, _number("COVEY_PYTHON_STOP_GRACE") or _STOP_GRACE_S)
    _set_threads(started.threads, share)
    gpu_count = 0 if started.is_threaded else _set_gpus(started.gpus, started.task_index, share)
    _interpreter.main(started.number, started.connection, connector, worker, gpu_count, started.is_threaded)


def main() -> None:
    is_companion = "companion_of=" in os.environ.get("COVEY_LABELS", "")
    is_local = "COVEY_PYTHON_WORKERS" in os.environ
    share = _take_share(is_companion)
    threaded = share.workers if _number("COVEY_PYTHON_SHARED") else 0
    if (temporary := os.environ.pop("COVEY_PYTHON_TMPDIR", None)) is not None:
        os.environ["TMPDIR"] = temporary
        if not temporary:
            del os.environ["TMPDIR"]
    control, forkers_control = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    listener, connector = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    own = os.getpid()
    _native.share_claims()
    if share.slots and not is_local:
        _new_files.open_outbox()
    forker = os.fork() if share.slots else -1
    if forker == 0:
        control.close()
        listener.close()
        _become_forker(forkers_control, connector, share, own)
    if share.slots:
        forkers_control.close()
        connector.close()
    with contextlib.suppress(OSError, ValueError):  # each interpreter takes up to five
        resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    labels = ",".join(filter(None, [os.environ.get("COVEY_LABELS"), f"python_workers={share.workers} {share.slots}"]))
    variables = {"COVEY_ROLE": "serve", "COVEY_ISOLATE": "0", "COVEY_THREADS": str(share.cores), "COVEY_LABELS": labels}
    with _session.peer_environment(variables, " companion" if is_companion else ""):
        native = _native.start_worker(control.fileno() if share.slots else -1, share.slots, threaded)
    _native.set_parent_job(None)  # allocates this thread's variables of the module, which the handler of a fatal signal reads
    _native.let_worker_join()
    from . import _bridge

    session = _session.Session(native)
    session.reporter.is_worker = True
    _bridge.serve(session, listener, control)
    is_orderly = forker > 0 and os.waitpid(forker, 0)[1] == 0  # at the end of the job, whose peer's thread then exits
    time.sleep(60 if is_orderly else 1)
    print("covey: the process that starts this worker's interpreters has ended", file=sys.stderr, flush=True)
    os._exit(1)
