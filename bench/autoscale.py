#!/usr/bin/env python3
"""Measures the time from demand to the autoscaler's first request for a node, with the local provider.

    bench/autoscale.py build/release/bin [--repeat 10] [--directory build]

It needs the test program autoscale_burst. A queued job is timed from before `peerd submit` starts,
and a running job from before its first call.
"""

import argparse
import contextlib
import json
import random
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

GOAL_MS = 1000
CONFIG = 'name = "bench"\n[provider]\nkind = "local"\ndirectory = "nodes"\n[node.small]\ncpus = 1\nmax = 1\n'


@contextlib.contextmanager
def events_of(command: list[str], folder: Path) -> Iterator[Iterator[dict[str, Any]]]:
    with subprocess.Popen([*command, "--json"], cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
        try:
            assert process.stdout is not None
            yield map(json.loads, process.stdout)
        finally:
            process.kill()


def wait_for_file(path: Path) -> None:
    for _ in range(600):
        if path.exists():
            return
        time.sleep(0.1)
    raise TimeoutError(f"{path} did not appear")


def request_ms(programs: Path, folder: Path, is_queued: bool) -> float:
    peerd = str(programs / "peerd")

    def run(*arguments: str) -> None:
        subprocess.run([peerd, *arguments], cwd=folder, check=True, capture_output=True, timeout=400)

    (folder / "cluster.toml").write_text(CONFIG)
    run("keygen", "key")
    with contextlib.ExitStack() as running:
        running.callback(run, "autoscale", "--stop-all", "cluster.toml")
        daemon = running.enter_context(events_of([peerd, "up", "--bind", "127.0.0.1:0", "--key-file", "key", "--state-dir", "state"], folder))
        mesh = ["--address", next(daemon)["address"], "--key-file", "key"]
        events = running.enter_context(events_of([peerd, "autoscale", *mesh, "cluster.toml"], folder))
        next(events)
        if not is_queued:
            run("submit", *mesh, "-d", "--max-peers", "2", str(programs / "autoscale_burst"), str(folder), "1")
            wait_for_file(folder / "ready")
        time.sleep(3 + random.random())  # past the start, and at any phase of the polls
        demand_ms = time.time() * 1000
        if is_queued:
            run("submit", *mesh, "-d", "--where", "node-type=small", "true")
        else:
            (folder / "begin").touch()
        requested_ms = float(next(event["at_ms"] for event in events if event["event"] == "start"))
        if not is_queued:
            demand_ms = float((folder / "demand-ms").read_text())
        next(event for event in events if event["event"] == "ready")
        return requested_ms - demand_ms


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", type=Path, help="the folder with peerd and autoscale_burst")
    parser.add_argument("--repeat", type=int, default=10)
    parser.add_argument("--directory", default="build", help="where the daemons keep their state")
    options = parser.parse_args()
    for name, is_queued in (("queued job", True), ("waiting call", False)):
        times = []
        for _ in range(options.repeat):
            with tempfile.TemporaryDirectory(dir=options.directory) as folder:
                times.append(request_ms(options.programs.resolve(), Path(folder).resolve(), is_queued))
        verdict = "yes" if max(times) <= GOAL_MS else "NO"
        print(f"{name}: median {statistics.median(times):.0f} ms, max {max(times):.0f} ms, goal <= {GOAL_MS} ms: {verdict}")


if __name__ == "__main__":
    main()
