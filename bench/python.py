#!/usr/bin/env python3
"""Measures the Python package against Ray and ProcessPoolExecutor, each with two workers and a task that returns its argument.

Another task reads a small global dictionary, and a generator's integers are compared with those through a multiprocessing.Pipe.

The build links it as bin/bench_python. It needs `tools/deps ray` and the wheel of `tools/wheel`. The three take turns, and each figure is
a median. All run in a network namespace that has only loopback, after strace has shown that Ray names no other address there.
"""

import argparse
import json
import os
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

from jobs import BIN, Row, append_rows

BENCH = Path(__file__).resolve().parent
PYTHON = BENCH.parent / "build/tools/ray/bin/python"
ISOLATED = ["unshare", "--map-root-user", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
# The last one makes Ray take loopback as its address, instead of asking for a route to a public one.
QUIET_RAY = {"RAY_USAGE_STATS_ENABLED": "0", "AWS_EC2_METADATA_DISABLED": "true", "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "0"}
NAMES = {"ray": "Ray", "pool": "ProcessPoolExecutor"}
# The name, key and unit of each figure, the rival, and the goal for the ratio.
FIGURES = [
    ("tasks", "rate", "tasks/s", "ray", 25.0),
    ("tasks that read a global", "global rate", "tasks/s", "ray", 25.0),
    ("task round trip", "round trip", "us", "ray", 0.1),
    ("actor call", "actor", "us", "ray", 0.2),
    ("start of an actor", "actor start", "ms", "ray", 0.2),
    ("start to the first result", "start", "s", "ray", 0.1),
    ("CPU time per task", "cpu", "us", "ray", None),
    ("tasks, against the pool", "rate", "tasks/s", "pool", 5.0),
    ("tasks that read a global, against the pool", "global rate", "tasks/s", "pool", 5.0),
    ("a generator's item, against a Pipe", "item", "us", "pool", 2.0),
    ("task round trip, against the pool", "round trip", "us", "pool", None),
    ("start to the first result, against the pool", "start", "s", "pool", None),
    ("CPU time per task, against the pool", "cpu", "us", "pool", 0.5),
]


def measure(runtime: str, *options: str, tracer: tuple[str, ...] = ()) -> dict[str, float]:
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:  # Ray's sockets need a short path
        variables = os.environ | QUIET_RAY | {"RAY_TMPDIR": folder, "HOME": folder, "PATH": os.environ["PATH"] + ":/usr/sbin"}
        variables = {name: value for name, value in variables.items() if not name.lower().endswith("_proxy")}
        command = [*ISOLATED, *tracer, str(PYTHON), str(BENCH / "python_runtimes.py"), runtime, *options]
        figures: dict[str, float] = json.loads(subprocess.check_output(command, env=variables, cwd=folder, timeout=300).splitlines()[-1])
    return figures


def confirm_that_ray_stays_local() -> None:
    with tempfile.NamedTemporaryFile("r") as log:
        measure("ray", "--start", tracer=("strace", "-f", "--seccomp-bpf", "-e", "trace=connect,sendto,sendmsg,sendmmsg", "-o", log.name))
        named = set(re.findall(r'inet_(?:addr\(|pton\(AF_INET6, )"([^"]+)"', log.read()))
    print("Ray names", ", ".join(sorted(named)))
    if not named or not all(each in ("::1", "::", "0.0.0.0") or each.removeprefix("::ffff:").startswith("127.") for each in named):
        sys.exit("Ray must name loopback and nothing else; update dependency_ray in tools/deps")


def compare(name: str, unit: str, ours: list[float], rival: str, theirs: list[float], goal: float | None) -> Row:
    median, other = statistics.median(ours), statistics.median(theirs)
    print(f"{name}: {median:.4g} {unit}, {rival} {other:.4g}, ratio {median / other:.3f}")
    is_rate = unit.endswith("/s")
    met = goal is not None and (median >= goal * other if is_rate else median <= goal * other)
    return {
        "program": "python", "benchmark": name, "threads": 1, "unit": unit, "covey": median, "covey_min": min(ours),
        "peer": other, "peer_min": min(theirs), "peer_name": rival,
        "goal": f"{'>=' if is_rate else '<='} {goal:.2f} x" if goal else "", "met": ("yes" if met else "NO") if goal else "",
        "compiler": json.loads((BIN / "jobs_bench.json").read_text())["compiler"],
    }  # fmt: skip


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--repeat", type=int, default=5)
    parser.add_argument("--csv", type=Path, metavar="FILE", help="append the figures")
    given = parser.parse_args()
    wheels = list((BENCH.parent / "build/dist").glob("covey-*.whl"))
    if not wheels or not PYTHON.exists() or not all(map(shutil.which, ("strace", "unshare"))):
        print("SKIPPED: this benchmark needs strace, unshare, `tools/deps ray` and `tools/wheel`")
        sys.exit(77)
    subprocess.run([PYTHON, "-m", "pip", "install", "-q", "--force-reinstall", "--no-deps", wheels[0]], check=True)
    confirm_that_ray_stays_local()
    runs = [{runtime: measure(runtime) for runtime in ("covey", *NAMES)} for _ in range(given.repeat)]
    rows = [
        compare(name, unit, [run["covey"][key] for run in runs], NAMES[rival], [run[rival][key] for run in runs], goal)
        for name, key, unit, rival, goal in FIGURES
    ]
    if given.csv:
        append_rows(given.csv, rows)


if __name__ == "__main__":
    main()
