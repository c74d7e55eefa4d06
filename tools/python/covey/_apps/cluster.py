"""The cluster of the current login, or this machine's own daemon."""

import functools
import os
import sys
from collections.abc import Mapping
from pathlib import Path

from .._control import Client, warn
from .._control_errors import error_for

PACKAGE = Path(os.path.abspath(__file__)).parents[1]
MESH_VARIABLES = {
    "--address": "COVEY_ADDRESS",
    "--key-file": "COVEY_KEY_FILE",
    "--certificate": "COVEY_CERTIFICATE_FILE",
    "--private-key": "COVEY_PRIVATE_KEY_FILE",
    "--authority": "COVEY_AUTHORITY_FILE",
    "--cluster": "COVEY_CLUSTER",
}
warn_once = functools.lru_cache(1000)(warn)


def user_folder(variable: str, usual: str) -> Path:
    chosen = os.environ.get(variable, "")
    return (Path(chosen) if chosen.startswith("/") else Path.home() / usual) / "covey"


def is_replica() -> bool:
    return "COVEY_APP" in os.environ and "COVEY_APPS_FILE" in os.environ


def has_login() -> bool:
    """Returns whether peerd's commands have a cluster. The key that a launcher passes by descriptor is only that of its job."""
    if is_replica():
        return False
    names = ("COVEY_ADDRESS", "COVEY_KEY_FILE", "COVEY_CERTIFICATE_FILE", "COVEY_JOB_LOGIN")
    if any(os.environ.get(name) and not os.environ[name].startswith("/proc/self/fd/") for name in names):
        return True
    return (user_folder("XDG_CONFIG_HOME", ".config") / "logins/current").exists()


class Cluster(Client):
    """The daemons that requests go to. `own` has the variables for this machine's daemon, and `lock` keeps that running."""

    def __init__(self, own: Mapping[str, str] | None = None, lock: int | None = None) -> None:
        super().__init__(locks=() if lock is None else (lock,))
        self._own, self.is_own = own, own is not None

    def variables(self) -> dict[str, str]:
        result = dict(os.environ)
        result["PATH"] = f"{os.path.dirname(sys.executable)}:{result.get('PATH', os.defpath)}"  # --pip copies the python3 there
        result.pop("PYTHONPATH", None)  # peerd would warn that it is not sent
        if self._own is not None:
            result = {name: value for name, value in result.items() if name not in MESH_VARIABLES.values()} | dict(self._own)
        return result


def shared_cluster(action: str) -> Cluster:
    """Returns the login's cluster, for work that outlives this process."""
    if is_replica():
        raise error_for("auth_failed", f"cannot {action}: the replica of a function has no login", "do that in the script")
    if not has_login():
        advice = "use `peerd login`, or start one on this machine with `peerd init &`"
        raise error_for("unreachable", f"cannot {action}: there is no cluster", advice)
    return Cluster()
