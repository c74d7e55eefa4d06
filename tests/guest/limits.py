"""The cgroups of jobs, under the real unit file and in what container runtimes set up. Usage: limits.py limits [PART...]"""

import json
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from guest import ROOT, boot, finish, need_guest, require_guest
from harness import PEERD, Process, peerd, run_case, until

CGROUPS = Path("/sys/fs/cgroup")
SERVICE = CGROUPS / "system.slice/peerd.service"
HOG = "dd if=/dev/zero of=/dev/null bs=500M count=1"
# It drops the process group and the mark by which descendants are found without cgroups.
ESCAPE = """echo $(bash -c 'ulimit -x unlimited; setsid sh -c "echo \\$\\$; trap \\"\\" TERM; exec sleep 3000 >&- 2>&-" &')"""


def shell(command):
    return subprocess.run(command, shell=True, check=True, stdout=subprocess.PIPE, text=True).stdout


def submit(name, script, *options, code=0):
    return peerd("submit", "--id", name, *options, "./job", script, code=code)


def job(name):
    return next(each for each in json.loads(peerd("ps", "--all", "--json")) if each["job"] == name)


def is_running(pid):
    try:
        return Path(f"/proc/{pid}/cmdline").read_bytes() != b""
    except OSError:
        return False


def start_bystander(script="echo $$"):
    submit("bystander", f"{script}; sleep 3000", "-d", "--requeues", "0")
    return int(until(lambda: peerd("logs", "bystander")))


def check_killed(name, cause, *options):
    errors = submit(name, HOG if not options else f"{HOG}; sleep 3000", *options, code=137)
    ended = job(name)
    print(name, ended["state"], ended["reason"])
    assert ended["state"] == "failed" and f"out of memory: {cause}" in ended["reason"] and cause in errors, (ended, errors)


def under_systemd():
    shell(f"mount -t tmpfs tmp /usr/local/bin && cp '{PEERD}' /usr/local/bin && mkdir /etc/covey && cp key /etc/covey/cluster.key")
    Path("/etc/covey/peerd.conf").write_text("PEERD_OPTIONS=--state-dir /var/lib/peerd --job-lease 300 --cpus 4\n")
    additions = Path(shutil.copy(ROOT / "tools/deploy/peerd.service", "/etc/systemd/system") + ".d")
    additions.mkdir()
    (additions / "test.conf").write_text("[Service]\nMemoryMax=200M\nStandardOutput=append:/tmp/log\nTimeoutSec=600\n")
    shell("systemctl start peerd")
    log = Path("/tmp/log")
    assert "are enforced" in until(log.read_text, lambda text: "up at" in text), log.read_text()
    bystander = start_bystander(ESCAPE)

    check_killed("greedy", "it exceeded --memory-mib 32", "--memory-mib", "32")
    check_killed("unlimited", "its daemon had none left")
    submit("modest", "dd if=/dev/zero of=/dev/null bs=16M count=1", "--memory-mib", "32")
    assert "memory" not in submit("killed", "kill -9 $$", "--memory-mib", "32", code=137)
    assert submit("cpus", "cat /sys/fs/cgroup$(cut -d: -f3 /proc/self/cgroup)/cpu.max", "--cpus", "2") == "200000 100000\n"
    assert not is_running(int(submit("parent", ESCAPE)))
    until(lambda: [each.name for each in SERVICE.glob("jobs/*/") if each.is_dir()], lambda names: names == ["bystander.0.1"])
    assert is_running(bystander) and log.read_text().count("up at") == 1

    shell("systemctl kill --kill-who=main -s KILL peerd")
    assert until(log.read_text, lambda text: text.count("up at") == 2).count("are enforced") == 2
    assert not is_running(bystander)
    check_killed("again", "it exceeded --memory-mib 16", "--memory-mib", "16")
    shell("systemctl stop peerd")
    assert "leaving" in log.read_text()


def make_container(name):
    """Returns a cgroup as the kubelet makes it, and the start of a command that runs in it."""
    (CGROUPS / "cgroup.subtree_control").write_text("+cpu +memory")
    group = CGROUPS / name
    group.mkdir()
    (group / "memory.max").write_text("200M")
    (group / "memory.oom.group").write_text("1")
    return group, ["sh", "-c", f'echo 0 > {group}/cgroup.procs && exec "$@"', "sh"]


def in_namespace(mode):
    return ["unshare", "-Cm", "sh", "-c", f'umount {CGROUPS} && mount -t cgroup2 -o {mode} none {CGROUPS} && exec "$@"', "sh"]


def start_daemon(name, *wrapper):
    daemon = Process(*wrapper, PEERD, "up", "--json", "--state-dir", name, "--job-lease", "300")
    daemon.wait_for("up")
    return daemon


def doctor(*wrapper):
    findings = json.loads(subprocess.run([*wrapper, PEERD, "doctor", "--json"], capture_output=True, check=False).stdout)
    return next(each["found"] for each in findings if each["about"] == "cgroup")


def without_delegation():
    group, enter = make_container("plain")
    assert "not enforced" in doctor(*enter, *in_namespace("ro"))
    daemon = start_daemon("plain", *enter)  # as root, it could write there
    bystander = start_bystander()
    check_killed("unlimited", "its daemon's container was nearly full")
    assert is_running(bystander) and "oom_kill 0" in (group / "memory.events").read_text()
    assert not (group / "daemon").exists() and not (group / "cgroup.subtree_control").read_text().strip()
    os.setxattr(group, "user.delegate", b"1")
    assert "other processes" in doctor(*enter)
    daemon.kill()


def in_writable_container():
    _, enter = make_container("writable")
    assert "are enforced" in doctor(*enter, *in_namespace("rw"))
    daemon = start_daemon("writable", *enter, *in_namespace("rw"))
    bystander = start_bystander(ESCAPE)
    check_killed("unlimited", "its daemon had none left")
    assert is_running(bystander)
    daemon.child.send_signal(signal.SIGKILL)
    until(lambda: not is_running(bystander))


def inside():
    require_guest()
    peerd("keygen", "key")
    os.environ["COVEY_KEY_FILE"] = os.path.abspath("key")
    Path("job").write_text('#!/bin/sh\neval "$1"\n')
    os.chmod("job", 0o700)
    for part in (under_systemd, without_delegation, in_writable_container):
        if part.__name__ in sys.argv[2:] or not sys.argv[2:]:
            part()
            print("passed:", part.__name__)


def limits():
    need_guest("/usr/lib/systemd/systemd")
    finish(boot("inside", *sys.argv[2:], GUEST_SYSTEMD=1))


run_case({"limits": limits, "inside": inside}[sys.argv[1]])
