"""Prints the milliseconds per step of PyTorch's DistributedDataParallel over Gloo, for bench_train.

usage: train_ddp.py WIDTH ROWS STEPS
"""

import os
import sys
import tempfile
import time

import torch
import torch.distributed as dist


def run_rank(rank: int, store: str, width: int, rows: int, steps: int) -> None:
    result = os.dup(1)
    os.dup2(2, 1)  # Gloo logs to standard output
    torch.set_num_threads(1)
    dist.init_process_group("gloo", init_method=f"file://{store}", rank=rank, world_size=2)
    layers = [torch.nn.Linear(784, width), torch.nn.ReLU(), torch.nn.Linear(width, width), torch.nn.ReLU(), torch.nn.Linear(width, 10)]
    model = torch.nn.parallel.DistributedDataParallel(torch.nn.Sequential(*layers), gradient_as_bucket_view=True, static_graph=True)
    optimizer = torch.optim.SGD(model.parameters(), lr=0.01, fused=True)
    inputs, labels = torch.randn(rows, 784), torch.randint(10, (rows,))
    start = 0.0
    for step in range(-5, steps):
        if step == 0:
            start = time.perf_counter()
        torch.nn.functional.cross_entropy(model(inputs), labels).backward()
        optimizer.step()
        optimizer.zero_grad()
    if rank == 0:
        os.write(result, f"{(time.perf_counter() - start) * 1000 / steps}\n".encode())
    dist.barrier()
    dist.destroy_process_group()


if __name__ == "__main__":
    os.environ["GLOO_SOCKET_IFNAME"] = "lo"
    with tempfile.TemporaryDirectory() as folder:
        torch.multiprocessing.spawn(run_rank, args=(f"{folder}/store", *map(int, sys.argv[1:])), nprocs=2)
