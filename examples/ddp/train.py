"""Data-parallel training in plain PyTorch, which resumes from its checkpoint. It runs under torchrun as it is.

    peerd run --ranks 3 python train.py
    peerd submit --ranks 2:3 --volume run-1=out python train.py
"""

import argparse
import os
from pathlib import Path

import torch
import torch.distributed as dist
from torch.nn.parallel import DistributedDataParallel

parser = argparse.ArgumentParser()
parser.add_argument("--steps", type=int, default=1000)
parser.add_argument("--checkpoint", type=Path, default=Path("out/checkpoint.pt"))
options = parser.parse_args()

has_gpus = torch.cuda.is_available()
device = torch.device(f"cuda:{os.environ['LOCAL_RANK']}" if has_gpus else "cpu")
dist.init_process_group("nccl" if has_gpus else "gloo")
rank, size = dist.get_rank(), dist.get_world_size()

torch.manual_seed(0)
network = torch.nn.Sequential(torch.nn.Linear(2, 32), torch.nn.Tanh(), torch.nn.Linear(32, 1)).to(device)
optimizer = torch.optim.SGD(network.parameters(), lr=0.02, momentum=0.9)
done = 0
if options.checkpoint.exists():
    saved = torch.load(options.checkpoint, map_location=device)
    network.load_state_dict(saved["network"])
    optimizer.load_state_dict(saved["optimizer"])
    done = saved["step"]
if rank == 0:
    print(f"{size} ranks start at step {done}")

model = DistributedDataParallel(network)
for step in range(done + 1, options.steps + 1):
    batch = torch.randn(240, 2, generator=torch.Generator().manual_seed(step))
    points = batch[rank::size].to(device)
    loss = torch.nn.functional.mse_loss(model(points), torch.sin(points[:, :1]) * points[:, 1:])
    optimizer.zero_grad()
    loss.backward()
    optimizer.step()
    if rank == 0 and (step % 100 == 0 or step == options.steps):
        options.checkpoint.parent.mkdir(exist_ok=True)
        draft = options.checkpoint.with_suffix(".tmp")
        torch.save({"network": network.state_dict(), "optimizer": optimizer.state_dict(), "step": step}, draft)
        draft.replace(options.checkpoint)
        print(f"step {step}: loss {loss.item():.4f}")
dist.destroy_process_group()
