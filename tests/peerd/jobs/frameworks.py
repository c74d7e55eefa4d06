"""A script of examples/frameworks on two hosts survives an exception, a killed rank and a lost host.

Its model must predict what that of one uninterrupted rank does. Ranks that trained separately would each have seen half of the data.
"""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from bridged_hosts import ip, run_in_namespace, start_hosts
from harness import PEERD, peerd, skip, until, until_answered

TOP = Path(__file__).parents[3]
TOOLS = TOP / "build/tools/frameworks"
FRAMEWORK = sys.argv[1]
SCRIPT = f"train_{FRAMEWORK}.py"
DELAY_S = 15 if FRAMEWORK == "xgboost" else 0  # of rank 0; longer than XGBoost waits for its tracker by default
NO_PROBES = {"JAX_PLATFORMS": "cpu", "TPU_SKIP_MDS_QUERY": "1", "HF_HUB_OFFLINE": "1", "HF_HUB_DISABLE_TELEMETRY": "1"}


def job():
    return json.loads(peerd("ps", "--all", "--json"))[0]


def wait_until_held(start):
    """Returns the daemon of rank 0, once the volume has the first checkpoint of that start."""
    until(lambda: peerd("logs", "job"), lambda log: f"step {20 * (start + 1)}: loss" in log)
    until(lambda: peerd("volume", "list", "run"), lambda names: f"held-{start}" in names)
    machines = job()["machines"]
    assert sorted(machines.values()) == [[0], [1]], machines
    return next(name for name, ranks in machines.items() if ranks == [0])


def train_with_faults(daemons):
    peerd("submit", "-d", "--id", "job", "--ranks", "2", "--max-restarts", "2", "--volume", "run=out",
          *(f"--env={name}={value}" for name, value in NO_PROBES.items()), "python", "interrupted_training.py", SCRIPT, str(DELAY_S))

    wait_until_held(1)
    pids = until(lambda: re.findall(r"rank 1 of start 1 is process (\d+)\.", peerd("logs", "job")))
    assert SCRIPT in Path(f"/proc/{pids[0]}/cmdline").read_text()
    os.kill(int(pids[0]), signal.SIGKILL)

    victim = wait_until_held(2)
    logs = until_answered(lambda: subprocess.run([PEERD, "logs", "job"], capture_output=True, text=True, timeout=240, check=False))
    assert "OSError: the checkpoint cannot be written" in logs.stderr, logs
    assert re.findall(r"2 ranks start at step (\d+)", logs.stdout) == ["0", "20", "40"], logs
    os.environ["COVEY_ADDRESS"] = next(daemon.address for name, daemon in daemons.items() if name != victim)
    ip(f"link set port{victim} nomaster")
    daemons[victim].kill()

    peerd("wait", "job")
    log, ended = peerd("logs", "job"), job()
    print(log)
    assert re.findall(r"2 ranks start at step (\d+)", log)[-1] == "60"
    assert (ended["restarts"], ended["requeues"]) == (2, 1), ended
    peerd("volume", "get", "run")


def resumes():
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:  # JAX would connect through it
        del os.environ[name]
    os.environ.update(NO_PROBES)
    daemons = start_hosts(names_resolve=FRAMEWORK == "jax")
    shutil.copy(TOP / "examples/frameworks" / SCRIPT, ".")
    shutil.copy(TOP / "tests/peerd/jobs/programs/interrupted_training.py", ".")
    os.environ["PATH"] = f"{TOOLS}/bin:{os.environ['PATH']}"  # the environment is activated here, and not for the daemons
    train_with_faults(daemons)

    del os.environ["COVEY_ADDRESS"]
    alone = peerd("--uts", "sh", "-c", 'hostname 127.0.0.1 && exec "$@"', "sh", PEERD, "run", "--ranks", "1", "python", SCRIPT,
                  program="unshare")
    assert re.findall(r"(\d+) ranks start at step (\d+)", alone) == [("1", "0")], alone
    subprocess.run(["python", TOP / "tests/peerd/jobs/programs/compare_models.py", FRAMEWORK, "out", "run"], check=True)


if not (TOOLS / "installed").exists():
    skip("it needs JAX, XGBoost and Accelerate; run tools/deps frameworks")
run_in_namespace(resumes)
