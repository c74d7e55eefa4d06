"""What replicas share with their script and with each other: values, imports and durable state."""

import json
import sys

import covey
import pytest
from app_support import apps, bytes_in, cluster, daemon, deploy, home  # noqa: F401
from support import PEERD, run, script, write

pytestmark = [pytest.mark.unsanitized, pytest.mark.usefixtures("cluster")]


def test_a_call_computes_what_the_function_computes_in_the_script(tmp_path):
    write("config.py", "import threading\nRATE, STATE = 1, {'lock': threading.Lock(), 'depth': 1}")
    write("late.py", "RATE = 1")
    write("inputs/a.csv", "")
    text = """
        import argparse, decimal, functools, glob, io, os, pathlib, time
        import config, covey, numpy
        app, parser = covey.App("values"), argparse.ArgumentParser()
        parser.add_argument("--rate", required=True)
        options, WEIGHTS, TABLE, FILES, BEGAN = parser.parse_args(), numpy.zeros(1 << 20), {}, glob.glob("inputs/*"), time.time()
        HERE, GIVEN = pathlib.Path(__file__).parent, os.environ.get("GIVEN")

        def scaled(factors):
            def decorate(function):
                return functools.wraps(function)(lambda: (factors[0], function()))
            return decorate

        class Rule:
            limit = 1

            def apply(self):
                return self.limit, NOTE

        def first(depth=[1]): return depth[0]
        def second(): return TABLE.get("b")

        FACTORS, STEP, RULE = [1], first, Rule()

        @scaled(FACTORS)
        def helper():
            import late
            return late.RATE, config.RATE, config.STATE["depth"], first(), STEP(), RULE.apply(), str(decimal.Decimal(1) / 3)

        @app.function(max_replicas=2)
        def compute(_=None):
            return options.rate, float(WEIGHTS.sum()), dict(TABLE), FILES, BEGAN, math.e, helper()

        @app.cls(concurrency=2)
        class Model:
            def __init__(self):
                self.rate = config.RATE

            @covey.method
            async def nested(self):
                return self.rate, await compute.call_async()

        @app.function(env={"GIVEN": "meant"})
        def own():
            return GIVEN, HERE == pathlib.Path.cwd()

        if __name__ == "__main__":
            import late, math
            WEIGHTS[5] = late.RATE = config.RATE = config.STATE["depth"] = FACTORS[0] = Rule.limit = first.__defaults__[0][0] = 2
            NOTE, decimal.getcontext().prec = "a private note", 5
            with app.run():
                assert compute.call() == compute() and Model.nested.call() == (2, compute()) and own.call() == ("meant", True)
                spawned = []
                for step in range(3):
                    TABLE["b"], STEP, RULE.limit = step, second, step
                    spawned.append((compute.spawn(), compute()))
                assert [call.result() for call, _ in spawned] == [wanted for _, wanted in spawned]
                TABLE.clear()
                WEIGHTS[6], STEP, decimal.getcontext().prec = 1, first, 28
                assert Model.nested.call() == (2, compute())
                compute.reload()
                assert compute.map(range(4)) == [compute()] * 4
    """
    assert "covey: warning" not in run(sys.executable, write("train.py", text), "--rate", "0.5").stderr
    assert not [each for each in tmp_path.glob("state/**/*") if b"__main__" not in (data := bytes_in(each)) and b"a private note" in data]


def test_a_call_gets_the_values_of_its_arguments_code_of_passed_modules_and_of_cleared_caches():
    write("config.py", "PASSED = NAMED = 1")
    text = """
        import functools, pathlib, threading
        import config, covey
        app, LOCK, HERE = covey.App("indirect"), threading.Lock(), pathlib.Path(__file__).parent
        LIMIT = OFFSET = SCALE = 1

        class Rule:
            def __call__(self):
                with LOCK:
                    return LIMIT, (HERE / "covey-replica.zip").exists()

        def offset(): return OFFSET
        def passed(module): return module.PASSED
        def named(name): return getattr(config, name)
        def marked(): return marked.size

        @functools.cache
        def scale(): return SCALE

        @app.function()
        def apply(code):
            return code()

        @app.function()
        def through():
            return passed(config), marked(), scale()

        @app.function()
        def by_name():
            return named("NAMED")

        if __name__ == "__main__":
            LIMIT = OFFSET = config.PASSED = config.NAMED = marked.size = 2
            with app.run():
                assert apply.call(code=Rule()) == (2, True) and apply.map([int, offset]) == [0, 2] and by_name.call() == 2
                assert through.call() == through() == (2, 2, 1)
                SCALE = 3
                assert through.call() == through() == (2, 2, 1)
                scale.cache_clear()
                assert through.call() == through() == (2, 2, 3)
    """
    script(text)


def test_a_value_that_cannot_be_sent_raises_with_its_name():
    text = """
        import sqlite3
        import covey
        app = covey.App("unsent")

        def step(): return 1

        @app.function()
        def use(what):
            return {"step": lambda: step(), "connection": lambda: connection.execute("select 1"), "none": lambda: 0}[what]()

        if __name__ == "__main__":
            import pytest
            connection = sqlite3.connect(":memory:")

            def step(): return 2

            with app.run():
                assert use.call("none") == 0
                for name in ("step", "connection"):
                    pytest.raises(covey.Error, use.call, name).match(f"the script has changed {name}")
    """
    script(text)


def test_a_deployment_is_refused_if_its_functions_would_see_other_values():
    write("data.txt", "sent")
    text = """
        import argparse, decimal, logging, os, pathlib, random, re, sqlite3, sys, threading, time
        import covey, numpy
        app, parser = covey.App("stored"), argparse.ArgumentParser()
        parser.add_argument("--rate", default="0.1")
        options, TABLE = parser.parse_known_args()[0], numpy.ones(3)
        SAME = {"a", "b", 3}, pathlib.Path(__file__).parent / "x", os.path.abspath("out"), re.compile("a"), logging.getLogger(__name__)
        OWN = time.time(), random.Random(), threading.Lock(), sqlite3.connect(":memory:"), covey.durable.Queue("items"), lambda: 0
        SECOND, MODE = int(time.time()), os.environ.setdefault("MODE", "usual")
        TEXT = open("data.txt").read()

        @app.function(files=["data.txt"])
        def compute(rate=options.rate):
            return len((TABLE, SAME, OWN, SECOND)) and os.environ["MODE"] == MODE and TEXT

        if __name__ == "__main__":
            if "--change" in sys.argv:
                TABLE[0] = decimal.getcontext().prec = 5
            app.deploy()
    """
    write("app.py", text)
    for words, titles in ((["--rate", "0.5"], "the defaults of compute;"), (["--change"], "TABLE, the setting prec of decimal;")):
        assert f"does not give the script's {titles}" in run(sys.executable, "app.py", *words, code=1).stderr and not apps()
    assert "covey: warning" not in run(sys.executable, "app.py").stderr + deploy("app.py").stderr
    assert covey.lookup("stored", "compute").call() == "sent"
    assert "FileNotFoundError" in deploy(write("app.py", text.replace('files=["data.txt"]', "")), code=1).stderr


def test_environment_variables_reach_local_replicas_and_raise_elsewhere(tmp_path):
    text = """
        import os, sys, time
        import covey
        app = covey.App("variables")

        @app.function(env={"GIVEN": "meant"})
        def read(name):
            return time.strftime("%Z") if name == "TZ" else os.path.expandvars(name) if name[0] == "$" else os.environ.get(name, "small")

        def show(function):
            for name in ("MODEL", "$MODEL", "TZ", "GIVEN", "UNSET"):
                try:
                    print(function.call(name))
                except covey.Error as error:
                    print("raises" if "variable MODEL" in str(error) else error)

        if __name__ == "__main__" and sys.argv[1] == "deploy":
            app.deploy()
            show(covey.lookup("variables", "read"))
        elif __name__ == "__main__":
            with app.run():
                show(read)
    """
    write("app.py", text)
    given, alone = {"MODEL": "private", "TZ": "ABC-3", "GIVEN": "other", "PORT": "1"}, {"XDG_CONFIG_HOME": str(tmp_path / "nobody")}
    assert run(sys.executable, "app.py", "run", **given, **alone).stdout.split() == ["private", "private", "ABC", "meant", "small"]
    assert run(sys.executable, "app.py", "run", **given).stdout.split() == ["raises", "raises", "ABC", "meant", "small"]
    assert run(sys.executable, "app.py", "deploy", **given).stdout.split()[:2] == ["raises", "raises"]


def test_replicas_that_run_side_by_side_have_their_own_random_numbers():
    text = """
        import random
        import covey, numpy
        app, generator = covey.App("draws"), numpy.random.default_rng(0)
        random.seed(0)

        def draw():
            return random.random(), generator.random()

        one, several = app.function(name="one")(draw), app.function(name="several", max_replicas=2)(draw)

        with app.run():
            first = several.call()
            several.reload()
            assert len({*first, *several.call()}) == 4 and one.call() == draw()
    """
    script(text)


def test_a_step_refuses_variables_that_its_record_would_not_compare():
    text = """
        import functools
        import covey, pytest
        app = covey.App("steps")

        @app.function()
        def work():
            return 1

        other = work.options(env={"MODEL": "large"}).options(timeout=5)
        with covey.durable.Workflow("journal") as workflow:
            for function in (other, other.call, functools.partial(other.call)):
                pytest.raises(TypeError, workflow.step, "work", function).match("work has options.env.*as arguments")
            assert workflow.step("work", work.options(cpus=1)) == 1
    """
    script(text)


def test_a_file_in_a_package_imports_its_neighbours_and_runs_at_a_period():
    write("service/__init__.py", "")
    write("service/pricing.py", "RATE = 7")
    text = """
        import covey, pricing
        app = covey.App("shop")

        @app.function(schedule=7200)
        def price():
            return pricing.RATE
    """
    assert "covey: warning" not in deploy(write("service/main.py", text)).stderr
    assert covey.lookup("shop", "price").call() == 7 and "0 */2 * * *" in run(PEERD, "schedule", "list").stdout


SHOP = """
import asyncio, sys
import covey
app, orders = covey.App("shop"), covey.durable.Queue("orders")

async def push():
    orders.push(covey.durable.step_key())

@app.function()
async def order(name):
    with covey.durable.Workflow(name=name) as workflow:
        await workflow.step_async("push", push)
    return len(orders)
"""


def test_a_run_has_its_own_durable_state_unless_it_asks_for_the_deployments(tmp_path):
    text = """
app.deploy()
assert [covey.lookup("shop", "order").call(each) for each in "aab"] == [1, 1, 2]
with app.run():
    orders.push("first")
    assert order.call("a") == 2 and orders.pop().value == "first"
with app.run(isolated=False):
    assert len(orders) == 2
    import os, pytest
    os.environ["COVEY_JOB_ID"] = "outer"
    with pytest.raises(covey.Error, match="could belong to this job or to the app"):
        covey.durable.Queue("orders").push("for the functions")
    del os.environ["COVEY_JOB_ID"]
"""
    assert "covey: warning" not in script(SHOP + text).stderr
    assert not [each for each in tmp_path.glob("state/**/apps/shop-*/run/**/*") if each.is_file()]


def test_unshared_storage_is_refused_and_a_model_selects_its_daemon():
    invitation = json.loads(run(PEERD, "invite", "--json", "--machines", "1").stdout)["invitation"]
    options = ["--name", "two", "--state-dir", "two", "--programs", "programs", "--gpus", "1", "--label", "gpu_model=L4"]
    with daemon(PEERD, "join", invitation, "--bind", "127.0.0.1:0", *options):
        deploy(write("app.py", SHOP.replace("function()", "function(gpu_model='l4')")))
        assert [each["machine"] for each in apps()["shop.order"]["replicas"]] == ["two"]
        with pytest.raises(covey.Error, match="cannot have queues.*--storage"):
            covey.lookup("shop", "order").call("first")
