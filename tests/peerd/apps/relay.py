"""Tests the relay of apps only through sockets and commands: relay.py CASE"""

import json
import os
import socket
import struct
import sys
import time
from pathlib import Path

from harness import PEERD, Process, cleanup, peerd, run_case, until


def deploy():
    """Returns the daemon and the app's port."""
    peerd("keygen", "key")
    os.environ["COVEY_KEY_FILE"] = os.path.abspath("key")
    os.environ["XDG_CACHE_HOME"] = os.path.abspath("cache")
    daemon = Process(PEERD, "up", "--name", "one", "--bind", "127.0.0.1:0", "--state-dir", "state")
    os.environ["COVEY_ADDRESS"] = daemon.expect(r"up at (\S+),")
    app = Path(__file__).with_name("relay_app.py")
    peerd("deploy", "--name", "web", "--", "/bin/sh", "-c", 'exec "$@"', "sh", sys.executable, str(app), os.getcwd())
    return daemon, int(json.loads(peerd("app", "list", "--json"))[0]["url"].rpartition(":")[2])


def begin(port, name):
    client = cleanup.enter_context(socket.create_connection(("127.0.0.1", port), timeout=240))
    client.sendall(f"GET /{name} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
    until(Path(f"{name}.begun").exists, pause=0.02)
    return client


def finish(client, name):
    Path(f"{name}.release").touch()
    with client.makefile("rb") as stream:
        response = stream.read()
    assert response.startswith(b"HTTP/1.1 200 OK"), response
    assert response.endswith(b"ok"), response


def disconnects():
    _, port = deploy()
    half = begin(port, "half")
    half.shutdown(socket.SHUT_WR)
    for name in ("closed", "reset", "pipelined"):
        client = begin(port, name)
        if name == "reset":
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        if name == "pipelined":
            client.sendall(b"GET /next HTTP/1.1\r\n")
        client.close()
        until(Path(f"{name}.gone").exists, pause=0.02)
    finish(half, "half")


def is_refused(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) != 0


def drain():
    daemon, port = deploy()
    client = begin(port, "slow")
    command = Process(PEERD, "drain", "--timeout", "1h", "one")
    until(lambda: is_refused(port))
    time.sleep(5)  # longer than a request has without a drain
    finish(client, "slow")
    assert command.child.wait(240) == 0
    assert "killed" not in command.output()
    assert daemon.child.wait(240) == 0


def timeout():
    daemon, port = deploy()
    begin(port, "endless")
    assert " 1 " in peerd("drain", "--timeout", "1s", "one").partition(";")[2]
    assert daemon.child.wait(240) == 0


if __name__ == "__main__":
    run_case({"disconnects": disconnects, "drain": drain, "timeout": timeout}[sys.argv[1]])
