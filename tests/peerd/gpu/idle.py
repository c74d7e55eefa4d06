"""An idle replica gives its GPU to a job or app that waits for one (docs/how-to/apps.md): idle.py CASE"""

import os
import socket
import sys
import time
import urllib.parse

from harness import run_case, until
from shared_cluster import Cluster, write

SERVER = """
import http.server, os

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"pid %d\\n" % os.getpid())
        if self.path == "/hold":
            self.rfile.read()

http.server.ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
"""
LONGER_THAN_GIVING_WAY_S = 5


def deploy(person, name, *options):
    return person.json("deploy", "--name", name, "--gpus", "1", "--idle", "1h", *options, write("server.py", SERVER))["url"]


def ask(url, path="/"):
    """Returns the connection, and the process that answers."""
    link = socket.create_connection(("127.0.0.1", urllib.parse.urlsplit(url).port or 80), timeout=240)
    link.sendall(f"GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
    with link.makefile() as lines:
        return link, next(int(each.split()[1]) for each in lines if each.startswith("pid "))


def runs(pid):
    return os.path.exists(f"/proc/{pid}")


def check_waits(admin, name, gpus):
    job = admin.start("submit", "--id", name, "--gpus", gpus, "echo", "has run")
    job.expect("(waits)")
    time.sleep(LONGER_THAN_GIVING_WAY_S)
    assert admin.job(name)["state"] == "queued"
    return job


def idle_replicas():
    admin = Cluster("--gpus", "2", isolates=False).admin
    held, first = deploy(admin, "held", "--min", "1"), deploy(admin, "first")
    of_held, of_first = ask(held)[1], ask(first)[1]
    # Nothing stops for a job that would still wait.
    check_waits(admin, "large", "2")
    assert runs(of_held) and runs(of_first)
    admin("stop", "large")

    second = deploy(admin, "second")
    assert not runs(of_first)
    busy, of_first = ask(first, "/hold")
    job = check_waits(admin, "small", "1")
    assert ask(first)[1] == of_first
    busy.close()
    job.expect("(has run)\n")

    # One of two is enough, and it does not come back by itself.
    pids = [of_held, ask(second)[1]]
    assert runs(of_held)
    admin("app", "scale", "held", "--min", "0")
    admin("submit", "--gpus", "1", "true")
    time.sleep(LONGER_THAN_GIVING_WAY_S)
    assert sum(map(runs, pids)) == 1
    until(lambda: sorted(each["state"] for each in admin.json("app list")), lambda states: states == ["idle", "idle", "running"])


def idle_quota():
    cluster = Cluster("--gpus", "3")
    alice = cluster.add("alice")
    cluster.admin("quota", "set", "alice", "--gpus", "1")
    other = ask(deploy(cluster.admin, "other"))[1]
    deploy(alice, "own")
    assert alice("submit", "--gpus", "1", "echo", "has run") == "has run\n"
    assert runs(other)


if __name__ == "__main__":
    os.environ["CUDA_VISIBLE_DEVICES"] = "0,1,2"
    run_case(globals()[sys.argv[1]])
