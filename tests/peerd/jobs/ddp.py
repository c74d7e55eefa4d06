"""The DDP example on three hosts in network namespaces. The host of rank 0 is killed, and the result must equal that under torchrun."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from harness import PEERD, Process, peerd, run_case, skip, until

TOP = Path(__file__).parents[3]
TOOLS = TOP / "build/tools/baselines/bin"
STEPS = ["--steps", "800"]
os.environ["PATH"] += ":/usr/sbin:/sbin"


def ip(*commands, enter=()):
    subprocess.run([*enter, "ip", "-batch", "-"], input="\n".join(commands) + "\n", text=True, check=True)


def start_host(number):
    """Returns the daemon of a new host, which is plugged into the bridge."""
    keeper = Process("unshare", "--net", "sh", "-c", "echo ready; exec sleep 1200")
    keeper.expect("(ready)")
    enter = ["nsenter", "--net", "--target", str(keeper.child.pid)]
    ip(f"link add port{number} type veth peer name eth0 netns {keeper.child.pid}", f"link set port{number} master bridge0 up")
    ip("link set lo up", "link set eth0 up", f"address add 10.77.0.{number}/24 dev eth0", enter=enter)
    daemon = Process(*enter, PEERD, "up", "--json", "--bind", f"10.77.0.{number}:7400", "--name", str(number), "--state-dir", f"host{number}",
                     "--storage", os.path.abspath("storage"), *(["--join", "10.77.0.1"] if number != 1 else []))
    daemon.address = daemon.wait_for("up")["address"]
    return daemon


def python(script, *arguments):
    return subprocess.run([TOOLS / "python", "-c", script, *arguments], check=True, capture_output=True, text=True).stdout


def ddp():
    del os.environ["COVEY_MEMBERSHIP"]
    ip("link set lo up", "link add bridge0 type bridge", "link set bridge0 up", "address add 10.77.0.100/24 dev bridge0")
    peerd("keygen", "key")
    os.environ.update(COVEY_KEY_FILE=os.path.abspath("key"), XDG_CACHE_HOME=os.getcwd(), COVEY_ADDRESS="10.77.0.1:7400", OMP_NUM_THREADS="1")
    daemons = {str(number): start_host(number) for number in (1, 2, 3)}
    until(lambda: json.loads(peerd("state", "--json")), lambda found: [len(each["voters"]) for each in found] == [3, 3, 3])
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
if sys.argv[1] != "inside":
    namespace = ["unshare", "--map-root-user", "--net"]
    if not shutil.which("ip") or not shutil.which("unshare") or subprocess.run([*namespace, "true"], check=False).returncode != 0:
        skip("it needs ip, unshare, and user and network namespaces")
    os.execvp("unshare", [*namespace, sys.executable, "-B", __file__, "inside"])
run_case(ddp)
