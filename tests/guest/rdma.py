"""Runs tests/fabric/programs/verbs.cpp and `peerd doctor` on Soft-RoCE, with Debian's libfabric or a current one."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

from guest import ROOT, boot, finish, need_guest, require_guest
from harness import PEERD, run_case, skip

PROGRAM = Path(PEERD).parent / "fabric_verbs"
NOBODY = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"]


def limited(soft_kib, hard_kib=None):
    """An ordinary user with that limit of locked memory."""
    return ["prlimit", f"--memlock={soft_kib << 10}:{(hard_kib or soft_kib) << 10}", *NOBODY]


def run_cases(peers, cases, wrapper=(), has_both_cards=False):
    choose_card = '[ "${COVEY_ROLE:-}" = serve ] && card=rxe1 || card=rxe0; COVEY_RDMA_DEVICE=$card exec "$0" "$@"'
    if has_both_cards:
        choose_card = 'exec "$0" "$@"'
    command = [*wrapper, PEERD, "run", "-n", str(peers), "--max-restarts", "0", "/bin/sh", "-c", choose_card, PROGRAM, *cases]
    result = subprocess.run(command, cwd="/tmp", stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    print(result.stdout, end="")
    assert re.findall(r"ok (\w+) in ", result.stdout) == cases and result.returncode == 0, result.returncode


def check_doctor(verdict, cause, wrapper=()):
    result = subprocess.run([*wrapper, PEERD, "doctor", "--json"], cwd="/tmp", stdout=subprocess.PIPE, check=False)
    finding = next(each for each in json.loads(result.stdout) if each["about"] == "RDMA")
    print("doctor:", finding["is"], finding["found"])
    assert finding["is"] == verdict and re.search(cause, f"{finding['found']} -> {finding['advice']}"), finding
    assert result.returncode == (verdict == "bad")


def doctor():
    check_doctor("good", "verbs;ofi_rxm on rxe.* read 1 MiB")
    check_doctor("note", "read 1 MiB .* locked memory: 8192 KiB", limited(64, 8192))
    check_doctor("note", "no transfer works.*locked memory: 64 KiB", limited(64))
    check_doctor("note", "no transfer works.*locked memory: 3072 KiB", limited(3072))  # the port opens, and cannot connect
    check_doctor("bad", "no transfer works.* on absent0", ["env", "COVEY_RDMA_DEVICE=absent0"])
    for device in Path("/dev/infiniband").glob("uverbs*"):
        device.chmod(0o600)
    check_doctor("note", "no transfer works.*may not open /dev/infiniband/uverbs0", NOBODY)


def inside():
    require_guest()
    del os.environ["XDG_RUNTIME_DIR"]  # only root may enter it
    os.environ.update(COVEY_LINKS="network", COVEY_PROFILE="wan", COVEY_THREADS="1")
    if sys.argv[2:]:
        os.environ["LD_LIBRARY_PATH"] = sys.argv[2]
    version = subprocess.run(["fi_info", "--version"], capture_output=True, text=True, check=True).stdout
    print(version, end="")
    assert ("libfabric: 2." in version) == bool(sys.argv[2:])
    run_cases(3, ["objects", "direct", "collectives", "cancel", "loss", "slow", "outage", "killed"])
    run_cases(3, ["broadcast", "ranges", "killed_relay"])
    run_cases(2, ["locked_memory", "outage"], ["prlimit", f"--memlock={8 << 20}", "setpriv", "--bounding-set=-ipc_lock"])
    doctor()
    run_cases(2, ["card_down"], has_both_cards=True)
    check_doctor("bad", "no transfer works.*link of rxe0 is down", ["env", "COVEY_RDMA_DEVICE=rxe0"])


def need_cards():
    need_guest("ip", "tc", "rdma", "setpriv", "prlimit")
    if not Path("/etc/libibverbs.d/rxe.driver").exists():
        skip("the guest's cards need ibverbs-providers")


def rdma():
    need_cards()
    finish(boot("inside", GUEST_RDMA=1))


def rdma_current():
    need_cards()
    prefix = (ROOT / "build/tools/libfabric").resolve()
    if not (prefix / "lib/libfabric.so.1").exists():
        skip("a current libfabric is missing: tools/deps libfabric")
    finish(boot("inside", prefix / "lib", GUEST_RDMA=1, GUEST_SHARE=prefix))


run_case({"rdma": rdma, "rdma_current": rdma_current, "inside": inside}[sys.argv[1]])
