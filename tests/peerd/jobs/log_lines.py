"""Long lines of a job's output arrive as the program wrote them. Usage: log_lines.py CASE"""

import json
import subprocess
import sys
from pathlib import Path

from autoscale.cluster import Cluster
from harness import PEERD, peerd, run_case

LINES = [*("x" * length for length in (0, 3999, 4000, 4001, 8000, 65536, 1 << 20)), "€" * 3000, "x" + "😀" * 100000, "end"]


def printing(lines):
    """Returns a command that prints the lines, and their text."""
    text = "".join(each + "\n" for each in lines)
    Path("text").write_bytes(text.encode())
    return ["cat", str(Path("text").absolute())], text


def run(*arguments):
    """Fails unless the output is valid UTF-8."""
    return subprocess.run([PEERD, *arguments], capture_output=True, encoding="utf-8", timeout=300, check=True)


def submitted():
    Cluster().start_daemon("head")
    command, text = printing(LINES)
    assert run("submit", "--id", "long", *command).stdout == text == run("logs", "long").stdout
    assert run("logs", "--tail", "2", "long").stdout.splitlines() == LINES[-2:]
    assert [each.partition(" ")[2] for each in run("logs", "--timestamps", "long").stdout.splitlines()] == LINES
    assert [json.loads(each)["line"] for each in peerd("logs", "--json", "long").splitlines()] == LINES

    command, text = printing(["€" * 900000])
    assert run("submit", *command).stdout == text
    result = subprocess.run([PEERD, "submit", "--array", "1", *command], capture_output=True, encoding="utf-8", timeout=300, check=False)
    assert result.returncode == 1 and "has a line above 1 MiB" in result.stderr, result.stderr
    assert "".join(each.removeprefix("[1] ") for each in result.stdout.splitlines()) + "\n" == text
    assert result.stderr.count("a line above 1 MiB was split") == result.stdout.count("\n") - 1 == 2


def launched():
    limit = 2 << 20
    command, _ = printing([*LINES, "x" * limit, "x" * (limit + 1), "€" * 700000])
    output = run("run", "--ranks", "2", "sh", "-c", '[ "$RANK" = 0 ] || "$@"', "sh", *command).stdout
    split = ["x" * limit, "x" * limit, "x", "€" * (limit // 3), "€" * (700000 - limit // 3)]
    assert output.splitlines() == ["[1] " + each for each in LINES + split], [len(each) for each in output.splitlines()]
    assert "a line above 2 MiB" in peerd("run", "--ranks", "2", *command, code=1)


run_case({"submitted": submitted, "launched": launched}[sys.argv[1]])
