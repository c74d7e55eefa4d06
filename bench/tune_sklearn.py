#!/usr/bin/env python3
"""Times 200 trials of a scikit-learn model that fits in about 50 ms: covey.tune on two workers, and Optuna in one process.

Run it with a Python that has covey, scikit-learn and Optuna. Both search with TPE, and each time is that of a whole script.
The packages need compiled modules, so leave PYTHONDONTWRITEBYTECODE unset.
The model's number of epochs is set first so that it takes 50 ms on this machine. The scripts take turns, and each figure is a median.
"""

import os
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

ROUNDS, TRIALS, FIT_S, GOAL = 3, 200, 0.05, 0.75
MODEL = """
import sys, warnings
from sklearn.datasets import load_digits
from sklearn.neural_network import MLPClassifier

warnings.simplefilter("ignore")
X, Y = load_digits(return_X_y=True)

def loss(rate, alpha):
    model = MLPClassifier((32,), alpha=alpha, learning_rate_init=rate, max_iter=EPOCHS, n_iter_no_change=EPOCHS, random_state=0)
    return 1 - model.fit(X[:1400] / 16, Y[:1400]).score(X[1400:] / 16, Y[1400:])
"""
ONE_FIT = """
import statistics, timeit
print(statistics.median(timeit.repeat(lambda: loss(0.01, 0.001), number=1, repeat=9)))
"""
OPTUNA = f"""
import optuna
optuna.logging.set_verbosity(optuna.logging.WARNING)
study = optuna.create_study(sampler=optuna.samplers.TPESampler(seed=0))
study.optimize(lambda t: loss(t.suggest_float("rate", 1e-4, 0.1, log=True), t.suggest_float("alpha", 1e-6, 1, log=True)), n_trials={TRIALS})
print(study.best_value)
"""
COVEY = f"""
from covey import tune
if __name__ == "__main__":
    space = dict(rate=tune.log_uniform(1e-4, 0.1), alpha=tune.log_uniform(1e-6, 1))
    print(tune.run(loss, space, trials={TRIALS}, concurrency=2, quiet=True, reuse_process=REUSES).best.metrics["loss"])
"""
SCRIPTS = {"Optuna": OPTUNA, "covey": COVEY.replace("REUSES", "False"), "covey with reuse_process": COVEY.replace("REUSES", "True")}


def run_script(text: str, epochs: int) -> tuple[float, float]:
    """Returns its seconds, and the number that it has printed."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "search.py").write_text(f"EPOCHS = {epochs}\n{MODEL}{text}")
        start = time.perf_counter()
        printed = subprocess.check_output([sys.executable, "search.py"], cwd=folder, env=os.environ | {"OMP_NUM_THREADS": "1"}, timeout=600)
        return time.perf_counter() - start, float(printed.split()[-1])


def main() -> None:
    epochs = 10
    for _ in range(2):
        epochs = max(1, round(epochs * FIT_S / run_script(ONE_FIT, epochs)[1]))
    print(f"a fit of {epochs} epochs: {1000 * run_script(ONE_FIT, epochs)[1]:.0f} ms", flush=True)
    rounds = [{name: run_script(text, epochs) for name, text in SCRIPTS.items()} for _ in range(ROUNDS)]
    seconds = {name: statistics.median(each[name][0] for each in rounds) for name in SCRIPTS}
    for name, own in seconds.items():
        ratio = "" if name == "Optuna" else f", {own / seconds['Optuna']:.2f} of Optuna's (goal: at most {GOAL})"
        print(f"{name}: {own:.1f} s{ratio}; lowest error {min(each[name][1] for each in rounds):.3f}")


if __name__ == "__main__":
    main()
