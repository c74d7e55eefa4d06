"""A volume neither loses nor blends what a program has written: state.py CASE

With COVEY_TEST_SAMPLE, the case `together` copies its interrupted commit to that folder.
"""

import contextlib
import os
import re
import shutil
import socket
import sqlite3
import subprocess
import sys
import urllib.parse
from pathlib import Path

from client_support import failure_of
from harness import PEERD, Process, client, peerd, run_case, skip, until
from storage.disk import PYTHON
from storage.handover import OPENER, url_of_app
from storage.manage import HERE, fetch, gate, listing, log_of, put, shell, start, write_tree

SERVER = """import http.server, os, signal, sqlite3, time
db = sqlite3.connect("v/app.db", isolation_level=None, check_same_thread=False)
db.executescript("pragma journal_mode=wal; create table if not exists t(text)")
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Type", "text/event-stream" if self.path == "/events" else "text/plain")
        self.end_headers()
        while self.path == "/events":
            self.wfile.write(b": open\\n\\n")
            time.sleep(0.2)
        if self.path != "/" and not self.path.startswith("/covey/"):
            db.execute("insert into t values(?)", [self.path[1:]])
        self.wfile.write(" ".join(row[0] for row in db.execute("select text from t")).encode())
signal.signal(signal.SIGTERM, lambda *_: ("STAYS_OPEN" in os.environ or db.close(), os._exit(0)))
http.server.ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
"""
MIGRATION = "import sqlite3; sqlite3.connect('v/app.db', isolation_level=None).execute('insert into t values(\"migrated\")')"


def said(*command):
    """Returns the error output of a command that succeeds."""
    return subprocess.run([PEERD, *command], capture_output=True, text=True, timeout=240, check=True).stderr


def deploy(*options, volume="v"):
    Path("server.py").write_text(SERVER)
    return said("deploy", "--name", "web", "--volume", volume + "=v", "--health", "none", "--ready-limit", "4m", *options, PYTHON, "server.py")


def ask(path=""):
    with OPENER.open(url_of_app() + "/" + path, timeout=240) as answer:
        return answer.read().decode()


def rows(name="v"):
    shutil.rmtree("got", ignore_errors=True)
    peerd("volume", "get", name, "/", "got")
    with contextlib.closing(sqlite3.connect("got/app.db")) as database:
        database.execute("create table if not exists t(text)")
        assert database.execute("pragma integrity_check").fetchall() == [("ok",)]
        return " ".join(row[0] for row in database.execute("select text from t"))


def version_with(wanted):
    until(rows, lambda found: found == wanted)
    return listing("volume", "history", "v")[0]["version"]


def restore():
    """It gives the app exactly that version, and it goes on from there."""
    start("a")
    put("v", {"model": b"1"})
    deploy("--commit-every", "1")
    ask("one")
    good = version_with("one")
    ask("bad")
    peerd("volume", "restore", f"v@{good}")
    assert ask("two") == "one two"
    deploy("--commit-every", "0")
    assert ask("late") == "one two late"
    peerd("volume", "restore", f"v@{good}")
    assert ask() == "one" and fetch("v") == fetch(f"v@{good}") and not listing("volume", "kept")
    assert "one two late" in [rows(f"v@{each['version']}") for each in listing("volume", "history", "v", "--limit", "4")]
    assert "VERSION" in peerd("volume", "restore", "v", code=1) and "the latest is" in peerd("volume", "restore", "v@999", code=1)

    put("w", {"f": b"old"})
    put("w", {"f": b"new"})
    shell(f"echo ready; {gate('go')}; echo mine > w/f", "-d", "--id", "job", "--volume", "w=w")
    until(lambda: "ready" in peerd("logs", "job"))
    restoring = Process(PEERD, "volume", "restore", "w@1")
    restoring.expect("(waits for the volume w)")
    Path("go").touch()
    assert restoring.child.wait(240) == 0 and (fetch("w@3"), fetch("w")) == ({"f": b"mine\n"}, {"f": b"old"})


def uploads():
    start("a")
    shell("cd v; mkdir d; echo 1 | tee db db-wal d/f other", "--volume", "v=v")
    write_tree("source", {"db": b"2"})
    errors = said("volume", "put", "v", "source")
    assert "it removes 1 files or folders, such as db-wal" in errors and sorted(fetch("v")) == ["d/f", "db", "other"]
    write_tree("source", {"d": b"a file", "other/f": b"in a folder"})
    peerd("volume", "put", "v", "source", "--mirror")
    assert fetch("v") == {"db": b"2", "d": b"a file", "other/f": b"in a folder"}
    peerd("volume", "put", "v", "source/db", "--mirror", code=2)


def retention():
    daemon = start("a")

    def models():
        return {fetch(f"v@{each['version']}")["model"] for each in listing("volume", "history", "v")}

    for i in range(4):
        put("v", {"model": b"%d" % i})
    for _ in range(3):
        peerd("volume", "prune", "v", "--keep", "3")
    assert models() == {b"1", b"2", b"3"} and "all versions" in peerd("volume", "retain", "v")
    peerd("volume", "retain", "v", "--for", "1h")
    assert models() == {b"1", b"2", b"3"}
    assert peerd("volume", "retain", "v", "--keep", "2") == peerd("volume", "retain", "v") == "volume v keeps its latest 2 versions\n"
    assert models() == {b"2", b"3"}
    peerd("backup", "saved")
    with contextlib.closing(sqlite3.connect("saved/state.db")) as database:
        [(record,)] = database.execute("SELECT CAST(value AS TEXT) FROM records WHERE CAST(key AS TEXT) = 'volume-retention/v'")
    assert record == (HERE / "samples/retention-1").read_text()
    put("v", {"model": b"4"})
    daemon.stop()
    del os.environ["COVEY_ADDRESS"]
    start("a")
    until(lambda: "retention" in listing("volume", "history", "v")[0]["by"] and len(listing("volume", "history", "v")) == 3)
    assert models() == {b"3", b"4"}
    peerd("volume", "remove", "v")
    put("v", {"model": b""})
    assert "all versions" in peerd("volume", "retain", "v")


def killed():
    """A daemon that returns commits what its jobs had written, in an overlay or not, unless another has written there."""
    start("a", "--no-jobs")
    worker = start("b", "--worker", lease="5")
    for name in ("old", "taken"):
        put(name, {"folder/same": b"1", "other/f": b"1", "gone": b"1", "changed": b"1"})
    edit = "cd v; mv folder moved; rm gone; echo 2 >> changed; ln -s $PWD/changed link; cd ..; mv v/other w;"
    for job, volumes in (("first", ["old=v", "new=w"]), ("second", ["taken=v", "beside=w"])):
        shell(f"[ ! -e '{os.getcwd()}/killed' ] || exit 0; {edit} echo 3 > w/f; echo ready; {gate('never')}", "-d", "--id", job,
              "--commit-every", "0", *(word for each in volumes for word in ("--volume", each)))
    for job in ("first", "second"):
        until(lambda job=job: "ready" in peerd("logs", job))
    worker.kill()
    Path("killed").touch()
    put("taken", {"changed": b"theirs"})
    worker = start("b", "--worker")
    assert "kept" not in said("wait", "first") and re.search(r"starts from version \d+ of the volume old, which was committed", log_of("first"))
    assert (fetch("old"), fetch("new")) == ({"moved/same": b"1", "changed": b"12\n", "link": b"12\n"}, {"f": b"3\n", "other/f": b"1"})
    peerd("wait", "second")
    assert "peerd volume kept" in worker.output() and (fetch("taken")["changed"], fetch("beside")) == (b"theirs", {})
    kept = {each["volume"]: each["id"] for each in listing("volume", "kept")}
    peerd("volume", "kept", kept["taken"], "result")
    assert sorted(kept) == ["beside", "taken"] and Path("result/changed").read_text() == "12\n" and Path("result/moved/same").exists()
    until(lambda: not os.listdir("b/mounted"))


def together():
    """A host is lost for good between the two parts of a commit."""
    start("a", "--no-jobs")
    worker = start("b", "--worker", lease="5")
    for name in "vw":
        put(name, {"step": b"0"})
    shell(f"echo ready; {gate('go')}; echo 1 | tee w/step > v/step; echo written; {gate('never')}", "-d", "--requeues", "0",
          "--id", "job", "--volume", "v=v", "--volume", "w=w", "--commit-every", "0")
    until(lambda: "ready" in peerd("logs", "job"))
    obstacle = Path(f"a/storage/volumes/w/versions/{2:020}/x")
    obstacle.mkdir(parents=True)
    Path("go").touch()
    until(lambda: "written" in peerd("logs", "job"))
    failure_of(client().commit, "job.commit", "job")
    assert fetch("v")["step"] == b"1\n"
    worker.kill()
    shutil.rmtree(obstacle.parent)
    if target := os.environ.get("COVEY_TEST_SAMPLE"):
        shutil.copytree("a/storage/volumes", target)
    assert fetch("w")["step"] == b"0"
    start("c", "--worker")
    assert shell("cat v/step w/step", "--volume", "v=v", "--volume", "w=w", "--where", "node=c") == "1\n1\n"


def path():
    """The path is the same at each start, and open to a program that drops its privileges."""
    if os.getuid() != 0 or subprocess.run(["unshare", "--mount", "true"], check=False).returncode != 0:
        skip("it needs root with mount namespaces")
    start("a")
    first = shell('cd v; pwd -P | tee "$PWD/settings"', "--volume", "v=v")
    script = 'chown 54321 v; setpriv --reuid=54321 sh -c "cat $(cat v/settings)/settings; touch $PWD/v/theirs"'
    assert shell(script, "--volume", "v=v") == first and "theirs" in fetch("v")
    os.mkdir("project")
    shutil.copy("/bin/readlink", "project/where")
    program = peerd("submit", "--volume", "v=v", "--working-dir", "project", "project/where", "/proc/self/exe")
    assert Path(program.strip()) == Path(first.strip()).with_name("where")


def stream():
    start("a")
    deploy()
    ask("one")
    address = urllib.parse.urlsplit(url_of_app())
    with socket.create_connection((address.hostname, address.port), timeout=240) as events:
        events.sendall(b"GET /events HTTP/1.1\r\nHost: localhost\r\n\r\n")
        assert b"200" in events.recv(100)
        deploy()
    assert ask() == "one" and "stopped with streams open" in subprocess.getoutput(f"'{PEERD}' app logs web")


LATE_SAVER = """import http.server, os, pathlib, signal, sys, time
saved = pathlib.Path("v/count")
count = int(saved.read_text()) if saved.exists() else 0
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        global count
        count += self.path == "/count"
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"%d" % count)
def stop(*_):
    if count:
        pathlib.Path(sys.argv[1]).touch()
        time.sleep(2)
        saved.write_text(str(count))
    os._exit(0)
signal.signal(signal.SIGTERM, stop)
http.server.HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
"""


def idle():
    """A request arrives while an idle replica, which has not written before, saves its state."""
    start("a")
    Path("saver.py").write_text(LATE_SAVER)
    peerd("deploy", "--name", "web", "--volume", "v=v", "--idle", "3s", "--stop-grace", "1min", "--health", "none", "--ready-limit", "4m",
          PYTHON, "saver.py", os.path.abspath("stopping"))
    assert ask("count") == "1"
    until(Path("stopping").exists, pause=0.05)
    assert ask("count") == "2"


WRITER = """import mmap, os, signal, sys, threading, time
signal.signal(signal.SIGCONT, lambda *_: os._exit(3))
with open("v/file", "w+b") as file:
    file.truncate(4096)
    memory = mmap.mmap(file.fileno(), 4096)
def write():
    while not os.path.exists(sys.argv[1]):
        memory[:8] = os.urandom(8)
        time.sleep(0.001)
thread = threading.Thread(target=write)
thread.start()
thread.join()
open("v/" + sys.argv[2], "w").close()
"""


def pauses():
    """Neither the program, nor a wrapper, nor a debugger notices them."""
    start("a", "--cpus", "4")
    write_tree("project", {"writer.py": WRITER.encode()})
    program = [PYTHON, "writer.py", os.path.abspath("end")]
    commands = {"plain": [*program, "plain"], "script": ["script", "-qec", " ".join([*program, "script"]), "/dev/null"],
                "gdb": ["gdb", "-nx", "-q", "-batch", "-iex", "set debuginfod enabled off", "-ex", "run", "--args", *program, "gdb"]}
    names = [name for name, command in commands.items() if shutil.which(command[0])]
    jobs = [Process(PEERD, "submit", "--id", name, "--working-dir", "project", "--volume", name + "=v", "--commit-every", "1", *commands[name])
            for name in names]
    until(lambda: [each["version"] >= 4 for each in listing("volume", "list")], lambda found: found == [True] * len(names))
    Path("end").touch()
    for name, job in zip(names, jobs, strict=True):
        assert job.child.wait(240) == 0 and name in fetch(name), job.output()


def samples():
    """Frozen: an interrupted commit to two volumes, a volume with marks, and what a killed daemon has left."""
    frozen = HERE / "samples"
    shutil.copytree(frozen / "joint-1", "a/storage/volumes")
    shutil.copytree(frozen / "mounted-1", "a", dirs_exist_ok=True)
    for each in ("a", "a/programs"):
        os.chmod(each, 0o700)
    record = Path("a/mounted/NcMi8n-1")
    boot = Path("/proc/sys/kernel/random/boot_id").read_bytes().strip()
    record.write_bytes(re.sub(rb"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", boot, record.read_bytes()))  # otherwise it only keeps the files
    start("a")
    assert shell("cat v/step w/step left/result", "--volume", "v=v", "--volume", "w=w", "--volume", "left=left") == "1\n1\nprecious\n"
    assert fetch("marked") == {"f": b"old"} and fetch("marked@2") == {"f": b"new"}


if __name__ == "__main__":
    run_case(globals()[sys.argv[1]])
