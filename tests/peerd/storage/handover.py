"""An app with one replica has one writer at a time: handover.py CASE"""

import contextlib
import os
import signal
import subprocess
import sys
import threading
import urllib.request
from pathlib import Path

from harness import PEERD, client, peerd, run_case, until
from storage.disk import PYTHON
from storage.manage import fetch, listing, put, start

OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))
# It opens its file only for a request. The argument is the build's name.
SERVER = """import http.server, os, sys, time
assert sys.argv[1] != "broken"
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path == "/add":
            with open("v/rows", "a") as rows:
                rows.write("x")
        while self.path == "/hold":
            open(sys.argv[2], "w").close()
            time.sleep(1)
        self.send_response(200)
        self.end_headers()
        self.wfile.write(f"{sys.argv[1]} {os.path.getsize('v/rows') if os.path.exists('v/rows') else 0}".encode())
    def log_message(self, *_):
        pass
http.server.HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
"""


def deployment(*arguments, options=(), volume="v", commit_every="1h"):
    Path("server.py").write_text(SERVER)
    return ["deploy", "--name", "web", "--unset", "all", "--volume", volume + "=v", "--commit-every", commit_every, "--ready-limit", "4m",
            "--health", "none", *options, PYTHON, "server.py", *arguments]


def ask(url, path=""):
    """Returns the build and the number of rows. It never tries again."""
    with OPENER.open(url + "/" + path, timeout=240) as answer:
        build, rows = answer.read().decode().split()
    return build, int(rows)


def url_of_app():
    return listing("app", "list")[0]["url"]


def replicas():
    return [(each["machine"], each["state"]) for each in listing("app", "list")[0]["replicas"]]


def writer():
    """No request fails or is lost in any change of the replica."""
    start("a", "--label", "kind=gateway")
    workers = {name: start(name, "--worker", "--label", "kind=worker") for name in "bc"}
    put("v", {"rows": b""})
    peerd(*deployment("one", volume="v@latest"))
    url, counts, is_done = url_of_app(), [], threading.Event()

    def add():
        while not is_done.wait(0.05):
            counts.append(ask(url, "add")[1])

    adder = threading.Thread(target=add, daemon=True)
    adder.start()

    def change(*command, build, code=0):
        count = len(counts)
        until(lambda: len(counts) > count or not adder.is_alive())
        peerd(*command, code=code)
        assert ask(url)[0] == build and adder.is_alive()

    change(*deployment("two"), build="two")
    change(*deployment("broken"), build="two", code=1)
    change("app", "rollback", "web", build="one")
    change(*deployment("three", options=["--where", "node=b"]), build="three")
    change(*deployment("broken", options=["--where", "node=c"]), build="three", code=1)
    change(*deployment("four", options=["--where", "kind=worker"]), build="four")
    [(host, _)] = until(replicas, lambda found: len(found) == 1)
    workers[host].stop()
    change(*deployment("five", options=["--idle", "1"]), build="five")
    is_done.set()
    adder.join()
    for _ in range(2):
        until(replicas, lambda found: all(state != "running" for _, state in found), pause=0.02)
        counts.append(ask(url, "add")[1])
    assert counts == list(range(1, len(counts) + 1))


def cut_off(builds=("one", "two")):
    """A replica whose daemon was silent commits nothing over its successor, and its files are kept."""
    start("a", "--no-jobs")
    workers = {name: start(name, "--worker", lease="5") for name in "bc"}
    put("v", {"rows": b""})
    for build in builds:
        peerd(*deployment(build, options=["--min", "1", "--cpus", "1"]))
        url = url_of_app()
        ask(url, "add")
    [(host, _)] = until(replicas, lambda found: [state for _, state in found] == ["running"])
    workers[host].child.send_signal(signal.SIGSTOP)
    [other] = [each for name, each in workers.items() if name != host]
    before = other.output().count("job app:web")
    until(lambda: other.output().count("job app:web") > before)
    workers[host].child.send_signal(signal.SIGCONT)
    [kept] = until(lambda: listing("volume", "kept"))
    assert fetch("v")["rows"] == b"x" * (len(builds) - 1)
    peerd("volume", "kept", kept["id"], "kept")
    assert Path("kept/rows").read_text() == "x" * len(builds)
    until(lambda: subprocess.getoutput(f"'{PEERD}' app list"), lambda text: "peerd volume kept " + kept["id"] in text)


def given_up_replica():
    """A commit does not succeed while a replica that was given up still runs, with writes that no version can get."""
    start("a", "--no-jobs")
    workers = {name: start(name, "--worker", lease="5") for name in "bc"}
    put("v", {"rows": b""})
    peerd(*deployment("one", os.path.abspath("held"), options=["--min", "1", "--cpus", "1", "--drain-timeout", "4m"]))
    url = url_of_app()
    ask(url, "add")
    [(host, _)] = until(replicas, lambda found: [state for _, state in found] == ["running"])

    def hold():
        with contextlib.suppress(OSError):
            ask(url, "hold")

    threading.Thread(target=hold, daemon=True).start()
    until(Path("held").exists)
    workers[host].child.send_signal(signal.SIGSTOP)
    [other] = [each for name, each in workers.items() if name != host]
    until(lambda: "job app:web" in other.output())
    workers[host].child.send_signal(signal.SIGCONT)
    causes = [each.cause for each in client().commit("app.commit", "web", 3600).losses]
    assert any("volume v" in each for each in causes), causes
    assert fetch("v")["rows"] == b""


def lost_batch(returns="stalled"):
    """A task that was given up with its daemon adds nothing to the result of its repetition."""
    start("a", "--no-jobs")
    workers = {"b": start("b", "--worker", lease="5")}
    os.environ["HERE"] = os.getcwd()
    script = """if mkdir "$HERE/first"; then echo half | tee v/part-first > v/$0; touch "$HERE/written"; sleep 3600; fi; echo whole > v/result"""
    name = "result" if returns == "stalled" else "other"
    peerd("submit", "-d", "--id", "sweep", "--array", "1", "--commit-every", "0", "--volume", "v=v", "--env", "HERE", "sh", "-c", script, name)
    until(Path("written").exists)
    workers["b"].child.send_signal(signal.SIGSTOP if returns == "stalled" else signal.SIGKILL)
    start("c", "--worker")
    peerd("wait", "sweep")
    if returns == "stalled":
        workers["b"].child.send_signal(signal.SIGCONT)
    else:
        workers["b"] = start("b", "--worker", lease="5")
        workers["b"].expect("(has gone on without them)")
    [kept] = until(lambda: listing("volume", "kept"))
    assert fetch("v") == {"result": b"whole\n"}
    peerd("volume", "kept", kept["id"], "kept")
    assert Path("kept", name).read_text() == "half\n"


def lost_batch_of_killed_daemon():
    lost_batch("restarted")


def cut_off_at_first():
    """The same before the app's first commit."""
    cut_off(["one"])


if __name__ == "__main__":
    run_case(globals()[sys.argv[1]])
