"""The program test_observe: it runs the case that its argument names, or lists the cases for support/register_cases.cmake."""

import sys

import cluster_views
import footprint
import hangs
import views
from harness import run_case

CASES = {
    "local": (views.local, "[waits]"),
    "hosted": (views.hosted, "[waits]"),
    "submitted": (views.submitted, "[waits]"),
    "app": (views.app, "[waits]"),
    "tokens": (views.tokens, "[waits]"),
    "roles": (views.roles, "[waits]"),
    "browser": (views.browser, "[busy]"),
    "plain": (cluster_views.plain, "[waits]"),
    "array": (cluster_views.array, "[waits]"),
    "steps": (cluster_views.steps, "[waits]"),
    "access": (cluster_views.access, "[waits]"),
    "faults": (cluster_views.faults, "[busy]"),
    "pages": (cluster_views.pages, "[busy]"),
    "busy_actor": (hangs.busy_actor, "[waits]"),
    "full_mailbox": (hangs.full_mailbox, "[waits]"),
    "missing_rank": (hangs.missing_rank, "[waits]"),
    "missing_member": (hangs.missing_member, "[waits]"),
    "wrong_tag": (hangs.wrong_tag, "[waits]"),
    "cycle": (hangs.cycle, "[waits]"),
    "blocked_worker": (hangs.blocked_worker, "[waits]"),
    "size": (footprint.size, "[waits]"),
    "launcher_size": (footprint.launcher_size, "[waits]"),
    "memory": (footprint.memory, "[waits]"),
    "libraries": (footprint.libraries, "[waits]"),
}

if sys.argv[1:] == ["--list-for-ctest"]:
    for name, (_, tags) in CASES.items():
        print(f'covey_register_case({name} {name} "{tags}[timeout=400]")')
elif len(sys.argv) == 2 and sys.argv[1] in CASES:
    run_case(CASES[sys.argv[1]][0])
else:
    sys.exit("usage: test_observe " + "|".join(CASES))
