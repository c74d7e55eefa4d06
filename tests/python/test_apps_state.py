"""What replicas share with their script and with each other: settings, imports and durable state."""

import json
import re

import covey
import pytest
from app_support import apps, cluster, daemon, deploy, home  # noqa: F401
from support import PEERD, run, script, write

pytestmark = [pytest.mark.unsanitized, pytest.mark.usefixtures("cluster")]


def test_settings_that_replicas_lack_are_reported_before_any_call():
    write("config.py", "import os\nMODEL = os.environ.get('MODEL', 'small')")
    text = """
        import argparse, logging, os, pathlib, sys, time
        import config, covey
        app = covey.App("settings")
        options, SAME, LATER = argparse.Namespace(rate=0.1, unused=0), {"a", "b", 3}, {"depth": 1}
        HERE, GIVEN, log = pathlib.Path(__file__).parent, os.environ.get("GIVEN"), logging.getLogger()

        def helper(default=os.getenv("MODEL")):
            return config.MODEL, os.environ.get("MODEL"), os.getenv("UNSET")

        @app.function(env={"GIVEN": "meant"})
        def train():
            return str((options.rate, helper(), SAME, LATER, HERE, GIVEN, log, __name__))

        if __name__ == "__main__":
            options.rate = options.unused = 0.5
            with app.run():
                print("started", file=sys.stderr)
                LATER["depth"] = 2
                train.call()
    """
    errors = script(text, MODEL="private").stderr
    before, after = (sorted(re.findall("(?m)^covey.*:11: train (?:uses|reads) (.*?),", each)) for each in errors.split("started\n"))
    assert before == ["$MODEL", "config.MODEL", "helper's defaults", "options.rate"] and after == ["LATER"] and "private" not in errors


def test_settings_of_late_imports_and_of_libraries_are_reported():
    write("late.py", "RATE, SAME = 1, 2")
    write("never.py", "import os\nMODEL = os.getenv('MODEL')")
    text = """
        import decimal
        import covey
        app = covey.App("late")

        @app.function()
        def train():
            import never
            from late import RATE, SAME

        if __name__ == "__main__":
            import late
            late.RATE = decimal.getcontext().prec = 50
            with app.run():
                train.call()
    """
    named = re.findall("train (?:uses|reads) (.*?),", script(text, MODEL="large").stderr)
    assert sorted(named) == ["$MODEL", "decimal's precision", "late.RATE"]


def test_settings_behind_the_objects_of_libraries_and_in_closures_are_reported():
    write("config.py", "import io, os\nNAME = os.environ.get('MODEL', 'small')\nshared = io.StringIO(NAME)")
    text = """
        import argparse, functools, io, logging, os, sys
        import covey
        from config import shared
        app, log, parser = covey.App("opaque"), logging.getLogger(__name__), argparse.ArgumentParser()
        for option in ("--data", "--rate", "--size", "--unused"):
            parser.add_argument(option, default="1")
        args = parser.parse_args(os.environ.get("ARGUMENTS", "").split())
        MODEL, SAME, REUSED = os.environ.get("MODEL", "small"), "same", "first"

        def load():
            return io.StringIO(MODEL + SAME)

        def scaled(rate):
            def decorate(function):
                cache, count = {}, 0

                @functools.wraps(function)
                def wrapper():
                    nonlocal count
                    count += 1
                    return cache.setdefault(rate, function())

                return wrapper

            return decorate

        @scaled(args.rate)
        def differing(): pass

        @scaled(SAME)
        def equal(): pass

        class Model:
            weights = io.StringIO(args.size)

        tokenizer, early = load(), io.StringIO(REUSED)
        with io.StringIO(args.data) as file:
            tables = {"rows": io.StringIO(file.read())}
        if __name__ == "__main__":
            REUSED = "second"
            equal()

        @app.function()
        def train():
            return bool((tokenizer, early, tables, shared, log, differing(), equal(), Model))

        with app.run():
            globals()["SAME"] = "later"
            train.call()
    """
    errors = script(text, MODEL="large", ARGUMENTS="--data 2 --rate 2 --size 2 --unused 2").stderr
    through = ["MODEL (for tokenizer)", "args.data (for tables)", "args.size (for Model.weights)", "config.NAME (for shared)"]
    assert sorted(re.findall("train (?:uses|reads) (.*?),", errors)) == [*through, "rate of differing"]
    assert "covey: warning" not in script(text).stderr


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


def test_a_deployment_names_the_modules_that_it_does_not_send():
    write("elsewhere/editable.py", "")
    write("beside.py", "")
    text = """
        import json, sys
        import beside, covey, numpy
        app = covey.App("live")

        @app.function()
        def use():
            import editable

        if __name__ == "__main__":
            sys.path.append("elsewhere")
            app.deploy()
    """
    assert re.findall(r"imports (\w+) from", script(text).stderr) == ["editable"]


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


def test_a_run_has_its_own_durable_state_or_says_that_it_shares_it(tmp_path):
    text = """
app.deploy()
assert [covey.lookup("shop", "order").call(each) for each in "aab"] == [1, 1, 2]
with app.run(isolated=True):
    orders.push("first")
    assert order.call("a") == 2 and orders.pop().value == "first"
print("shared", file=sys.stderr)
with app.run():
    assert len(orders) == 2
    import os, pytest
    os.environ["COVEY_JOB_ID"] = "outer"
    with pytest.raises(covey.Error, match="could belong to this job or to the app"):
        covey.durable.Queue("orders").push("for the functions")
    del os.environ["COVEY_JOB_ID"]
"""
    isolated, shared = script(SHOP + text).stderr.split("shared\n")
    assert "covey: warning" not in isolated and "this run uses the queues and dictionaries of the deployed app shop" in shared
    assert not [each for each in tmp_path.glob("state/**/apps/shop-*/run/**/*") if each.is_file()]


def test_unshared_storage_is_reported_at_the_deployment_and_a_model_selects_its_daemon():
    invitation = json.loads(run(PEERD, "invite", "--json", "--machines", "1").stdout)["invitation"]
    options = ["--name", "two", "--state-dir", "two", "--programs", "programs", "--gpus", "1", "--label", "gpu_model=L4"]
    with daemon(PEERD, "join", invitation, "--bind", "127.0.0.1:0", *options):
        errors = deploy(write("app.py", SHOP.replace("function()", "function(gpu_model='l4')"))).stderr
        assert "will fail without a location" in errors and [each["machine"] for each in apps()["shop.order"]["replicas"]] == ["two"]
        with pytest.raises(covey.Error, match="cannot have queues.*--storage"):
            covey.lookup("shop", "order").call("first")
