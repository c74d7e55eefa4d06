"""Runs the tutorials of docs/tutorials/python-apps-tutorials.md in a network namespace of its own, where their image must be cached.

usage: app_tutorials.py one|three MODEL_FOLDER
"""

import io
import json
import os
import shutil
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import covey
import numpy as np
from app_support import apps, deploy, request
from hosts import ip, make_host, running
from support import PEERD, TOP, run, started, until, write

TEXTS = [f"document {number} is about {'rain ' * (number % 7)}" for number in range(200)]


def start_daemon(enter, number, *words):
    command = [*enter, PEERD, *words, "--json", "--name", f"host{number}", "--state-dir", f"state{number}", "--cpus", "2"]
    daemon = running.enter_context(started(*command, "--programs", f"programs{number}", "--bind", f"10.77.0.{number}:7400"))
    assert any(each["event"] == "up" for each in map(json.loads, daemon.stdout))
    return daemon


def invitation(*words):
    return json.loads(run(PEERD, "invite", "--json", *words).stdout)["invitation"]


def start_three_hosts():
    """Makes this process the laptop of an invited user. Returns the functions that take a host away, and that add a worker."""
    daemons = {1: start_daemon(make_host(1), 1, "init", "--storage", os.path.abspath("storage"))}
    for number in (2, 3):
        daemons[number] = start_daemon(make_host(number), number, "join", invitation("--machines", "1"))
    until(lambda: run(PEERD, "state").stdout.count("voter") + run(PEERD, "state").stdout.count("leader") >= 3)
    invited = invitation("alice")
    worker = invitation("--machines", "1")
    os.environ["XDG_CONFIG_HOME"] = os.path.abspath("alice")
    run(PEERD, "login", invited)

    def lose(name):
        ip(f"link set port{name[-1]} nomaster")
        daemons[int(name[-1])].kill()

    return lose, lambda: start_daemon(make_host(4), 4, "join", worker, "--worker", "--label", "kind=worker")


def call_from_a_worker(start_worker):
    """The worker joins after the deployment of the function that is called."""
    text = """
        import covey
        app = covey.App({0!r})

        @app.function({1})
        def work(value):
            return {2}
    """
    deploy(write("near.py", text.format("near", "", "2 * value")))
    worker = start_worker()
    deploy(write("far.py", text.format("far", "where={'kind': 'worker'}", "covey.lookup('near', 'work').call(value)")))
    assert covey.lookup("far", "work").spawn((1,)).result() == (1, 1)
    for name in ("near.work", "far.work"):
        run(PEERD, "app", "remove", name)
    worker.terminate()


def embed(expected):
    Path("documents.txt").write_text("\n".join(TEXTS))
    run(sys.executable, "app_embed.py", "documents.txt", "vectors.json")
    np.testing.assert_allclose(json.loads(Path("vectors.json").read_text()), expected, atol=1e-5)


def serve(expected):
    deploy("app_serve.py")
    until(lambda: not apps()["vectors.Model"]["replicas"])
    url, builds, has_rolled = covey.lookup("vectors", "Model.embed").url, [], threading.Event()
    url = url if sys.argv[1] == "three" else "http://localhost:8000/embed"

    def load(number):
        while not has_rolled.wait(0.1):
            status, vector = request(url, TEXTS[number])
            assert status == 200, vector
            builds.append(1 if np.allclose(vector, expected[number], atol=1e-5) else 2 if vector == [2.0] else 0)

    with ThreadPoolExecutor(4) as pool:
        clients = [pool.submit(load, number) for number in range(4)]
        try:
            until(lambda: builds or any(each.done() for each in clients))
            Path("app_serve.py").write_text(Path("app_serve.py").read_text().replace("row.tolist()", "[2.0]"))
            deploy("app_serve.py")
            until(lambda: builds[-1:] == [2] or any(each.done() for each in clients))
        finally:
            has_rolled.set()
    assert [each.result() for each in clients] and set(builds) == {1, 2}
    print(len(builds), "requests were answered")
    run(PEERD, "app", "remove", "vectors.Model")


def committed_epochs():
    try:
        return int(np.load(io.BytesIO(covey.Volume("finetune").read("checkpoint.npz")))["done"])
    except covey.Error:
        return 0


def finetune(lose):
    """The first run is too long to end, so that the loss surely falls into it."""
    with started(sys.executable, "app_finetune.py", "1000000") as script:
        until(committed_epochs)
        (replica,) = next(iter(apps().values()))["replicas"]
        lose(replica)
        resumed = next(line for line in script.stdout if line.startswith("resuming after epoch "))
        assert next(script.stdout) == f"epoch {int(resumed.split()[-1]) + 1}\n"
    until(lambda: not apps())
    epochs = committed_epochs() + 2
    output = run(sys.executable, "app_finetune.py", str(epochs)).stdout
    assert output.startswith("resuming") and float(output.split()[-1]) > 0.9
    print(resumed, output)


def main():
    del os.environ["COVEY_MEMBERSHIP"]
    os.environ["PATH"] += ":/usr/sbin"
    for name in ("app_embed.py", "app_finetune.py", "app_serve.py", "encoder.py"):
        shutil.copy(TOP / "examples/python" / name, name)
    sys.path.insert(0, os.getcwd())
    from encoder import Encoder

    expected = Encoder(sys.argv[2]).embed(TEXTS)
    ip("link set lo up", "link add bridge0 type bridge", "link set bridge0 up", "address add 10.77.0.100/24 dev bridge0")
    with running:
        if sys.argv[1] == "three":
            lose_host, start_worker = start_three_hosts()
            call_from_a_worker(start_worker)
        else:
            start_daemon([], 100, "init")
        run(PEERD, "volume", "put", "minilm", sys.argv[2])
        embed(expected)
        serve(expected)
        finetune(lambda replica: lose_host(replica["machine"]) if sys.argv[1] == "three" else os.kill(replica["pid"], 9))


if __name__ == "__main__":
    main()
