"""The job of a schedule. It calls the deployed function, so it follows a rollback, and has that call's output and exit code."""

import os
import sys
import time

from .._exceptions import Error, WorkerLostError
from .cluster import Cluster
from .notices import warn_once
from .periods import MINUTE_S
from .routes import can_ask_daemons, listed_apps, route_to, token_in
from .values import dump_json, dump_pickle, sign


def _check_deployed(app: str) -> None:
    """Only the records can tell that an app is gone, because a daemon's list may be behind them."""
    if app in listed_apps():
        return
    if not can_ask_daemons():
        raise Error(f"this machine knows no app {app}; if it was removed, use `peerd schedule remove {app}`")
    cluster = Cluster()
    if app not in cluster.apps():
        try:
            cluster.remove_schedule(app)
        except Error as error:
            raise Error(f"the app {app} was removed; use `peerd schedule remove {app}`. {error}") from None
        raise Error(f"the app {app} was removed; its schedule is removed too")


def _call(app: str, name: str, retries: int, token: str) -> int:
    route, text = route_to(app), dump_pickle(((), {}), "no arguments")
    body = dump_json({"function": name, "main": "", "pickle": text, "signature": sign(route.key() or "", "call", app, name, "", text)})
    path = f"/call?fired={time.time_ns() // 1_000_000}"
    while True:
        try:
            outcome = route.request("POST", path, token, body)
        except WorkerLostError:
            if retries == 0:
                raise
            retries -= 1
            route.request("GET", "/hold?load=false", token)
            continue
        warn_once(outcome.get("warnings", ()))
        if "exit_code" in outcome:
            return int(outcome["exit_code"])
        if outcome["status"] != 200:
            print(outcome.get("traceback", outcome["value"]), file=sys.stderr)
        return int(outcome["status"] != 200)


def run(app: str, name: str, retries: int, token_secret: str, peerd_folder: str, period: int) -> int:
    """Returns the job's exit code. `peerd_folder` is where the deployer had peerd, which this host may lack.

    With a period, it also calls at each multiple of that in the rest of this minute, unless the call before is still running.
    """
    os.environ["PATH"] = f"{os.environ.get('PATH', os.defpath)}:{peerd_folder}"
    try:
        _check_deployed(app)
        end = (time.time() // MINUTE_S + 1) * MINUTE_S
        code = _call(app, name, retries, token_in(token_secret))
        while period and end - MINUTE_S < (due := (time.time() // period + 1) * period) < end:
            time.sleep(max(due - time.time(), 0))
            code = _call(app, name, retries, token_in(token_secret)) or code
        return code
    except Error as error:
        print(f"covey: {error}", file=sys.stderr)
        return 1
