#!/usr/bin/env python3
"""Measures how soon a cached program starts after `peerd submit`, on one daemon and on three.

    bench/submit.py build/release/bin/peerd [--repeat 20] [--directory build]

The program is `date`, which prints the time at which it runs. The baseline is `peerd run date`.
"""

import argparse
import contextlib
import json
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

GOAL_MS = 200


@contextlib.contextmanager
def daemon(peerd: str, options: list[str]) -> Iterator[tuple[str, int]]:
    """Yields its address and pid."""
    with subprocess.Popen([peerd, "up", "--json", "--bind", "127.0.0.1:0", *options], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as up:
        try:
            assert up.stdout is not None
            yield json.loads(up.stdout.readline())["address"], up.pid
        finally:
            up.kill()


def start_ms(command: list[str]) -> float:
    begin = time.time_ns()
    done = subprocess.run([*command, "date", "+%s%N"], check=True, capture_output=True, timeout=120)
    return (int(done.stdout) - begin) / 1e6


def wait_for_voters(command: list[str], count: int) -> None:
    for _ in range(300):
        if all(len(each["voters"]) == count for each in json.loads(subprocess.check_output(command, timeout=60))):
            return
        time.sleep(0.2)
    raise TimeoutError("the daemons did not form a store")


def resident_mb(pid: int) -> float:
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("VmRSS:")) / 1000


def measure(peerd: str, daemons: int, repeat: int, directory: str) -> None:
    with tempfile.TemporaryDirectory(dir=directory) as folder, contextlib.ExitStack() as running:
        key = ["--key-file", f"{folder}/key"]
        subprocess.run([peerd, "keygen", key[1]], check=True, capture_output=True)
        address, pid = running.enter_context(daemon(peerd, [*key, "--state-dir", f"{folder}/0"]))
        for i in range(1, daemons):
            running.enter_context(daemon(peerd, [*key, "--state-dir", f"{folder}/{i}", "--join", address]))
        mesh = ["--address", address, *key]
        start_ms([peerd, "submit", *mesh])
        wait_for_voters([peerd, "state", "--json", *mesh], daemons)
        times = [start_ms([peerd, "submit", *mesh]) for _ in range(repeat)]
        baseline = statistics.median(start_ms([peerd, "run"]) for _ in range(repeat))
        median = statistics.median(times)
        print(
            f"{daemons} daemon(s): median {median:.0f} ms, max {max(times):.0f} ms, peerd run {baseline:.0f} ms, "
            f"goal <= {GOAL_MS} ms: {'yes' if median <= GOAL_MS else 'NO'}; first daemon {resident_mb(pid):.1f} MB resident"
        )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("peerd")
    parser.add_argument("--repeat", type=int, default=20)
    parser.add_argument("--directory", default="build", help="on the disk to measure")
    given = parser.parse_args()
    for daemons in (1, 3):
        measure(given.peerd, daemons, given.repeat, given.directory)


if __name__ == "__main__":
    main()
