"""XGBoost on rows that are divided among the ranks, which resumes from its checkpoint.

    peerd submit --ranks 2 --volume run-1=out python train_xgboost.py
"""

import os
from pathlib import Path

import numpy as np
import xgboost

STEPS = 100
CHECKPOINT = Path("out/checkpoint.ubj")


def train(rank: int, size: int) -> None:
    points = np.random.default_rng(0).uniform(-3, 3, size=(2400, 2)).round(1)[rank::size]
    rows = xgboost.DMatrix(points, label=np.sin(points[:, 0]) * points[:, 1])
    model = xgboost.Booster(model_file=CHECKPOINT) if CHECKPOINT.exists() else None
    done = 0 if model is None else model.num_boosted_rounds()
    if rank == 0:
        print(f"{size} ranks start at step {done}")

    for step in range(done + 20, STEPS + 1, 20):
        model = xgboost.train({"max_depth": 4, "eta": 0.1}, rows, num_boost_round=20, xgb_model=model)
        error = float(model.eval(rows).split(":")[-1])  # a collective operation, so every rank calls it
        if rank == 0:
            CHECKPOINT.parent.mkdir(exist_ok=True)
            draft = CHECKPOINT.with_stem("draft")
            model.save_model(draft)
            draft.replace(CHECKPOINT)
            print(f"step {step}: loss {error**2:.4f}")


# [join]
host, port = os.environ["MASTER_ADDR"], int(os.environ["MASTER_PORT"])
rank, size = int(os.environ["RANK"]), int(os.environ["WORLD_SIZE"])
if rank == 0:
    tracker = xgboost.RabitTracker(size, host, port, sortby="task")
    tracker.start()
with xgboost.collective.CommunicatorContext(
    dmlc_tracker_uri=host,
    dmlc_tracker_port=port,
    dmlc_task_id=f"{rank:06}",  # sorted as text, to give XGBoost's ranks
    dmlc_retry=20,  # by default, a rank waits only seconds for the tracker
):
    train(rank, size)
if rank == 0:
    tracker.wait_for()
# [/join]
