"""Runs an example on three hosts in network namespaces, and takes one away. test_models.py starts it in a namespace.

usage: script_on_hosts.py TEXT SCRIPT ARGUMENT... It prints the script's output, and loses host 2 after the first line with the text.
"""

import sys

from hosts import running, start_cluster
from support import started


def main(text, *command):
    launch, lose = start_cluster()
    job = running.enter_context(started(*launch, "--env", "HF_HUB_OFFLINE=1", sys.executable, *command))
    for line in job.stdout:
        print(line, end="", flush=True)
        if text and text in line:
            text = lose(2)
            print("host 2 is lost", flush=True)
    assert job.wait() == 0


with running:
    main(*sys.argv[1:])
