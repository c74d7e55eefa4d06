"""The job of a schedule. It calls the deployed function, so it follows a rollback, and has that call's output and exit code."""

import sys
import time

from .._exceptions import Error
from .periods import MINUTE_S
from .routes import Stopper, route_to, token_in
from .values import dump_json, pickled_call


def _call(app: str, name: str, retries: int, token: str) -> int:
    route = route_to(app)
    body = dump_json(pickled_call(route.key(), app, name, ((), {})))
    [outcome] = route.call(f"/call?fired={time.time_ns() // 1_000_000}", token, body, retries, Stopper())
    if outcome["status"] != 200:
        print(outcome.get("traceback", outcome["value"]), file=sys.stderr)
    return int(outcome.get("exit_code", outcome["status"] != 200))


def run(app: str, name: str, retries: int, token_secret: str, period: int) -> int:
    """Returns the job's exit code.

    With a period, it also calls at each multiple of that in the rest of this minute, unless the call before is still running.
    """
    try:
        end = (time.time() // MINUTE_S + 1) * MINUTE_S
        code = _call(app, name, retries, token_in(token_secret))
        while period and end - MINUTE_S < (due := (time.time() // period + 1) * period) < end:
            time.sleep(max(due - time.time(), 0))
            code = _call(app, name, retries, token_in(token_secret)) or code
        return code
    except Error as error:
        print(f"covey: {error}", file=sys.stderr)
        return 1
