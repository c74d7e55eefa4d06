"""Versions, sharing, open files and outputs of volumes, on real daemons: volumes.py CASE"""

import contextlib
import os
import random
import shutil
import sqlite3
import subprocess
import sys
from pathlib import Path

from harness import peerd, run_case, skip, until
from storage.disk import describe, start_unprivileged, stored
from storage.manage import HERE, fetch, gate, listing, log_of, put, shell, start, write_tree
from views import fetch as http_get

SERVER = """import http.server, os, pathlib
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        verb, _, name = self.path[1:].partition("/")
        {"add": pathlib.Path("v", name).touch, "remove": pathlib.Path("v", name).unlink}.get(verb, str)()
        self.send_response(200)
        self.end_headers()
        self.wfile.write(" ".join([open("v/model").read(), *sorted(set(os.listdir("v")) - {"model"})]).encode())
http.server.HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
"""


def chunks(name):
    return {each.name: each.stat().st_ino for each in Path("a/storage/volumes", name, "chunks").iterdir()}


def versions():
    start("a")
    put("v", {"text": b"1"})
    for i in range(2, 6):
        put("v", {"big": random.Random(i).randbytes(300_000), "text": b"%d" % i})
    history = listing("volume", "history", "v")
    assert [(each["version"], each["changes"]) for each in history] == [(5, 2), (4, 2), (3, 2), (2, 2), (1, 1)] and "@" in history[0]["by"]
    assert [each["version"] for each in listing("volume", "history", "v@3", "--limit", "2")] == [3, 2]
    assert peerd("volume", "get", "v@3", "text", "-") == "3" and peerd("volume", "list", "v@1") == "text\n"
    assert shell("cat old/text new/text", "--volume", "v@2=old:ro", "--volume", "v=new") == "25"
    for command, cause in ((["volume", "get", "v@9"], "the latest is 5"), (["volume", "put", "v@3", "key"], "cannot be changed"),
                           (["volume", "remove", "v@3"], "prune"), (["submit", "--volume", "v@9=v:ro", "true"], "the latest is 5")):
        assert cause in peerd(*command, code=1)
    assert "given twice" in shell("true", "--volume", "v=a", "--volume", "v=b", code=2)
    assert '"not_found"' in peerd("volume", "list", "--json", "v@9", code=1)
    put("plain@1", {"f": b"a name of its own"})
    put("plain", {"f": b"other"})
    assert fetch("plain@1") == {"f": b"a name of its own"}

    peerd("schedule", "add", "--name", "rare", "--cron", "0 0 29 2 *", "--volume", "v@3=v:ro", "cat", "v/text")
    assert len(chunks("v")) == 9
    for _ in range(2):
        peerd("volume", "prune", "v")
        assert len(chunks("v")) == 4 and peerd("schedule", "run", "rare") == "3" and fetch("v")["text"] == b"5"
    assert "was pruned" in peerd("volume", "get", "v@4", code=1) and len(listing("volume", "history", "v")) == 3

    # An upload whose commit has failed continues.
    write_tree("more", {"big": random.Random(1).randbytes(9 << 20), "small": b"1" * 100_000})
    latest = listing("volume", "history", "v")[0]["version"]
    obstacle = Path(f"a/storage/volumes/v/versions/{latest + 1:020}/x")
    obstacle.mkdir(parents=True)
    peerd("volume", "put", "v", "more", code=1)
    sent = chunks("v")
    shutil.rmtree(obstacle.parent)
    assert "small" not in fetch("v") and len(sent) == 7
    assert peerd("volume", "put", "v", "more") == peerd("volume", "put", "v", "more") and chunks("v") == sent


def builds():
    start("a")
    Path("server.py").write_text(SERVER)

    def deploy(mount):
        peerd("deploy", "--name", "web", "--idle", "1", "--volume", mount, "--files", "server.py", sys.executable, "server.py")

    def ask(path=""):
        """Also waits until the replica has ended, so that the next request starts another."""
        answer = http_get(listing("app", "list")[0]["url"] + "/" + path)
        until(lambda: listing("app", "list")[0]["state"] != "running" and not os.listdir("a/programs/workspaces"))
        return answer

    put("v", {"model": b"old"})
    deploy("v=v:ro")
    put("v", {"model": b"new"})
    peerd("volume", "prune", "v")
    assert ask() == "old"
    deploy("v=v:ro")
    assert ask() == "new"
    peerd("volume", "prune", "v")
    peerd("app", "rollback", "web")
    assert ask() == "old"
    deploy("v=v")
    assert ask("add/note") == "new note"
    deploy("v@latest=v:ro")
    put("v", {"model": b"newest"})
    assert ask("other").startswith(("new ", "newest")) and ask() == "newest note"


def check_isolation(*where):
    """Returns the inodes that two jobs have found for a file."""
    options = ["--volume", "model=v", "--commit-every", "0", *where]
    name = "writer" + where[-1].replace("=", "-")
    shell(f"stat -c %i v/big; echo changed > v/0; chmod 600 v/1; rm v/2; echo 1 > new; mv new v/new; echo ready; {gate(name)}; rm v/new",
          *options, "-d", "--id", name)
    until(lambda: "ready" in peerd("logs", name))
    seen = shell("stat -c %i v/big; cat v/0 v/2; echo; stat -c %a v/1", "--volume", "model=v:ro", *where).split()
    assert seen[1:] == ["02", "644"]
    Path(name).touch()
    peerd("wait", name)
    assert fetch("model")["0"] == b"changed\n" and "2" not in fetch("model")
    put("model", {"0": b"0", "1": b"1", "2": b"2"})
    return peerd("logs", name).split()[0], seen[0]


def sharing():
    if subprocess.run("mkdir l u w && unshare -rm mount -t overlay -o lowerdir=l,upperdir=u,workdir=w,userxattr,volatile none l", shell=True,
                      check=False).returncode != 0:
        skip("it needs overlays in user namespaces")
    os.umask(0o022)
    start("a")
    start_unprivileged("c")
    put("model", {"big": random.Random(1).randbytes(17 << 20), "0": b"0", "1": b"1", "2": b"2"})
    put("tree", {"d/e/f": b"1", "big": random.Random(1).randbytes(17 << 20)})
    for where in (["--where", "node=a"], ["--where", "node=c"]):
        assert len(set(check_isolation(*where))) == 1
        read_only = ["--volume", "tree=t:ro", "--volume", "model=/covey-test/m:ro" if shutil.which("bwrap") else "model=m:ro", *where]
        assert "Read-only" in shell("cat t/d/e/f; touch t/new", *read_only, code=1)
        shell("exec '/usr/bin/perl' -e 'rename(\"t/d\", \"t/x\") && rename(\"t/x/e\", \"e\") && rename(\"e\", \"t/x/e\") or die'",
              "--volume", "tree=t", *where)
        assert sorted(fetch("tree")) == ["big", "x/e/f"]
        shell("mv t/x t/d", "--volume", "tree=t", *where)
    assert "no volume" in shell("true", "--volume", "missing=m:ro", code=1)
    both = ["--volume", "tree=t", "--volume", "model=m", "--where", "node=a"]
    assert "volume model was removed" in shell("mv t gone; mv m t", *both, code=1)
    assert fetch("tree") == fetch("model")


def open_files():
    daemon = start("a")
    Path("job.py").write_text("""import os, sqlite3, time
log, database = open("v/log", "w"), sqlite3.connect("v/data.db", isolation_level=None)
database.executescript("PRAGMA journal_mode=WAL; CREATE TABLE t(a); INSERT INTO t VALUES (0); PRAGMA wal_checkpoint(TRUNCATE)")
os.symlink(os.path.abspath("v/log"), "v/latest")
os.mkfifo("v/pipe")
for i in range(2400):
    print(i, file=log, flush=True)
    database.executescript("UPDATE t SET a = a + 1; PRAGMA wal_checkpoint(PASSIVE)")
    time.sleep(0.1)
""")
    put("v", {"log": b"of an earlier run\n"})
    peerd("submit", "-d", "--id", "job", "--volume", "v=v", "--commit-every", "1", sys.executable, "job.py")
    until(lambda: fetch("v")["log"].count(b"\n"), lambda lines: lines > 60)
    assert "v/pipe is not committed" in log_of("job")
    daemon.kill()
    del os.environ["COVEY_ADDRESS"]
    shutil.copytree("a/storage", "b/storage")
    os.chmod("b", 0o700)
    start("b")
    assert stored("v")["latest"][2] == "log"
    lines = Path("fetched/log").read_text().split("\n")[:-1]
    assert lines == [str(i) for i in range(len(lines))]
    with contextlib.closing(sqlite3.connect("fetched/data.db")) as database:
        assert database.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        assert len(lines) - database.execute("SELECT a FROM t").fetchone()[0] in (0, 1)


def busy_folders():
    """Each version of a folder that never rests is one from which its programs can go on."""
    if not shutil.which("git"):
        skip("it needs git")
    start("a")
    Path("log.py").write_text("""import logging.handlers, os, sys, time
log = logging.handlers.RotatingFileHandler("v/log", maxBytes=200, backupCount=99)
for i in range(4800):
    log.emit(logging.makeLogRecord({"msg": i}))
    time.sleep(0.05)
    if os.path.exists(sys.argv[1]):
        break
""")
    end = os.path.abspath("end")
    options = ["-d", "--commit-every", "1"]
    shell(f"cd v; git init -q; i=0; until [ -e '{end}' ]; do i=$((i + 1)); echo $i > f; git add f; "
          "git -c user.name=test -c user.email=test -c gc.auto=0 commit -qm $i; done", *options, "--id", "git", "--volume", "git=v")
    peerd("submit", *options, "--id", "log", "--volume", "log=v", sys.executable, "log.py", end)
    until(lambda: [each["version"] >= 8 for each in listing("volume", "list")], lambda found: found == [True, True])
    Path(end).touch()
    for name in ("git", "log"):
        peerd("wait", name)
    for version in range(3, 9):
        stored(f"git@{version}")
        subprocess.run(["git", "-C", "fetched", "fsck", "--no-dangling"], check=True, capture_output=True)
        stored(f"log@{version}")
        lines = [line for each in Path("fetched").iterdir() for line in each.read_text().split()]
        assert len(lines) == len(set(lines)), version


def writers():
    """A new build begins with the writes of the old one."""
    start("a")
    Path("server.py").write_text(SERVER)
    put("v", {"model": b"model"})
    for name in ("one", "two"):
        peerd("deploy", "--name", "web", "--min", "1", "--commit-every", "1h", "--volume", "v=v", "--files", "server.py", sys.executable, "server.py", name)
        answer = http_get(listing("app", "list")[0]["url"] + "/add/" + name)
    assert answer == "model one two"


def outputs():
    start("a")
    write_tree("project", {"input": b"1", "changed": b"1"})
    script = "mkdir -p out/deep __pycache__ v2; echo 1 | tee changed out/deep/f out/other model __pycache__/m v/f; exit 4"
    options = ["--working-dir", "project", "--volume", "v=v"]
    shell(script, *options, "--id", "all", code=4)
    assert sorted(fetch("output-all")) == ["changed", "model", "out/deep/f", "out/other"]
    assert "peerd volume get output-job" in shell(script, *options, "--id", "job", "--output", "out/deep/", "--output", "model", code=4)
    assert fetch("output-job") == {"out/deep/f": b"1\n", "model": b"1\n"}
    shell("echo 1 > $RANK", "--id", "ranks", "--ranks", "2", "--output", ".")
    assert sorted(fetch("output-ranks")) == ["0", "1"]
    for bad in ("/tmp/x", "../x", ""):
        shell("true", "--output", bad, code=2)


def mounts():
    os.environ["HOME"] = os.path.abspath("home")
    os.mkdir("home")
    os.umask(0o022)
    start("a")
    write_tree("source", {"blobs/a": b"model", "snapshot/config": b"1", "other/big": random.Random(1).randbytes(1 << 20)})
    os.symlink("../blobs/a", "source/snapshot/model")
    os.symlink("snapshot", "source/latest")
    peerd("volume", "put", "v", "source")
    assert shell("cat in/model in/config", "--volume", "v@1/latest/=in:ro") == "model1" and not list(Path("a/volume-cache").rglob("big"))
    shell("echo 2 > in/config; rm in/model; chmod 700 in", "--volume", "v/snapshot=in")
    assert "is new" in shell("echo 3 > out/f; exit 1", "--volume", "v/new/deep=out", code=1)
    assert {name: data for name, data in fetch("v").items() if "big" not in name} == {"blobs/a": b"model", "snapshot/config": b"2\n", "new/deep/f": b"3\n"}
    assert shell("stat -c %a in", "--volume", "v/snapshot=in") == "700\n"
    for mount, cause, code in (("v/missing=in:ro", "no folder missing", 1), ("v/blobs/a=in", "not a folder", 1), ("v/../w=in", '".."', 2)):
        assert cause in shell("true", "--volume", mount, code=code)

    # The volume's own folder keeps its mode, and holes stay.
    write_tree("project", {"data/.gitkeep": b""})
    script = "chmod 700 data; truncate -s 1G data/sparse; echo 1 | dd of=data/sparse bs=1M seek=500 conv=notrunc; exit 1"
    assert "created the volume db" in shell(script, "--volume", "db=data", "--working-dir", "project", code=1)
    peerd("volume", "prune", "db")
    mode, size, blocks = shell("stat -c %a data; stat -c '%s %b' data/sparse", "--volume", "db=data").split()
    assert (mode, int(size)) == ("700", 1 << 30) and int(blocks) < 1000
    peerd("volume", "get", "db")
    with Path("db/sparse").open("rb") as sparse:
        assert os.pread(sparse.fileno(), 4, (500 << 20) - 1) == b"\0001\n\0" and os.stat("db").st_mode & 0o777 == 0o700

    # A volume that an earlier job makes, or fails to make.
    shell(gate("go"), "-d", "--id", "first")
    shell("echo 1 > out/f", "-d", "--id", "second", "--after", "first", "--volume", "made=out")
    for name in ("made", "never"):
        shell("cat in/f", "-d", "--id", name, "--after", "second", "--volume", name + "=in:ro")
    Path("go").touch()
    peerd("wait", "made")
    assert "no volume never" in peerd("wait", "never", code=1)

    # A first upload that has failed, as this release and as earlier ones leave it.
    Path("a/storage/volumes/half/versions", f"{1:020}/x").mkdir(parents=True)
    peerd("volume", "put", "half", "source", code=1)
    shutil.rmtree("a/storage/volumes/half/versions")
    os.mkdir("nothing")
    peerd("volume", "put", "earlier", "nothing")
    assert shell("ls in", "--volume", "earlier=in:ro") == ""
    shutil.copytree("a/storage/volumes/half/chunks", "a/storage/volumes/earlier/chunks")
    for name in ("half", "earlier"):
        for command in (["submit", "--volume", name + "=in", "true"], ["submit", "--volume", name + "=in:ro", "true"], ["volume", "get", name]):
            assert "is incomplete" in peerd(*command, code=1)
        peerd("volume", "put", name, "source")
        assert shell("cat in/blobs/a", "--volume", name + "=in") == "model"

    if not shutil.which("bwrap") or subprocess.run(["bwrap", "--dev-bind", "/", "/", "true"], check=False).returncode != 0:
        skip("the rest needs bubblewrap and user namespaces")
    for each in ["/bin/sh", *(word for word in subprocess.check_output(["ldd", "/bin/sh"], text=True).split() if word.startswith("/"))]:
        Path("image" + each).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(each, "image" + each)
    for name, options in (("plain", []), ("given", ["--env", "HOME=/covey-test/home"]), ("image", ["--image", "image"])):
        shell(f"echo > ~/.cache/models/{name}", "--volume", "hf-cache=~/.cache/models", *options)
    assert sorted(fetch("hf-cache")) == ["given", "image", "plain"] and not os.listdir("home/.cache/models")


def samples():
    """Frozen volumes open whole, and can be written further."""
    start("a")
    frozen = HERE.parents[1] / "durable/samples"
    for name, source, expected in (("v1", "models", {"weights.bin": b"weights"}),
                                   ("v2", "files", {str(i or "renamed"): b"same" for i in range(40)}),
                                   ("v3", "disk", {"folder/file": b"packed", "link": b"packed", "other": b"too"})):
        shutil.copytree(frozen / name / "volumes" / source, "a/storage/volumes/" + name)
        shutil.rmtree("fetched", ignore_errors=True)
        assert fetch(name) == expected
        version = listing("volume", "history", name)[0]["version"]
        assert shell("find v -type f -o -type l | wc -l", "--volume", name + "=v") == f"{len(expected)}\n"
        assert listing("volume", "history", name)[0]["version"] == version
        shell("mkdir v/empty; echo 1 > v/new", "--volume", name + "=v")
        peerd("volume", "prune", name)
        assert fetch(name) == expected | {"new": b"1\n"} and "empty" in stored(name)
    assert describe("fetched")["folder/file"][:2] == ("0o100640", 1_700_000_000_123_456_789)


run_case(globals()[sys.argv[1]])
