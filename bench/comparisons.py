"""Describes what each benchmark is compared with, and selects the headline figures."""

import re
from typing import NamedTuple


class Setup(NamedTuple):
    """The processes and transport of both sides, for the figures of a program that match a pattern."""

    program: str
    baseline: str  # as the program reports it
    text: str
    pattern: str = ""
    shown_as: str = ""  # a clearer name for the baseline


class Figure(NamedTuple):
    label: str
    program: str
    name: str  # as stored, without an ending such as ", beside gRPC"
    threads: str = ""  # by default, the first count that is stored


class Headline(NamedTuple):
    """A row of the README's table."""

    figure: Figure
    has_limit: bool = False  # whether its baseline bounds what any library can reach


# The baselines that a user could choose instead of covey, as the programs report them.
RIVALS = {
    "Acero", "asio::awaitable", "CAF", "Cap'n Proto", "DuckDB", "gRPC", "llama-embedding", "llama-server", "nginx", "nginx proxy", "oneTBB",
    "Open MPI", "OpenMP", "Optuna", "ProcessPoolExecutor", "PyTorch DDP", "Ray", "rclone copy", "Serf", "Stable-Baselines3", "xargs -P 2",
}  # fmt: skip

# Programs that the benchmark page leaves out. README.md has their methods.
ONLY_STORED = {"dataflow", "echo", "fabric", "idle", "place", "place_sim", "primitives", "rdma", "shards", "simulate", "spread"}

ONE = "1 process each"
TCP = "2 processes each, TCP"
MEMORY = "2 processes each, shared memory"
MEMORY_AND_TCP = "2 processes each, shared memory against TCP"
TWO_PEERS = "2 processes over shared memory against 1 with 2 threads"

# The first match is used. `all.py --check` fails if a stored comparison has none.
SETUPS = [
    Setup("actor", "CAF", ONE),
    Setup("actor", "remote", MEMORY, shown_as="`remote`"),
    Setup("call", "plain echo", MEMORY_AND_TCP, "^by memory", "Asio echo"),
    Setup("call", "plain echo", TCP, shown_as="Asio echo"),
    Setup("call", "best call rate", MEMORY, "^by memory", "pipelined calls"),
    Setup("call", "best call rate", TCP, shown_as="pipelined calls"),
    Setup("call", "gRPC", MEMORY_AND_TCP, "^by memory"),
    Setup("call", "gRPC", TCP),
    Setup("call", "Cap'n Proto", MEMORY_AND_TCP, "^by memory"),
    Setup("call", "Cap'n Proto", TCP),
    Setup("call_bulk", "Asio", TCP),
    Setup("data", "Acero", TWO_PEERS),
    Setup("data", "DuckDB", TWO_PEERS),
    Setup("tpch", "DuckDB", TWO_PEERS),
    Setup("data", "uniform", MEMORY, shown_as="uniform keys"),
    Setup("durable", "fsync", ONE, shown_as="append and `fsync`"),
    Setup("echo", "asio::awaitable", "1 process each, TCP", shown_as="`asio::awaitable`"),
    Setup("fabric", "fi_read", TCP, shown_as="`fi_read`"),
    Setup("rdma", "one reader", "9 processes against 2, TCP"),
    Setup("rdma", "one link", TCP),
    Setup("rdma", "one range", TCP),
    Setup("flow", "calls from the caller", "3 or 5 processes each, shared memory", shown_as="plain calls"),
    Setup("fork_join", "oneTBB", ONE),
    Setup("gpu", "CUDA", ONE),
    Setup("gpu", "NCCL", ONE),
    Setup("graphs", "Open MPI", MEMORY),
    Setup("graphs", "OpenMP", ONE),
    Setup("group_all_reduce", "bound", "4 processes each, TCP", shown_as="Asio ring"),
    Setup("group_collectives", "Open MPI", MEMORY, "^by memory, 2 "),
    Setup("group_collectives", "Open MPI", "2 processes each, TCP, polling", "^2 "),
    Setup("group_collectives", "Open MPI", "4 processes each, shared memory", "^by memory, 4 "),
    Setup("group_collectives", "Open MPI", "4 processes each, TCP", "^4 "),
    Setup("latency", "plain TCP", "2 processes each, TLS against plain TCP"),
    Setup("latency", "loopback", "2 processes each, TLS against shared memory", "^map"),
    Setup("latency", "loopback", "4 daemons and 4 processes each"),
    Setup("latency", "no limit", MEMORY),
    Setup("latency", "Open MPI", MEMORY, "^first|, shared memory$"),
    Setup("latency", "Open MPI", TCP, ", TCP$"),
    Setup("latency", "Open MPI", "4 processes each, TLS against plain TCP"),
    Setup("http", "nginx", "2 processes against 1, TCP", "another process"),
    Setup("http", "nginx", "1 process each, TCP"),
    Setup("http", "nginx proxy", TCP),
    Setup("jobs", "peerd run", "1 process each, plus covey's daemons", shown_as="`peerd run`"),
    Setup("volumes", "cp -a", "1 process each, plus covey's daemon", shown_as="`cp -a`"),
    Setup("volumes", "rclone copy", "8 transfers through covey's daemon against 32 direct ones", shown_as="`rclone copy`"),
    Setup("volumes", "a tenth of the files", "1 process and 1 daemon each"),
    Setup("volumes", "its interval", "1 process and 1 daemon"),
    Setup("volumes", "1 MB", "1 process and 1 daemon"),
    Setup("volumes", "the model", "4 replicas on 1 daemon"),
    Setup("jobs", "running app", "1 process and 1 daemon each, TCP"),
    Setup("jobs", "xargs -P 2", "2 processes each, plus covey's daemon", shown_as="`xargs -P 2`"),
    Setup("mesh_real", "Serf", "Equally many processes, UDP and TCP"),
    Setup("models", "least loaded", "2 replicas with 1 thread each"),
    Setup("models", "llama-server", "The same process with 2 threads, without peerd", shown_as="llama.cpp"),
    Setup("models", "llama-embedding", TWO_PEERS, shown_as="llama.cpp"),
    Setup("object", "memcpy", ONE, shown_as="`memcpy`"),
    Setup("object", "Asio", TCP),
    Setup("parallel", "oneTBB", ONE),
    Setup("process", "bubblewrap", ONE, shown_as="`bwrap` alone"),
    Setup("process", "posix_spawn", ONE, shown_as="`posix_spawn`"),
    Setup("python", "Ray", "1 driver and 2 workers each"),
    Setup("python", "ProcessPoolExecutor", "1 driver and 2 workers each", shown_as="`ProcessPoolExecutor`"),
    Setup("relay", "nginx proxy", TCP),
    Setup("relay", "no idle connections", TCP),
    Setup("rl", "Stable-Baselines3", ONE),
    Setup("sparse_products", "direct calls", ONE),
    Setup("scale", "a tenth of the size", MEMORY),
    Setup("serve", "remote call", MEMORY, "another process", "`remote`"),
    Setup("serve", "remote call", ONE, shown_as="`remote`"),
    Setup("simulate", "real peers", "4 simulated peers against 4 processes over shared memory"),
    Setup("spread", "the processor time of as many single ones", "9 processes against 2, TCP", shown_as="estimate"),
    Setup("steps", "named peers", "The same processes, TCP", "over TCP"),
    Setup("steps", "named peers", "The same processes, shared memory"),
    Setup("steps_sim", "named peers", "The same simulated peers"),
    Setup("train", "PyTorch DDP", MEMORY_AND_TCP, "^by memory"),
    Setup("train", "PyTorch DDP", TCP),
    Setup("tune", "Optuna", "2 processes over shared memory against 1", "on a worker"),
    Setup("tune", "Optuna", ONE),
    Setup("tune", "trial 1000", ONE),
]

# Further differences between the two sides, which are shown in the row: program, pattern, text.
DIFFERENCES = [
    ("actor", r"^ask$", "covey runs inline, CAF queues"),
    ("call", r"default x\d+ (p\d+|rate)", "only covey spins"),
    ("call", r"encrypted", "echo is not"),
    ("rl", r"", "rival's environment untimed"),
    ("tune", r"^trials ", "C++ against Python"),
    ("tune", r"SQLite", "Optuna in memory"),
]

HEADLINES = [
    Headline(Figure("Call round trip", "call", "default x1 p50")),  # an echo that sleeps is no limit for a caller that spins
    Headline(Figure("Call round trip, all sleep", "call", "two_cores x1 p50"), has_limit=True),
    Headline(Figure("Call round trip, polling", "call", "polling x1 p50"), has_limit=True),
    Headline(Figure("Calls, 256 in flight", "call", "default x256 rate"), has_limit=True),
    Headline(Figure("Iterating: 8 B all-reduce", "group_collectives", "by memory, 2 ranks, all_reduce of 8 B")),
    Headline(Figure("Iterating: 8 MiB all-reduce", "group_collectives", "by memory, 2 ranks, all_reduce of 8 MiB")),
    Headline(Figure("Iterating: 8 B all-reduce, oversubscribed", "group_collectives", "4 ranks, all_reduce of 8 B")),
    Headline(Figure("Iterating: shortest task, one per worker and step", "graphs", "2 processes, stencil, 2 wide")),
    Headline(Figure("Task graph: shortest task, stencil 16 wide", "graphs", "2 processes, stencil, 16 wide")),
    Headline(Figure("The same graph, recorded", "graphs", "2 processes, stencil, 16 wide, recorded")),
    Headline(Figure("Python tasks", "python", "tasks")),
    Headline(Figure("HTTP echo", "http", "echo, local instance")),
    Headline(Figure("TPC-H at scale 1, geometric mean", "tpch", "22 queries at scale 1, geometric mean")),
    Headline(Figure("Training step", "train", "step with two hidden layers of 2048")),
    Headline(Figure("Minimum found by TPE", "tune", "Hartmann-6, best value")),
    Headline(Figure("PPO", "rl", "PPO, 8 environments, as in the example")),
]


def setup_of(program: str, figure: str, baseline: str) -> Setup | None:
    return next((s for s in SETUPS if (s.program, s.baseline) == (program, baseline) and re.search(s.pattern, figure)), None)


def differences_of(program: str, figure: str) -> list[str]:
    return [text for name, pattern, text in DIFFERENCES if name == program and re.search(pattern, figure)]
