"""A cluster of the last release is upgraded by the steps of docs/how-to/cluster-upgrade.md, and loses nothing. Usage: upgrade.py OLD_BUILD

That folder has the release's Python package, and its peerd, hello, nightly and serve_echo in bin/. Its programs are stored before the
upgrade, and run afterwards without a rebuild.
"""

import json
import os
import shutil
import subprocess
import sys
import urllib.request
from pathlib import Path

from harness import MAX_WAIT_S, PEERD, Process, peerd, run_case, until

OLD_BUILD, NEW_BUILD = Path(sys.argv[1]).resolve(), Path(PEERD).parents[1]
OLD = str(OLD_BUILD / "bin/peerd")
ADVICE = "stop all its daemons"

NOTES = """
import http.server, os, sqlite3

database = sqlite3.connect("data/notes.db", isolation_level=None)
database.execute("CREATE TABLE IF NOT EXISTS notes(text)")

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path.startswith("/add/"):
            database.execute("INSERT INTO notes VALUES(?)", [self.path[5:]])
        self.send_response(200)
        self.end_headers()
        self.wfile.write(" ".join([os.environ["TOKEN"], *(text for (text,) in database.execute("SELECT * FROM notes"))]).encode())

http.server.HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
"""

FUNCTIONS = """
import covey

app = covey.App("words")

@app.function(volumes={"data": "words"}, max_replicas=1)
def add(word: str) -> list[str]:
    with open("data/list", "a+") as file:
        print(word, file=file)
        file.seek(0)
        return file.read().split()

@app.function(volumes={"data:ro": "words"}, schedule="@yearly")
def report():
    print("report:", *open("data/list").read().split())
"""


class Cluster:
    """Three daemons, which keep their addresses and options."""

    def __init__(self):
        self.addresses: dict[str, str] = {}
        self.daemons: dict[str, Process] = {}
        self.install(OLD)
        peerd("keygen", "cluster.key", program=OLD)
        peerd("keygen", "secrets.key", program=OLD)
        os.environ.update(COVEY_KEY_FILE=os.path.abspath("cluster.key"), XDG_CACHE_HOME=os.path.abspath("cache"),
                          PATH=f"{os.path.abspath('installed')}:{os.environ['PATH']}")
        for name in ("one", "two", "three"):
            self.daemons[name] = self.start(OLD, name)
            self.addresses[name] = self.daemons[name].wait_for("up")["address"]
        os.environ["COVEY_ADDRESS"] = self.addresses["one"]
        self.wait_for_voters(OLD)

    def install(self, program):
        """Puts it into the PATH of jobs."""
        link = Path("installed/peerd")
        link.parent.mkdir(exist_ok=True)
        link.unlink(missing_ok=True)
        link.symlink_to(program)

    def start(self, program, name):
        join = [] if name == "one" else ["--join", self.addresses["one"]]
        return Process(program, "up", "--json", "--name", name, "--bind", self.addresses.get(name, "127.0.0.1:0"), "--state-dir", name,
                       "--storage", os.path.abspath("shared"), "--secrets-key", "secrets.key", "--cpus", "16", *join)

    def wait_for_voters(self, program):
        until(lambda: json.loads(peerd("state", "--json", program=program)),
              lambda daemons: sorted(each["role"] for each in daemons if len(each["voters"]) == 3) == ["leader", "voter", "voter"])

    def upgrade(self):
        peerd("backup", "before-upgrade", program=OLD)
        for each in self.daemons.values():
            each.child.terminate()
        assert [each.child.wait(MAX_WAIT_S) for each in self.daemons.values()] == [0, 0, 0]
        shutil.copytree("shared", "before-upgrade-storage", symlinks=True)
        self.install(PEERD)
        self.daemons = {name: self.start(PEERD, name) for name in self.daemons}
        for each in self.daemons.values():
            each.wait_for("up")
        self.wait_for_voters(PEERD)

    def check_refuses(self, program):
        command = subprocess.run([program, "submit", "--id", "refused", "true"], capture_output=True, text=True, timeout=MAX_WAIT_S, check=False)
        assert command.returncode != 0 and ADVICE in command.stderr, command
        daemon = self.start(program, "stranger")
        daemon.expect(f"({ADVICE})")
        daemon.stop()
        assert not daemon.events("joined") and not any(event["name"] == "stranger" for each in self.daemons.values() for event in each.events("joined"))
        shutil.rmtree("stranger", ignore_errors=True)


def old(*words, **options):
    return peerd(*words, program=OLD, **options)


def python(build, code):
    return subprocess.run([build / "python/bin/python", "-c", code], stdout=subprocess.PIPE, text=True, timeout=MAX_WAIT_S, check=True).stdout


def request(program, app, path, body=None):
    def fetch():
        (url,) = (each["url"] for each in json.loads(peerd("app", "list", "--json", program=program)) if each["name"] == app)
        try:
            return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"{url}{path}", body, MAX_WAIT_S).read().decode()
        except (OSError, ValueError) as error:  # its gateway is not open yet
            return error

    return until(fetch, lambda answer: isinstance(answer, str))


def inventory(program):
    def listed(*command):
        return json.loads(peerd(*command, "--json", program=program))

    return {
        "apps": {each["name"]: each["build"] for each in listed("app", "list")},
        "schedules": {each["name"]: each["cron"] for each in listed("schedule", "list")},
        "secrets": peerd("secret", "list", program=program).split(),
        "versions": [each["version"] for each in listed("volume", "history", "inputs")],
        "ended": [(each["state"], peerd("logs", "ended", program=program)) for each in listed("ps", "--all") if each["job"] == "ended"],
    }


def fill_cluster():
    """The programs are deleted afterwards, so only the stored ones can run."""
    os.mkdir("programs")
    hello, nightly, serve_echo = (shutil.copy(OLD_BUILD / "bin" / name, "programs") for name in ("hello", "nightly", "serve_echo"))
    Path("programs/notes.py").write_text(NOTES)
    Path("programs/words.py").write_text(FUNCTIONS)
    old("secret", "set", "TOKEN", stdin="sesame")
    for text in ("first", "second"):
        Path("programs/input").write_text(text)
        old("volume", "put", "inputs", "programs/input")
    old("submit", "--id", "ended", "--volume", "results=out", "sh", "-c", "mkdir out/folder; echo kept | tee out/folder/file; ln -s folder out/link")

    old("deploy", "--name", "echo", "--on", "two", "--min", "2", serve_echo, "--port", "{port}")
    old("deploy", "--name", "notes", "--on", "three", "--min", "1", "--secret", "TOKEN", "--volume", "notes=data", "--files", "programs/notes.py",
        "python3", "programs/notes.py")
    old("schedule", "add", "--name", "greet", "--cron", "0 0 29 2 *", "-n", "2", hello)
    python(OLD_BUILD, "import sys; sys.path[0] = 'programs'; import words; words.app.deploy()")
    assert python(OLD_BUILD, "import covey; print(*covey.lookup('words', 'add').call('before'))") == "before\n"

    old("submit", "-d", "--id", "running", "-n", "2", nightly, "--gate", os.path.abspath("gate"))
    old("submit", "-d", "--id", "writing", "--volume", "progress=out", "--commit-every", "0", "sh", "-c",
        f"echo start >> out/starts; echo started; until [ -e '{os.path.abspath('gate')}' ]; do sleep 0.2; done")
    old("submit", "-d", "--id", "queued", "--after", "running", "-n", "2", nightly)
    old("submit", "-d", "--id", "reading", "--after", "running", "--secret", "TOKEN", "--volume", "inputs=in:ro", "sh", "-c", "echo $TOKEN $(cat in/input)")
    until(lambda: old("logs", "running") + old("logs", "writing"), lambda logs: "ran publish" in logs and "started" in logs)
    shutil.rmtree("programs")


def check_jobs():
    until(lambda: peerd("logs", "running").count("ran publish") + peerd("logs", "writing").count("started"), lambda starts: starts >= 4)
    until(lambda: {each["id"]: each for each in json.loads(peerd("top", "--json"))["jobs"]},
          lambda jobs: len(jobs["running"]["mesh"]["members"]) == 2)  # the daemon can look into the stored program
    Path("gate").touch()
    for job, publishes in (("running", 2), ("queued", 1)):
        peerd("wait", job)
        log = peerd("logs", "--all-starts", job)
        assert [log.count(text) for text in ("ran list", "ran sum", "ran publish", "total 31996000")] == [1, 8, publishes, 1], log
    peerd("wait", "reading")
    assert peerd("logs", "reading") == "*** second\n"
    peerd("wait", "writing")
    assert peerd("schedule", "run", "--force", "greet").count("hello from") == 2
    mounts = [word for each in ("results=results:ro", "progress=progress:ro", "inputs@1=inputs:ro") for word in ("--volume", each)]
    files = peerd("submit", *mounts, "sh", "-c", "cat results/link/file progress/starts inputs/input")
    assert files.split() == ["kept", "start", "start", "first"], files


def check_apps():
    assert request(PEERD, "echo", "/echo", b"after") == "after"
    assert request(PEERD, "notes", "/add/after") == "sesame early last after"
    report = peerd("schedule", "run", "--force", "words.report")
    assert "report: before" in report, report
    assert python(NEW_BUILD, "import covey; add = covey.lookup('words', 'add'); print(*add.call('after')); add.commit()") == "before after\n"


def upgrade():
    cluster = Cluster()
    fill_cluster()
    assert request(OLD, "echo", "/echo", b"before") == "before"
    request(OLD, "notes", "/add/early")
    cluster.check_refuses(PEERD)
    before = inventory(OLD)
    assert all(before.values()), before
    changes = peerd("volume", "check-upgrade", "one")
    assert "app notes gets the latest version of the volume notes" in changes and "echo gets" not in changes, changes
    assert any("echo, notes" in line and "--unset disposable-files" in line for line in changes.splitlines()), changes
    request(OLD, "notes", "/add/last")  # just before the daemons stop

    cluster.upgrade()
    cluster.check_refuses(OLD)
    assert inventory(PEERD) == before, (inventory(PEERD), before)
    check_apps()
    check_jobs()
    assert "refused" not in {each["job"] for each in json.loads(peerd("ps", "--all", "--json"))}
    print("the upgrade has lost nothing")


run_case(upgrade)
