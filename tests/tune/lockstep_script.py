"""Runs examples/tune_script.py so that its study is the same under any load.

The three running trials take turns, and a trial cannot run ahead of the pruner: it goes on once the study file has its report. The
report that follows a pruning never gets there.
"""

import contextlib
import runpy
import sqlite3
import time
from pathlib import Path

TRIALS, PEERS, PARAMETERS = 27, 3, 2
DECISIONS = (1, 3, 9)
TRIAL = int(Path.cwd().name.removeprefix("trial-"))
STUDY = Path.cwd().parents[1].with_suffix("")


def wait_for(count, rows):
    deadline = time.monotonic() + 280
    while time.monotonic() < deadline:
        with contextlib.suppress(sqlite3.OperationalError), contextlib.closing(sqlite3.connect(STUDY)) as study:
            if study.execute(f"SELECT count(*) FROM {rows}").fetchone()[0] >= count:
                return
        time.sleep(0.05)
    raise TimeoutError(rows)


def print_and_wait(line):
    print(line)
    epoch = int(line.split()[1].rstrip(":"))
    if epoch in DECISIONS or epoch - 1 in DECISIONS:
        wait_for(1, f"reports WHERE trial = {TRIAL} AND step = {epoch}")


wait_for(TRIAL, "trials WHERE state IN ('complete', 'pruned', 'failed')")
wait_for(min(TRIAL + PEERS, TRIALS) * PARAMETERS, "parameters")  # what the sampler knows for them is settled
runpy.run_path(str(Path(__file__).with_name("tune_script.py")), {"print": print_and_wait}, "__main__")
