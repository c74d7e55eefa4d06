"""Three daemons with one storage, each in a network namespace. They share a bridge, and nothing has a route beyond it."""

import json
import os
import shutil
import subprocess
import sys

from harness import PEERD, Process, peerd, run_case, skip, until


def ip(*commands, enter=()):
    subprocess.run([*enter, "ip", "-batch", "-"], input="\n".join(commands) + "\n", text=True, check=True)


def start_host(number, name_resolves):
    """Returns the daemon of a new host, which is plugged into the bridge."""
    keeper = Process("unshare", "--net", "--uts", "sh", "-c", "echo ready; exec sleep 1200")
    keeper.expect("(ready)")
    enter = ["nsenter", "--net", "--uts", "--target", str(keeper.child.pid)]
    if name_resolves:
        subprocess.run([*enter, "hostname", f"10.77.0.{number}"], check=True)
    ip(f"link add port{number} type veth peer name eth0 netns {keeper.child.pid}", f"link set port{number} master bridge0 up")
    ip("link set lo up", "link set eth0 up", f"address add 10.77.0.{number}/24 dev eth0", enter=enter)
    daemon = Process(*enter, PEERD, "up", "--json", "--bind", f"10.77.0.{number}:7400", "--name", str(number), "--state-dir", f"host{number}",
                     "--storage", os.path.abspath("storage"), *(["--join", "10.77.0.1"] if number != 1 else []))
    daemon.address = daemon.wait_for("up")["address"]
    return daemon


def start_hosts(names_resolve=False):
    """Returns the daemons by name, once the cluster can lose one. With `names_resolve`, each host's name resolves to its address."""
    del os.environ["COVEY_MEMBERSHIP"]
    ip("link set lo up", "link add bridge0 type bridge", "link set bridge0 up", "address add 10.77.0.100/24 dev bridge0")
    peerd("keygen", "key")
    os.environ.update(COVEY_KEY_FILE=os.path.abspath("key"), XDG_CACHE_HOME=os.getcwd(), COVEY_ADDRESS="10.77.0.1:7400", OMP_NUM_THREADS="1")
    daemons = {str(number): start_host(number, names_resolve) for number in (1, 2, 3)}
    until(lambda: json.loads(peerd("state", "--json")), lambda found: [len(each["voters"]) for each in found] == [3, 3, 3])
    return daemons


def run_in_namespace(case):
    """Starts the script again in a network namespace, and runs the case there."""
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    if sys.argv[-1] != "inside":
        namespace = ["unshare", "--map-root-user", "--net"]
        if not shutil.which("ip") or not shutil.which("unshare") or subprocess.run([*namespace, "true"], check=False).returncode != 0:
            skip("it needs ip, unshare, and user and network namespaces")
        os.execvp("unshare", [*namespace, sys.executable, "-B", *sys.argv, "inside"])
    run_case(case)
