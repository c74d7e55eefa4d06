"""Generated scripts print what they print with a forked pool. COVEY_PYTHON_SEEDS gives the seeds: a number of them, or FIRST-LAST."""

import os
import random
import sys
from pathlib import Path

import pytest
from support import PEERD, TOP, daemons, run, write

SHOP = """\
import functools, os, threading
RATE, VERSION, LIMITS, LARGE = 1, 1, {"items": [1]}, dict.fromkeys(range(4000), 0)
LOCK, _model, _lock, sold = threading.Lock(), None, None, []

class Ledger:
    fee = 1
    def __init__(self):
        self.lock, self.discount = threading.RLock(), 0
    def charge(self, x):
        with self.lock:
            return x * self.fee - self.discount

ledger = Ledger()

def configure(rate):
    global RATE
    RATE = rate

def rounded(x):
    return x

def lock():
    global _lock
    _lock = _lock or threading.Lock()
    return _lock

@functools.cache
def currency():
    return {"name": "euro"}

def price(x, limits=LIMITS):
    with LOCK, lock():
        return rounded(ledger.charge(x) * RATE), limits, currency()

def stock(_):
    return sum(LARGE.values())

def predict(x):
    global _model
    _model = _model or [VERSION]
    return _model[0] * x

def sell(x):
    sold.append(x)
    return os.getpid(), len(sold)
"""

START = """\
import atexit, functools, os, random, signal, sys, time
{early}
covey = __import__(sys.argv[1])
import shop
from shop import LOCK, rounded
IS_ORACLE = hasattr(covey, "IS_ORACLE")
covey.init({workers})
FOLDER = sys.argv[2]
SEEN, MODELS, FEE, WEIGHT, weights, trained = [], {{}}, 1, 1, None, None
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
    if IS_ORACLE:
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
    if first_time(name) and not IS_ORACLE:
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
    SEEN.append(x)
    return os.getpid(), len(SEEN)

def first_counts(function, count):
    \"""Returns the first count of each process, whose later calls must go on from there.\"""
    with covey.Executor(2) as executor:
        found = list(executor.map(function, range(count)))
    counts = [sorted(each for other, each in found if other == pid) for pid in dict(found)]
    return {{each[0] if each == list(range(each[0], each[0] + len(each))) else None for each in counts}}

def weigh(x):
    global weights
    factor = WEIGHT or 1
    if weights is None:
        weights = [factor, shop.RATE]
    with LOCK:
        return rounded(weights[0] * weights[1] * x)

def score(x):
    global trained
    if trained is None:
        with open(f"{{FOLDER}}/trained") as file:
            trained = int(file.read())
    return trained * x

def train_and_score(weight):
    with open(f"{{FOLDER}}/trained", "w") as file:
        file.write(str(weight))
    with covey.Executor(2) as executor:
        return list(executor.map(score, range(4)))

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
            raise covey.Crash if IS_ORACLE else os._exit(1)
        return self.step()

class AsyncWalker(Walker):
    steps = []
    async def step(self, extra=0):
        return Walker.step(self, extra)
    def crash_once(self, name):
        if first_time(name):
            raise covey.Crash if IS_ORACLE else os._exit(1)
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
atexit.register(savers.clear if IS_ORACLE else int)  # before Python takes the modules apart
random.seed(0)
actors = [covey.remote(Walker).remote(0)]
"""

MAPPING = 'import numpy; MAPPED = numpy.memmap(f"{FOLDER}/mapped", "i8", "w+", shape=40)'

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
    "SEEN.append({n})",
    "print(first_counts(change, {n}))",
    "WEIGHT = {n}",
    "results.append(covey.remote(weigh).remote({n}))",
    "print(covey.remote(weigh).map(range({n})))",
    "print(train_and_score({n}))",
    "shop.RATE = {n}",
    "shop.configure({n}); shop.VERSION = {n} + 1",
    "shop.LIMITS['items'].append({n}); shop.ledger.discount = {n}",
    "shop.Ledger.fee = {n}; shop.currency()['name'] = {n}",
    "shop.rounded = lambda x: rounded(x) + {n} * RATE",
    "shop.rounded = rounded; shop.currency.cache_clear()",
    "print(shop.price({n})); shop.sold.append({n})",
    "results.append(covey.remote(shop.price).remote({n}))",
    "results.append(covey.remote(lambda: covey.remote(shop.price).remote({n}).result()).remote())",
    "results.append({actor}.run.remote(shop.price, {n}))",
    "results.append(covey.remote(shop.predict).remote({n}))",
    "shop.LARGE[{i}] = {n}; print(covey.remote(shop.stock).map([0]))",
    "print(first_counts(shop.sell, {n}))",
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
        for index in range(40)
    ]
    lines[:0] = [MAPPING] * any("MAPPED" in each for each in lines)  # the import takes as long as the rest
    return START.format(workers=choose.randrange(1, 4), early=choose.choice(["", "import shop"])) + "\n".join([*lines, "show()"])


def seeds():
    first, _, last = os.environ.get("COVEY_PYTHON_SEEDS", "10").partition("-")
    return range(int(first), int(last) + 1) if last else range(int(first))


def compare(seed, *launcher):
    script = os.path.abspath(write("project/script.py", generate(seed)))
    write("project/shop.py", SHOP)
    folders = Path("forked").resolve(), Path("parallel").resolve()
    for each in folders:
        each.mkdir()
    forked = run(sys.executable, script, "forked_covey", folders[0], PYTHONPATH=str(TOP / "tests/python"), PYTHONDONTWRITEBYTECODE="1")
    parallel = run(*launcher, sys.executable, "script.py" if launcher else script, "covey", folders[1])
    assert parallel.stdout == forked.stdout, parallel.stderr
    expected, saved = ({each.name for each in folder.glob("*.saved")} for folder in folders)
    assert saved == expected, parallel.stderr


@pytest.mark.parametrize("seed", seeds())
def test_a_script_prints_what_it_prints_with_a_forked_pool(seed):
    compare(seed)


@pytest.fixture(scope="module")
def address(tmp_path_factory):
    folder = tmp_path_factory.mktemp("daemons")
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        patch.setenv("XDG_RUNTIME_DIR", str(folder))
        with daemons({name: {} for name in "abc"}, patch, folder) as first:
            yield first


@pytest.mark.unsanitized
@pytest.mark.parametrize("seed", seeds() if "COVEY_PYTHON_SEEDS" in os.environ else range(10, 12))
def test_a_script_prints_the_same_on_three_daemons(seed, address):
    compare(seed, PEERD, "run", "--address", address, "-n", "4", "--threads", "1", "--working-dir", "project")
