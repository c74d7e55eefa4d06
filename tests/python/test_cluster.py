"""One script on daemons, each of which counts as a host on loopback."""

import contextlib
import json
import os
import subprocess
import sys

import pytest
from support import PEERD, TOP, run, script, started, until, write

pytestmark = pytest.mark.unsanitized

SCRIPT = """
    import os, sys, time, covey

    def where(_):
        time.sleep(0.01)
        return os.getpid()

    with covey.Executor({}) as executor:
        print(len(set(executor.map(where, range(200))) - {{os.getpid()}}), executor.submit(lambda: sys.prefix).result())
"""


@pytest.fixture
def address(monkeypatch, tmp_path):
    run(PEERD, "keygen", "key")
    monkeypatch.setenv("COVEY_KEY_FILE", str(tmp_path / "key"))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    with contextlib.ExitStack() as daemons:
        addresses: list[str] = []
        for name in "ab":
            join = ["--join", addresses[0]] if addresses else []
            command = [PEERD, "up", "--json", "--deploy", "--bind", "127.0.0.1:0", "--name", name, "--state-dir", name, *join]
            daemon = daemons.enter_context(started(*command, "--storage", tmp_path / "storage", stderr=subprocess.DEVNULL))
            addresses.append(next(each["address"] for each in map(json.loads, daemon.stdout) if each["event"] == "up"))
        until(lambda: '"b"' in run(PEERD, "members", "--json", "--address", addresses[0]).stdout)
        yield addresses[0]


def test_peerd_run(address):
    assert script(SCRIPT.format(""), PEERD, "run", "--address", address, "-n", "3").stdout == f"2 {sys.prefix}\n"


def test_peerd_submit(address):
    assert f"2 {sys.prefix}\n" in script(SCRIPT.format(""), PEERD, "submit", "--address", address, "-n", "3").stdout
    assert f"2 {sys.prefix}\n" in script(SCRIPT.format("2"), PEERD, "submit", "--address", address).stdout


def test_an_executor_with_an_address(address):
    done = script(SCRIPT.format(f"2, address={address!r}"))
    assert done.stdout == f"2 {sys.prefix}\n" and "1 on " in done.stderr


def test_an_address_without_a_daemon_is_refused():
    done = script("import covey\ncovey.Executor(address='127.0.0.1:1')", code=1)
    assert "covey.Error: cannot start the workers" in done.stderr and "127.0.0.1:1" in done.stderr


def test_the_frozen_program_with_cluster_options(address):
    assert run(sys.executable, TOP / "tests/compat/python_cluster.py", address, os.environ["COVEY_KEY_FILE"]).stdout == "ok\n"


@pytest.mark.needs_wheel
def test_pip_sends_covey_to_the_hosts(address):
    (wheel,) = (TOP / "build/dist").glob("covey-*.whl")
    write("requirements.txt", f"{wheel}\ncloudpickle=={sys.modules['cloudpickle'].__version__}\n")
    path = (
        {"PATH": f"{os.path.dirname(sys.executable)}:{os.environ['PATH']}"} if sys.prefix != sys.base_prefix else {"PATH": "/usr/bin:/bin"}
    )
    assert script(SCRIPT.format(f"2, address={address!r}, pip='requirements.txt'"), **path).stdout.startswith("2 /covey-env")
    submit = [
        PEERD,
        "submit",
        "--address",
        address,
        "-n",
        "3",
        "--pip",
        "requirements.txt",
        "python",
        write("script.py", SCRIPT.format("")),
    ]
    assert "2 /covey-env" in run(*submit, **path).stdout
