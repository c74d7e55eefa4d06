"""Jobs find a daemon that can run them, and copies of state directories recover. Usage: sick_hosts.py CASE"""

import json
import os
import shutil
import sys
from pathlib import Path

from autoscale.cluster import Cluster, adopt_orphans
from harness import peerd, run_case, until


def wait_for_voters(count):
    until(lambda: json.loads(peerd("state", "--json")), lambda daemons: {len(each["voters"]) for each in daemons} == {count})


def no_jobs():
    cluster = Cluster()
    head = cluster.start_daemon("head", "--no-jobs")
    peerd("submit", "-d", "--id", "job", "true")
    until(lambda: cluster.job("job"), lambda job: "cannot run" in job["reason"])
    cluster.start_daemon("worker", "--worker", "--join", head.address)
    peerd("wait", "job")
    assert list(cluster.job("job")["machines"]) == ["worker"]


def lost_node():
    cluster = Cluster()
    head = cluster.start_daemon("head", "--no-jobs")
    worker = cluster.start_daemon("worker", "--worker", "--join", head.address)
    output = peerd("submit", "--id", "job", "seq", "1000")
    worker.kill()
    shutil.rmtree("worker")
    assert len(output.split()) == 1000 and peerd("logs", "job") == output


def replaced():
    """The job reserves nothing, so it would fit the sick daemon. The new node needs the key of its secret."""
    adopt_orphans()
    cluster = Cluster()
    head = cluster.start_daemon("head", "--no-jobs", "--secrets-key", "key")
    cluster.start_daemon("sick", "--worker", "--join", head.address)
    shutil.rmtree("sick/programs")
    Path("sick/programs").symlink_to("missing/folder")
    until(lambda: peerd("state"), lambda text: "cannot write" in text)
    peerd("secret", "set", "TOKEN", stdin="sesame")
    cluster.configure('kind = "local"\ndirectory = "nodes"', "[node.small]\ncpus = 1\nmax = 1")
    cluster.start_autoscaler()
    assert peerd("submit", "--secret", "TOKEN", "sh", "-c", "echo ${TOKEN#s}") == "esame\n"


def copies():
    """A single daemon moves to a copy of its directory, and later goes back to a copy as one of two voters."""
    cluster = Cluster()

    def restart(daemon, save, load):
        daemon.kill()
        shutil.copytree("first", save)
        if load:
            os.rename("first", f"replaced-by-{load}")
            os.rename(load, "first")
        del os.environ["COVEY_ADDRESS"]
        return cluster.start_daemon("first")

    first = cluster.start_daemon("first")
    peerd("submit", "--id", "alone", "true")
    first = restart(first, "moved", "moved")
    peerd("wait", "alone")
    cluster.start_daemon("second", "--join", first.address)
    wait_for_voters(2)
    peerd("submit", "--id", "early", "true")
    first = restart(first, "backup", None)
    peerd("submit", "--id", "late", "true")
    restart(first, "unused", "backup")
    assert [cluster.job(name)["state"] for name in ("alone", "early", "late")] == ["succeeded"] * 3
    peerd("submit", "true")


run_case({"no_jobs": no_jobs, "lost_node": lost_node, "replaced": replaced, "copies": copies}[sys.argv[1]])
