"""Prints Optuna's pruning decisions on random curves; samples/optuna_decisions.txt holds the output of Optuna 4.8.

A line `study PRUNER DIRECTION A B` starts a study. A line `trial STATE STEP VALUE...` has the reports of a trial until it ended.
"""

import importlib
import random
import warnings

optuna = importlib.import_module("optuna")
optuna.logging.set_verbosity(optuna.logging.ERROR)
warnings.simplefilter("ignore", RuntimeWarning)  # NumPy warns about curves that are all NaN
generator = random.Random(1)

for name, a, b in [("asha", 2, 1), ("asha", 3, 1), ("asha", 4, 2), ("median", 1, 0), ("median", 4, 3)]:
    for direction in ["minimize", "maximize"]:
        print("study", name, direction, a, b)
        if name == "asha":
            pruner = optuna.pruners.SuccessiveHalvingPruner(reduction_factor=a, min_resource=b)
        else:
            pruner = optuna.pruners.MedianPruner(n_startup_trials=a, n_warmup_steps=b)
        study = optuna.create_study(direction=direction, pruner=pruner, sampler=optuna.samplers.RandomSampler())
        for _ in range(40):
            trial, level, step, reports, state = study.ask(), int(generator.random() * 20), -1, [], "complete"
            while step < 9 and state == "complete":
                step += 1 if generator.random() < 0.8 else 4  # some reports pass several rungs
                value = float("nan") if generator.random() < 0.06 else level + int(generator.random() * 6)  # with ties
                trial.report(value, step)
                reports += [step, value]
                state = "pruned" if trial.should_prune() else state
            study.tell(trial, 0 if state == "complete" else None, optuna.trial.TrialState[state.upper()])
            print("trial", state, *reports)
