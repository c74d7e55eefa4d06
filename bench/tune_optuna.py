"""Minimizes Hartmann-6 with Optuna's default sampler, for bench/tune.cpp.

Usage: tune_optuna.py TRIALS SEED. Prints the best value and the seconds that the search took.
"""

import importlib
import math
import sys
import time
from typing import Any

DEPTH = (1.0, 1.2, 3.0, 3.2)
STEEPNESS = ((10, 3, 17, 3.5, 1.7, 8), (0.05, 10, 17, 0.1, 8, 14), (3, 3.5, 1.7, 10, 17, 8), (17, 8, 0.05, 10, 0.1, 14))
CENTRE = (
    (0.1312, 0.1696, 0.5569, 0.0124, 0.8283, 0.5886),
    (0.2329, 0.4135, 0.8307, 0.3736, 0.1004, 0.9991),
    (0.2348, 0.1451, 0.3522, 0.2883, 0.3047, 0.6650),
    (0.4047, 0.8828, 0.8732, 0.5743, 0.1091, 0.0381),
)


def hartmann(trial: Any) -> float:
    x = [trial.suggest_float(f"x{j}", 0, 1) for j in range(6)]
    return -sum(DEPTH[i] * math.exp(-sum(STEEPNESS[i][j] * (x[j] - CENTRE[i][j]) ** 2 for j in range(6))) for i in range(4))


def main() -> None:
    optuna = importlib.import_module("optuna")  # by name, because type checks run without it
    optuna.logging.set_verbosity(optuna.logging.WARNING)
    start = time.perf_counter()
    study = optuna.create_study(sampler=optuna.samplers.TPESampler(seed=int(sys.argv[2])))
    study.optimize(hartmann, n_trials=int(sys.argv[1]))
    print(study.best_value, time.perf_counter() - start)


if __name__ == "__main__":
    main()
