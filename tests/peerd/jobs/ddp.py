"""The DDP example on three hosts in network namespaces. The host of rank 0 is killed, and the result must equal that under torchrun."""

import json
import os
import re
import shutil
import signal
import subprocess
from pathlib import Path

from bridged_hosts import ip, run_in_namespace, start_hosts
from harness import peerd, skip, until

TOP = Path(__file__).parents[3]
TOOLS = TOP / "build/tools/baselines/bin"
STEPS = ["--steps", "800"]


def python(script, *arguments):
    return subprocess.run([TOOLS / "python", "-c", script, *arguments], check=True, capture_output=True, text=True).stdout


def ddp():
    daemons = start_hosts()
    shutil.copy(TOP / "examples/ddp/train.py", ".")
    os.environ["PATH"] = f"{TOOLS}:{os.environ['PATH']}"  # the environment is activated here, and not for the daemons

    peerd("submit", "-d", "--id", "job", "--ranks", "2:3", "--volume", "run=out", "python", "train.py", *STEPS)
    until(lambda: peerd("logs", "job"), lambda log: "step 200" in log, pause=0.02)
    machines = json.loads(peerd("ps", "--json"))[0]["machines"]
    assert sorted(machines.values()) == [[0], [1], [2]]
    victim = next(name for name, ranks in machines.items() if ranks == [0])
    os.environ["COVEY_ADDRESS"] = next(daemon.address for name, daemon in daemons.items() if name != victim)
    # Training waits for a stopped rank, so it cannot finish before the kill.
    for children in Path(f"/proc/{daemons[victim].child.pid}/task").glob("*/children"):
        for pid in children.read_text().split():
            os.kill(int(pid), signal.SIGSTOP)
    until(lambda: peerd("volume", "list", "run"), lambda names: "checkpoint.pt" in names)
    ip(f"link set port{victim} nomaster")
    daemons[victim].kill()

    peerd("wait", "job")
    log = peerd("logs", "job")
    print(log)
    resumed = re.search(r"2 ranks start at step (\d+)", log)
    assert resumed and 100 <= int(resumed[1]) < 800
    job = json.loads(peerd("ps", "--all", "--json"))[0]
    assert (job["restarts"], job["requeues"]) == (0, 1)
    peerd("volume", "get", "run")

    subprocess.run([TOOLS / "torchrun", "--master-addr", "127.0.0.1", "--nproc-per-node", "1", "train.py", *STEPS], check=True,
                   env=os.environ | {"GLOO_SOCKET_IFNAME": "lo"}, stdout=subprocess.DEVNULL)
    assert "2 ranks" in peerd("run", "--address", os.environ["COVEY_ADDRESS"], "--ranks", "2", "python", "train.py", *STEPS,
                              "--checkpoint", os.path.abspath("across.pt"))
    differences = python("import sys, torch; expected, *others = (torch.load(name)['network'] for name in sys.argv[1:]); "
                         "print(*(max(float((each[key] - expected[key]).abs().max()) for key in expected) for each in others))",
                         "out/checkpoint.pt", "run/checkpoint.pt", "across.pt")
    print("largest differences from the weights under torchrun:", differences)
    assert all(float(each) < 1e-4 for each in differences.split())


if not (TOOLS / "torchrun").exists():
    skip("it needs PyTorch; run tools/deps baselines")
run_in_namespace(ddp)
