"""Data-parallel training in JAX, which resumes from its checkpoint. The number of ranks must divide 240.

    peerd submit --ranks 2 --volume run-1=out python train_jax.py
"""

import os
import sys
import traceback
from pathlib import Path

import jax
import jax.numpy as jnp
import numpy as np
from jax.sharding import Mesh, NamedSharding, PartitionSpec

STEPS = 100
CHECKPOINT = Path("out/checkpoint.npz")
Weights = dict[str, jax.Array]


# [join]
def exit_at_once(kind: object, error: BaseException, trace: object) -> None:
    traceback.print_exception(error)
    os._exit(1)  # at a normal exit, JAX waits for the other ranks


sys.excepthook = exit_at_once
host, port = os.environ["MASTER_ADDR"], os.environ["MASTER_PORT"]
jax.distributed.initialize(
    f"[{host}]:{port}" if ":" in host else f"{host}:{port}",
    num_processes=int(os.environ["WORLD_SIZE"]),
    process_id=int(os.environ["RANK"]),
    local_device_ids=[int(os.environ["LOCAL_RANK"])],  # one GPU for each rank
    cluster_detection_method="deactivate",
)
# [/join]


def loss_of(weights: Weights, points: jax.Array) -> jax.Array:
    predicted = jnp.tanh(points @ weights["hidden"] + weights["bias"]) @ weights["output"]
    return jnp.mean((predicted - jnp.sin(points[:, 0]) * points[:, 1]) ** 2)


def descend(weights: Weights, points: jax.Array) -> tuple[Weights, jax.Array]:
    loss, gradients = jax.value_and_grad(loss_of)(weights, points)
    return {name: weights[name] - 0.05 * gradients[name] for name in weights}, loss


rank, size = jax.process_index(), jax.process_count()
mesh = Mesh(jax.devices(), ("batch",))
replicated, sharded = NamedSharding(mesh, PartitionSpec()), NamedSharding(mesh, PartitionSpec("batch"))
train_step = jax.jit(descend, out_shardings=replicated)

random = np.random.default_rng(0)
initial = {"hidden": random.normal(size=(2, 32)), "bias": random.normal(size=32), "output": np.zeros(32)}
done = 0
if CHECKPOINT.exists():
    initial = dict(np.load(CHECKPOINT))
    done = int(initial.pop("step"))
weights = {name: jax.make_array_from_process_local_data(replicated, value) for name, value in initial.items()}
if rank == 0:
    print(f"{size} ranks start at step {done}")

for step in range(done + 1, STEPS + 1):
    batch = np.random.default_rng(step).normal(size=(240, 2))
    weights, loss = train_step(weights, jax.make_array_from_process_local_data(sharded, batch[rank::size]))
    if rank == 0 and step % 20 == 0:
        CHECKPOINT.parent.mkdir(exist_ok=True)
        draft = CHECKPOINT.with_stem("draft")
        np.savez(draft, step=step, **weights)
        draft.replace(CHECKPOINT)
        print(f"step {step}: loss {float(loss):.4f}")
