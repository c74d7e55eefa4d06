"""A map of which some inputs raise or hang, while the daemon of its replica is killed."""

import contextlib
import json
import os
import subprocess
import sys

import pytest
from app_support import daemon, home  # noqa: F401
from support import LIMIT_S, PEERD, PYTHON_FOR_CPP, run, until, write

pytestmark = [pytest.mark.unsanitized, pytest.mark.usefixtures("home")]

INPUTS = int(os.environ.get("MAP_INPUTS", "1000"))
SCRIPT = """
import json, os, resource, sys, time
import covey
app = covey.App("large")

@app.function(max_replicas=2, concurrency=4, retries=5, timeout=5)
def work(number, hangs):
    while hangs:
        time.sleep(0.05)
    if number % 100 == 7:
        raise KeyError(number)
    return number, bytes(2000)

with app.run():
    from app_support import apps
    count, pids = json.loads(sys.argv[1])
    hanging, before = range(50, count, count // 4), resource.getrusage(resource.RUSAGE_SELF).ru_maxrss

    def inputs():
        for number in range(count):
            if number == count // 3:
                [about] = apps().values()
                os.kill(pids[next(each["machine"] for each in about["replicas"] if each["state"] == "running")], 9)
            yield number in hanging

    for number, result in zip(range(count), work.imap(range(count), inputs(), return_exceptions=True, progress=True), strict=True):
        if number in hanging or number % 100 == 7:
            assert type(result) is (covey.TimedOutError if number in hanging else KeyError) and result.map_index == number, repr(result)
        else:
            assert result == (number, bytes(2000)), repr(result)
    print((resource.getrusage(resource.RUSAGE_SELF).ru_maxrss - before) >> 10)
"""


def test_all_other_results_arrive_in_bounded_memory():
    with contextlib.ExitStack() as stack:
        pids = {"a": stack.enter_context(daemon(PEERD, "init", "--bind", "127.0.0.1:0", "--name", "a")).pid}
        for name in ("b", "c"):
            invitation = json.loads(run(PEERD, "invite", "--json", "--machines", "1").stdout)["invitation"]
            options = ["--bind", "127.0.0.1:0", "--name", name, "--state-dir", name, "--programs", f"programs-{name}"]
            pids[name] = stack.enter_context(daemon(PEERD, "join", invitation, *options)).pid
        until(lambda: run(PEERD, "state").stdout.count(" voter ") == 2)
        command, limit = [sys.executable, write("large.py", SCRIPT), json.dumps([INPUTS, pids])], 2 * LIMIT_S + INPUTS / 50
        done = subprocess.run(command, env=os.environ | PYTHON_FOR_CPP, capture_output=True, text=True, timeout=limit, check=False)
    print(f"{done.stderr}MiB of growth: {done.stdout}")
    assert done.returncode == 0 and int(done.stdout) < 80
    assert f"{INPUTS}/{INPUTS}" in done.stderr and f"{INPUTS // 100 + 4} failed" in done.stderr
