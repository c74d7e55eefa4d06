"""Trains a small network to tell a disc from the ring around it. An ordinary script, which tune_script.cpp tunes."""

import argparse
import json
import math
import random
from typing import TypedDict

Point = tuple[float, float, float]


class Model(TypedDict):
    bias: float
    units: list[list[float]]


def make_points(count: int, generator: random.Random) -> list[Point]:
    points = [(generator.uniform(-2, 2), generator.uniform(-2, 2)) for _ in range(count)]
    return [(x, y, float(x * x + y * y < 2.5)) for x, y in points]


def predict(model: Model, x: float, y: float) -> tuple[list[float], float]:
    hidden = [math.tanh(a * x + b * y + c) for a, b, c, _ in model["units"]]
    score = model["bias"] + sum(h * unit[3] for h, unit in zip(hidden, model["units"]))
    return hidden, 0.5 + 0.5 * math.tanh(score / 2)


def mean_loss(model: Model, points: list[Point]) -> float:
    return -sum(math.log(max(1e-12, abs(1 - label - predict(model, x, y)[1]))) for x, y, label in points) / len(points)


def train_epoch(model: Model, points: list[Point], rate: float) -> None:
    for x, y, label in points:
        hidden, probability = predict(model, x, y)
        change = rate * (label - probability)
        model["bias"] += change
        for h, unit in zip(hidden, model["units"]):
            inner = change * unit[3] * (1 - h * h)
            unit[:] = unit[0] + inner * x, unit[1] + inner * y, unit[2] + inner, unit[3] + change * h


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rate", type=float, default=0.01)
    parser.add_argument("--width", type=int, default=4)
    parser.add_argument("--epochs", type=int, default=27)
    args = parser.parse_args()

    generator = random.Random(0)
    training, validation = make_points(2000, generator), make_points(500, generator)
    model: Model = {"bias": 0.0, "units": [[generator.gauss(0, 0.5) for _ in range(4)] for _ in range(args.width)]}
    for epoch in range(1, args.epochs + 1):
        train_epoch(model, training, args.rate)
        print(f"epoch {epoch}: loss={mean_loss(model, training):.4f} val_loss={mean_loss(model, validation):.4f}")
        with open(f"model-{epoch}.json", "w", encoding="utf-8") as file:
            json.dump(model, file)


if __name__ == "__main__":
    main()
