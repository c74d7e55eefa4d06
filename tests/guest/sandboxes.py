"""The bounds of sandboxes that need a cgroup. Usage: sandboxes.py sandboxes PROCESS_OWNER [PART...]"""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

from guest import boot, finish, need_guest, require_guest, run_off_first_root
from harness import PEERD, Process, peerd, run_case, until

CGROUPS = Path("/sys/fs/cgroup")
NOBODY = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"]
MODEST = "dd if=/dev/zero of=/dev/null bs=8M count=1 && echo fits"
# The hog is not the command itself, so only the end of the whole sandbox ends that.
GREEDY = f"{MODEST}; dd if=/dev/zero of=/dev/null bs=100M count=1; sleep 3000"


def enter(name, *, delegate=False):
    """Returns a new cgroup, and the start of a command that runs in it."""
    group = CGROUPS / name
    group.mkdir()
    if delegate:
        os.setxattr(group, "user.delegate", b"1")
    return group, ["sh", "-c", f'echo 0 > {group}/cgroup.procs && exec "$@"', "sh"]


def owner(script, *options):
    return [sys.argv[2], "run", os.path.abspath("root"), script, *options]


def output_of(*argv):
    result = subprocess.run(argv, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    print(result.stdout)
    return result.stdout


def check_killed(output):
    for each in ("fits\n", "status: the sandbox ran out of memory", "sampled: 0", "bystander: exit code 0"):
        assert each in output, output


def without_delegation():
    group, wrapper = enter("plain")  # as root, it could write there
    output = output_of(*wrapper, *owner("true", "memory_mib", "32"))
    assert "memory_mib cannot be enforced" in output and "is not delegated" in output, output
    assert not list(group.glob("*/cgroup.procs"))


def delegated():
    group, wrapper = enter("delegated", delegate=True)
    check_killed(output_of(*wrapper, *owner(GREEDY, "memory_mib", "32")))
    assert not list(group.glob("sandbox.*"))

    group, wrapper = enter("killed", delegate=True)
    killed = Process(*wrapper, *owner("while :; do :; done", "cores", "0.25"))

    def throttled():
        return [each.parent for each in group.glob("sandbox.*/cpu.stat") if "nr_throttled 0" not in each.read_text()
                and (each.parent / "cpu.max").exists() and (each.parent / "cpu.max").read_text() == "25000 100000\n"]

    assert (until(throttled)[0] / "memory.max").read_text() == f"{1 << 30}\n"
    killed.kill()
    until(lambda: not list(group.glob("sandbox.*")))


def unprivileged():
    group, wrapper = enter("user")
    subprocess.run(["chown", "-R", "65534", group], check=True)
    user = [*wrapper, *NOBODY, "env", "XDG_CACHE_HOME=/tmp/nobody"]
    check_killed(output_of(*user, *owner(f"{MODEST}; dd if=/dev/zero of=file bs=1M count=100; sleep 3000", "memory_mib", "32")))


def in_a_job():
    peerd("keygen", "key")
    os.environ["COVEY_KEY_FILE"] = os.path.abspath("key")
    Path("job").write_text('#!/bin/sh\n"$@" || exit 7\n')
    os.chmod("job", 0o700)
    group, wrapper = enter("peerd.service", delegate=True)
    Process(*wrapper, PEERD, "up", "--json", "--state-dir", "state", "--job-lease", "300").wait_for("up")
    peerd("submit", "--id", "host", "--memory-mib", "300", "./job", *owner(GREEDY, "memory_mib", "32"), code=7)
    check_killed(peerd("logs", "host"))
    assert "memory" not in json.loads(peerd("ps", "--all", "--json"))[0]["reason"]
    assert "exceeded --memory-mib 80" in peerd("submit", "--id", "greedy", "--memory-mib", "80", "./job", *owner(GREEDY), code=137)
    until(lambda: not list(group.glob("jobs/*/cgroup.procs")))


def mounted():
    require_guest()
    Path("root/bin").mkdir(parents=True)
    shutil.copy("/busybox/busybox", "root/bin")
    for name in ("sh", "cat", "dd", "sleep"):
        Path("root/bin", name).symlink_to("busybox")
    os.chmod(".", 0o755)
    (CGROUPS / "cgroup.subtree_control").write_text("+cpu +memory")
    for part in (without_delegation, delegated, unprivileged, in_a_job):
        if part.__name__ in sys.argv[3:] or not sys.argv[3:]:
            part()
            print("passed:", part.__name__)


def inside():
    run_off_first_root("mounted", *sys.argv[2:])


def sandboxes():
    need_guest("bwrap", "setpriv")
    finish(boot("inside", *sys.argv[2:]))


run_case({"sandboxes": sandboxes, "inside": inside, "mounted": mounted}[sys.argv[1]])
