"""Runs the pipeline example on three hosts in network namespaces, and takes away the actor's. test_models.py starts it in a namespace.

usage: pipeline_on_hosts.py QUERY MODEL_FOLDER LINES_FILE. It prints the pipeline's output.
"""

import contextlib
import json
import os
import re
import subprocess
import sys
from pathlib import Path

from support import LIMIT_S, PEERD, TOP, program, run, started, until

running = contextlib.ExitStack()


def ip(*commands, enter=()):
    subprocess.run([*enter, "ip", "-batch", "-"], input="\n".join(commands) + "\n", text=True, check=True)


def start_host(number):
    """Returns the command that enters a new host, and its daemon."""
    keeper = running.enter_context(started("unshare", "--net", "sh", "-c", "echo ready; exec sleep 1200"))
    keeper.stdout.readline()
    enter = ["nsenter", "--net", "--target", str(keeper.pid)]
    ip(f"link add port{number} type veth peer name eth0 netns {keeper.pid}", f"link set port{number} master bridge0 up")
    ip("link set lo up", "link set eth0 up", f"address add 10.77.0.{number}/24 dev eth0", enter=enter)
    join = ["--join", "10.77.0.1"] if number != 1 else []
    daemon = running.enter_context(started(*enter, PEERD, "up", "--json", "--deploy", "--bind", f"10.77.0.{number}:7400", *join))
    next(each for each in map(json.loads, daemon.stdout) if each["event"] == "up")
    return enter, daemon


def main(query, model, lines_file):
    del os.environ["COVEY_MEMBERSHIP"]
    os.environ["PATH"] = f"{os.path.dirname(sys.executable)}:{os.environ['PATH']}:/usr/sbin"
    ip("link set lo up", "link add bridge0 type bridge", "link set bridge0 up")
    run(PEERD, "keygen", "key")
    os.environ.update(COVEY_KEY_FILE=os.path.abspath("key"), XDG_CACHE_HOME=os.getcwd())
    hosts = {number: start_host(number) for number in (1, 2, 3)}
    peerd = [*hosts[1][0], PEERD]
    until(lambda: "10.77.0.2" in (members := run(*peerd, "members", "--address", "10.77.0.1").stdout) and "10.77.0.3" in members)

    launch = [*peerd, "run", "--address", "10.77.0.1", "--isolate", "--working-dir", TOP / "examples/python"]
    with open("errors", "w") as errors:
        job = running.enter_context(started(*launch, program("python_pipeline"), query, model, stdin=subprocess.PIPE, stderr=errors))

    def model_hosts():
        assert job.poll() in (None, 0), Path("errors").read_text()
        return [int(each) for each in re.findall(r"the model runs at 10\.77\.0\.(\d)", Path("errors").read_text())]

    lines = Path(lines_file).read_text().splitlines(keepends=True)
    job.stdin.write("".join(lines[:128]))
    job.stdin.flush()
    print("".join(job.stdout.readline() for _ in range(64)), end="")
    victim = until(model_hosts)[0]
    ip(f"link set port{victim} nomaster")
    hosts[victim][1].kill()
    job.stdin.write("".join(lines[128:]))
    job.stdin.close()
    print(job.stdout.read(), end="")
    assert job.wait(LIMIT_S) == 0 and sorted(model_hosts()) == [2, 3], Path("errors").read_text()


with running:
    main(*sys.argv[1:])
