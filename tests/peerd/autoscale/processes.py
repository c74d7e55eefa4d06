"""Autoscales real processes. Usage: processes.py CASE BURST_PROGRAM"""

import json
import os
import re
import signal
import subprocess
import sys
import urllib.request
from pathlib import Path

import app_clients
import mock_kubernetes
import slurm
from cluster import Cluster, adopt_orphans
from harness import NO_ANSWER, PATIENT_MESH, PEERD, Process, cleanup, peerd, run_case, until, until_answered

CASE, BURST = sys.argv[1], os.path.abspath(sys.argv[2])
LOCAL = 'kind = "local"\ndirectory = "nodes"'
SMALL = '[node.small]\ncpus = 1\nmemory = "512MiB"\nmax = 8\nprice = 36'


def running_calls():
    return len(list(Path().glob("running-*")))


def run_burst(cluster, provider):
    """Eight calls take a job from no workers to eight and back, while its autoscaler is killed twice."""
    provider += "\nparallel = 1"
    cluster.start_daemon("head")
    cluster.configure(provider, SMALL)
    first = cluster.start_autoscaler()
    first.wait_for("active")
    peerd("submit", "-d", "--id", "burst", "--max-peers", "20", "--env", "COVEY_MEMBERSHIP=" + PATIENT_MESH,
                  "--env", "COVEY_LEAVE_WHEN_IDLE=5s", BURST, os.getcwd(), "8")
    until(Path("ready").exists)
    assert not cluster.nodes()

    Path("begin").touch()
    first.wait_for("start", 3)
    first.kill()
    second = cluster.start_autoscaler()
    until(lambda: (cluster.nodes(), running_calls()), lambda both: both[1] == 8)
    assert len(cluster.nodes()) == 8
    assert all(len(each["voters"]) <= 1 for each in json.loads(peerd("state", "--json")))
    Path("finish").touch()
    until(lambda: peerd("logs", "burst"), lambda log: "the sum is 204, from 8 processes" in log)

    assert second.stop() == 0
    assert len(cluster.nodes()) == 8
    cluster.configure(provider, SMALL, idle_timeout="1s")
    third = cluster.start_autoscaler()
    third.wait_for("stop", 2)
    third.kill()
    cluster.start_autoscaler()
    until(cluster.nodes, lambda nodes: not nodes)
    assert len(cluster.seen) == 8

    job = cluster.job("burst")
    assert job["state"] == "running" and job["requeues"] == 0 and list(job["machines"]) == ["head"] and job["cost"] > 0, job
    Path("end").touch()
    peerd("wait", "burst")
    log = peerd("logs", "burst")
    assert sorted(re.findall(r"computing (\d)", log)) == list("12345678"), log
    job = cluster.job("burst")
    assert job["peers"] == 9 and len(job["machines"]) == 9, job


def case_local(cluster):
    run_burst(cluster, LOCAL)


def case_app(cluster):
    """Replicas get nodes, which stop when the app is idle, and return for a request."""
    cluster.start_daemon("head")
    cluster.configure(LOCAL, SMALL, idle_timeout="1s")
    cluster.start_autoscaler().wait_for("active")
    app_clients.deploy("one", "--max 2 --cpus 1 --where node-type=small --concurrency 1 --idle 1")
    until(cluster.nodes, lambda nodes: not nodes)
    Path("hold").touch()
    load = app_clients.Load(app_clients.addresses(), path="/hold")
    assert len({each["machine"] for each in app_clients.settled(2)}) == 2
    Path("hold").unlink()
    load.finish()
    until(cluster.nodes, lambda nodes: not nodes)
    assert peerd("app", "logs", "web").count("started one") >= 3


def case_slurm(cluster):
    slurm.start()
    Path("scratch").mkdir()
    os.environ["SQUEUE_NAMES"] = "another"  # the user's own defaults must not hide nodes
    run_burst(cluster, f'kind = "slurm"\nlist_interval = "1s"\ndirectory = "logs"\nstate_dir = "{os.getcwd()}/scratch"\noptions = ["--time=60"]')
    del os.environ["SQUEUE_NAMES"]
    until(slurm.jobs, lambda names: not names)
    assert len(slurm.jobs("--states=all")) == 8
    assert len(list(Path("logs").iterdir())) == 8 and not list(Path("scratch").iterdir())


def write_script(name, text):
    Path(name).write_text("#!/bin/sh\n" + text)
    Path(name).chmod(0o700)


def commands_provider():
    """Machines are processes, and there are no spot machines. The state directory has a name that needs quoting."""
    Path("machines").mkdir()
    write_script("list", 'echo database; cd machines; for name in *; do ! grep -qs worker "/proc/$(cat "$name")/cmdline" || echo "$name.lab,"; done')
    write_script("start", '[ "$3" != --spot ] || { echo sold out >&2; exit 1; }\n'
                          'setsid sh -c "echo \\$\\$ > machines/$1; exec $2" > "$1.log" 2>&1 &\n'
                          'sleep 3600 &\n'  # it holds the script's output open
                          'until [ -s "machines/$1" ]; do sleep 0.1; done')
    write_script("stop", '! grep -qs worker "/proc/$(cat "machines/$1")/cmdline" || kill "$(cat "machines/$1")"')
    return (f'kind = "commands"\nlist = ["./list"]\nstart = ["./start", "{{name}}", "{{command}}"]\nstop = ["./stop", "{{name}}"]\n'
            f'list_interval = "1s"\npeerd = "{PEERD}"\nkey_file = "key"\nstate_dir = "it\'s $HOME; here"')


def dashboard_job(cluster, name):
    dashboard = Process(PEERD, "dashboard", "--no-token", "--listen", "127.0.0.1:0")
    url = until(lambda: re.search(r"http://127.0.0.1:\d+/", dashboard.output()))[0]

    def read():
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url + "state.json", timeout=240) as answer:
            return {each["id"]: each for each in json.load(answer).get("jobs", [])}

    return until(read, lambda jobs: jobs[name]["cost"])[name]


def case_queued(cluster):
    """A queued job gets a node of the second-best type, through the user's commands."""
    cluster.start_daemon("head")
    provider = commands_provider()
    types = ('[node.spot]\ncpus = 4\nmax = 1\nprice = 1\noptions = ["--spot"]\nresources = {seats = 1}\n'
             '[node.regular]\ncpus = 4\nmax = 1\nprice = 3600\nresources = {seats = 1}\nlabels = {zone = "a"}')
    cluster.configure(provider, types)
    assert peerd("autoscale", "--dry-run", "cluster.toml") == "would start nothing\n"
    script = f'echo "on $COVEY_LABELS"; until [ -e {os.getcwd()}/end ]; do sleep 0.2; done'
    peerd("submit", "-d", "--id", "wide", "--cpus", "2", "--resource", "seats=1", "sh", "-c", script)
    peerd("submit", "-d", "--id", "huge", "--cpus", "5", "true")
    unsuited = "job huge cannot run on the daemons and node types, even at their max; see `peerd why`"
    assert peerd("autoscale", "--dry-run", "cluster.toml") == f"would start 1 of type spot\nthat adds 1 per hour\n{unsuited}\n"
    until(lambda: cluster.job("wide"), lambda job: "even when idle" in job["reason"])
    assert not list(Path("machines").iterdir())

    follower = Process(PEERD, "logs", "--follow", "wide")
    autoscaler = cluster.start_autoscaler()
    assert "sold out" in autoscaler.wait_for("refused")["reason"]
    until(lambda: cluster.job("wide"), lambda job: job["state"] == "running" and job["node_seconds"] > 0)
    assert [event["reason"] for event in autoscaler.events("unmet")].count(unsuited) == 1
    [node] = cluster.nodes()
    assert "-regular-" in node and Path("it's $HOME; here", node, "state.db").exists()
    until(lambda: peerd("why"), lambda text: re.search(r"huge .*even when idle, and no node type suits it", text))
    plan = json.loads(peerd("autoscale", "--dry-run", "--json", "cluster.toml"))
    assert {"node": node, "type": "regular", "state": "busy", "plan": "keep"} in plan["nodes"], plan
    shown = dashboard_job(cluster, "wide")
    assert abs(shown["cost"] - shown["node_seconds"]) < 1e-6, shown

    until(follower.output, lambda text: "on node-type" in text or follower.child.poll() == NO_ANSWER)
    Path("end").touch()
    peerd("wait", "wide")
    assert autoscaler.stop() == 0
    cluster.configure(provider, types.replace("max = 1", "max = 0"))
    cluster.start_autoscaler()
    until(cluster.nodes, lambda nodes: not nodes)
    assert peerd("logs", "wide").count("on node-type=regular,zone=a") == 1
    job = cluster.job("wide")
    assert abs(job["cost"] - job["node_seconds"]) < 1e-6 and job["requeues"] == 0, job
    assert re.search(r"MACHINES +STATE +NODE-SECONDS +COST +ARGUMENTS\n(.*\n)*wide .* succeeded +\d+ +\d+\.\d+", peerd("ps", "--all"))

    peerd("submit", "--id", "resumed", "sh", "-c", "sleep 0.1; exit 7", code=7)
    used = cluster.job("resumed")["node_seconds"]
    peerd("submit", "-d", "--id", "resumed", "--resume", "--cpus", "5", "true")
    assert cluster.job("resumed")["node_seconds"] == used > 0


def case_daemons(cluster):
    """Autoscalers inside two daemons: one takes over, replaces a killed node, and adopts the other."""
    head = cluster.start_daemon("head")
    cluster.configure(LOCAL, SMALL.replace("max = 8", "min = 2\nmax = 2"))
    first = cluster.start_daemon("first", "--join", head.address, "--autoscale", "cluster.toml")
    first.wait_for("ready", 2)
    second = cluster.start_daemon("second", "--join", head.address, "--autoscale", "cluster.toml")
    until(lambda: json.loads(peerd("state", "--json")), lambda daemons: len(daemons[0]["voters"]) == 3)
    kept, killed = until(cluster.nodes, lambda nodes: len(nodes) == 2).items()
    first.kill()
    os.kill(killed[1], signal.SIGKILL)
    until(cluster.nodes, lambda nodes: len(nodes) == 2 and kept[0] in nodes and killed[0] not in nodes)
    assert second.stop() == 0
    assert len(cluster.seen) == 3

    head.kill()
    peerd("autoscale", "--stop-all", "--dry-run", "cluster.toml")
    assert len(cluster.nodes()) == 2
    peerd("autoscale", "--stop-all", "cluster.toml")
    assert not cluster.nodes()


def case_drained(cluster):
    """A job that is submitted after a drain goes to a new node, without using up a requeue."""
    cluster.start_daemon("head")
    cluster.configure(LOCAL, SMALL.replace("max = 8", "max = 1"))
    cluster.start_autoscaler().wait_for("active")
    job = ["--requeues", "0", "--where", "node-type=small", "true"]
    peerd("submit", "--id", "first", *job)
    [drained] = cluster.nodes()
    peerd("drain", drained)
    peerd("submit", "--id", "second", *job)
    assert drained not in cluster.job("second")["machines"]
    assert not Path("nodes/last-failure.log").exists()
    logs = until_answered(lambda: subprocess.run([PEERD, "logs", "first"], capture_output=True, text=True, timeout=240, check=False))
    assert "the job ran there" not in logs.stderr, logs  # it printed nothing, so nothing is lost

    cluster.configure(LOCAL, SMALL)
    assert "other node types" in cluster.start_autoscaler().wait_for("standby")["reason"]


def case_launcher(cluster):
    """A job of `peerd run --address` gets nodes as well."""
    head = cluster.start_daemon("head")
    cluster.configure(LOCAL, SMALL.replace("max = 8", "max = 2"))
    autoscaler = cluster.start_autoscaler()
    peerd("submit", "-d", "--where", "node-type=small", "true")
    autoscaler.wait_for("start")  # by now the daemon knows the node types
    launcher = Process(PEERD, "run", "--address", head.address, "--env", "COVEY_MEMBERSHIP", BURST, os.getcwd(), "2")
    Path("begin").touch()
    until(lambda: running_calls() == 2 or launcher.child.poll() is not None)
    Path("finish").touch()
    Path("end").touch()
    assert launcher.child.wait(240) == 0 and "the sum is 5, from 2 processes" in launcher.output()
    assert len(cluster.nodes()) == 2


def case_kubernetes(cluster):
    """Against a mock API server, whose pods never run. The operator's tests use a real one."""
    cluster.start_daemon("head")
    api = cleanup.enter_context(mock_kubernetes.serve())
    provider = f'kind = "kubernetes"\nserver = "{api.url}"\nnamespace = "lab"\nlist_interval = "200ms"\nkey_file = "/a/$(b)"'
    cluster.configure(provider, '[node.gpu]\ncpus = 2\ngpus = 1\nmin = 1\nmax = 1\npod_template = "gpu"')
    autoscaler = cluster.start_autoscaler()
    [first] = until(lambda: list(api.pods.values()))
    metadata, container = first["metadata"], first["spec"]["containers"][0]
    assert metadata["labels"] == {"team": "a", "covey.io/autoscaler": cluster.name, "covey.io/node-type": "gpu"}, metadata
    assert metadata["ownerReferences"][0]["uid"] == "1" and first["spec"]["restartPolicy"] == "Never" and "args" not in container, first
    assert container["command"][:3] == ["peerd", "up", "--worker"] and {"--gpus=1", "--key-file=/a/$$(b)"} <= set(container["command"])

    first["status"] = {"phase": "Failed"}
    until(lambda: list(api.pods), lambda names: names[0] != metadata["name"])
    assert autoscaler.stop() == 0
    peerd("autoscale", "--stop-all", "cluster.toml")
    assert not api.pods


def case_misuse(cluster):
    cluster.configure(LOCAL, "[node.small]\ncpus = 0\nmax = 1")
    message = "peerd: cluster.toml:9: node.small.cpus: expected a whole number from 1 to 1024\n"
    assert peerd("autoscale", "cluster.toml", code=1) == message
    assert message in peerd("up", "--bind", "127.0.0.1:0", "--state-dir", "state", "--autoscale", "cluster.toml", code=1)
    assert "--join" in peerd("up", "--worker", "--state-dir", "state", code=2)
    assert "--price" in peerd("up", "--price", "free", "--state-dir", "state", code=2)

    cluster.start_daemon("head")
    assert "--max-peers" in peerd("submit", "-n", "3", "--max-peers", "2", "true", code=2)
    cluster.configure(LOCAL + '\npeerd = "/nonexistent/peerd"', SMALL + "\nmin = 1")
    autoscaler = cluster.start_autoscaler()
    assert "cannot run /nonexistent/peerd" in autoscaler.wait_for("refused")["reason"]
    assert autoscaler.stop() == 0
    cluster.configure(LOCAL + '\nkey_file = "missing.key"', SMALL + "\nmin = 1")
    reason = cluster.start_autoscaler().wait_for("refused")["reason"]
    assert "missing.key" in reason and "last-failure.log" in reason, reason


def main():
    adopt_orphans()
    tested = Cluster()
    try:
        globals()["case_" + CASE](tested)
    except AssertionError:
        tested.print_state()
        raise


if CASE == "slurm":
    slurm.enter_namespaces()
run_case(main)
