"""Runs the pipeline example on three hosts in network namespaces, and takes away the actor's. test_models.py starts it in a namespace.

usage: pipeline_on_hosts.py QUERY MODEL_FOLDER LINES_FILE. It prints the pipeline's output.
"""

import re
import subprocess
import sys
from pathlib import Path

from hosts import running, start_cluster
from support import LIMIT_S, program, started, until


def main(query, model, lines_file):
    launch, lose = start_cluster()
    with open("errors", "w") as errors:
        job = running.enter_context(started(*launch, program("python_pipeline"), query, model, stdin=subprocess.PIPE, stderr=errors))

    def model_hosts():
        assert job.poll() in (None, 0), Path("errors").read_text()
        return [int(each) for each in re.findall(r"the model runs at 10\.77\.0\.(\d)", Path("errors").read_text())]

    lines = Path(lines_file).read_text().splitlines(keepends=True)
    job.stdin.write("".join(lines[:128]))
    job.stdin.flush()
    print("".join(job.stdout.readline() for _ in range(64)), end="")
    victim = until(model_hosts)[0]
    lose(victim)
    job.stdin.write("".join(lines[128:]))
    job.stdin.close()
    print(job.stdout.read(), end="")
    assert job.wait(LIMIT_S) == 0 and sorted(model_hosts()) == [2, 3], Path("errors").read_text()


with running:
    main(*sys.argv[1:])
