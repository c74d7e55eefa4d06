"""Searches with Optuna's TPE, for the comparison in samplers.cpp.

Usage: optuna_searches.py SEEDS. Prints a line for each seed: the best value on Hartmann-6 after 300 trials, and both objectives of each of
100 trials on ZDT1.
"""

import importlib
import math
import sys
from typing import Any


def zdt1(trial: Any) -> tuple[float, float]:
    x = [trial.suggest_float(f"x{j}", 0, 1) for j in range(5)]
    g = 1 + 9 * sum(x[1:]) / 4
    return x[0], g * (1 - math.sqrt(x[0] / g))


def main() -> None:
    optuna = importlib.import_module("optuna")  # by name, because type checks run without it
    optuna.logging.set_verbosity(optuna.logging.WARNING)
    for seed in range(int(sys.argv[1])):
        one = optuna.create_study(sampler=optuna.samplers.TPESampler(seed=seed))
        one.optimize(importlib.import_module("tune_optuna").hartmann, n_trials=300)
        two = optuna.create_study(sampler=optuna.samplers.TPESampler(seed=seed), directions=["minimize", "minimize"])
        two.optimize(zdt1, n_trials=100)
        print(one.best_value, *(value for trial in two.trials for value in trial.values))


if __name__ == "__main__":
    main()
