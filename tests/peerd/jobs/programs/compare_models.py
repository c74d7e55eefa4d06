"""Checks that two final checkpoints of a script of examples/frameworks predict the same, and have learned sin(x) * y."""

import sys

import numpy as np
from safetensors.numpy import load_file

framework, *folders = sys.argv[1:]
points = np.random.default_rng(1000).normal(size=(1000, 2))


def predict(folder):
    if framework == "xgboost":
        import xgboost

        return xgboost.Booster(model_file=f"{folder}/checkpoint.ubj").inplace_predict(points.round(1))
    if framework == "jax":
        saved = np.load(f"{folder}/checkpoint.npz")
        return np.tanh(points @ saved["hidden"] + saved["bias"]) @ saved["output"]
    saved = load_file(f"{folder}/step-100/model.safetensors")
    return np.tanh(points @ saved["0.weight"].T + saved["0.bias"]) @ saved["2.weight"][0] + saved["2.bias"]


expected, actual = map(predict, folders)
truth = np.sin(points[:, 0]) * points[:, 1]
difference, unexplained = np.abs(actual - expected).max(), np.mean((actual - truth) ** 2) / truth.var()
print(f"largest difference of the predictions: {difference:.2g}; unexplained variance: {unexplained:.2g}")
assert difference < 1e-4 and unexplained < 0.3
