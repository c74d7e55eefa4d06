"""Runs a script of examples/frameworks. In the first three starts, rank 0 stops short of its second checkpoint, to wait for a fault."""

import os
import runpy
import sys
import time
from pathlib import Path

script, delay_s = sys.argv[1:]
rank, start = int(os.environ["RANK"]), int(os.environ["TORCHELASTIC_RESTART_COUNT"])
checkpoints = 0


def hold(event, arguments):
    global checkpoints
    if event == "os.rename" and Path(arguments[1]).stem == "checkpoint":
        checkpoints += 1
        if checkpoints == 2:
            if start > 0:
                Path(f"out/held-{start}").touch()
                time.sleep(600)
            raise OSError("the checkpoint cannot be written")


print(f"rank {rank} of start {start} is process {os.getpid()}.", flush=True)
if rank == 0 and start == 0:
    time.sleep(int(delay_s))
if rank == 0 and start < 3:
    sys.addaudithook(hold)
runpy.run_path(script, run_name="__main__")
