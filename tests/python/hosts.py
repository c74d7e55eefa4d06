"""Three daemons in network namespaces, for a program that runs in a namespace of its own."""

import contextlib
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

from lazy_pytest import pytest
from support import PEERD, TOP, run, started, until

running = contextlib.ExitStack()


def on_hosts(driver, *arguments):
    namespace = ["unshare", "--map-root-user", "--net"]
    if not shutil.which("unshare") or subprocess.run([*namespace, "true"], check=False).returncode != 0:
        pytest.skip("it needs unshare, and user and network namespaces")
    command = [*namespace, sys.executable, Path(__file__).with_name(driver), *arguments]
    done = subprocess.run(command, text=True, capture_output=True, timeout=900, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done


def ip(*commands, enter=()):
    subprocess.run([*enter, "ip", "-batch", "-"], input="\n".join(commands) + "\n", text=True, check=True)


def make_host(number):
    """Returns the command that enters a new host."""
    keeper = running.enter_context(started("unshare", "--net", "sh", "-c", "echo ready; exec sleep 1200"))
    keeper.stdout.readline()
    enter = ["nsenter", "--net", "--target", str(keeper.pid)]
    ip(f"link add port{number} type veth peer name eth0 netns {keeper.pid}", f"link set port{number} master bridge0 up")
    ip("link set lo up", "link set eth0 up", f"address add 10.77.0.{number}/24 dev eth0", enter=enter)
    return enter


def start_host(number):
    """Returns the command that enters a new host, and its daemon."""
    enter = make_host(number)
    join = ["--join", "10.77.0.1"] if number != 1 else []
    daemon = running.enter_context(started(*enter, PEERD, "up", "--json", "--deploy", "--bind", f"10.77.0.{number}:7400", *join))
    next(each for each in map(json.loads, daemon.stdout) if each["event"] == "up")
    return enter, daemon


def start_cluster():
    """Returns the command that runs a job from host 1, and the function that takes a host away without a word."""
    del os.environ["COVEY_MEMBERSHIP"]
    os.environ["PATH"] = f"{os.path.dirname(sys.executable)}:{os.environ['PATH']}:/usr/sbin"
    ip("link set lo up", "link add bridge0 type bridge", "link set bridge0 up")
    run(PEERD, "keygen", "key")
    os.environ.update(COVEY_KEY_FILE=os.path.abspath("key"), XDG_CACHE_HOME=os.getcwd())
    hosts = {number: start_host(number) for number in (1, 2, 3)}
    peerd = [*hosts[1][0], PEERD]
    until(lambda: "10.77.0.2" in (members := run(*peerd, "members", "--address", "10.77.0.1").stdout) and "10.77.0.3" in members)

    def lose(number):
        ip(f"link set port{number} nomaster")
        hosts[number][1].kill()

    return [*peerd, "run", "--address", "10.77.0.1", "--isolate", "--working-dir", TOP / "examples/python"], lose
