"""A running job gets the latest versions in place: reloads.py CASE"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

from harness import client, control, peerd, run_case, until, wait_for_job
from storage.disk import start_unprivileged
from storage.manage import fetch, gate, listing, put, shell, start


def in_place():
    start("a")
    start_unprivileged("c", "--job-lease", "5min")
    has_views = shutil.which("bwrap") and subprocess.run(["bwrap", "--dev-bind", "/", "/", "true"], check=False).returncode == 0
    for node, shown in (("a", "/covey-test/r" if has_views else "r"), ("c", "r")):
        put(node, {"d/changed": b"old", "d/same": b"same", "gone/f": b"1", "kind": b"file"})
        shell(f"printf own > w/own; echo ready; {gate('go' + node)}; for v in w {shown}; do (cd $v; grep -R . | sort | xargs); done; "
              f"touch {shown}/x || echo refused", "-d", "--id", node, "--where", "node=" + node, "--volume", node + "=w:shared",
              "--volume", f"{node}={shown}:ro", "--commit-every", "0")
        until(lambda node=node: "ready" in peerd("logs", node))
        elsewhere = ["--volume", node + "=v:shared", "--where", "node=" + {"a": "c", "c": "a"}[node]]
        shell("cd v; rm -r gone kind; mkdir kind; echo 1 > kind/f; ln -s d/same link; echo 1 > d/changed", *elsewhere)
        client().commit("job.reload", node)
        shell("printf new > v/d/changed", *elsewhere)
        assert client().commit("job.reload", node).versions == {node: 4}
        shell("printf later > v/d/changed; mkdir v/gone; echo back > v/gone/f", *elsewhere)
        Path("go" + node).touch()
        assert wait_for_job(node).exit_code == 0
        assert peerd("logs", node).splitlines()[1:] == ["d/changed:new d/same:same kind/f:1 link:same own:own"] * 2 + ["refused"]
        assert listing("volume", "history", node)[0]["version"] == 5  # what it has reloaded is no write of its own


def open_file():
    start("a")
    start("b", "--worker")
    put("v", {"log": b"old", "other": b"old"})
    shell(f"exec 3>> v/log; echo ready; {gate('go')}; ls -A v; cat v/other", "-d", "--id", "job", "--volume", "v=v:shared", "--where", "node=a")
    until(lambda: "ready" in peerd("logs", "job"))
    shell("printf new | tee v/log > v/other", "--volume", "v=v:shared", "--where", "node=b")
    try:
        cause = str(client().commit("job.reload", "job"))
    except control("_control_errors").ConflictError as error:
        cause = error.cause
    Path("go").touch()
    peerd("wait", "job")
    assert "v/log, which the program is writing" in cause, cause
    assert peerd("logs", "job").split() == ["ready", "log", "other", "old"] and fetch("v")["log"] == b"new"


if __name__ == "__main__":
    os.umask(0o022)
    run_case(globals()[sys.argv[1]])
