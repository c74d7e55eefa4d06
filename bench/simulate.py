#!/usr/bin/env python3
"""Measures the CPU time of one seed of the simulation's tutorial, against one run of it on as many real peers.

The build links it as bin/bench_simulate. A seed's figure is that of a whole check of 200 seeds, with its repeated runs, divided by 200.
The real peers have one thread each, and their figure includes peerd-run. They take turns, and each figure is a median.
"""

import argparse
import json
import resource
import statistics
import subprocess
import sys
from pathlib import Path

from jobs import BIN, Row, append_rows

PROGRAM = BIN / "docs_payroll_fixed"
SEEDS, PEERS = 200, 4


def cpu_ms(*command: str | Path) -> float:
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run(command, check=True, capture_output=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return 1000 * (after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--repeat", type=int, default=7)
    parser.add_argument("--csv", type=Path, metavar="FILE", help="append the figures")
    given = parser.parse_args()
    if not PROGRAM.exists():
        print(f"SKIPPED: build the target {PROGRAM.name}")
        sys.exit(77)
    seeds, runs = [], []
    for _ in range(given.repeat):
        seeds.append(cpu_ms(PROGRAM, f"--covey-simulate=seeds={SEEDS},peers={PEERS}") / SEEDS)
        runs.append(cpu_ms(BIN / "peerd-run", "-n", str(PEERS), "--threads", "1", PROGRAM))
    seed, run = statistics.median(seeds), statistics.median(runs)
    print(f"a seed: {seed:.1f} ms, real peers {run:.1f} ms, ratio {seed / run:.2f}")
    row: Row = {
        "program": "simulate", "benchmark": "CPU time of a seed", "threads": 1, "unit": "ms", "covey": seed, "covey_min": min(seeds),
        "peer": run, "peer_min": min(runs), "peer_name": "real peers", "goal": "<= 1.00 x", "met": "yes" if seed <= run else "NO",
        "compiler": json.loads((BIN / "jobs_bench.json").read_text())["compiler"],
    }  # fmt: skip
    if given.csv:
        append_rows(given.csv, [row])


if __name__ == "__main__":
    main()
