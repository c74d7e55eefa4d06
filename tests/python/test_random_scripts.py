"""Generated scripts print what their serial runs print. COVEY_PYTHON_SEEDS gives the seeds: a number of them, or FIRST-LAST."""

import os
import random
import sys
from pathlib import Path

import pytest
from support import PEERD, TOP, daemons, run, write

START = """\
import atexit, functools, os, random, signal, sys, time
covey = __import__(sys.argv[1])
IS_SERIAL = hasattr(covey, "IS_SERIAL")
covey.init({workers})
import numpy
FOLDER = sys.argv[2]
MAPPED = numpy.memmap(f"{{FOLDER}}/mapped", "i8", "w+", shape=40)
OPTIONS, SEEN, MODELS, FEE = {{"rate": 1}}, [], {{}}, 1
RATE, TABLE, model, results = 1, [1], None, []
ALIAS = {{"table": TABLE}}

class Refused(Exception):
    def __init__(self, left, right):
        super().__init__(f"{{left}} and {{right}}")

class Item:
    bonus = 0
    def __init__(self, value):
        self.value = value
    def price(self):
        return self.value * RATE + self.bonus
    def __repr__(self):
        return f"Item({{self.value}})"

@functools.cache
def square(x):
    return x * x

def helper(x):
    return x

def first_time(name):
    name = f"{{FOLDER}}/{{name}}"
    is_first = not os.path.exists(name)
    open(name, "w").close()
    return is_first

def endless(name):
    first_time(name)
    if IS_SERIAL:
        raise covey.Endless
    time.sleep(600)

def compute(x):
    global model
    if model is None:
        model = [7]
    return helper(x) * RATE + sum(TABLE) + square(x) + model[0] + (ALIAS["table"] is TABLE)

def seeded(seed):
    random.seed(seed)
    return random.random()

def refuse(x):
    raise Refused(x, RATE)

def killed_once(name):
    if first_time(name) and not IS_SERIAL:
        os.kill(os.getpid(), signal.SIGKILL)
    return compute(1)

def nested(x):
    return sum(covey.remote(compute).map(range(x)))

@functools.cache
def fee(x):
    return x * FEE

def charge(x):
    if x not in MODELS:
        MODELS[x] = bytes(FEE)
    return fee(x), len(MODELS[x])

def change(x):
    OPTIONS[f"option {{x}}"] = x
    SEEN.append(x)
    TABLE.append(x)
    return OPTIONS, SEEN, compute(x)

def fill(view, x):
    view += x

def partition(part):
    time.sleep(0.02)
    return [word for word in map(str, range(30)) if hash(word) % 6 == part]

class Saver:
    def open(self, name):
        self.name = name
        atexit.register(first_time, f"{{name}}.handler.saved")
    def __del__(self):
        time.sleep(0.05)
        first_time(f"{{self.name}}.saved")

class Walker:
    steps = []
    def __init__(self, seed):
        random.seed(seed)
    def step(self, extra=0):
        self.steps.append(random.randrange(100) + extra)
        return list(self.steps)
    def run(self, function, *args):
        return function(*args)
    def crash_once(self, name):
        if first_time(name):
            raise covey.Crash if IS_SERIAL else os._exit(1)
        return self.step()

class AsyncWalker(Walker):
    steps = []
    async def step(self, extra=0):
        return Walker.step(self, extra)
    def crash_once(self, name):
        if first_time(name):
            raise covey.Crash if IS_SERIAL else os._exit(1)
        return Walker.step(self)

def cancel_running(future, name):
    while not os.path.exists(f"{{FOLDER}}/{{name}}") and not future.done():
        time.sleep(0.002)
    covey.cancel(future)
    return future

def show():
    while results:
        future = results.pop(0)
        if future.cancelled():
            print("cancelled")
        elif (error := future.exception()) is not None:
            print(type(error).__name__, error if isinstance(error, Refused) else "")
        else:
            value = future.result()
            print(value, value.price() if isinstance(value, Item) else "")
    print(Item.bonus, Walker.steps, random.random())

savers = []
atexit.register(savers.clear if IS_SERIAL else int)  # before Python takes the modules apart
random.seed(0)
actors = [covey.remote(Walker).remote(0)]
"""

# In each, {n} is a small number, {i} the number of the line, and {actor} one of the actors.
STEPS = [
    "RATE = {n}",
    "TABLE.append({n})",
    "TABLE = [{n}]",
    "ALIAS['table'] = TABLE",
    "model = [{n}]",
    "Item.bonus = {n}",
    "Item.price = lambda self: self.value - {n} * RATE",
    "def helper(x): return x + {n} * RATE",
    "results.append(covey.remote(compute).remote({n}))",
    "results.append(covey.remote(compute).remote(covey.remote(compute).remote({n})))",
    "results.append(covey.remote(compute).remote(covey.remote(refuse).remote({n})))",
    "print(covey.remote(compute).map(range({n} * 10)))",
    "results.append(covey.remote(lambda item: item.price()).remote(Item({n})))",
    "results.append(covey.remote(lambda item: item.price()).remote(covey.put(Item({n}))))",
    "results.append(covey.remote(lambda: Item(compute({n}))).remote())",
    "results.append(covey.remote(seeded).remote({n}))",
    "results.append(covey.remote(nested).remote({n}))",
    "results.append(covey.remote(killed_once).remote({i}))",
    "results.append(cancel_running(covey.remote(endless).remote({i}), {i}))",
    "actors.append(covey.remote(Walker).options(restarts={n} % 3).remote({n}))",
    "actors.append(covey.remote(AsyncWalker).options(restarts={n} % 3).remote({n}))",
    "results.append({actor}.step.remote())",
    "results += [{actor}.step.remote(covey.remote(compute).remote({n})), {actor}.step.remote()]",
    "results.append({actor}.run.remote(compute, {n}))",
    "results.append({actor}.run.remote(refuse, {n}))",
    "results.append(cancel_running({actor}.run.remote(endless, {i}), {i}))",
    "show(); results.append({actor}.crash_once.remote({i})); show()",
    "show(); covey.kill({actor})",
    "FEE = {n}; fee.cache_clear(); MODELS.clear()",
    "print(covey.remote(charge).map([1, 2, {n}] * 2))",
    "OPTIONS['rate'] = {n}; SEEN.append({n})",
    "results.append(covey.remote(change).remote({n}))",
    "print(covey.remote(change).map(range({n})))",
    "covey.remote(fill).remote(MAPPED[{i} :: -{n}], {n}).result(); print(MAPPED.tolist())",
    "covey.remote(lambda at: fill(MAPPED[at : at + 1], {n})).map(range({n})); print(MAPPED.tolist())",
    "print(sorted(sum(covey.remote(partition).map(range(6)), [])))",
    "savers.append(covey.remote(Saver).remote()); savers[-1].open.remote({i})",
    "del savers[:1]",
    "show()",
]


def generate(seed):
    choose = random.Random(seed)
    lines = [
        choose.choice(STEPS).format(n=choose.randrange(1, 6), i=index, actor=f"actors[{choose.randrange(9)} % len(actors)]")
        for index in range(50)
    ]
    return START.format(workers=choose.randrange(1, 4)) + "\n".join([*lines, "show()"])


def seeds():
    first, _, last = os.environ.get("COVEY_PYTHON_SEEDS", "10").partition("-")
    return range(int(first), int(last) + 1) if last else range(int(first))


def compare(seed, *launcher):
    script = os.path.abspath(write("script.py", generate(seed)))
    folders = Path("serial").resolve(), Path("parallel").resolve()
    for each in folders:
        each.mkdir()
    serial = run(sys.executable, script, "serial_covey", folders[0], PYTHONPATH=str(TOP / "tests/python"), PYTHONDONTWRITEBYTECODE="1")
    parallel = run(*launcher, sys.executable, script, "covey", folders[1])
    assert parallel.stdout == serial.stdout, parallel.stderr
    expected, saved = ({each.name for each in folder.glob("*.saved")} for folder in folders)
    assert saved == expected, parallel.stderr


@pytest.mark.parametrize("seed", seeds())
def test_a_script_prints_what_its_serial_run_prints(seed):
    compare(seed)


@pytest.mark.unsanitized
@pytest.mark.parametrize("seed", seeds() if "COVEY_PYTHON_SEEDS" in os.environ else range(10, 12))
def test_a_script_prints_the_same_on_three_daemons(seed, monkeypatch, tmp_path):
    with daemons({name: {} for name in "abc"}, monkeypatch, tmp_path) as address:
        compare(seed, PEERD, "run", "--address", address, "-n", "4", "--threads", "1")
