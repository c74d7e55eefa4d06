"""A state directory with journals and volumes, as a killed daemon of a release left it, opens whole.

Usage: released_state.py RELEASE
With --write after it, it makes that sample. COVEY_TEST_PEERD must then be the release's peerd, with its `nightly` in the same folder.
"""

import json
import os
import shutil
import sys
import urllib.request
from pathlib import Path

from harness import PEERD, Process, peerd, run_case, until

SAMPLE = Path(__file__).resolve().parent / "samples" / f"state-{sys.argv[1]}"
APP = "127.83.21.7:27491"
ENDED = ("succeeded", "failed", "suspended", "stopped")


def start_daemon():
    """Jobs are scripts, so the sample has no binaries, and they run the `nightly` of the daemon's build."""
    peerd("keygen", "key")
    os.environ.update(COVEY_KEY_FILE=os.path.abspath("key"), GATE=os.path.abspath("gate"), PYTHON=sys.executable,
                      NIGHTLY=str(Path(PEERD).with_name("nightly")))
    daemon = Process(PEERD, "up", "--json", "--bind", "127.0.0.1:0", "--name", "one", "--state-dir", "sample/state", "--cpus", "1",
                     "--secrets-key", "sample/secrets.key", "--job-lease", "300")
    os.environ["COVEY_ADDRESS"] = daemon.wait_for("up")["address"]
    Path("job").write_text('#!/bin/sh\neval "$1"\n')
    os.chmod("job", 0o700)
    return daemon


def jobs():
    return {each["job"]: each for each in json.loads(peerd("ps", "--all", "--json"))}


def describe():
    return {"jobs": {name: job for name, job in jobs().items() if name in ENDED}, "logs": {name: peerd("logs", name) for name in ENDED},
            "secrets": peerd("secret", "list").split()}


def write():
    os.mkdir("sample")
    peerd("keygen", "sample/secrets.key")
    daemon = start_daemon()
    peerd("secret", "set", "TOKEN", stdin="sesame")
    peerd("submit", "--id", "succeeded", "--volume", "numbers=out", "./job", "seq 100 | tee out/list; ln -s list out/link")
    peerd("submit", "--id", "failed", "--max-restarts", "1", "./job", "echo trying; exit 7", code=7)
    peerd("submit", "--id", "suspended", "./job", '"$NIGHTLY"; exit 75', code=75)
    peerd("submit", "--id", "stopped", "-d", "./job", "echo waiting; sleep 600")
    until(lambda: peerd("logs", "stopped"))
    peerd("stop", "stopped")
    peerd("wait", "stopped", code=143)
    peerd("submit", "--id", "running", "-d", "--cpus", "1", "./job", 'mkdir -p "$GATE"; cd "$GATE"; exec "$NIGHTLY" --gate open')
    until(lambda: peerd("logs", "running"), lambda log: "ran publish" in log)
    peerd("submit", "--id", "queued", "-d", "--cpus", "1", "--secret", "TOKEN", "--env", "WORD=open", "./job", "echo $WORD $TOKEN")
    peerd("schedule", "add", "--name", "leap", "--cron", "0 0 29 2 *", "./job", "true")
    peerd("deploy", "--name", "web", "--listen", APP, "./job", 'cd "$GATE"; exec "$PYTHON" -m http.server --bind 127.0.0.1 $PORT')
    Path("sample/expected.json").write_text(json.dumps(describe() | {"volumes": ["numbers"]}))
    daemon.kill()
    for each in Path("sample").rglob("spare"):  # zeros, which a daemon writes again
        each.unlink()
    shutil.make_archive(str(SAMPLE), "gztar", ".", "sample")


def read():
    shutil.unpack_archive(f"{SAMPLE}.tar.gz")
    os.chmod("sample/state", 0o700)
    os.mkdir("gate")
    Path("gate/open").write_text("served")
    start_daemon()
    expected, found = json.loads(Path("sample/expected.json").read_text()), describe()
    for name in ENDED:
        assert found["jobs"][name]["state"] == name and expected["jobs"][name].items() <= found["jobs"][name].items(), (expected, found)
    assert (found["logs"], found["secrets"]) == (expected["logs"], expected["secrets"]), found
    assert "0 0 29 2 *" in peerd("schedule", "list")

    peerd("wait", "running")
    log = peerd("logs", "--all-starts", "running")
    assert [log.count(text) for text in ("ran list", "ran sum", "ran publish", "total 31996000")] == [1, 8, 2, 1], log
    assert len({line for line in log.splitlines() if line.startswith("idempotency key")}) == 1, log
    peerd("submit", "--id", "suspended", "--resume", "./job", '"$NIGHTLY"')
    log = peerd("logs", "--all-starts", "suspended")
    assert (log.count("ran "), log.count("total 31996000")) == (10, 2), log
    peerd("wait", "queued")
    assert peerd("logs", "queued") == "open ***\n"
    peerd("schedule", "run", "--force", "leap")
    for name in expected.get("volumes", []):
        assert peerd("submit", "--volume", f"{name}=in", "./job", "cat in/link; echo more >> in/list") == expected["logs"]["succeeded"]

    def fetch():
        try:
            return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{APP}/open", timeout=120).read()
        except OSError as error:
            return error

    until(fetch, lambda answer: answer == b"served")


run_case(write if "--write" in sys.argv else read)
