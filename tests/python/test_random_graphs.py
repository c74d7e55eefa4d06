"""Seeded graphs of large values against their serial results, with too little object memory and with workers that are killed."""

import functools
import os
import random
import sys
from pathlib import Path

import covey
import numpy as np
import pytest
from support import RUN, kill_worker, run, until

SEEDS = int(os.environ.get("COVEY_PYTHON_SEEDS", "4"))
SIZES = (1, 3000, 20_000, 150_000, 400_000)


def combine(salt, size, *inputs):
    """Every element of every input counts."""
    total = salt
    for each in inputs:
        each ^= salt  # which no other reader may see
        total = (total * 31 + int(each.sum())) % 1_000_003
    return np.arange(size) * total


def split(salt, size, *inputs):
    both = combine(salt, size, *inputs)
    return both, both[::-1] + 1


def nested(salt, size, *inputs):
    return covey.remote(combine).remote(salt, size, *inputs).result()


class Combiner:
    def combine(self, *args):
        return combine(*args)


def without_retries(args):
    """Returns its finished future, or None if it was sent to a worker that had just been killed."""
    future = covey.remote(combine).options(retries=0).remote(*args)
    covey.wait([future])
    ended = future._call.result()  # unlike `exception`, it reads no large result
    return None if ended and ended[0] != 0 and isinstance(future.exception(), covey.WorkerLostError) else future


def check(seed, pool, actor):
    choose = random.Random(seed)
    nodes: list[tuple] = []
    kills = {choose.randrange(20) for _ in range(choose.choice((0, 1, 1, 2)))}
    for step in range(20):
        picked = choose.sample(nodes, min(len(nodes), choose.randrange(4)))
        salt, size, kind = (
            choose.randrange(1000),
            choose.choice(SIZES),
            choose.choice(["task"] * 4 + ["split", "once", "nested", "method", "pool"]),
        )
        args = salt, size, *(value if choose.random() < 0.1 else future for future, value in picked)
        values = (split if kind == "split" else combine)(salt, size, *(value.copy() for _, value in picked))
        if kind == "split":
            nodes += zip(covey.remote(split).options(returns=2, retries=9).remote(*args), values, strict=True)
        elif kind == "once":
            nodes.append((until(functools.partial(without_retries, args)), values))
        else:
            method = {"method": actor.combine, "pool": pool.combine}.get(kind) or covey.remote(nested if kind == "nested" else combine)
            nodes.append((method.options(retries=9).remote(*args), values))
        if choose.random() < 0.2:
            nodes.pop(choose.randrange(len(nodes)))[0]._call.dismiss_failure()
        if step in kills and nodes:
            covey.wait([future for future, _ in nodes], choose.randrange(1, len(nodes) + 1))
            kill_worker(waits=False)
    for future, value in choose.sample(nodes, len(nodes)):
        assert np.array_equal(future.result(), value), f"seed {seed}"


def main(first, end):
    with covey.Pool(Combiner, 2) as pool:
        for seed in range(first, end):
            actor = covey.remote(Combiner).options(restarts=9).remote()
            check(seed, pool, actor)
            covey.kill(actor)
    print("ok")


@pytest.mark.parametrize("first", range(0, SEEDS, 2))
def test_a_graph_gives_its_serial_results(first):
    # With --threads, each of three peers has objects of its own.
    launcher = [*RUN, "-n", "4", "--threads", "1"] if first % 4 else []
    text = f"import covey, test_random_graphs; test_random_graphs.main({first}, {first + 2})"
    done = run(*launcher, sys.executable, "-c", text, PYTHONPATH=str(Path(__file__).parent), COVEY_OBJECT_MEMORY="8MiB")
    assert done.stdout == "ok\n"
