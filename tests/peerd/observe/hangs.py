"""Hung programs of different kinds, each diagnosed from the output of one command."""

import contextlib
import json
import os
import re
from pathlib import Path

from harness import PEERD, Process, peerd, until

PROGRAM = str(Path(os.environ["COVEY_TEST_JOB"]).with_name("observe_hangs"))
MEMBER = r"observe_hangs-\d"
TIME = r"[-\d.]+(?: \w+)?"


@contextlib.contextmanager
def hung(mode, peers=2):
    job = Process(PEERD, "run", "-n", str(peers), "--threads", "1", PROGRAM, mode)
    yield job
    job.stop()


def shows(job, command, *lines):
    """Waits until one output of the command has all these lines, whose columns are separated by `|` here."""
    patterns = [" +".join(line.split("|")) + " *$" for line in lines]
    until(lambda: list(Path(os.environ["XDG_RUNTIME_DIR"]).glob("covey/*")) or job.child.poll() is not None)
    until(lambda: peerd(command), lambda text: all(re.search(each, text, re.MULTILINE) for each in patterns))


def busy_actor():
    with hung("busy") as job:
        holds = "for account::add on observe_hangs-1, and holds the actor account"
        queued = 'for the actor "bank", which is running account::audit; called from observe_hangs-0'
        shows(job, "why", f"observe_hangs-0|1|{TIME}|account::transfer|{holds}", f"observe_hangs-1|1|{TIME}|account::add|{queued}")
        shows(job, "stack", f"observe_hangs-0|waiting|{TIME}|-|account::transfer: {holds}",
              rf"observe_hangs-1|suspended|{TIME}|observe_hangs-0|account::audit(\(\))?")
        members = json.loads(peerd("stack", "--json"))
        assert queued in [each["why"] for each in members[1]["waits"]], members
        assert "tell_waiting" in peerd("calls")
        assert json.loads(peerd("calls", "--json", "--pid", str(job.child.pid)))["functions"]


def full_mailbox():
    with hung("mailbox") as job:
        shows(job, "why", f'observe_hangs-0|1|{TIME}|account::flood|for space in the mailbox of the actor "bank"',
              f'observe_hangs-1|999|{TIME}|account::add|for the actor "bank", which is running account::audit; called from {MEMBER}')


def missing_rank():
    with hung("collective", 3) as job:
        missing = rf"all_reduce|for rank 1 \({MEMBER}\) to reach collective 1"
        shows(job, "why", *(f'{missing}; this is rank {rank} of the group "ranks"' for rank in (0, 2)))
        assert "covey::detail" not in peerd("why")


def missing_member():
    with hung("join", 2) as job:
        shows(job, "why", *(f'observe_hangs-{each}|1|{TIME}|join|for the ranks of the group "ranks": 2 of 3 have joined' for each in (0, 1)))
        assert "covey::detail" not in peerd("why")


def wrong_tag():
    with hung("tag", 3) as job:
        shows(job, "why", rf'receive|for rank 2 \({MEMBER}\) to send a message with tag 7; this is rank 0 of the group "ranks"',
              rf'receive|for rank 0 \({MEMBER}\) to send a message with tag 8; this is rank 2 of the group "ranks"')


def failure_of(mode):
    job = Process(PEERD, "run", "-n", "2", "--threads", "1", PROGRAM, mode)
    assert job.child.wait(240) != 0
    return job.output()


def cycle():
    near, far = "account::transfer on observe_hangs-0", 'account::transfer of the actor "bank" on observe_hangs-1'
    calls = "calls account::add, which waits for"
    output = failure_of("cycle")
    assert any(f"deadlock suspected: {a} {calls} {b}, which {calls} {a}; " in output for a, b in ((near, far), (far, near))), output
    assert "deadlock suspected: deadlock suspected" not in output, output


def blocked_worker():
    assert "deadlock suspected: peer::run() would block the peer's only worker" in failure_of("run")
