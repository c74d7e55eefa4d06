#!/usr/bin/env python3
"""Measures volumes beside `cp -a` and rclone: a cached start, an upload to S3 on loopback, the disk that replicas use, the pauses
of a job with a busy database, and what the commits of a quiet one store.

The build links it as bin/bench_volumes, next to peerd. It needs `tools/deps seaweedfs rclone`, except with --local. Both sides of each row
take turns.
"""

import argparse
import contextlib
import itertools
import json
import os
import random
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from statistics import median

BIN = Path(sys.argv[0]).absolute().parent
TOP = Path(__file__).resolve().parents[1]
TOOLS = TOP / "build/tools"
os.environ.update(COVEY_TEST_PEERD=str(BIN / "peerd"), COVEY_TEST_JOB="", COVEY_TEST_WEED=str(TOOLS / "seaweedfs/bin/weed"))
sys.path += [str(TOP / "tests/peerd"), str(TOP / "tests/peerd/observe")]

from harness import PEERD, peerd, run_case, skip, until
from jobs import Row, append_rows
from storage.manage import listing, log_of, start, use_s3


def seconds(*argv: str) -> float:
    os.sync()
    begin = time.perf_counter()
    subprocess.run(argv, check=True, capture_output=True)
    return time.perf_counter() - begin


def row(name: str, unit: str, ours: list[float], rival: str, theirs: list[float], goal: float) -> Row:
    ratio = median(ours) / median(theirs)
    print(f"{name}: {median(ours):.3f} {unit}, {rival} {median(theirs):.3f} {unit}, ratio {ratio:.3f}, goal <= {goal}", flush=True)
    return {
        "program": "volumes", "benchmark": name, "threads": 1, "unit": unit, "covey": median(ours), "covey_min": min(ours),
        "peer": median(theirs), "peer_min": min(theirs), "peer_name": rival, "goal": f"<= {goal} x", "met": "yes" if ratio <= goal else "NO",
        "compiler": json.loads((BIN / "jobs_bench.json").read_text())["compiler"],
    }  # fmt: skip


def make_files(folder: str, count: int, seed: int) -> None:
    """They have 1 to 4 KiB of random bytes, and a folder has 500."""
    dice = random.Random(seed)
    for i in range(count):
        Path(folder, str(i // 500)).mkdir(parents=True, exist_ok=True)
        Path(folder, str(i // 500), f"{i}.bin").write_bytes(dice.randbytes(dice.randrange(1024, 4096)))


def measure_files(count: int, repeat: int, is_local: bool) -> list[Row]:
    rclone = [str(TOOLS / "rclone/bin/rclone"), "copy", "--config", os.devnull, "--s3-provider", "SeaweedFS", "--s3-env-auth"]
    rclone += ["--s3-endpoint", os.environ.get("AWS_ENDPOINT_URL", ""), "--transfers", "32", "--no-check-dest", "--s3-no-head", "--s3-no-check-bucket"]
    make_files("many", count, 1)
    make_files("few", count // 10, 2)

    def job(name: str) -> float:
        return seconds(PEERD, "submit", "--volume", name + "=data", "test", "-d", "data/0")

    steps: dict[str, Callable[[int], float]] = {
        "put": lambda turn: seconds(PEERD, "volume", "put", f"many{turn}", "many"),
        "put few": lambda turn: seconds(PEERD, "volume", "put", f"few{turn}", "few"),
        "first": lambda turn: job(f"many{turn}"),
        "first few": lambda turn: job(f"few{turn}"),
        "start": lambda turn: job(f"many{turn}"),
        "start few": lambda turn: job(f"few{turn}"),
        "cp": lambda turn: seconds("cp", "-a", "many", f"copy{turn}"),
        "rclone": lambda turn: seconds(*rclone, "many", f":s3:bucket/rclone{turn}"),
    }
    if is_local:
        steps = {name: steps[name] for name in ("put", "first", "start", "cp")}
    times: dict[str, list[float]] = {name: [] for name in steps}
    for turn in range(repeat):
        for name, step in steps.items():
            times[name].append(step(turn))
    tenth = "a tenth of the files"
    cached = row(f"cached job, {count:,} files", "s", times["start"], "cp -a", times["cp"], 0.2)
    if is_local:
        return [cached]
    return [
        cached,
        row(f"upload to S3, {count:,} files", "s", times["put"], "rclone copy", times["rclone"], 0.5),
        *(row(f"growth of the {what}", "s", times[name], tenth, times[name + " few"], 12)
          for what, name in (("upload", "put"), ("first job", "first"), ("cached job", "start"))),
    ]  # fmt: skip


def measure_replicas(size: int) -> list[Row]:
    def used_gb() -> float:
        return int(subprocess.check_output(["du", "-s", "--block-size=1", "a"]).split()[0]) / 1e9

    with Path("model").open("wb") as model:
        model.writelines(random.Random(i).randbytes(10**7) for i in range(size // 10**7))
    peerd("volume", "put", "model", "model")
    before = used_gb()
    server = f"cat weights/model > /dev/null; exec '{sys.executable}' -m http.server --bind 127.0.0.1 $PORT"
    peerd("deploy", "--name", "web", "--min", "4", "--ready-limit", "4m", "--volume", "model=weights:ro", "sh", "-c", server)
    until(lambda: len(listing("app", "list")[0]["replicas"]), lambda count: count == 4)
    used = used_gb() - before
    peerd("app", "remove", "web")
    return [row("disk of four replicas", "GB", [used], "the model", [size / 1e9], 1.1)]


DATABASE_JOB = """import os, random, sqlite3, sys
db = sqlite3.connect("v/app.db", isolation_level=None)
db.executescript(f"PRAGMA journal_mode = {sys.argv[1]}; CREATE TABLE t(id INTEGER PRIMARY KEY, data)")
db.execute("WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 100000) INSERT INTO t SELECT i, randomblob(1000) FROM n")
print("filled", flush=True)
while True:
    db.execute("UPDATE t SET data = randomblob(1000) WHERE id = ?", (random.randint(1, 100000),))
"""


def measure_pauses(mode: str, commits: int) -> Row:
    """The job changes random rows of 100 MB without rest. A pause lasts from before the first signal until after the last."""

    def sample(pauses: int) -> tuple[float, int]:
        state = until(lambda: listing("ps", mode)[0]["volumes"], lambda state: state["pauses"] >= pauses, pause=1)
        return state["paused_s"], state["pauses"]

    Path("database.py").write_text(DATABASE_JOB)
    peerd("submit", "-d", "--id", mode, "--volume", mode + "=v", sys.executable, "database.py", mode)
    until(lambda: "filled" in peerd("logs", mode))
    first = sample(1)
    last = sample(first[1] + commits)
    peerd("stop", mode)
    peerd("wait", mode, code=143)
    assert "warning" not in log_of(mode)
    peerd("volume", "remove", mode)
    # A commit's own time would make the interval longer than 5 s, and the share smaller.
    return row(f"pause of a commit, 100 MB of SQLite, {mode}", "s", [(last[0] - first[0]) / (last[1] - first[1])], "its interval", [5], 0.02)


QUIET_JOB = """import os, sqlite3, sys, time
db = sqlite3.connect("v/app.db", isolation_level=None)
db.executescript(f"PRAGMA journal_mode = {sys.argv[1]}; CREATE TABLE IF NOT EXISTS t(id INTEGER PRIMARY KEY, name, data)")
db.execute("CREATE INDEX IF NOT EXISTS names ON t(name)")
count = 100000 if sys.argv[2] == "fill" else 1
while True:
    db.execute("WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT ?) INSERT INTO t SELECT NULL, i, randomblob(990) FROM n", [count])
    if count > 1:
        break
    time.sleep(1)
db.close()
"""


def measure_growth(mode: str, commits: int) -> Row:
    """The job adds a row a second to 100 MB. The figure is the most that one commit adds to the storage, which is a directory."""

    def sample(after: int) -> tuple[int, int]:
        until(lambda: (folder / f"versions/{after + 1:020}").exists(), pause=0.1)
        return after + 1, sum(each.stat().st_size for each in folder.rglob("*") if each.is_file())

    name = "quiet-" + mode
    folder = Path("storage/volumes", name)
    Path("quiet.py").write_text(QUIET_JOB)
    peerd("submit", "--volume", name + "=v", "--commit-every", "0", sys.executable, "quiet.py", mode, "fill")
    samples = [sample(listing("volume", "history", name)[0]["version"] - 1)]
    peerd("submit", "-d", "--id", name, "--volume", name + "=v", sys.executable, "quiet.py", mode, "add")
    for _ in range(commits):
        samples.append(sample(samples[-1][0]))
    peerd("stop", name)
    peerd("wait", name, code=143)
    peerd("volume", "remove", name)
    added = [(later[1] - earlier[1]) / 1e6 for earlier, later in itertools.pairwise(samples)]
    print(f"{mode}: the commits have added {' '.join(f'{each:.3f}' for each in added)} MB")
    return row(f"largest commit, a row a second in 100 MB of SQLite, {mode}", "MB", [max(added)], "1 MB", [1], 1)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--files", type=int, default=50_000)
    parser.add_argument("--model-bytes", type=int, default=10**9)
    parser.add_argument("--repeat", type=int, default=3)
    parser.add_argument("--commits", type=int, default=10)
    parser.add_argument("--local", action="store_true", help="only the pauses and the cached start, with a directory as the storage")
    parser.add_argument("--growth", action="store_true", help="only what the commits store")
    parser.add_argument("--csv", type=lambda text: Path(text).absolute())
    options = parser.parse_args()

    if not (options.local or options.growth) and not all((TOOLS / each).exists() for each in ("seaweedfs", "rclone")):
        skip("it needs `tools/deps seaweedfs rclone`")

    def measure() -> None:
        daemon = start("a", "--storage", os.path.abspath("storage") if options.local else use_s3())
        with contextlib.ExitStack() as running:
            running.callback(daemon.stop)
            rows = [] if options.local else measure_replicas(options.model_bytes)
            rows += [measure_pauses(mode, options.commits) for mode in ("wal", "delete")]
            rows += measure_files(options.files, options.repeat, options.local)
        if options.csv:
            append_rows(options.csv, rows)

    def measure_commits() -> None:
        daemon = start("a", "--storage", os.path.abspath("storage"))
        with contextlib.ExitStack() as running:
            running.callback(daemon.stop)
            rows = [measure_growth(mode, options.commits) for mode in ("wal", "delete")]
        if options.csv:
            append_rows(options.csv, rows)

    run_case(measure_commits if options.growth else measure)


if __name__ == "__main__":
    main()
