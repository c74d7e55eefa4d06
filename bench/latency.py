#!/usr/bin/env python3
"""Measures transfers, maps, collectives and the start of a job between hosts that are 1 ms and 20 ms apart, and on shared CPUs.

The build links it as bin/bench_latency. The hosts are network namespaces behind a switch in user space, so it needs root. The sides take
turns, and each figure is a median. covey encrypts between hosts, and the baselines do not.
"""

import argparse
import contextlib
import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from jobs import BIN, PEERD, Row, append_rows
from support.hosts import SUBNET, Host, Network, network, process, read_line

PROGRAM = os.environ.get("COVEY_BENCH_PROGRAM", str(BIN / "latency_program"))
PLAIN_TCP = Path(__file__).resolve().parent / "support" / "plain_tcp.py"
MPIRUN = ["mpirun", "--allow-run-as-root", "--mca", "pml", "ob1", "--mca", "osc", "sm"]
Measurement = Callable[[], float]
# The name, the program's case, the doubles in a message, and by how much the rounds are divided.
HALO_CASES = [
    ("ping-pong of 8 B", "ping_pong", 1, 1),
    ("ping-pong of 4 KiB", "ping_pong", 512, 2),
    ("ping-pong of 1 MiB", "ping_pong", 131_072, 100),
    ("exchange of 512 B with both neighbours", "exchange", 64, 1),
    ("Jacobi step on 64 x 64 cells", "solver", 64, 2),
    ("Jacobi step on 256 x 256 cells", "solver", 256, 10),
]


def figures(command: Sequence[str | Path], env: dict[str, str] | None = None) -> list[float]:
    done = subprocess.run(command, env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=300, check=False)
    if done.returncode != 0:
        raise RuntimeError(f"{command} ended with {done.returncode}:\n{done.stderr}")
    return [float(each) for each in done.stdout.split()]


def row(name: str, unit: str, ours: list[float], baseline_name: str = "", baseline: Sequence[float] = (0,), goal: str = "") -> Row:
    """`goal` is like "<= 1.50 x", or without the x for the figure itself."""
    median, other = statistics.median(ours), statistics.median(baseline)
    met = ""
    if goal:
        value, limit = median / other if goal.endswith("x") else median, float(goal.split()[1])
        met = "yes" if (value <= limit if goal.startswith("<=") else value >= limit) else "NO"
    versus = f", {baseline_name} {other:.4g}, ratio {median / other:.2f}" if baseline_name else ""
    print(f"{name}: {median:.4g} {unit}{versus} {goal} {met}", flush=True)
    return {
        "program": "latency", "benchmark": name, "threads": 1, "unit": unit, "covey": median, "covey_min": min(ours),
        "peer": other, "peer_min": min(baseline), "peer_name": baseline_name,
        "goal": goal, "met": met, "compiler": json.loads((BIN / "jobs_bench.json").read_text())["compiler"],
    }  # fmt: skip


def in_turn(repeat: int, *sides: Measurement) -> list[list[float]]:
    rounds = [[side() for side in sides] for _ in range(repeat)]
    return [list(each) for each in zip(*rounds, strict=True)]


@contextlib.contextmanager
def one_cpu() -> Iterator[list[str]]:
    """Yields the words that run a command in a new control group with that limit."""
    root = Path("/sys/fs/cgroup")
    is_unified = (root / "cgroup.controllers").exists()
    group = (root if is_unified else root / "cpu") / f"covey-bench-{os.getpid()}"
    group.mkdir()
    try:
        (group / ("cpu.max" if is_unified else "cpu.cfs_quota_us")).write_text("100000")
        yield ["sh", "-c", 'echo $$ > "$0/cgroup.procs" && exec "$@"', str(group)]
    finally:
        time.sleep(0.5)  # for the launcher's guard to end
        group.rmdir()


class Cases:
    def __init__(self, net: Network, folder: Path, repeat: int) -> None:
        self.net, self.folder, self.repeat = net, folder, repeat
        self.key = str(folder / "key")
        subprocess.run([PEERD, "keygen", self.key], check=True, capture_output=True)

    def covey(self, hosts: Sequence[Host], *words: str) -> float:
        """Starts a peer with one thread on each entry, and returns the figure of the first."""
        common = {**os.environ, "COVEY_KEY_FILE": self.key, "COVEY_THREADS": "1", "COVEY_JOIN": f"{hosts[0].address}:7400"}
        with contextlib.ExitStack() as running:
            for host in hosts[1:]:
                running.enter_context(process(host.command(PROGRAM), {**common, "COVEY_ROLE": "serve", "COVEY_BIND": f"{host.address}:0"}))
            main = {**common, "COVEY_BIND": common.pop("COVEY_JOIN"), "COVEY_PEERS": str(len(hosts))}
            del main["COVEY_JOIN"]
            printed = figures(hosts[0].command(PROGRAM, *words), main)
        return printed[0]

    def mpi(self, *words: str) -> float:
        """The hosts outnumber the cores, so the ranks yield when idle."""
        agent = self.folder / "agent"
        cases = "".join(f"{host.address}) pid={host.pid};; " for host in self.net.hosts)
        agent.write_text(f'#!/bin/sh\ncase $1 in {cases}esac\nshift\nexec nsenter -t "$pid" -n -u sh -c "$*"\n')
        agent.chmod(0o755)
        settings = {"plm_rsh_agent": str(agent), "btl": "self,tcp", "btl_tcp_if_include": f"{SUBNET}.0/24", "mpi_yield_when_idle": "1",
                    "oob_tcp_if_include": f"{SUBNET}.0/24", "rtc": "^hwloc"}  # fmt: skip
        options = [word for pair in settings.items() for word in ("--mca", *pair)]
        hosts = ",".join(host.address for host in self.net.hosts)
        return figures(self.net.hosts[0].command(*MPIRUN, *options, "--bind-to", "none", "--host", hosts, PROGRAM, "mpi", *words))[0]

    def plain_tcp(self, mib: int) -> list[float]:
        sender, receiver = self.net.hosts[:2]
        with process(receiver.command(sys.executable, PLAIN_TCP, "serve", receiver.address)) as server:
            return figures(sender.command(sys.executable, PLAIN_TCP, receiver.address, read_line(server).strip(), str(mib)))

    def delays(self) -> list[Row]:
        rows = []
        for milliseconds in (1, 20):
            self.net.set_round_trip(milliseconds)
            rows.append(row(f"round trip, set to {milliseconds} ms", "ms", [self.plain_tcp(1)[0] for _ in range(self.repeat)]))
        return rows

    def transfers(self) -> list[Row]:
        self.net.set_round_trip(20)
        ways = ("object", "argument", "stream")
        sides: list[Measurement] = [lambda way=way: self.covey(self.net.hosts[:2], way, "256") for way in ways]  # type: ignore[misc]
        plain, *ours = in_turn(self.repeat, lambda: self.plain_tcp(256)[1], *sides)
        return [row(f"256 MiB {way} at 20 ms", "MiB/s", rates, "plain TCP", plain, ">= 0.90 x") for way, rates in zip(ways, ours, strict=True)]

    def maps(self) -> list[Row]:
        def rate(milliseconds: int) -> float:
            self.net.set_round_trip(milliseconds)
            return self.covey(self.net.hosts[:2] if milliseconds else [Host(self.net.hosts[0].pid, "127.0.0.1")] * 2, "map", "6000")

        near, at_1, at_20 = in_turn(self.repeat, lambda: rate(0), lambda: rate(1), lambda: rate(20))
        return [
            row("map of 1 ms calls at 1 ms", "calls/s", at_1, "loopback", near, ">= 0.95 x"),
            row("map of 1 ms calls at 20 ms", "calls/s", at_20, "loopback", near, ">= 0.85 x"),
        ]

    def reductions(self) -> list[Row]:
        self.net.set_round_trip(1)

        def compare(size: str, *words: str) -> Row:
            ours, theirs = in_turn(self.repeat, lambda: self.covey(self.net.hosts, "all_reduce", *words), lambda: self.mpi(*words))
            return row(f"all_reduce of {size} on 4 hosts at 1 ms", "us", ours, "Open MPI", theirs, "<= 1.00 x")

        return [compare("8 B", "8", "500"), compare("8 MiB", str(8 << 20), "20")]

    def first_reductions(self) -> list[Row]:
        """Each figure is the ninth of ten runs in order, since the CPUs that a run gets can double its time. Both sides have their defaults, with which Open MPI pins its ranks."""
        host = self.net.hosts[0]
        ours, theirs = in_turn(
            10,
            lambda: figures(host.command(PEERD, "run", "-n", "2", "--threads", "1", PROGRAM, "all_reduce", "8", "5000"))[0],
            lambda: figures(host.command(*MPIRUN, "-n", "2", PROGRAM, "mpi", "8", "5000"))[0],
        )
        print("covey:", *sorted(ours), "\nOpen MPI:", *sorted(theirs))
        return [row("first 5,000 all_reduces of 8 B, 9 runs of 10", "us", [sorted(ours)[8]], "Open MPI", [sorted(theirs)[8]], "<= 1.50 x")]

    def halos(self, where: str, rounds: int, goals: Sequence[str], ours: Callable[..., float], theirs: Callable[..., float]) -> list[Row]:
        def compare(name: str, what: str, doubles: int, divisor: int, goal: str) -> Row:
            words = (what, str(doubles), str(max(10, rounds // divisor)))
            times = in_turn(self.repeat, lambda: ours(*words), lambda: theirs(*words))
            return row(f"{name}, {where}", "us", times[0], "Open MPI", times[1], f"<= {goal} x")

        return [compare(*case, goal) for case, goal in zip(HALO_CASES, goals, strict=True)]

    def halos_on_one_host(self, where: str, rounds: int, goals: Sequence[str], links: str, btl: str) -> list[Row]:
        """Both sides have their defaults, with which Open MPI pins its ranks and polls."""
        host, env = self.net.hosts[0], {**os.environ, "COVEY_LINKS": links}
        mpi = [*MPIRUN, "--mca", "btl", f"self,{btl}", "--mca", "btl_tcp_if_include", "lo", "-n", "2", PROGRAM, "mpi"]
        return self.halos(
            where, rounds, goals,
            lambda *words: figures(host.command(PEERD, "run", "-n", "2", "--threads", "1", PROGRAM, *words), env)[0],
            lambda *words: figures(host.command(*mpi, *words))[0],
        )  # fmt: skip

    def halos_in_memory(self) -> list[Row]:
        return self.halos_on_one_host("shared memory", 100_000, ["1.20", "0.50", "0.50", "1.20", "1.10", "1.10"], "memory", "vader")

    def halos_over_tcp(self) -> list[Row]:
        return self.halos_on_one_host("TCP", 10_000, ["1.10"] * 6, "network", "tcp")

    def halos_on_four_hosts(self) -> list[Row]:
        self.net.set_round_trip(1)
        return self.halos("4 hosts at 1 ms", 300, ["1.10"] * 6, lambda *words: self.covey(self.net.hosts, *words), self.mpi)

    def cpu_limit(self) -> list[Row]:
        """One of two peers computes for 80 µs while the other waits, so a limit of one CPU should cost nothing."""

        def measure(what: str, *wrapper: str) -> float:
            return figures([*wrapper, *self.net.hosts[0].command(PEERD, "run", "-n", "2", "--threads", "1", PROGRAM, what, "80")])[0]

        def compare(name: str, what: str, wrapper: list[str]) -> Row:
            limited, free = in_turn(self.repeat, lambda: measure(what, *wrapper), lambda: measure(what))
            return row(f"{name} under a limit of one CPU", "us", limited, "no limit", free)

        with one_cpu() as wrapper:
            return [compare("a call of 80 us", "uneven_calls", wrapper), compare("all_reduce after 80 us on one rank", "uneven_ranks", wrapper)]

    def start_ms(self, hosts: Sequence[Host], name: str) -> list[float]:
        """Times `peerd run` on the first of four daemons, from its second run on."""
        with contextlib.ExitStack() as running:
            joining: list[str] = []
            for i, host in enumerate(hosts):
                up = [PEERD, "up", "--json", "--bind", f"{host.address}:0", "--key-file", self.key, "--state-dir", f"{self.folder}/{name}{i}"]
                address = json.loads(read_line(running.enter_context(process(host.command(*up, *joining)))))["address"]
                joining = joining or ["--join", address]
            time.sleep(3)  # gossip has named every daemon
            command = hosts[0].command(PEERD, "run", "--address", joining[1], "--key-file", self.key, "-n", str(len(hosts)), PROGRAM, "first")
            times = []
            for _ in range(1 + 2 * self.repeat):
                begin = time.time()
                answered_at, peers = figures(command)
                assert peers == len(hosts)
                times.append((answered_at - begin) * 1000)
        return times[1:]

    def start(self) -> list[Row]:
        near = self.start_ms([Host(self.net.hosts[0].pid, f"127.0.0.{i}") for i in range(1, 5)], "near")
        self.net.set_round_trip(20)
        far = self.start_ms(self.net.hosts, "far")
        more = (statistics.median(far) - statistics.median(near)) / self.plain_tcp(1)[0]
        return [
            row("first result on 4 hosts at 20 ms", "ms", far, "loopback", near),
            row("the same, beyond loopback", "round trips", [more], goal="<= 15 round trips"),
        ]


def main() -> None:
    names = ["delays", "transfers", "maps", "reductions", "first_reductions", "cpu_limit", "start"]
    names += ["halos_in_memory", "halos_over_tcp", "halos_on_four_hosts"]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", nargs="+", choices=names, default=names)
    parser.add_argument("--repeat", type=int, default=3)
    parser.add_argument("--csv", type=Path, metavar="FILE", help="append the figures")
    given = parser.parse_args()
    if os.geteuid() != 0 or not all(shutil.which(each) for each in ("ip", "sysctl", "mpirun")):
        print("SKIPPED: it needs root, and Debian's iproute2 procps openmpi-bin libopenmpi-dev")
        sys.exit(77)
    with tempfile.TemporaryDirectory() as folder, network(4, BIN / "hosts_lossy_switch") as net:
        os.environ["XDG_CACHE_HOME"] = f"{folder}/cache"
        cases = Cases(net, Path(folder), given.repeat)
        rows = [each for name in given.only for each in getattr(cases, name)()]
    if given.csv:
        append_rows(given.csv, rows)


if __name__ == "__main__":
    main()
