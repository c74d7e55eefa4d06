"""Forms a gang with GPUs on two daemons whose RDMA card NCCL cannot use. It runs in a network namespace of its own, with fake files."""

import os
import sys
from pathlib import Path

from hosts import ip
from lazy_pytest import pytest
from support import daemons, run, script

if sys.argv[1] != "--mounts":
    os.execvp("unshare", ["unshare", "--mount", sys.executable, __file__, "--mounts", *sys.argv[1:]])
os.environ["PATH"] += ":/usr/sbin"
ip("link set lo up")
run("mount", "-n", "-t", "tmpfs", "none", "/sys/class")
port = Path("/sys/class/infiniband/mlx5_0/ports/1")
port.mkdir(parents=True)
(port / "state").write_text("4: ACTIVE\n")
os.environ["COVEY_RDMA_DEVICE"] = "none"

gpus = {f"host{each}": {"CUDA_VISIBLE_DEVICES": each, "COVEY_GPUS": "1"} for each in "01"}
with daemons(gpus, pytest.MonkeyPatch(), Path.cwd()) as address:
    done = script(f"""
        import covey
        covey.init(2, address={address!r}, env=dict(NCCL_NET="Socket"), {sys.argv[2]})
        covey.stop(covey.Gang(covey.remote(gpus=1)(dict), 2, visible_gpus="own"))
    """)
print(done.stderr)
