"""Release 0.5 (commit 172c136c) wrote study.db for this script."""

import sys
from pathlib import Path

from covey import tune


def fit(x):
    return x


# The study's hash includes the interpreter's path, so that must be the same on each machine.
Path("python").write_text(f'#!/bin/sh\nexec "{sys.executable}" "$@"')
Path("python").chmod(0o755)
sys.executable = "../../python"
found = tune.run(fit, {"x": tune.choice(1, 2)}, minimize="cost", sample="grid", study="study.db", concurrency=1, quiet=True)
print(found.best.parameters, found.best.metrics)
