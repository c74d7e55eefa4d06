"""Clusters and requests for the tests of covey.App."""

import contextlib
import http.client
import json
import os
import socket
import subprocess
import sys
import time
import urllib.parse
import zipfile
from pathlib import Path

import pytest
from support import LIMIT_S, PEERD, TOP, run, started, until, write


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


@contextlib.contextmanager
def s3_storage():
    """Yields a storage on a new SeaweedFS on loopback, for which it sets the variables."""
    weed = TOP / "build/tools/seaweedfs/bin/weed"
    if not weed.exists():
        pytest.skip("it needs SeaweedFS (tools/deps seaweedfs)")
    with contextlib.ExitStack() as held:
        names = [f"{service}.{kind}" for service in ("master", "volume", "filer", "s3") for kind in ("port", "port.grpc")]
        ports = {name: held.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for name in names}
    user = {"name": "test", "actions": ["Admin"], "credentials": [{"accessKey": "test", "secretKey": "test"}]}
    write("weed/users.json", json.dumps({"identities": [user]}))
    options = "-dir=weed -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -master.peers=none -master.volumeSizeLimitMB=64"
    options += " -volume.max=100 -volume.minFreeSpace=0 -s3 -s3.port.iceberg=0 -s3.config=weed/users.json"
    options += " -filer.localSocket=filer.sock -s3.localSocket=s3.sock" + "".join(f" -{name}={port}" for name, port in ports.items())
    url = f"http://127.0.0.1:{ports['s3.port']}"
    create = ["curl", "-fsm30", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3", "-u", "test:test", "-X", "PUT", url + "/bucket"]

    def has_bucket():
        time.sleep(1)
        return subprocess.run(create, check=False).returncode == 0

    with started(weed, "-logtostderr", "server", *options.split(), stderr=subprocess.DEVNULL), pytest.MonkeyPatch.context() as patch:
        for name in [each for each in os.environ if each.startswith("AWS_")]:
            patch.delenv(name)
        own = {"AWS_ENDPOINT_URL": url, "AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test", "AWS_EC2_METADATA_DISABLED": "true"}
        for name, value in (own | {"HOME": os.getcwd(), "no_proxy": "127.0.0.1"}).items():
            patch.setenv(name, value)
        try:
            until(has_bucket)
            yield "s3://bucket/covey"
        finally:
            for name, port in ports.items():
                Path(f"/tmp/seaweedfs-{name.partition('.')[0]}-grpc-{port}.sock").unlink(missing_ok=True)


def apps():
    return {each["name"]: each for each in json.loads(run(PEERD, "app", "list", "--json").stdout)}


def bytes_in(path):
    try:
        return path.read_bytes() if path.is_file() else b""
    except FileNotFoundError:  # the daemon is running
        return b""


def deploy(file, code=0):
    return run(PEERD, "deploy", file, code=code)


def request(url, body=None, method=None, **headers):
    """Returns the status and the JSON of the answer."""
    parts = urllib.parse.urlsplit(url)
    with contextlib.closing(http.client.HTTPConnection(parts.netloc, timeout=LIMIT_S)) as link:
        data = body if body is None or isinstance(body, bytes) else json.dumps(body)
        link.request(method or ("GET" if body is None else "POST"), f"{parts.path or '/'}?{parts.query}", data, headers)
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
