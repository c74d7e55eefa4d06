"""What earlier releases have stored keeps opening. The samples are frozen; `record`, `record_captures` and APP made them."""

import dataclasses
import shutil
from pathlib import Path

import covey
import pytest
from app_support import cluster, deploy, home  # noqa: F401
from support import write

pytestmark = pytest.mark.unsanitized

SAMPLES = Path(__file__).resolve().parent / "samples"


@dataclasses.dataclass
class Part:
    words: set[str]


ARGUMENTS = [None, True, 2**70, 0.5, "é", b"\0", (1, [2]), {"b": 1, "a": 2}, frozenset("xyz"), Part({"w"})]
APP = """
    import os, time
    import covey
    app = covey.App("stored")

    @app.function()
    def join(words, separator):
        while "HOLD" in os.environ:
            time.sleep(1)
        return separator.join(sorted(words))
"""
calls = []


def echo(value, *, position):
    calls.append(position)
    return value


def record(location):
    with covey.durable.Workflow(f"{location}/steps") as workflow:
        return [workflow.step(f"echo {i}", echo, each, position=i) for i, each in enumerate(ARGUMENTS)]


def test_durable_values_and_the_digests_of_arguments_of_version_1():
    location = Path(shutil.copytree(SAMPLES / "durable-1", "copy")).absolute()
    assert record(location) == ARGUMENTS and not calls
    assert dict(covey.durable.Dict("parts", str(location))) == {"one": Part({"a", "b"})}
    assert covey.durable.Queue("numbers", str(location)).pop(timeout=0).value == (1, 2.5)


class Shop:
    def __init__(self, currency):
        self.currency = currency

    def invoice(self):
        calls.append("invoice")
        return self.currency


def record_captures(location, rate, currency):
    def charge():
        calls.append("charge")
        raise KeyError("declined")

    with covey.durable.Workflow(location) as workflow:
        price = workflow.step("price", lambda count=2: count * rate)
        with pytest.raises(KeyError, match="declined"):
            workflow.step("charge", charge)
        return price, workflow.step("invoice", Shop(currency).invoice)


def test_captured_values_and_a_caught_failure_of_version_1():
    location = shutil.copytree(SAMPLES / "captures-1", "copy")
    assert record_captures(location, 0.5, "EUR") == (1.0, "EUR") and not calls
    with pytest.raises(covey.SuspendedError, match="rate"):
        record_captures(location, 0.25, "EUR")
    with pytest.raises(covey.SuspendedError, match=r"self\.currency"):
        record_captures(location, 0.5, "CHF")


@pytest.mark.usefixtures("cluster")
def test_a_pending_call_with_a_pickle_of_version_1():
    shutil.copytree(SAMPLES / "spawn-1", "state/covey/daemon/storage/apps/stored.join/calls")
    deploy(write("app.py", APP))
    assert covey.SpawnedCall("stored.join/c2e0c28a469afa9f9e757027cb5d91e59eae138d").result(timeout=200) == "a-b"


class Model:
    _name, _parameters = "small", (0.5,)

    def fit(self):
        return self._parameters


def test_a_step_that_is_a_method_of_the_user_keeps_its_recorded_name():
    from covey._apps.digest import name_of

    assert name_of(Model().fit) == "Model.fit small"


@pytest.mark.usefixtures("cluster")
def test_a_pending_call_and_a_step_with_parameters_of_version_1():
    """The call is `bind("+").options(timeout=600, retries=1, retry_on=OSError, retry_delay=2).spawn({"a", "b"})`."""
    text = """
        import covey
        app = covey.App("stored")

        @app.cls()
        class Joiner:
            def __init__(self, separator):
                self.separator = separator

            @covey.method
            def join(self, words):
                assert "p" not in words, "that step is recorded"
                return self.separator.join(sorted(words))
    """
    shutil.copytree(SAMPLES / "bound-1/calls", "state/covey/daemon/storage/apps/stored.Joiner/calls")
    deploy(write("app.py", text))
    assert covey.SpawnedCall("stored.Joiner/5271553941b35f2aba98d2111108c82ce1f56b87").result(timeout=200) == "a+b"
    with covey.durable.Workflow(shutil.copytree(SAMPLES / "bound-1/steps", "steps")) as workflow:
        assert workflow.step("join", covey.lookup("stored", "Joiner.join").bind("+").call, {"p", "q"}) == "p+q"


@pytest.mark.usefixtures("cluster")
def test_warnings_output_and_a_named_workflow_of_version_1(capfd):
    """The first call has ended, but the sample lacks the entry that would expire it. The second is pending, with options."""
    from covey._apps.routes import route_to

    text = """
        import covey
        app = covey.App("stored")

        def pack():
            return "repeated "

        @app.function()
        def order(word):
            with covey.durable.Workflow(name="order-1") as workflow:
                return workflow.step("pack", pack) + word
    """
    ended, pending = "92194055f1e10333c7d538414b8b9313373101ef", "92194055c88adb221cc54411b0e09517bd5a1783"
    shutil.copytree(SAMPLES / "outcome-1", "state/covey/daemon/storage/apps", dirs_exist_ok=True)
    deploy(write("app.py", text))
    route_to("stored.order").unfetched = {ended}  # as in the run that has spawned it
    assert covey.SpawnedCall(f"stored.order/{ended}").result(timeout=200) == "recorded first"
    printed = capfd.readouterr()
    assert "packing" in printed.out and "the stock is low" in printed.err
    assert covey.SpawnedCall(f"stored.order/{pending}").result(timeout=200) == "recorded later"
