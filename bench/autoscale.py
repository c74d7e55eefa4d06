#!/usr/bin/env python3
"""Measures the time from demand to the autoscaler's first request for a node, with the local provider.

The build links it as bin/bench_autoscale, next to peerd and primes. The time begins before `peerd submit` starts. For a running job it
therefore includes the start of the program, whose `map` is the demand.
"""

import argparse
import contextlib
import json
import random
import subprocess
import tempfile
import time
from pathlib import Path

from jobs import BIN, PEERD, append_rows, cluster, figure

CONFIG = 'name = "bench"\n[provider]\nkind = "local"\ndirectory = "nodes"\n[node.small]\ncpus = 1\nmax = 1\n'
DEMANDS = {
    "a queued job": ["--where", "node-type=small", "true"],
    "a running job": ["--cpus", "1", "--max-peers", "2", str(BIN / "primes"), "20000000000"],
}


def run(*arguments: str) -> None:
    subprocess.run([PEERD, *arguments], check=True, capture_output=True, timeout=400)


def request_ms(job: list[str], directory: str) -> float:
    with tempfile.TemporaryDirectory(dir=directory) as folder, cluster(1, directory) as (mesh, _), contextlib.ExitStack() as running:
        config = Path(folder, "cluster.toml")
        config.write_text(CONFIG)
        run("submit", *mesh, str(BIN / "primes"), "3")  # caches the program
        running.callback(run, "autoscale", "--stop-all", str(config))
        autoscaler = running.enter_context(subprocess.Popen([PEERD, "autoscale", "--json", *mesh, config], stdout=subprocess.PIPE))
        running.callback(autoscaler.terminate)
        assert autoscaler.stdout is not None
        events = map(json.loads, autoscaler.stdout)
        next(events)
        time.sleep(2 + random.random())  # past its start, and at any phase of the polls
        begin_ms = time.time() * 1000
        run("submit", *mesh, "--detach", *job)
        requested_ms = float(next(event["at_ms"] for event in events if event["event"] == "start"))
        next(event for event in events if event["event"] == "ready")
    return requested_ms - begin_ms


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--repeat", type=int, default=5)
    parser.add_argument("--directory", default="build", help="on the disk to measure")
    parser.add_argument("--csv", type=Path, metavar="FILE", help="append the figures")
    given = parser.parse_args()
    rows = []
    for name, job in DEMANDS.items():
        times = [request_ms(job, given.directory) for _ in range(given.repeat)]
        rows.append(figure(f"first node requested for {name}", "ms", times, 1000) | {"program": "autoscale"})
    if given.csv:
        append_rows(given.csv, rows)


if __name__ == "__main__":
    main()
