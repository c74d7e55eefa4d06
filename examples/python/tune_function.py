"""Tunes a Python function, and resumes the study when it runs again."""

# [tune]
from covey import tune


def fit(rate: float, momentum: bool) -> None:
    position, speed = 5.0, 0.0
    for epoch in range(1, 10):
        speed = 0.5 * speed * momentum - rate * 2 * position
        position += speed
        tune.report(step=epoch, loss=position**2)  # raises tune.Pruned to end a bad trial


space = {"rate": tune.log_uniform(1e-3, 1), "momentum": tune.flag()}
found = tune.run(fit, space, minimize="loss", trials=12, prune="asha", study="descent.db")
print(found.best.parameters, found.best.value)
# [/tune]
