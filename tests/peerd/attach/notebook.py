"""Jupyter on a laptop and in a job: notebook.py CASE. The suite `notebooks` runs it, with a Python that has ipykernel."""

import contextlib
import json
import os
import re
import shlex
import signal
import socket
import sys
import time
import urllib.request
import venv
from pathlib import Path

from access.setup import make_host
from apps.hosts import enter_network_namespace, ip
from harness import PEERD, Process, cleanup, run_case, skip, until
from jupyter_client import BlockingKernelClient
from jupyter_client.connect import write_connection_file
from shared_cluster import Cluster, share_own_libraries, write

TOP = Path(__file__).resolve().parents[3]
SLEEP_S = int(os.environ.get("COVEY_TEST_SLEEP_S", "300"))
CELL = """
import os, time, covey

def square(number):
    time.sleep(0.5)
    return number * number, os.getpid()

pool = covey.Executor(2, address="10.77.0.1", cpus=1)
results = []
for each in pool.map(square, range(120)):
    results.append(each)
    if len(results) == 10:
        open("begun", "w").close()
open("ended", "w").close()
print([value for value, _ in results])
"""


def processes_in(network):
    found = []
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError):
            if os.readlink(f"/proc/{pid}/ns/net") == network:
                found.append(int(pid))
    return found


def make_environment():
    """Returns a Python that has this one's packages, and the build's covey."""
    venv.create("environment", system_site_packages=True, symlinks=True)
    (packages,) = Path("environment").glob("lib/python*/site-packages")
    (packages / "covey").symlink_to(Path(PEERD).parents[1] / "python" / packages.relative_to("environment") / "covey")
    return os.path.abspath("environment/bin/python")


def start_hosts():
    """Returns the user of a laptop."""
    ip("link add switch type bridge; link set switch up")
    one, two, laptop = (make_host(number, name) for number, name in enumerate(("one", "two", "laptop"), 1))
    folders = {sys.prefix, str(TOP), str(Path(PEERD).parents[1]), os.path.abspath("environment")}
    options = ["--json", "--cpus", "1", *share_own_libraries(), *(f"--share-path={each}" for each in folders if not each.startswith("/usr"))]
    first = one.start("init", "--machines", "1", *options)
    two.start("join", first.wait_for("invitation")["invitation"], *options).wait_for("up")
    laptop("login", one.invite("alice")[0])
    if limits := until(lambda: laptop.json("state"), lambda state: len(state) == 2)[0]["limits"]:
        skip(limits[0])
    return laptop


def output_of(client, request):
    texts = []
    while True:
        message = client.get_iopub_msg(timeout=240)
        content = message["content"]
        assert message["msg_type"] != "error", "\n".join(content["traceback"])
        if content.get("name") == "stdout":
            texts.append(content["text"])
        elif content.get("name") == "stderr":
            print(content["text"], end="")
        elif content.get("execution_state") == "idle" and message["parent_header"].get("msg_id") == request:
            return "".join(texts)


def sleep():
    """The laptop's processes stand still, and its network is gone, in the middle of a map."""
    del os.environ["COVEY_MEMBERSHIP"], os.environ["PYTHONPATH"]
    python, laptop = make_environment(), start_hosts()
    connection, _ = write_connection_file(os.path.abspath("kernel.json"), ip=os.path.abspath("kernel"), transport="ipc", key=b"test")
    kernel = Process(*laptop.prefix, python, "-m", "ipykernel_launcher", "-f", connection)
    client = BlockingKernelClient(connection_file=connection)
    client.load_connection_file()
    client.start_channels(hb=False)
    cleanup.callback(client.stop_channels)
    client.wait_for_ready(240)
    request = client.execute(CELL)
    until(Path("begun").exists)

    asleep = processes_in(os.readlink(f"/proc/{kernel.child.pid}/ns/net"))
    with contextlib.ExitStack() as waking:
        for each in asleep:
            os.kill(each, signal.SIGSTOP)
            waking.callback(os.kill, each, signal.SIGCONT)
        ip("link set port3 nomaster")
        time.sleep(SLEEP_S)
        assert not Path("ended").exists()
    time.sleep(3)  # the network returns after the processes
    ip("link set port3 master switch")

    assert output_of(client, request) == f"{[each * each for each in range(120)]}\n"
    same_workers = "print({pid for _, pid in pool.map(square, range(8))} <= {pid for _, pid in results[:10]})"
    assert output_of(client, client.execute(same_workers)) == "True\n"
    (job,) = laptop.json("ps")
    assert job["state"] == "running"
    output_of(client, client.execute("pool.shutdown()"))
    assert laptop.wait_for_job(job["job"])["state"] == "succeeded"
    assert "was lost" not in kernel.output() + laptop("logs", job["job"])


def recipe():
    """Runs the manual's command, with a free port and without JupyterLab's requests for news, updates and extensions."""
    manual = (TOP / "docs/how-to/interactive.md").read_text().replace("\\\n", "")
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        port = str(free.getsockname()[1])
    words = shlex.split(re.findall(r"^\$ peerd (submit -d --id lab .*)", manual, re.MULTILINE)[0].replace("8888", port))
    words += ["--LabApp.news_url=", "--LabApp.check_for_updates_class=jupyterlab.NeverCheckForUpdate", "--LabApp.extension_manager=readonly"]
    write("requirements.txt", "jupyterlab>=4,<5\n")
    os.environ["PATH"] = "/usr/bin:/bin:/usr/sbin"
    alice = Cluster("--gpus", "1").add("alice")

    def start(*options):
        """Returns the function that asks the server."""
        earlier = set(re.findall(r"token=(\w+)", alice.attempt("logs", "lab").stderr))
        assert alice.start(words[0], *options, *words[1:]).child.wait() == 0
        (token,) = until(lambda: set(re.findall(r"token=(\w+)", alice.result("logs", "lab").stderr)) - earlier)
        local = alice.start("forward", "lab", port).expect(r"forwarding (127\.0\.0\.1:\d+)")

        def ask(method, body=None):
            request = urllib.request.Request(f"http://{local}/api/contents/work.ipynb", body and json.dumps(body).encode(), method=method)
            request.add_header("Authorization", f"token {token}")
            return json.load(urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=240))

        return ask

    cells = [{"cell_type": "markdown", "id": "a", "metadata": {}, "source": "a day's work"}]
    start()("PUT", {"type": "notebook", "content": {"nbformat": 4, "nbformat_minor": 5, "metadata": {}, "cells": cells}})
    alice("stop", "lab")
    assert alice.wait_for_job("lab")["state"] == "stopped"
    assert "a day's work" in alice("volume", "get", "notebooks", "work.ipynb", "-")
    assert start("--resume")("GET")["content"]["cells"] == cells
    alice("stop", "lab")


if sys.argv[1] == "sleep":
    enter_network_namespace()
run_case({"sleep": sleep, "recipe": recipe}[sys.argv[1]])
