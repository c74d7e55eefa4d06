"""An app on three hosts in network namespaces, under load: hosts.py CASE"""

import json
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

from app_clients import Load, app, deploy, get, settled
from harness import PEERD, Process, peerd, run_case, skip, until

LEASE_S = 6
PUBLIC = "--on all --listen 0.0.0.0:8000 --allow-unauthenticated "


def ip(commands, enter=()):
    subprocess.run([*enter, "ip", "-batch", "-"], input=commands.replace("; ", "\n"), text=True, check=True)


class Host:
    def __init__(self, number):
        self.name, self.address = f"host{number}", f"10.77.0.{number}"
        self.port = self.address + ":8000"
        keeper = Process("unshare", "-n", "sh", "-c", "echo made; exec sleep 3600")
        keeper.expect("(made)")
        self.enter = ["nsenter", "-t", str(keeper.child.pid), "-n"]
        ip(f"link add {self.name} type veth peer name eth0 netns {keeper.child.pid}; link set {self.name} master switch")
        ip(f"link set lo up; link set eth0 up; address add {self.address}/24 dev eth0", self.enter)
        self.start()

    def start(self):
        ip(f"link set {self.name} up")
        join = [] if self.name == "host1" else ["--join", "10.77.0.1:7400"]
        self.daemon = Process(*self.enter, PEERD, "up", "--json", "--bind", self.address + ":7400", "--name", self.name, "--state-dir",
                              self.name, "--job-lease", str(LEASE_S), "--label", f"name={self.name}", *join)
        self.daemon.wait_for("up")

    def use(self):
        os.environ["COVEY_ADDRESS"] = self.address + ":7400"

    def power_off(self):
        """Nobody sees its connections close."""
        ip(f"link set {self.name} down")
        self.daemon.kill()


def by_role(hosts):
    """Returns the hosts once all vote and take jobs, the leader first."""
    state = until(lambda: json.loads(peerd("state", "--json")),
                  lambda daemons: sorted(each["role"] for each in daemons) == ["leader", "voter", "voter"])
    for each in hosts:
        peerd("submit", "--where", f"name={each.name}", "true")
    roles = {each["name"]: each["role"] for each in state}
    return sorted(hosts, key=lambda each: roles[each.name])


def start():
    ip("link set lo up; link add switch type bridge; address add 10.77.0.100/24 dev switch; link set switch up")
    peerd("keygen", "key")
    os.environ.update(COVEY_KEY_FILE=os.path.abspath("key"), XDG_CACHE_HOME=os.getcwd())
    del os.environ["COVEY_MEMBERSHIP"]
    hosts = [Host(number) for number in (1, 2, 3)]
    hosts[0].use()
    return by_role(hosts)


def spread(text):
    deploy(text, PUBLIC + "--min 3")
    replicas = settled(3)
    assert len({each["machine"] for each in replicas}) == 3, replicas
    return replicas


def failures():
    hosts = start()
    victim = spread("one")[0]["pid"]
    load = Load([each.port for each in hosts], clients=6, timeout=20)
    load.check()
    os.kill(victim, signal.SIGKILL)
    until(lambda: {each["machine"] for each in settled(3, without=[victim])}, lambda machines: len(machines) == 3)
    load.check()

    hosts[0].use()
    load.lost.add(hosts[1].port)
    hosts[1].power_off()
    settled(3, without=[hosts[1].name])
    load.check()
    hosts[1].start()
    leader, second, last = by_role(hosts)
    last.use()
    until(lambda: {each["machine"] for each in settled(3)}, lambda machines: len(machines) == 3)
    load.finish()

    load = Load([each.port for each in hosts], clients=6, timeout=20)
    load.check()
    load.lost.add(leader.port)
    leader.power_off()
    until(lambda: peerd("state"), lambda text: " leader " in text)
    survivors = {each["pid"] for each in settled(3, without=[leader.name]) if each["machine"] == last.name}
    load.lost.add(second.port)
    second.power_off()
    time.sleep(2 * LEASE_S)
    assert {each["pid"] for each in load.check()} <= survivors

    second.start()
    until(lambda: get(last.port)["pid"], lambda pid: pid not in survivors)
    assert survivors & {each["pid"] for each in settled(3)}
    load.finish()


def operations():
    hosts = start()
    ports = [each.port for each in hosts]
    deploy("one", PUBLIC + "--max 6 --max-requests 1 --idle 2")
    settled(0)
    assert app()["state"] == "idle"
    Path("hold").touch()
    load = Load(ports, clients=18, path="/hold")
    assert sorted(each["machine"] for each in settled(6)) == sorted(2 * [each.name for each in hosts])
    until(lambda: len(list(Path().glob("holding-*"))) == 6)  # new replicas take the requests that wait
    Path("hold").unlink()
    load.finish()
    settled(0)

    load = Load(ports)
    spread("two")
    assert load.texts() == {"two"}
    pids = {each["pid"] for each in spread("three")}
    assert load.texts() == {"three"}
    assert "no weights" in peerd("deploy", "--name", "web", *PUBLIC.split(), "--min", "3", "sh", "-c", "echo no weights >&2; exit 3", code=1)
    assert {each["pid"] for each in settled(3)} == pids
    peerd("app", "rollback", "web")
    assert load.texts() == {"two"}

    hosts[1].use()
    load.lost.add(hosts[0].port)
    assert "killed" not in peerd("drain", hosts[0].name)
    settled(3, without=[hosts[0].name])
    load.finish()


def enter_network_namespace():
    """Runs this script again in a new one, unless it is there already."""
    if sys.argv[2:] == ["inside"]:
        return
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    for unshare in (["unshare", "-n"], ["unshare", "-Urn"]) if all(map(shutil.which, ("ip", "unshare", "nsenter"))) else ():
        trial = [*unshare, "sh", "-c", "ip link add switch type bridge && ip link add type veth"]
        if subprocess.run(trial, capture_output=True, check=False).returncode == 0:
            os.execvp(unshare[0], [*unshare, sys.executable, "-B", *sys.argv, "inside"])
    skip("it needs iproute2, util-linux and the right to make network namespaces with a bridge")


if __name__ == "__main__":
    enter_network_namespace()
    run_case({"failures": failures, "operations": operations}[sys.argv[1]])
