"""Commands either keep files together that belong together, or say that they do not: blends.py CASE"""

import contextlib
import shutil
import sqlite3
import sys
from pathlib import Path

from harness import client, control, peerd, run_case
from storage.disk import PYTHON
from storage.manage import fetch, listing, put, shell, start
from storage.state import said

ADD_ROWS = """import os, sqlite3, sys
db = sqlite3.connect("v/n.db", isolation_level=None)
db.executescript("pragma journal_mode=wal; create table if not exists t(x)")
db.executemany("insert into t values(randomblob(900))", [()] * int(sys.argv[1]))
db.close() if sys.argv[2] == "close" else os._exit(0)
"""


def count_rows(path):
    with contextlib.closing(sqlite3.connect(path)) as database:
        return database.execute("select count(*) from t").fetchone()[0]


def journals():
    start("a")
    for count, end in (("10", "close"), ("10", "die")):
        peerd("submit", "--volume", "v=v", PYTHON, "-c", ADD_ROWS, count, end)
    peerd("volume", "get", "v", "n.db", "single.db")
    peerd("volume", "put", "copy", "single.db", "other.db")
    assert sorted(fetch("copy")) == ["other.db", "other.db-wal"] and count_rows("single.db") == 20
    assert "leave out n.db-wal" in peerd("volume", "get", "v", "n.db", "-", code=1)
    try:
        cause = repr(client().read_file("v", "n.db"))
    except control("_control_errors").ConflictError as error:
        cause = error.cause
    assert "leave out n.db-wal" in cause
    peerd("volume", "remove", "copy", "other.db")
    assert fetch("copy") == {}

    peerd("volume", "get", "v", "/", "mirror")
    shutil.copy("mirror/n.db-wal", "orphan.db-wal")
    peerd("submit", "--volume", "v=v", PYTHON, "-c", ADD_ROWS, "100", "close")
    assert "warning" not in said("volume", "get", "--force", "v", "/", "mirror") and count_rows("mirror/n.db") == 120
    assert "orphan.db-wal exists" in peerd("volume", "get", "v", "n.db", "orphan.db", code=1)
    Path("mirror/old").touch()
    assert "such as mirror/old" in said("volume", "get", "--force", "v", "/", "mirror") and Path("mirror/old").exists()

    put("texts", {"travel": b"no database", "travel-journal": b"1"})
    peerd("volume", "get", "texts", "travel")
    peerd("volume", "remove", "texts", "travel")
    assert not Path("travel-journal").exists() and list(fetch("texts")) == ["travel-journal"]


def versions():
    def deploy(*options):
        return said("deploy", "--name", "web", "--ready-limit", "4m", *options, "--", PYTHON, "-m", "http.server", "--bind", "127.0.0.1", "{port}")

    start("a")
    put("v", {"model": b"old"})
    deploy("--volume", "v=v:ro")
    put("v", {"model": b"new", "later": b""})
    assert "keeps version 1 of the volume v" in deploy()
    assert "keeps version 1" not in deploy("--volume", "v=v:ro")

    peerd("volume", "get", "v", "/", "copy")
    assert "copy/later belongs to a later version" in peerd("volume", "get", "--force", "v@1", "/", "copy", code=1)
    assert Path("copy/model").read_text() == "new"


def outputs():
    start("a")
    options = ["--id", "job", "--output", "out"]
    script = f"mkdir out; touch out/one; [ -e '{Path.cwd()}/repaired' ] || {{ touch out/two; exit 4; }}"
    shell(script, *options, code=4)
    Path("repaired").touch()
    said("submit", "--resume", *options, "/bin/sh", "-ec", script)
    assert fetch("output-job") == {"out/one": b""}
    errors = said("submit", "--array", "1-3", "--output", "out", "/bin/sh", "-c", "mkdir out; touch out/$COVEY_TASK")
    assert "volume" not in "".join(line for line in errors.splitlines() if "warning" in line) and "replace" not in errors, errors
    Path("add.py").write_text(ADD_ROWS.replace("v/", "").replace('"n.db"', "sys.argv[3]"))
    peerd("submit", "--id", "alone", "--output", "n.db", PYTHON, "add.py", "7", "die", "n.db")
    peerd("submit", "--id", "tasks", "--array", "1-4", "--parallel", "1", "--output", "{task}.db", PYTHON, "add.py", "{task}", "die", "{task}.db")
    for job in ("alone", "tasks"):
        peerd("volume", "get", "output-" + job)
    assert count_rows("output-alone/n.db") == 7
    assert [count_rows(f"output-tasks/{task}.db") for task in range(1, 5)] == [1, 2, 3, 4]


MAPPER = """import mmap
with open("v/db/data.mdb", "rb") as file:
    memory = mmap.mmap(file.fileno(), 3, prot=mmap.PROT_READ)
with open("v/db/data.mdb", "r+b") as file:
    file.write(b"new")
print(memory[:].decode())
"""


def mapped():
    """A reader of LMDB maps its file before a writer opens it."""
    start("a")
    put("v", {"db/data.mdb": b"old"})
    shell("true", "--volume", "v=v")
    assert listing("volume", "list")[0]["version"] == 1
    assert peerd("submit", "--volume", "v=v", PYTHON, "-c", MAPPER) == "new\n"


def links():
    start("a")
    peerd("submit", "--volume", "v=v", PYTHON, "-c", ADD_ROWS, "10", "die")
    quiet = "cd v; mkdir -p images/cat train part; touch images/cat/1 log; ln -s ../images/cat train; ln -s ../n.db ../log part; ln -s /bin ../w ."
    assert "link" not in said("submit", "--volume", "v=v", "--volume", "w=w", "/bin/sh", "-ec", quiet)
    assert "in/cat is a link to a folder" in peerd("submit", "--volume", "v/train=in:ro", "/bin/true", code=1)
    assert "cat is a link to a folder" in peerd("volume", "get", "v", "train", code=1) and not Path("train").exists()
    peerd("volume", "get", "v", "part")
    peerd("volume", "get", "v")
    peerd("volume", "put", "copy", "v/part")
    assert count_rows("part/n.db") == 10 and "n.db-wal" in fetch("copy")
    errors = said("submit", "--volume", "v/part=p", "/bin/sh", "-c", "echo 1 >> p/log")
    assert "p/log replaces a link" in errors and "another has committed" not in errors

    assert "model is a link" in shell("ln -s $(mktemp) model", "--output", "model", code=1)


def upkeep():
    daemon = start("a")
    for i in range(3):
        put("v", {"f": b"%d" % i})
    peerd("volume", "retain", "v", "--keep", "2")
    peerd("volume", "prune", "v")
    assert fetch("v@2") == {"f": b"1"}
    peerd("volume", "prune", "v", "--keep", "1")
    assert "pruned" in peerd("volume", "get", "v@2", code=1)
    peerd("schedule", "add", "--name", "rare", "--cron", "@yearly", "--volume", "v=v:ro", "/bin/true")
    peerd("volume", "remove", "v", "f")
    assert fetch("v") == {}
    assert "only copy of these volumes: v;" in said("drain", "a") and daemon.child.wait(240) == 0


if __name__ == "__main__":
    run_case(globals()[sys.argv[1]])
