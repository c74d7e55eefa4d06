"""An image's writable layer on Debian 12's kernel, whose tmpfs has no user attributes. Usage: layers.py layers"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

from guest import boot, finish, need_guest, require_guest, run_off_first_root
from harness import PEERD, run_case, skip

REPLACE = "cat /opt/package/module && rm -r /opt/package && mkdir /opt/package && echo /opt/package/*"


def run_image(cache, *wrapper):
    command = [*wrapper, "env", f"XDG_CACHE_HOME={cache}", PEERD, "run", "--ranks", "1", "--max-restarts", "0", "--image", "./root"]
    done = subprocess.run([*command, "sh", "-c", REPLACE], capture_output=True, text=True, check=False)
    print(done)
    return done


def mounted():
    require_guest()
    assert os.uname().release.startswith("6.1."), "this test is for a kernel before 6.6"
    Path("root/bin").mkdir(parents=True)
    Path("root/opt/package").mkdir(parents=True)
    Path("root/opt/package/module").write_text("old\n")
    shutil.copy("/busybox/busybox", "root/bin")
    for name in ("sh", "cat", "rm", "mkdir"):
        Path("root/bin", name).symlink_to("busybox")
    os.chmod(".", 0o755)
    Path("/mnt").mkdir(exist_ok=True)
    subprocess.run(["mount", "/dev/vda", "/mnt"], check=True)
    os.chmod("/mnt", 0o1777)
    nobody = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"]
    for cache in ("/mnt/root", "/mnt/root", "/mnt/nobody"):  # the second run finds the image unchanged
        done = run_image(cache, *(nobody if cache.endswith("nobody") else []))
        assert done.returncode == 0 and done.stdout == "old\n/opt/package/*\n" and "warning" not in done.stderr
        assert not list(Path(cache).rglob(".layer-*"))
    done = run_image("/tmp/in-memory")
    assert "the image is read-only on this host" in done.stderr and "Read-only file system" in done.stderr


def layers():
    need_guest("bwrap", "setpriv", "mke2fs")
    if "--overlay" not in subprocess.check_output(["bwrap", "--help"], text=True):
        skip("it needs bubblewrap 0.11")
    subprocess.run(["mke2fs", "-q", "-t", "ext4", "disk", "128M"], check=True)
    finish(boot("inside", GUEST_DISK="disk"))


run_case({"layers": layers, "inside": lambda: run_off_first_root("mounted"), "mounted": mounted}[sys.argv[1]])
