"""usage: examples.py PROGRAM

Checks an example under the faults that it claims to survive, with COVEY_SIM_SEEDS seeds or 20. Where an example only prints its
result, replays must print what the run without faults prints.
"""

import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]
ANY = ""  # every kind but restarts
# A call with a target, and an actor without replicas, need their peer. Others may not declare it dead, and it may not leave.
MILD = "pauses=1,partitions=1,delays=1,joins=1,max_fault_length=1s"
# One replica outlives one loss.
ONE_LOSS = "kills=1,lost_hosts=1,pauses=1,delays=1,joins=1,leaves=1,max_faults=1"

# name: [(settings, arguments, the part of the output that is the result)]
CLAIMS: dict[str, list[tuple[str, list[str | Path], str | None]]] = {
    "hello": [(MILD, [], None)],
    "search": [(MILD, ["patent", TOP / "LICENSE", "3"], r"(?s) +\d+  .*")],
    "bigfile": [(MILD, [TOP / "LICENSE"], r"\d+ lines")],
    "counter": [(MILD + ",peers=2", [], None)],
    "parameter_server": [(MILD + ",peers=2", [], None)],
    "failures": [("pauses=1,partitions=1,delays=1,max_fault_length=1s", [], r"the others go on.*")],
    "primes": [(ANY, ["3000000"], r"\d+ primes")],
    "collatz": [(ANY, ["3000"], r"longest.*")],
    "mandelbrot": [(ANY, ["--size", "256x128", "--iterations", "20"], r"\d+ tiles, ")],
    "wordcount": [(ANY, [TOP / "examples/wordcount"], r"[\d,]+ words, [\d,]+ different")],
    "uts": [(ANY, ["-d", "7"], r"nodes \d+ depth \d+")],
    "cholesky": [(ANY, ["5", "8"], None), ("delays=1,joins=1", ["5", "8", "--kill"], None)],
    "kmeans": [(ONE_LOSS, ["2000", "3"], r"(?s)  0\.\d{9}.*")],
    "chat": [(ANY, ["lobby", "anna", "--say", "5", "--hear", "5"], r"anna: \d")],
    "data_parallel": [
        (ONE_LOSS, ["--steps", "30", "--points", "20"], r"loss .* are right"),
        ("delays=1,joins=1", ["--steps", "30", "--points", "20", "--kill", "15"], r"loss .* are right"),
    ],
    # It checks its own result. A commit at every step puts the faults into the commits.
    "heat": [
        ("kills=1,partitions=2,joins=1,max_fault_length=20s", ["2", "8", "1"], None),
        ("kills=3,lost_hosts=1,pauses=1,partitions=2,joins=1,leaves=1,restarts=2", ["2", "8", "1", "--durable"], None),
    ],
    "inference": [(ANY, ["--seconds", "1", "--rate", "20"], None)],
    "nightly": [("kills=1,lost_hosts=1,pauses=1,partitions=1,delays=1,joins=1,leaves=1,restarts=2", [], r"total \d+")],
    "tune_hartmann": [(ANY, ["--trials", "8"], r"best .*")],
}


def simulate(program, settings, arguments, folder):
    command = [program, f"--covey-simulate={settings}", *arguments]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{' '.join(map(str, command))}\n{done.stdout}{done.stderr}"
    return done


def main():
    program = Path(sys.argv[1]).resolve()
    seeds = int(os.environ.get("COVEY_SIM_SEEDS", "20"))
    for settings, arguments, result in CLAIMS[program.name.removeprefix("simulated_")]:
        with tempfile.TemporaryDirectory() as folder:
            summary = simulate(program, f"{settings},seeds={seeds}", arguments, folder).stderr
            print(summary, end="")
            assert int(re.findall(r"with (\d+) fault", summary)[0]) >= seeds // 2
            if result is None:
                continue
            right = set(re.findall(result, simulate(program, f"{settings},seed=0,faults=none", arguments, folder).stdout))
            assert right
            for seed in range(1, seeds // 4 + 1):
                output = simulate(program, f"{settings},seed={seed}", arguments, folder).stdout
                assert set(re.findall(result, output)) == right, f"seed {seed} prints:\n{output}\nand not {right}"


main()
