"""Replicated apps on daemons at loopback: replicas.py CASE"""

import http.client
import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

from app_clients import Load, addresses, app, deploy, deploy_arguments, get, settled
from harness import PEERD, Process, peerd, run_case, skip, until


def start(names, *options):
    peerd("keygen", "key")
    os.environ.update(COVEY_KEY_FILE=os.path.abspath("key"), XDG_CACHE_HOME=os.getcwd())
    daemons: dict[str, Process] = {}
    for name in names:
        join = ["--join", os.environ["COVEY_ADDRESS"]] if daemons else []
        daemon = daemons[name] = Process(PEERD, "up", "--json", "--bind", "127.0.0.1:0", "--name", name, "--label", f"name={name}",
                                         "--state-dir", name, "--job-lease", "60", *join, *options)
        daemon.address = daemon.wait_for("up")["address"]
        os.environ.setdefault("COVEY_ADDRESS", daemon.address)
    for name in names:
        peerd("submit", "--where", f"name={name}", "true")  # the scheduler knows it
    return daemons


def spread_without(pid):
    """Returns one replica on each daemon. A successor may start beside the other replica, one of which then moves."""
    return until(lambda: settled(2, without=[pid]), lambda both: {each["machine"] for each in both} == {"a", "b"})


def health():
    start("ab")
    options = "--min 2 --health-timeout 4"
    deploy("one", "--on a,b " + options)
    first, second = settled(2)
    assert {first["machine"], second["machine"]} == {"a", "b"}
    load = Load(addresses())
    os.kill(first["pid"], signal.SIGSTOP)
    [second] = [each for each in spread_without(first["pid"]) if each["machine"] == second["machine"]]
    Path(f"sick-{second['pid']}").touch()
    pids = {each["pid"] for each in spread_without(second["pid"])}
    log = peerd("app", "logs", "web")
    assert "got no response" in log and "got status 503" in log and log.count("failed its health checks") == 2, log
    assert 4 <= log.count("] started one") <= 6, log

    Path("sick-two").touch()
    assert "within --ready-limit" in deploy("two", "--health /healthz --ready-limit 3 " + options, code=1)
    assert {each["pid"] for each in settled(2)} == pids
    load.finish()
    assert {each["text"] for each in load.answers} == {"one"}
    assert {each["trial"] for each in load.answers if each["pid"] in pids} == {None}

    peerd("app", "remove", "web")
    until(lambda: json.loads(peerd("ps", "--all", "--json")), lambda jobs: len(jobs) == 2)


def draining():
    """Scaling down lets a request finish, however long it takes. A roll gives it --drain-timeout."""
    start("a")
    options = "--min 1 --max 2 --concurrency 2 --max-requests 1 --idle 1 --drain-timeout 1"
    deploy("one", options)
    [address] = addresses()
    Path("hold").touch()
    clients = [http.client.HTTPConnection(address, timeout=200) for _ in range(4)]
    for count, each in enumerate(clients, 1):
        each.request("POST", "/hold")
        until(lambda count=count: app()["load"] == count)
    until(lambda: len(list(Path().glob("holding-*"))) == 2)
    for each in clients[2:]:  # they still wait
        each.close()
    stopping = until(lambda: [each["pid"] for each in app()["replicas"] if each["state"] == "stopping"], pause=0.5)
    time.sleep(3)
    assert [each["pid"] for each in app()["replicas"] if each["state"] == "stopping"] == stopping
    deploy("two", options)
    until(lambda: peerd("app", "logs", "web"), lambda log: log.count("stopped with requests in progress") >= 2)
    assert [each.getresponse().status for each in clients[:2]] == [502, 502]

    Path("sick-loading").touch()
    for key in ("model", "prompt"):
        for limit in (3, 12, 48):  # on a busy machine the program needs longer to listen
            errors = deploy("loading", f"--min 1 --ready-limit {limit} --route-by {key}", code=1)
            if "it must listen" not in errors:
                break
        assert "got status 503" in errors, errors
    deploy("three", "--min 1 --health-timeout 4")  # a local app, which otherwise only has to listen
    [replica] = settled(1)
    os.kill(replica["pid"], signal.SIGSTOP)
    successor = get(address)["pid"]
    assert successor != replica["pid"]
    Path("broken").touch()
    os.kill(successor, signal.SIGKILL)
    until(lambda: subprocess.run([PEERD, "app", "list"], capture_output=True, text=True, timeout=200, check=False).stderr,
          lambda text: "app web: " in text and "cannot load the model" in text)


def resources():
    start("ab", "--gpus", "1")
    deploy("one", "--min 2 --gpus 1")
    load = Load(addresses())
    assert {(each["gpus"], each["trial"]) for each in load.check()} == {("0", "1")}
    assert "cannot run 1 peer with gpus=2" in deploy("large", "--min 2 --gpus 2", code=1)
    assert app()["starts"] == 2
    deploy("two", "--min 2 --gpus 1")  # no GPU is free
    assert load.texts() == {"two"}
    assert "exit code 1" in peerd("deploy", "--name", "web", "--min", "2", "--gpus", "1", "false", code=1)
    settled(2)
    job = peerd("submit", "-d", "--gpus", "1", "true").strip()
    until(lambda: peerd("ps"), lambda text: "waits for capacity" in text)
    deploy("three", "--where name=b")
    assert settled(1)[0]["machine"] == "b"
    peerd("wait", job)
    load.finish()


def changes():
    """From one local process to replicas with more gateways, and back."""
    start("ab")
    deploy("one", "")
    load = Load(addresses())
    assert "Address already in use" in deploy("two", "--on a,b", code=1)
    assert "use peerd app remove" in deploy("two", "--on b", code=1)
    assert "each daemon once" in deploy("two", "--on a,a", code=1)
    assert "COVEY_HTTP_TOKEN" in deploy("two", "--on a,b=0.0.0.0:0", code=1)
    for options in ("--min 3 --max 2", "--health healthz", "--route-by nothing", "--max 0", "--drain-timeout 0",
                    "--health none --health-timeout 5"):
        assert options.split()[-2] in deploy("two", options, code=2)
    deploy("two", "--on a,b=0 --min 3 --route-by query:user --drain-timeout 10")
    assert load.texts() == {"two"}
    both = addresses()
    settled(3)
    until(lambda: [[get(each, f"/?user={i}")["pid"] for i in range(20)] for each in both],
          lambda pids: pids[0] == pids[1] and len(set(pids[0])) > 1)
    assert peerd("submit", "--where", "name=b", "sh", "-c", 'cat "$COVEY_APPS_FILE"').split() == ["web", both[1], both[0]]

    # A deployment replaces one that is stuck, and outlives its command.
    Path("sick-stuck").touch()
    Path("sick-three").touch()
    stuck = Process(PEERD, *deploy_arguments("stuck", "--min 3 --ready-limit 1h"))
    until(lambda: peerd("app", "logs", "web"), lambda log: "started stuck" in log)
    command = Process(PEERD, *deploy_arguments("three", "--on a --health /healthz"))
    stuck.expect("(deployed again)")
    command.kill()
    Path("sick-three").unlink()
    until(addresses, lambda now: now == both[:1])
    settled(1)
    assert load.texts() == {"three"}
    peerd("app", "rollback", "web", "--with-settings")
    settled(3)
    assert load.texts() == {"two"}
    load.finish()


def peers():
    service = Path(PEERD).with_name("serve_echo")
    if not service.exists():
        skip("the example serve_echo is not built")
    start("abc")
    assert "-n is for covey programs" in deploy("one", "-n 2 --ready-limit 1", code=1)
    peerd("deploy", "--name", "web", "--on", "all", "--min", "1", "-n", "3", str(service), "--port", "{port}")
    [replica] = settled(1)
    machines = {each["job"]: each["machines"] for each in json.loads(peerd("ps", "--json"))}[replica["id"]]
    load = Load(addresses()[:1], path="/openapi.json")
    peerd("drain", next(name for name, numbers in machines.items() if name != "a" and 0 not in numbers))
    settled(1, without=[replica["pid"]])
    load.finish()


def restored():
    daemons = start("ab")
    deploy("one", "--on a,b --min 2")
    address = addresses()[0]
    assert "volumes and journals are not included" in peerd("backup", "copy")
    for each in daemons.values():
        each.kill()
    del os.environ["COVEY_ADDRESS"]
    daemon = Process(PEERD, "up", "--json", "--bind", "127.0.0.1:0", "--state-dir", "copy", "--recover")
    os.environ["COVEY_ADDRESS"] = daemon.wait_for("up")["address"]
    settled(2, without=list(daemons))
    assert addresses() == [address] and get(address)["text"] == "one"


if __name__ == "__main__":
    run_case({each.__name__: each for each in (health, draining, resources, changes, peers, restored)}[sys.argv[1]])
