"""Boots a guest, which runs the calling script again with other arguments."""

import os
import platform
import shutil
import socket
import subprocess
import sys
from pathlib import Path

from harness import PEERD, Process, cleanup, skip

ROOT = Path(__file__).resolve().parents[2]
SCRIPT = os.path.abspath(sys.argv[0])
TIMEOUT = 1500


def need_guest(*programs):
    os.environ["PATH"] += ":/usr/sbin"
    if platform.machine() != "x86_64":
        skip("the guest needs an x86-64 host")
    for name in ("qemu-system-x86_64", "cpio", "apt-get", "/usr/bin/python3", *programs):
        if not shutil.which(name):
            skip(f"the guest needs {name}")


def boot(*arguments, **settings):
    shares = [ROOT, Path(PEERD).parent, settings.get("GUEST_SHARE")]
    settings.update(GUEST_SHARE=":".join(str(each) for each in shares if each), GUEST_TIMEOUT=TIMEOUT)
    inside = ["env", f"PYTHONPATH={ROOT}/tests/peerd", f"COVEY_TEST_PEERD={PEERD}", "/usr/bin/python3", "-uB", SCRIPT, *arguments]
    guest = Process("env", *(f"{name}={value}" for name, value in settings.items()), ROOT / "tests/guest/run", *inside)
    cleanup.callback(guest.stop)  # SIGKILL would leave qemu running
    return guest


def finish(guest):
    code = guest.child.wait()
    print(guest.output())
    assert code == 0


def run_off_first_root(*arguments):
    """bubblewrap cannot leave the kernel's first root file system, so this runs the script again with a copy mounted over it."""
    require_guest()
    script = 'mkdir /copy && mount --rbind / /copy && cd /copy && mount --move . / && exec chroot . "$@"'
    subprocess.run(["unshare", "-m", "sh", "-c", script, "sh", sys.executable, "-uB", SCRIPT, *arguments], check=True)


def require_guest():
    assert socket.gethostname() == "guest" and Path("/busybox").exists(), "this part changes the machine, so it runs only in the guest"
