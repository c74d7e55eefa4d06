"""A rank that meets the others at the rendezvous address, prints its variables, and then runs the Python statements in its argument."""

import json
import os
import select
import socket
import sys
import time
from pathlib import Path

rank, size, start = (int(os.environ[name]) for name in ("RANK", "WORLD_SIZE", "TORCHELASTIC_RESTART_COUNT"))
address = (os.environ["MASTER_ADDR"], int(os.environ["MASTER_PORT"]))


def wait_for(path):
    deadline = time.monotonic() + 240
    while not Path(path).exists() and time.monotonic() < deadline:
        time.sleep(0.02)


def connect():
    for _ in range(12000):
        try:
            return socket.create_connection(address)
        except ConnectionRefusedError:
            time.sleep(0.02)
    sys.exit("rank 0 does not listen")


def follow_others():
    """Fails when a link breaks, as a collective operation does."""
    select.select(links, [], [], 240)
    sys.exit(9)


if rank == 0:
    server = socket.socket()  # without SO_REUSEADDR
    server.bind(address)
    server.listen(size)
    links = [server.accept()[0] for _ in range(size - 1)]
    for link in links:
        link.send(b"!")
else:
    links = [connect()]
    links[0].recv(1)
names = ("RANK", "WORLD_SIZE", "ROLE_", "GROUP_", "LOCAL_", "MASTER_", "TORCH", "CUDA_", "GLOO_", "NCCL_", "OMP_", "COVEY_JOIN", "PYTHONUNB",
         "ACCELERATE_")
sys.stdout.write(json.dumps({name: value for name, value in os.environ.items() if name.startswith(names)} | {"pid": os.getpid()}) + "\n")
exec(" ".join(sys.argv[1:]))  # noqa: S102
