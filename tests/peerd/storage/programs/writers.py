"""Five programs' data in one folder: writers.py write FOLDER RECEIPTS | check FOLDER

Each store has numbered rows that name the start that wrote them. A writer appends to a file of receipts outside the volume what it has
found at its start, and each row once that is durable. `check` runs each program's own check, and prints the starts of the rows.
"""

import contextlib
import http.server
import json
import os
import random
import sqlite3
import subprocess
import sys
import threading
import time
import traceback
from pathlib import Path
from typing import Any

import lmdb


def padding(number):
    return random.Random(number).randbytes(300).hex()


class Sqlite:
    pause = 0.04

    def __init__(self, mode):
        self.db = sqlite3.connect(f"{mode}.db", isolation_level=None)
        self.db.executescript(f"""PRAGMA journal_mode = {mode}; PRAGMA cache_size = 5; PRAGMA wal_autocheckpoint = 50; BEGIN;
            CREATE TABLE IF NOT EXISTS t(id INTEGER PRIMARY KEY, start, text, touches); CREATE INDEX IF NOT EXISTS i ON t(text); COMMIT""")

    def count(self):
        return self.db.execute("SELECT count(*) FROM t").fetchone()[0]

    def add(self, number, start):
        self.db.execute("BEGIN")
        self.db.execute("INSERT INTO t VALUES(?, ?, ?, 0)", (number, start, padding(number)[:100]))
        self.db.executemany("UPDATE t SET touches = touches + 1 WHERE id = ?", [(random.randint(1, number),) for _ in range(20)])
        time.sleep(0.005)
        self.db.execute("COMMIT")

    def check(self):
        assert self.db.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        rows = self.db.execute("SELECT id, start, touches FROM t ORDER BY id").fetchall()
        assert sum(each[2] for each in rows) == 20 * len(rows)
        return [each[:2] for each in rows]


class Lmdb:
    """It writes through a mapping."""

    pause = 0.04

    def __init__(self):
        self.db = lmdb.open("lmdb", map_size=32 << 20, writemap=True)

    def count(self):
        return self.db.stat()["entries"]

    def add(self, number, start):
        with self.db.begin(write=True) as change:
            change.put(b"%09d" % number, f"{start} {padding(number)}".encode())

    def check(self):
        with self.db.begin() as reading:
            rows = [(int(key), *value.decode().split()) for key, value in reading.cursor()]
        assert len(rows) == self.count() and all(each[2] == padding(each[0]) for each in rows)
        return [each[:2] for each in rows]


class Git:
    pause = 0.35

    def __init__(self):
        Path("git").mkdir(exist_ok=True)
        for each in Path("git").rglob("*.lock"):  # as after any crash
            each.unlink()
        self.git("init", "-q", "--template=")

    @staticmethod
    def git(*words):
        settings = ["-c", "user.name=test", "-c", "user.email=test", "-c", "gc.auto=0"]
        return subprocess.run(["git", "-C", "git", *settings, *words], check=True, capture_output=True, text=True).stdout

    def count(self):
        return int(self.git("rev-list", "--all", "--count"))

    def add(self, number, start):
        Path("git/file").write_text(padding(number))
        self.git("add", "file")
        self.git("commit", "-qm", f"{number} {start}")

    def check(self):
        self.git("fsck", "--strict", "--no-dangling")
        return [(int(each.split()[0]), each.split()[1]) for each in self.git("log", "--all", "--reverse", "--format=%s").splitlines()]


class Log:
    """It stays open, and a progress file counts its rows."""

    pause = 0.02

    def __init__(self):
        self.file = os.open("log", os.O_RDWR | os.O_CREAT | os.O_APPEND)
        self.lines = Path("log").read_text().splitlines()

    def count(self):
        return len(self.lines)

    def add(self, number, start):
        os.write(self.file, f"{number} {start}\n".encode())
        Path("next").write_text(str(number))
        os.replace("next", "progress")

    def check(self):
        progress = int(Path("progress").read_text()) if Path("progress").exists() else 0
        rows = [(int(each.split()[0]), each.split()[1]) for each in self.lines]
        # Each start may have ended between its last row and the progress.
        assert progress <= len(rows) and len({each[1] for each in rows[progress:]}) == len(rows) - progress, (progress, len(rows))
        return rows


STORES: dict[str, Any] = {"delete": lambda: Sqlite("delete"), "wal": lambda: Sqlite("wal"), "lmdb": Lmdb, "git": Git, "log": Log}


def write(name, start, receipts, is_open):
    try:
        store = STORES[name]()
        number = store.count()
        os.write(receipts, f"{name} {start} {number}\n".encode())
        is_open.wait()
        while True:
            number += 1
            store.add(number, start)
            os.write(receipts, f"{name} {start} {number}\n".encode())
            time.sleep(store.pause * 2 * random.random())
    except Exception:  # noqa: BLE001
        traceback.print_exc()
        os._exit(1)


def main():
    os.chdir(sys.argv[2])
    if sys.argv[1] == "check":
        print(json.dumps({name: make().check() for name, make in STORES.items()}))
        return
    start, receipts = str(time.time_ns()), os.open(sys.argv[3], os.O_WRONLY | os.O_APPEND)
    is_open = threading.Barrier(len(STORES) + 1)
    for name in STORES:
        threading.Thread(target=write, args=(name, start, receipts, is_open), daemon=True).start()
    is_open.wait()
    with contextlib.suppress(KeyboardInterrupt):
        http.server.HTTPServer(("127.0.0.1", int(os.environ["PORT"])), http.server.BaseHTTPRequestHandler).serve_forever()


if __name__ == "__main__":
    main()
