"""peerd and peerd-run stay small."""

import os
import re
import subprocess
from pathlib import Path

from harness import PEERD, Process, peerd, skip, until

MAX_STRIPPED_BYTES = 12_000_000
MAX_STRIPPED_LAUNCHER_BYTES = 400_000
MAX_IDLE_RESIDENT_BYTES = MAX_STRIPPED_BYTES + 12_000_000  # most of the program's file is resident


def need_release_build():
    if os.environ["COVEY_TEST_IS_RELEASE"] != "1":
        skip("peerd's size and memory are checked in release builds without sanitizers")


def stripped_bytes(program):
    subprocess.run(["strip", "-o", "stripped", program], check=True)
    stripped = os.path.getsize("stripped")
    print("stripped:", stripped, "bytes")
    return stripped


def size():
    need_release_build()
    assert stripped_bytes(PEERD) <= MAX_STRIPPED_BYTES


def launcher_size():
    need_release_build()
    assert stripped_bytes(Path(PEERD).with_name("peerd-run")) < MAX_STRIPPED_LAUNCHER_BYTES


def memory():
    need_release_build()
    peerd("keygen", "key")
    daemon = Process(PEERD, "up", "--bind", "127.0.0.1:0", "--key-file", "key", "--state-dir", "state")
    mesh = ["--address", daemon.expect(r"up at (\S+),"), "--key-file", "key"]
    peerd("submit", *mesh, "true")  # so that the records and the program cache have been used

    def resident_bytes():
        return 1024 * int(re.findall(r"VmRSS:\s*(\d+) kB", Path(f"/proc/{daemon.child.pid}/status").read_text())[0])

    print("resident:", until(resident_bytes, lambda resident: resident <= MAX_IDLE_RESIDENT_BYTES), "bytes")


def libraries():
    shared = subprocess.run(["ldd", PEERD], capture_output=True, text=True, check=True).stdout
    assert "libc." in shared and not re.search(r"lib(arrow|parquet|torch|c10)\w*\.so", shared), shared
    assert not re.search(rb"_ZN(5arrow|7parquet|5torch|3c10)", Path(PEERD).read_bytes())  # linked statically
