"""The stored formats of a shared cluster keep opening: formats.py samples|record

samples/shared-1.tar.gz is a state directory without its keys, from `record`. Never edit it: a new version gets a sample of its own.
"""

import sys
import tarfile
from pathlib import Path

from harness import run_case, until
from shared_cluster import Cluster, write

SAMPLE = Path(__file__).parent / "samples/shared-1.tar.gz"


def record():
    cluster = Cluster(storage=None)
    admin, alice = cluster.admin, cluster.add("alice")
    cluster.add("bob")
    admin("remove", "bob")
    admin("quota", "set", "alice", "--cpus", "1")
    alice("secret", "set", "TOKEN", stdin="value")
    alice("secret", "share", "TOKEN", "carol")
    script = Path(write("task.sh", '#!/bin/sh\ntest "$1" = good -o -e "$COVEY_JOB_STORAGE/fixed" && echo "$1"\n'))
    script.chmod(0o755)
    alice("submit", "--id", "sweep", "--each-line", "-", "./task.sh", stdin="good\nbad one\n\nbad two\n", code=1)
    assert cluster.daemons["one"].stop() == 0
    write("one/cluster/options.json", Path("one/cluster/options.json").read_text().replace(str(Path.cwd()) + "/", ""))
    with tarfile.open(SAMPLE, "x:gz") as archive:
        for each in ("state.db", "audit.log", "removed.json", "cluster/options.json", *(f"programs/{blob.name}" for blob in Path("one/programs").iterdir() if blob.is_file())):
            archive.add(f"one/{each}", each)


def samples():
    cluster = Cluster(storage=None)
    admin, address = cluster.admin, cluster.daemons["one"].address
    assert cluster.daemons["one"].stop() == 0
    Path("one/state.origin").unlink()
    with tarfile.open(SAMPLE) as archive:
        archive.extractall("one")
    admin.start("up", "--state-dir", "one", "--bind", address).expect("(up at)")
    accounts = until(lambda: admin.json("accounts"))
    assert [(each["name"], each["role"], each["removed"]) for each in accounts] == [
        ("admin", "administrator", False), ("alice", "user", False), ("bob", "user", True), ("one", "machine", False)]
    assert admin.json("quota list") == [{"owner": "alice", "cpus": 1, "gpus": None, "memory_mib": None}]
    assert admin.json("secret share") == [{"name": "alice~TOKEN", "user": "carol", "access": "use"}]
    assert ("admin", "account remove", "bob") in [(each["who"], each["action"], each["object"]) for each in admin.json("audit")]
    alice = cluster.add("alice")
    assert alice.job("sweep")["tasks"] == {"total": 3, "succeeded": 1, "failed": 2, "running": 0}
    write("one/storage/users/alice/fixed", "")
    alice("rerun", "sweep")
    assert alice("logs", "sweep") == "[2] bad one\n[4] bad two\n"


if __name__ == "__main__":
    run_case({"samples": samples, "record": record}[sys.argv[1]])
