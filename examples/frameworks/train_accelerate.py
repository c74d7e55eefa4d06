"""Data-parallel training with Accelerate, which resumes from its checkpoint. The number of ranks should divide 240.

    peerd submit --ranks 2 --volume run-1=out python train_accelerate.py
"""

from pathlib import Path

import torch
from accelerate import Accelerator

STEPS = 100
CHECKPOINT = Path("out/checkpoint.txt")  # the last step whose model and optimizer are saved completely

# [join]
accelerator = Accelerator()
# [/join]
rank, size = accelerator.process_index, accelerator.num_processes

torch.manual_seed(0)
network = torch.nn.Sequential(torch.nn.Linear(2, 32), torch.nn.Tanh(), torch.nn.Linear(32, 1))
model, optimizer = accelerator.prepare(network, torch.optim.SGD(network.parameters(), lr=0.05, momentum=0.9))
done = 0
if CHECKPOINT.exists():
    done = int(CHECKPOINT.read_text())
    accelerator.load_state(f"out/step-{done}")
if rank == 0:
    print(f"{size} ranks start at step {done}")

for step in range(done + 1, STEPS + 1):
    batch = torch.randn(240, 2, generator=torch.Generator().manual_seed(step))
    points = batch[rank::size].to(accelerator.device)
    loss = torch.nn.functional.mse_loss(model(points), torch.sin(points[:, :1]) * points[:, 1:])
    optimizer.zero_grad()
    accelerator.backward(loss)
    optimizer.step()
    if step % 20 == 0:
        accelerator.save_state(f"out/step-{step}")
        if rank == 0:
            draft = CHECKPOINT.with_stem("draft")
            draft.write_text(str(step))
            draft.replace(CHECKPOINT)
            print(f"step {step}: loss {loss.item():.4f}")
accelerator.end_training()
