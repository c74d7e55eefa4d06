"""The daemon of a user who has no cluster. It runs while a script uses it, and its volumes and secrets stay.

Each script holds a shared lock on `users.lock`. A keeper starts the daemon, and stops it once it gets that lock exclusively.
"""

import fcntl
import glob
import itertools
import json
import os
import re
import shutil
import subprocess
import sys
import threading
import time
from pathlib import Path

from .._control_errors import error_for
from .._peerd import start_peerd
from .cluster import Cluster, has_login, is_replica, shared_cluster, user_folder

_START_TIMEOUT_S = 120
_KEEPER = """\
import fcntl, os, subprocess, sys, threading
users, running = open("users.lock"), int(sys.argv[1])
daemon = subprocess.Popen(sys.argv[2:], pass_fds=[running])
os.close(running)
threading.Thread(target=lambda: (fcntl.flock(users, fcntl.LOCK_EX), daemon.terminate()), daemon=True).start()
daemon.wait()
"""
# Scripts share the daemon, so its replicas must not see the variables of whichever has started it.
_KEPT = ("PATH", "HOME", "USER", "LANG", "TMPDIR", "LD_LIBRARY_PATH", "CUDA_VISIBLE_DEVICES", "CUDA_DEVICE_ORDER", "COVEY_MEMBERSHIP")
_NETWORK_PREFIXES = ("NCCL_", "OFI_NCCL_", "FI_", "UCX_", "RDMAV_", "IBV_", "MLX5_", "SLINGSHOT_")  # as is_network_setting in covey::process
_KEPT_PREFIXES = ("LC_", "XDG_", "SSL_CERT_", "HF_HUB_", "HF_HOME", "HF_ENDPOINT", *_NETWORK_PREFIXES)
_KEPT_SUFFIXES = ("_PROXY", "_CA_BUNDLE")

_mutex = threading.Lock()
_users: dict[Path, int] = {}


def _count_with_mig() -> int:
    """Counts as the daemon does (covey/sched/detail/mig_devices.hpp): a GPU's MIG devices take its place. Returns 0 without any."""
    if not glob.glob("/proc/driver/nvidia/capabilities/gpu*/mig/gi*/ci*/access"):
        return 0
    try:
        listed = subprocess.run(["nvidia-smi", "-L"], capture_output=True, timeout=60, check=True).stdout
    except (OSError, subprocess.SubprocessError):
        return 0
    return sum(max(1, each.count(b"(UUID: MIG-")) for each in listed.split(b"(UUID: GPU-")[1:])


def count_gpus() -> int:
    if (given := os.environ.get("COVEY_GPUS", "")).isdigit():
        return int(given)
    # After a boot, the device files may be missing until the daemon creates them.
    is_first_use = not os.path.exists("/dev/nvidiactl") and shutil.which("nvidia-modprobe")
    present = _count_with_mig() or len(glob.glob("/proc/driver/nvidia/gpus/*" if is_first_use else "/dev/nvidia[0-9]*"))
    visible = os.environ.get("CUDA_VISIBLE_DEVICES")
    if visible is None:
        return present
    # As covey::machine_gpus: the list ends at the first entry that is no index or UUID.
    return min(present, len(list(itertools.takewhile(re.compile(r"[ +]*([0-9]|GPU-|MIG-)").match, visible.split(",")))))


def _is_running(folder: Path) -> bool:
    with open(folder / "running.lock", "a") as running:
        try:
            fcntl.flock(running, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False


def _start(folder: Path) -> None:
    for name in ("cluster.key", "secrets.key"):
        if not (folder / name).exists():
            start_peerd(["peerd", "keygen", str(folder / name)], os.environ, stdout=subprocess.DEVNULL).wait()
    command = ["peerd", "up", "--json", "--name=local", "--bind=127.0.0.1:0", f"--gpus={count_gpus()}"]
    command += [f"--state-dir={folder}/state", f"--key-file={folder}/cluster.key", f"--secrets-key={folder}/secrets.key"]
    variables = {
        name: value
        for name, value in os.environ.items()
        if name in _KEPT or name.startswith(_KEPT_PREFIXES) or name.upper().endswith(_KEPT_SUFFIXES)
    }
    with open(folder / "running.lock", "a") as running, open(folder / "events", "w") as events, open(folder / "log", "w") as log:
        fcntl.flock(running, fcntl.LOCK_EX)
        lock = running.fileno()
        wrapper = [sys.executable, "-I", "-S", "-c", _KEEPER, str(lock)]
        keeper = start_peerd(
            command, variables, wrapper=wrapper, stdin=subprocess.DEVNULL, stdout=events, stderr=log, cwd=folder, pass_fds=[lock]
        )
    threading.Thread(target=keeper.wait, daemon=True).start()


def _wait_for_address(folder: Path) -> str:
    deadline = time.monotonic() + _START_TIMEOUT_S
    while _is_running(folder) and time.monotonic() < deadline:
        for event in map(json.loads, (folder / "events").read_text().split("\n")[:-1]):
            if event["event"] == "up":
                return str(event["address"])
        time.sleep(0.01)
    said = [json.loads(line) for line in (folder / "log").read_bytes().splitlines() if line.startswith(b"{")]
    failure = said[-1]["error"] if said else {"cause": "it does not answer", "remedy": f"see {folder}/log"}
    raise error_for("unreachable", f"cannot start a daemon in {folder}: {failure['cause']}", failure["remedy"])


def own_daemon() -> Cluster:
    """Starts the daemon unless it runs. It stays until this process ends."""
    folder = user_folder("XDG_STATE_HOME", ".local/state") / "local"
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    with _mutex, open(folder / "start.lock", "a") as starting:
        fcntl.flock(starting, fcntl.LOCK_EX)
        if folder not in _users:
            _users[folder] = os.open(folder / "users.lock", os.O_RDWR | os.O_CREAT, 0o600)
        fcntl.flock(_users[folder], fcntl.LOCK_SH)  # waits for a daemon that is stopping
        is_new = not _is_running(folder)
        if is_new:
            _start(folder)
        cluster = Cluster({"COVEY_ADDRESS": _wait_for_address(folder), "COVEY_KEY_FILE": f"{folder}/cluster.key"}, _users[folder])
        if is_new and (left := cluster.apps()):  # by a script that has ended with its machine
            cluster.remove_apps(sorted(left))
    return cluster


def any_cluster(action: str) -> Cluster:
    """Returns the login's cluster, or this machine's daemon if there is none."""
    return shared_cluster(action) if has_login() or is_replica() else own_daemon()
