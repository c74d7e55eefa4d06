#!/usr/bin/env python3
"""Runs the benchmarks of one or more builds, one program at a time, and prints their figures.

The programs' own output goes to standard error, and the raw figures to build/figures.csv. Programs that were not built are skipped.
See bench/README.md.
"""

import argparse
import os
import platform
import re
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import goals
import page
import results

# One entry per command. Other programs run once, without arguments.
ARGUMENTS = {
    "call": ["--outstanding 1,256 --grpc 1 --capnp 1", "--outstanding 1,256 --links memory"],
    "efficiency": ["--repeat 3"],
    "group_all_reduce": ["--links network"],  # its baseline uses TCP
    "mesh_real": ["--rounds 1"],
    "mesh_sim": ["--peers 100,1000 --seeds 2"],
    "models": ["--run serving", "--run embedding --repeat 1"],
    "python": ["--repeat 3"],
    "rl": ["--steps 4096"],
    "scale": ["--repeat 9"],
    "spread": ["", "", ""],  # it measures once
    "volumes": ["", "--growth --commits 70"],
}
SHORT_ARGUMENTS = {
    "actor": ["--threads 1 --repeat 3"],
    "autoscale": ["--repeat 1"],
    "call": [f"--outstanding 1,256 --placement polling,default --rounds 10000 --links {links}" for links in ("network", "memory")],
    "call_bulk": ["--repeat 7"],
    "data": ["--rows 2000000 --repeat 1"],
    "dataflow": ["--calls 10000 --rounds 1"],
    "efficiency": [
        "--shapes 8x2 --links memory --ms 1,10,100,1000",
        "--run map --shapes 8x2 --links network --ms 1,10,100,1000",
        "--run map --shapes 16x1,2x8 --links memory --ms 1,10,100,1000",
    ],
    "fabric": ["--mib 64 --repeat 5"],
    "flow": ["--runs 50 --repeat 5"],
    "graphs": ["--repeat 1"],
    "growth": ["--repeat 1"],
    "python": ["--repeat 1"],
    "scale": ["--repeat 1"],
    "latency": ["--repeat 1"],
    "rdma": ["--repeat 1"],
    "relay": ["--seconds 1 --repeat 3"],
    "rl": ["--steps 4096 --repeat 1"],
    "train": ["--steps 100 --repeat 1"],
    "tpch": ["--repeat 1"],
    "tune": ["--seeds 2"],
    "serve": ["--calls 5000 --repeat 5"],
    "group_all_reduce": ["--links network --repeat 7"],
    "group_collectives": ["--ranks 2 --repeat 1"],
    "http": ["--seconds 1 --repeat 3"],
    "map_sim": ["--peers 100"],
    "mesh_real": ["--rounds 1 --joins 2 --idle 10 --serf none"],
    "mesh_sim": ["--peers 100,1000 --seeds 1"],
    "models": ["--run embedding --documents 1000 --repeat 1"],
    "object": ["--repeat 3"],
    "place": ["--rounds 1"],
    "place_sim": ["--peers 100 --seeds 2"],
    "sched_echo": ["--threads 1 --repeat 3"],
    "sched_fork_join": ["--run fib,queens,skynet,uts1 --repeat 3"],
    "sched_idle": ["--threads 2 --seconds 2"],
    "sched_parallel": ["--threads 2 --repeat 3"],
    "sched_primitives": ["--repeat 5"],
    "shards": ["--seconds 2 --repeat 1"],
    "spread": ["--mib 128"],
    "steps": ["--shapes 2x1,16x1 --repeat 1"],
    "steps_sim": ["--peers 100"],
    "volumes": ["--files 5000 --model-bytes 100000000 --repeat 1 --commits 3", "--growth --commits 3"],
}
NOTHING_TO_MEASURE = 77  # the exit status of a program that needs a GPU or a tool, where there is none
COMMAND_LIMIT_S = 900
SHORT_RUN_LIMIT_S = 360
FIGURES = Path("build/figures.csv")


def git(*arguments: str) -> str:
    return subprocess.run(["git", *arguments], cwd=results.BENCH.parent, capture_output=True, text=True, check=False).stdout.strip()


def describe_run() -> results.Row:
    model = re.search(r"^model name\s*: (.*)$", Path("/proc/cpuinfo").read_text("utf-8"), re.MULTILINE)
    system = platform.freedesktop_os_release()["PRETTY_NAME"]
    return {
        "commit": git("rev-parse", "--short", "HEAD") or "unknown",
        "date": time.strftime("%Y-%m-%d"),
        "hardware": f"{len(os.sched_getaffinity(0))} CPUs ({model[1] if model else platform.machine()}), {system}",
        "note": "The sources had uncommitted changes." if git("status", "--porcelain", "include", "bench/*pp") else "",
    }


def measure(program: Path, arguments: str, deadline: float) -> list[results.Row]:
    """Runs one command and returns its rows. Raises subprocess.SubprocessError if it fails or passes the deadline."""
    print("==>", program, arguments, file=sys.stderr, flush=True)
    start = time.monotonic()
    if start >= deadline:
        raise subprocess.SubprocessError("the time limit of --short has passed")
    before = len(results.read(FIGURES))
    command = [str(program), *arguments.split(), "--csv", str(FIGURES)]
    done = subprocess.run(command, stdout=sys.stderr, timeout=min(COMMAND_LIMIT_S, deadline - start), check=False)
    if done.returncode != NOTHING_TO_MEASURE:
        done.check_returncode()
    print(f"==> {time.monotonic() - start:.0f} s", file=sys.stderr)
    return [row | {"command": f"{program.name} {arguments}".strip()} for row in results.read(FIGURES)[before:]]


def run_all(builds: list[Path], only: str | None, short: bool) -> tuple[list[results.Row], bool]:
    """Returns the rows of the programs that succeeded, and whether all did."""
    built = sorted({path.name.removeprefix("bench_") for build in builds for path in (build / "bin").glob("bench_*")})
    if not built:
        sys.exit(f"no benchmark in {', '.join(str(build / 'bin') for build in builds)}: build them first")
    names = only.split(",") if only else built
    if unknown := set(names) - set(built):
        sys.exit(f"--only: {', '.join(sorted(unknown))} is not built; choose from {', '.join(built)}")
    FIGURES.parent.mkdir(exist_ok=True)
    FIGURES.write_text("")
    deadline = time.monotonic() + (SHORT_RUN_LIMIT_S if short else float("inf"))
    rows: list[results.Row] = []
    succeeded = True
    for name in names:
        programs = [path for build in builds if (path := build / "bin" / f"bench_{name}").exists()]
        commands = (SHORT_ARGUMENTS if short else ARGUMENTS).get(name, [""])
        try:
            rows += [row for arguments in commands for program in programs for row in measure(program, arguments, deadline)]
        except subprocess.SubprocessError as error:
            print(f"bench_{name} has no new figures: {error}", file=sys.stderr)
            succeeded = False
    return rows, succeeded


def render() -> None:
    """Writes the generated pages, and the plots that they show."""
    with tempfile.TemporaryDirectory() as plots:
        subprocess.run([sys.executable, results.BENCH / "plot.py", results.RESULTS, "--out", plots], stdout=subprocess.DEVNULL, check=True)
        (results.BENCH / "plots").mkdir(exist_ok=True)
        for path, text in page.generated(results.read(results.RESULTS)).items():
            path.write_text(text, "utf-8")
            for name in re.findall(r"bench/plots/(\w+\.svg)", text):
                shutil.copy(Path(plots, name), results.BENCH / "plots")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("builds", nargs="*", type=Path, metavar="BUILD", help="a build directory, such as build/release")
    parser.add_argument("--only", metavar="NAMES", help="comma-separated programs, without the prefix bench_")
    parser.add_argument("--short", action="store_true", help="use smaller inputs and stop after six minutes")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--update", action="store_true", help="store the results in bench/results.csv and regenerate the docs")
    mode.add_argument("--render", action="store_true", help="only regenerate the docs from the stored results")
    mode.add_argument("--check", action="store_true", help="only test whether the docs match the stored results")
    mode.add_argument("--figures", type=Path, metavar="FILE", help="only print the figures of a CSV file")
    options = parser.parse_args()
    if bool(options.builds) == bool(options.render or options.check or options.figures):
        parser.error("give either build directories, or one of --render, --check and --figures")

    if options.check:
        stored = results.read(results.RESULTS)
        if problems := "\n".join(results.undescribed(stored)):
            sys.exit(problems)
        return int(any(path.read_text("utf-8") != text for path, text in page.generated(stored).items()))
    if options.render:
        render()
        return 0
    run = describe_run() if options.update else {}
    rows, succeeded = (results.read(options.figures), True) if options.figures else run_all(options.builds, options.only, options.short)
    for (program,), own in results.grouped(rows, "program").items():
        print(f"## {program}\n\n{goals.table(own)}\n")
    if options.update and rows:
        results.store([row | run for row in rows])
        render()
    return 0 if succeeded else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except OSError as failure:
        sys.exit(f"bench/all.py: {failure}")
