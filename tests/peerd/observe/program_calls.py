"""peerd has the remote functions that it shares with the programs of jobs and apps. Usage: program_calls.py names

A stored program is not rebuilt, and builds match functions by name, so never rename one of these.
"""

import re
import subprocess

from harness import PEERD, run_case, skip

SHARED = {
    "covey::detail::tell_call_statistics",
    "covey::detail::tell_failed_calls",
    "covey::detail::tell_metrics",
    "covey::detail::tell_names",
    "covey::detail::tell_rdma_statistics",
    "covey::detail::tell_running",
    "covey::detail::tell_spans",
    "covey::detail::tell_waiting",
    "covey::place::placement::tell_statistics",
}


def names():
    symbols = subprocess.run(["nm", "--demangle", PEERD], capture_output=True, text=True, check=True).stdout
    if not symbols:
        skip("peerd is stripped")
    exposed = set(re.findall(r"covey::expose<&\(?([\w:]+).*>::registration$", symbols, re.MULTILINE))
    assert exposed >= SHARED, f"missing: {sorted(SHARED - exposed)}"


run_case(names)
