#!/usr/bin/env python3
"""Times Python functions with two builds of the package: python_builds.py PYTHON PYTHON

Each Python has one build, whose peerd runs a daemon on loopback. The builds take turns, and each figure is a median.
"""

import contextlib
import json
import os
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

ROUNDS = 9
SCRIPT = """
import json, statistics, time, timeit
import covey
app = covey.App("bench")

@app.function()
def empty():
    pass

if __name__ == "__main__":
    start = time.perf_counter()
    with app.run():
        empty.call()
    whole = time.perf_counter() - start
    with app.run():
        warm = statistics.median(timeit.repeat(empty.call, number=1, repeat=1200)[200:])
    print(json.dumps({"app.run() with one call, ms": whole * 1e3, "warm call, us": warm * 1e6}))
"""


@contextlib.contextmanager
def cluster(python: str) -> Iterator[Callable[[], dict[str, float]]]:
    """Yields a function that runs the script on a daemon of that build."""
    peerd = subprocess.check_output([python, "-c", "import covey; print(covey.__path__[0])"], text=True).strip() + "/bin/peerd"
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        variables = os.environ | dict.fromkeys(("HOME", "XDG_CONFIG_HOME", "XDG_STATE_HOME", "XDG_CACHE_HOME", "XDG_RUNTIME_DIR"), folder)
        variables["COVEY_KEY_FILE"] = f"{folder}/key"
        Path(folder, "work").mkdir()
        Path(folder, "work/script.py").write_text(SCRIPT)
        for key in ("key", "secrets.key"):
            subprocess.run([peerd, "keygen", f"{folder}/{key}"], capture_output=True, check=True)
        command = [peerd, "up", "--json", "--bind", "127.0.0.1:0", "--state-dir", f"{folder}/state", "--storage", f"{folder}/storage"]
        command += ["--secrets-key", f"{folder}/secrets.key"]
        with subprocess.Popen(command, env=variables, stdout=subprocess.PIPE, text=True) as daemon:
            try:
                assert daemon.stdout is not None
                variables["COVEY_ADDRESS"] = json.loads(daemon.stdout.readline())["address"]
                yield lambda: dict(json.loads(subprocess.check_output([python, "script.py"], cwd=f"{folder}/work", env=variables)))
            finally:
                daemon.terminate()


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    with cluster(os.path.abspath(sys.argv[1])) as first, cluster(os.path.abspath(sys.argv[2])) as second:
        rounds = [(first(), second()) for _ in range(ROUNDS + 1)][1:]  # the first fills the daemons' caches
    for name in rounds[0][0]:
        before, after = (statistics.median(each[side][name] for each in rounds) for side in (0, 1))
        print(f"{name}: {before:.4g} and {after:.4g}, ratio {after / before:.2f}")


if __name__ == "__main__":
    main()
