#!/usr/bin/env python3
"""Measures a broadcast, a transfer over two links and a read of many ranges, on libfabric's tcp provider.

The build links it as bin/bench_rdma. The hosts are network namespaces, so it needs root. Their links are shaped in both directions, so that
the CPUs do not limit. The sides take turns, each figure is a median, and a wrong byte or a fallback ends the run.
"""

import argparse
import contextlib
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from jobs import BIN, Row, append_rows
from latency import figures, row
from support.hosts import Host, namespace, process

PROGRAM = BIN / "rdma_program"


def addresses(number: int, links: int) -> list[str]:
    return [f"10.77.{link}.{number}" for link in range(links)]


@contextlib.contextmanager
def shaped_hosts(count: int, links: int, megabits: int) -> Iterator[list[Host]]:
    """Each link of a host leads to a bridge of its own subnet."""
    with contextlib.ExitStack() as running:
        switch = running.enter_context(namespace("switch", ""))
        hosts = [running.enter_context(namespace(f"host{i}", addresses(i, 1)[0])) for i in range(1, count + 1)]
        for link in range(links):
            switch.ip(f"link add bridge{link} type bridge", f"link set bridge{link} up")
            for i, host in enumerate(hosts, 1):
                port, card = f"port{link}_{i}", f"eth{link}"
                switch.ip(f"link add {port} type veth peer name {card} netns {host.pid}", f"link set {port} master bridge{link} up")
                host.ip("link set lo up", f"link set {card} up", f"address add {addresses(i, links)[link]}/24 dev {card}")
                for end, device in ((switch, port), (host, card)):
                    shape = ["tbf", "rate", f"{megabits}mbit", "burst", "256k", "latency", "20ms"]
                    subprocess.run(end.command("tc", "qdisc", "add", "dev", device, "root", *shape), check=True)
        yield hosts


def measure(case: str, readers: int, links: int, given: argparse.Namespace) -> tuple[list[float], list[float]]:
    """Returns the seconds of covey's side and of the baseline."""
    with shaped_hosts(1 + readers, links, given.megabits) as hosts, tempfile.NamedTemporaryFile("w") as key, contextlib.ExitStack() as running:
        print(os.urandom(32).hex(), file=key, flush=True)
        seed = f"{hosts[0].address}:7400"

        def settings(number: int, **more: str) -> dict[str, str]:
            return {**os.environ, "COVEY_KEY_FILE": key.name, "COVEY_THREADS": "1", "COVEY_BENCH_RAILS": ",".join(addresses(number, links)), **more}

        for i, host in enumerate(hosts[1:], 2):
            running.enter_context(process(host.command(PROGRAM), settings(i, COVEY_ROLE="serve", COVEY_JOIN=seed, COVEY_BIND=f"{host.address}:0")))
        command = hosts[0].command(PROGRAM, case, str(given.mib), str(given.repeat))
        seconds = figures(command, settings(1, COVEY_BIND=seed, COVEY_PEERS=str(len(hosts))))
    return seconds[0::2], seconds[1::2]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--mib", type=int, default=256)
    parser.add_argument("--megabits", type=int, default=200, help="per second and link")
    parser.add_argument("--repeat", type=int, default=3)
    parser.add_argument("--csv", type=Path, metavar="FILE", help="append the figures")
    given = parser.parse_args()
    os.environ["PATH"] += ":/usr/sbin"
    if os.geteuid() != 0:
        print("SKIPPED: it needs root")
        sys.exit(77)
    ours, baseline = measure("fetch", 8, 1, given)
    rows: list[Row] = [row(f"{given.mib} MiB to eight readers", "s", ours, "one reader", baseline, "<= 1.30 x")]
    two, one = ([given.mib * 2**23 / 1e6 / each for each in side] for side in measure("fetch", 1, 2, given))
    rows.append(row(f"{given.mib} MiB over two links of {given.megabits} Mbit/s", "Mbit/s", two, "one link", one, ">= 1.80 x"))
    ours, baseline = measure("ranges", 1, 1, given)
    rows.append(row("1,000 ranges of 64 KiB", "s", ours, "one range", baseline, "<= 1.20 x"))
    if given.csv:
        append_rows(given.csv, [each | {"program": "rdma"} for each in rows])


if __name__ == "__main__":
    main()
