"""Programs that trust a disk, with overlapping writers on three daemons. Each judges its own files. The argument names the case.

The suite `volume_software` installs them, and runs this with their Python and PATH.
"""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from harness import PEERD, peerd, run_case, until, wait_for_job
from shared_cluster import Cluster
from storage.manage import gate, listing, log_of, shell, start, start_three

POSTGRESQL = Path(__file__).resolve().parents[3] / "examples/databases/postgresql"
MODEL = "sentence-transformers/all-MiniLM-L6-v2"


def python(name, text):
    """Returns the shell command that runs the text."""
    Path(f"{name}.py").write_text(text)
    return f"'{sys.executable}' -u '{os.path.abspath(name)}.py'"


def overlap(prepare, writers, check):
    """Each writer repeats its command, which gets its name and a number as $1 and $2, and their daemon is killed meanwhile.

    The input of `check` has a line "NAME NUMBER" for each command whose success the volume has.
    """
    daemons = start_three("--storage", os.path.abspath("storage"), lease="10")
    volume = ["--volume", "v=v", "--commit-every", "1"]
    shell(f"touch v/done; {prepare}", *volume)
    for name, command in writers.items():
        shell(f"""step() {{ {command}; }}
                  until [ -e '{os.path.abspath("enough")}' ]; do
                      number=$(date +%s%N); step {name} $number; echo {name} $number >> v/done; echo "done {name} $number"
                  done""", "-d", "--id", name, *volume)

    def committed():
        return peerd("volume", "get", "v", "done", "-").splitlines()

    def go_on(since):
        return until(committed, lambda lines: all(sum(each.startswith(name) for each in lines[len(since):]) >= 2 for name in writers))

    before = go_on([])
    [host] = [name for name in daemons if any(f"job {each}" in daemons[name].output() for each in writers)]
    os.environ["COVEY_ADDRESS"] = next(each.address for name, each in daemons.items() if name != host)
    daemons[host].kill()
    until(lambda: listing("ps"), lambda jobs: all(each["requeues"] for each in jobs if each["job"] in writers))
    go_on(committed())
    Path("enough").touch()
    for name in writers:
        assert wait_for_job(name).exit_code == 0, log_of(name)
    after = committed()
    last_steps = {re.findall(f"done ({name} [0-9]+)", log_of(name))[-1] for name in writers}
    assert after[:len(before)] == before and last_steps <= set(after), (before, after, last_steps)
    print(shell(f"exec < v/done; {check}", *volume))


def restic():
    """A backup runs beside a prune. The locks that the kill leaves name processes that are gone, so `unlock` removes them."""
    run = "RESTIC_PASSWORD=secret restic --no-cache --quiet --repo v/repository --retry-lock 3m"
    backup = f"""{run} unlock; mkdir -p data; head -c 2000000 /dev/urandom > data/junk; {run} backup --tag junk data
                 echo $2 | {run} backup --stdin --stdin-filename $2; sleep 5"""
    prune = f"{run} unlock; {run} forget --tag junk --keep-last 1 --group-by tags --prune; sleep 5"
    overlap(f"{run} init", {"backup": backup, "prune": prune}, f"""grep backup | while read -r _ number; do
                [ "$({run} dump --path /$number latest $number)" = $number ]
            done; {run} check --read-data""")


def delta():
    append = python("append", """
import deltalake, pyarrow, sys
for part in range(5):
    deltalake.write_deltalake("v/table", pyarrow.table({"row": [" ".join([*sys.argv[1:], str(part)])]}), mode="append")
""")
    check = python("check", """
import deltalake, sys
table = deltalake.DeltaTable("v/table")
rows = [each["row"] for each in table.to_pyarrow_dataset().to_table().to_pylist()]
assert len(rows) == len(set(rows)) == table.version() + 1 == len(list(table.history()))
assert {f"{line.strip()} {part}" for line in sys.stdin for part in range(5)} <= set(rows)
assert table.repair(dry_run=True)["files_removed"] == []
print(len(rows), "rows")
""")
    overlap(f"{append} first", {name: f"{append} $1 $2" for name in ("one", "two")}, check)


def sqlite():
    """Each transaction reads a counter and writes the next value."""
    insert = python("insert", """
import sqlite3, sys, time
database = sqlite3.connect("v/database", isolation_level=None, timeout=200)
database.executescript("pragma journal_mode=wal; create table if not exists rows(step, counter unique, filler)")
for _ in range(50):
    database.execute("insert into rows select ?, count(*), randomblob(3000) from rows", [" ".join(sys.argv[1:])])
    time.sleep(0.01)
""")
    check = python("check", """
import sqlite3, sys
database = sqlite3.connect("v/database")
assert database.execute("pragma integrity_check").fetchall() == [("ok",)]
assert database.execute("select count(*) - max(counter) from rows").fetchall() == [(1,)]
counts = dict(database.execute("select step, count(*) from rows group by step"))
assert all(counts[line.strip()] == 50 for line in sys.stdin)
print(sum(counts.values()), "rows")
""")
    overlap(f"{insert} first", {name: f"{insert} $1 $2" for name in ("one", "two")}, check)


def check_second_server(command):
    shutil.copytree(POSTGRESQL, "pg")
    Path("pg/table.sql").write_text("create table notes(text text)")
    programs = subprocess.check_output(["pg_config", "--bindir"], text=True).strip()
    script = ["--env", f"PATH={programs}:/usr/bin:/bin", "--working-dir", "pg", "--volume", "pg=data", "sh", "pg.sh"]

    def log():
        result = command("logs", "first")
        return result.stdout + result.stderr

    assert command("submit", "-d", "--id", "first", *script, "serve", "25871").returncode == 0
    assert "ready to accept" in until(log, lambda text: "ready to accept" in text or "FATAL" in text)
    second = command("submit", *script, "apply", "table.sql")
    assert second.returncode != 0 and 'lock file "postmaster.pid" already exists' in second.stdout + second.stderr, second
    command("stop", "first")
    command("wait", "first")
    later = command("submit", *script, "apply", "table.sql")
    assert later.returncode == 0 and "CREATE TABLE" in later.stdout, later


def postgresql():
    start_three("--storage", os.path.abspath("storage"))
    check_second_server(lambda *words: subprocess.run([PEERD, *words], capture_output=True, text=True, timeout=240, check=False))


def postgresql_of_user():
    check_second_server(Cluster(machines=3).add("alice").result)


def hugging_face():
    """All fetch the same weights, and each a file of its own."""
    os.environ["HF_HUB_ETAG_TIMEOUT"] = "3600"  # mirrors advise values that overflow the client's poll()
    start_three("--storage", os.path.abspath("storage"))
    download = python("download", f"""
import huggingface_hub, sys
huggingface_hub.snapshot_download("{MODEL}", allow_patterns=["config.json", "model.safetensors", sys.argv[1]])
""")
    own_files = {"a": "vocab.txt", "b": "tokenizer.json", "c": "modules.json"}
    for name, file in own_files.items():
        shell(f"echo mounted; {gate('go')}; HF_HOME=$PWD/cache {download} {file}", "-d", "--id", name, "--where", f"node={name}",
              "--volume", "models=cache:shared", "--commit-every", "1")
    until(lambda: all("mounted" in log_of(name) for name in own_files))
    Path("go").touch()
    for name in own_files:
        assert wait_for_job(name).exit_code == 0, log_of(name)
    check = python("check", f"""
import hashlib, huggingface_hub, pathlib
cache = huggingface_hub.scan_cache_dir()
assert not cache.warnings, cache.warnings
for file in pathlib.Path(huggingface_hub.hf_hub_download("{MODEL}", "config.json")).parent.iterdir():
    data = file.read_bytes()
    assert file.resolve().name in (hashlib.sha256(data).hexdigest(), hashlib.sha1(b"blob %d\\0" % len(data) + data).hexdigest())
    print(file.name)
""")
    names = shell(f"HF_HOME=$PWD/cache HF_HUB_OFFLINE=1 {check}", "--volume", "models=cache:ro").split()
    assert sorted(names) == sorted(["config.json", "model.safetensors", *own_files.values()])


def many_tasks():
    """Short tasks end beside a writer that keeps changing a large open file."""
    start("a", "--cpus", "4")
    writer = python("writer", f"""
import os, time
with open("v/large", "wb", buffering=0) as file:
    for _ in range(2048):
        file.write(os.urandom(1024) * 1024)
    print("written")
    while not os.path.exists({os.path.abspath("enough")!r}):
        os.pwrite(file.fileno(), os.urandom(8), 0)
        time.sleep(0.05)
""")
    shell(writer, "-d", "--id", "large", "--volume", "v=v")
    until(lambda: "written" in log_of("large"))
    shell("echo {task} >> v/log", "-d", "--id", "tasks", "--array", "1-1000", "--volume", "v=v")
    assert subprocess.run([PEERD, "wait", "tasks"], timeout=3000, check=False).returncode == 0, log_of("tasks")[-3000:]
    assert sorted(map(int, peerd("volume", "get", "v", "log", "-").split())) == list(range(1, 1001))
    Path("enough").touch()
    assert wait_for_job("large").exit_code == 0, log_of("large")


if __name__ == "__main__":
    run_case(globals()[sys.argv[1]])
