"""Cuts the power of a daemon that is taking jobs, and boots it again."""

import os
import re
import signal
import subprocess
import sys
import time
from pathlib import Path

from guest import boot, finish, need_guest, require_guest
from harness import PEERD, Process, peerd, run_case

LINES = "".join(f"{n}\n" for n in range(1, 2001))


def start_daemon():
    require_guest()
    Path("/proc/sys/vm/dirty_writeback_centisecs").write_text("0")
    os.mkdir("/mnt")
    subprocess.run(["mount", "-o", "commit=3000", "/dev/vda", "/mnt"], check=True)
    peerd("keygen", "key")
    os.environ["COVEY_KEY_FILE"] = os.path.abspath("key")
    Process(PEERD, "up", "--json", "--state-dir", "/mnt/state", "--job-lease", "300").wait_for("up")


def program(name, text):
    """Each job has its own, which only the daemon's cache keeps."""
    Path(name).write_text(f"#!/bin/sh\necho {name}\n{text}\n")
    os.chmod(name, 0o700)
    return "./" + name


def before():
    start_daemon()
    Path("/mnt/never-synced").write_text("lost")
    for n in range(50):
        peerd("submit", "-d", "--cpus", "1", "--id", f"slow{n}", program(f"slow{n}", "[ -e /tmp/second-boot ] || sleep 3000"))
        print(f"acknowledged slow{n}.")
        peerd("submit", "--id", f"quick{n}", program(f"quick{n}", "seq 2000"))
        print(f"acknowledged quick{n}.")


def after():
    Path("/tmp/second-boot").touch()
    start_daemon()
    control = Path("/mnt/never-synced")
    assert not control.exists() or control.read_text() != "lost", "the cut has lost nothing, so it proves nothing"
    for job in sys.argv[2:]:
        peerd("wait", job)
        log = peerd("logs", job)
        assert log == f"{job}\n{LINES}" if job.startswith("quick") else log.endswith(f"{job}\n"), (job, log)
        print("kept", job)


def power_cut():
    need_guest("mke2fs")
    subprocess.run(["mke2fs", "-q", "-t", "ext4", "disk", "256M"], check=True)
    first = boot("before", GUEST_DISK="disk", GUEST_PIDFILE="pid")
    while "acknowledged quick1." not in first.output():
        assert first.child.poll() is None  # the guest has a time limit
        time.sleep(0.02)
    os.kill(int(Path("pid").read_text()), signal.SIGKILL)
    assert first.child.wait() == 125
    finish(boot("after", *re.findall(r"acknowledged (\w+)\.", first.output()), GUEST_DISK="disk"))


run_case({"power_cut": power_cut, "before": before, "after": after}[sys.argv[1]])
