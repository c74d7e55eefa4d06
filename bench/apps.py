#!/usr/bin/env python3
"""Measures how long an idle app takes to answer its first request, next to a request to the running app.

usage: bench/apps.py BIN_DIRECTORY [ROUNDS]
"""

import http.client
import json
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path


def request_ms(address: str) -> float:
    start = time.perf_counter()
    connection = http.client.HTTPConnection(address, timeout=60)
    connection.request("POST", "/echo", b"hello")
    answer = connection.getresponse().read()
    elapsed = time.perf_counter() - start
    connection.close()
    if answer != b"hello":
        raise RuntimeError(f"unexpected answer: {answer!r}")
    return elapsed * 1000


def wait_until_stopped(peerd: Path, mesh: list[str]) -> None:
    for _ in range(100):
        time.sleep(1.5)
        if json.loads(subprocess.check_output([peerd, "app", "list", "--json", *mesh]))[0]["state"] == "idle":
            return
    raise RuntimeError("the app does not stop")


def measure(programs: Path, mesh: list[str], rounds: int) -> None:
    peerd = programs / "peerd"
    echo = [str(programs / "serve_echo"), "--port", "{port}"]
    app = json.loads(subprocess.check_output([peerd, "deploy", "--json", "--name", "echo", "--idle", "1", *mesh, *echo]))
    address = app["url"].removeprefix("http://")
    times: dict[str, list[float]] = {"idle app": [], "running app": []}
    for _ in range(rounds):
        wait_until_stopped(peerd, mesh)
        for values in times.values():
            values.append(request_ms(address))
    for name, values in times.items():
        print(f"{name}: median {statistics.median(values):.1f} ms, maximum {max(values):.1f} ms of {rounds} requests")


def main() -> None:
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    programs = Path(sys.argv[1]).resolve()
    with tempfile.TemporaryDirectory() as folder:
        key = ["--key-file", f"{folder}/key"]
        subprocess.run([programs / "peerd", "keygen", key[1]], check=True, stdout=subprocess.DEVNULL)
        up = ["up", "--json", "--bind", "127.0.0.1:0", "--state-dir", f"{folder}/state", *key]
        with subprocess.Popen([programs / "peerd", *up], stdout=subprocess.PIPE) as daemon:
            try:
                assert daemon.stdout is not None
                address = json.loads(daemon.stdout.readline())["address"]
                measure(programs, ["--address", address, *key], int(sys.argv[2]) if len(sys.argv) == 3 else 20)
            finally:
                daemon.terminate()
                daemon.communicate()


if __name__ == "__main__":
    main()
