"""Clusters and requests for the tests of covey.App."""

import contextlib
import http.client
import json
import os
import subprocess
import sys
import urllib.parse
import zipfile
from pathlib import Path

import pytest
from support import LIMIT_S, PEERD, run, until


@pytest.fixture
def home(tmp_path, monkeypatch):
    """A user without a login, whose own daemon has ended when the test does."""
    for name in [each for each in os.environ if each.startswith("COVEY_") and each not in ("COVEY_MEMBERSHIP", "COVEY_TEST_BIN")]:
        monkeypatch.delenv(name)
    for name in ("STATE", "CONFIG", "CACHE"):
        monkeypatch.setenv(f"XDG_{name}_HOME", str(tmp_path / name.lower()))
    monkeypatch.setenv("COVEY_PYTHON", sys.executable)
    yield
    until(lambda: not own_daemon_runs(tmp_path))


def own_daemon_runs(folder):
    from covey._apps.own_daemon import _is_running

    return (folder / "state/covey/local").exists() and _is_running(folder / "state/covey/local")


@contextlib.contextmanager
def daemon(*command):
    """Yields its process once it is up."""
    with subprocess.Popen([*command, "--json"], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as process:
        try:
            assert any(each["event"] == "up" for each in map(json.loads, process.stdout or ()))
            yield process
        finally:
            process.terminate()
            process.communicate(timeout=LIMIT_S)


@pytest.fixture
def cluster(home):
    """One daemon with a GPU, and its administrator's login."""
    from covey._apps.routes import routes

    with daemon(PEERD, "init", "--bind", "127.0.0.1:0", "--name", "one", "--gpus", "1"):
        yield
        while routes:
            routes.popitem()[1].close()


def apps():
    return {each["name"]: each for each in json.loads(run(PEERD, "app", "list", "--json").stdout)}


def deploy(file, code=0):
    return run(PEERD, "deploy", file, code=code)


def request(url, body=None, **headers):
    """Returns the status and the JSON of the answer."""
    parts = urllib.parse.urlsplit(url)
    with contextlib.closing(http.client.HTTPConnection(parts.netloc, timeout=LIMIT_S)) as link:
        data = body if body is None or isinstance(body, bytes) else json.dumps(body)
        link.request("GET" if body is None else "POST", f"{parts.path or '/'}?{parts.query}", data, headers)
        response = link.getresponse()
        return response.status, json.loads(response.read())


def make_wheel(name, version):
    """Returns the path of a wheel whose module has VERSION."""
    path, about = Path(f"{name}-{version}-py3-none-any.whl").absolute(), f"{name}-{version}.dist-info"
    with zipfile.ZipFile(path, "w") as wheel:
        wheel.writestr(f"{name}.py", f"VERSION = {version!r}\n")
        wheel.writestr(f"{about}/METADATA", f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n")
        wheel.writestr(f"{about}/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        wheel.writestr(f"{about}/RECORD", "")
    return str(path)
