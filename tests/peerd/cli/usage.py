"""--help is plain text, and an alias does what its main name does. Usage: usage.py CASE"""

import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path

from harness import PEERD, Process, peerd, run_case

GROUPS_WITH_REMOVE = ("app", "schedule", "secret", "keys", "volume", "journal", "queue")


def entries(*path: str) -> Iterator[tuple[str, str]]:
    """Yields the name and help of every command, option and argument."""
    for heading, body in re.findall(r"^([A-Z]\w+):\n((?:  .*\n)+)", peerd(*path, "--help"), re.MULTILINE):
        for entry, name in re.findall(r"^(  (\S+).*\n(?:   .*\n)*)", body, re.MULTILINE):
            yield " ".join((*path, name)), entry
            if heading not in ("Options", "Arguments"):
                yield from entries(*path, name)


def help_text() -> None:
    found = dict(entries())
    for entry in found.values():
        # Any other capitals after a colon describe a validator that help.cpp does not know.
        assert not re.search(r"\b(U?INT|TEXT|FLOAT|REQUIRED)\b|:(?!PORT|MAX|NAME)[A-Z{]", entry), entry
        assert max(map(len, entry.splitlines())) <= 100, entry
    expected = {
        "up --job-lease": "--job-lease DURATION .* <2 to 86400 s> <default: 15 s> <needs: --state-dir>",
        "up --advertise": "--advertise ADDRESS<:PORT> [^<]* <variable: COVEY_ADVERTISE>",
        "up --worker": "--worker Run [^<]* <needs: --join, --state-dir> <not with: --autoscale, --create-store, --no-jobs, --recover>",
        "top --sort": "--sort CHOICE .* <one of: load, calls, name> <default: load>",
        "submit --ranks": r"--ranks N\|MIN:MAX Start .*",
        "wait JOB": "JOB The job's id <required>",
    }
    for name, pattern in expected.items():
        assert re.fullmatch(pattern, " ".join(found[name].split()).replace("[", "<").replace("]", ">")), found[name]
    assert "Usage: peerd schedule add [OPTIONS] PROGRAM [ARGUMENTS]\n" in peerd("schedule", "add", "--help")
    assert "examples:" in peerd("--help")
    assert "examples:" not in peerd("drain", "--help")


def completion() -> None:
    def complete(*words: str) -> list[str]:
        return [line.partition("\t")[0] for line in peerd("__complete", *words).splitlines()]

    for group in GROUPS_WITH_REMOVE:
        assert complete(group, "rem") == ["remove"]
        assert complete(group, "remove", "--addr") == ["--address"]
    for command in ("run", "submit"):
        assert complete(command, "--max-rest") == ["--max-restarts"]
        assert complete(command, "--max-restarts", "1", "") == [":programs"]


def start_daemon() -> None:
    peerd("keygen", "key")
    os.environ.update(COVEY_KEY_FILE=str(Path("key").resolve()), XDG_CACHE_HOME=str(Path.cwd()))
    daemon = Process(PEERD, "up", "--json", "--bind", "127.0.0.1:0", "--state-dir", "state", "--secrets-key", "key", "--job-lease", "300")
    os.environ["COVEY_ADDRESS"] = daemon.wait_for("up")["address"]


def restarts() -> None:
    start_daemon()
    for command in ("run", "submit"):
        starts = Path(command).resolve()
        peerd(command, "--ranks", "1", "--max-restarts", "1", "sh", "-c", f"echo start >> '{starts}'; exit 7", code=7)
        assert starts.read_text("utf-8") == "start\n" * 2


def remove() -> None:
    start_daemon()
    Path("file").write_text("text", "utf-8")
    peerd("secret", "set", "doomed", stdin="text")
    peerd("volume", "put", "doomed", "file")
    peerd("schedule", "add", "--name", "doomed", "--cron", "0 0 1 1 *", "true")
    for group in ("secret", "volume", "schedule"):
        assert "doomed" in peerd(group, "list")
        peerd(group, "remove", "doomed")
        assert "doomed" not in peerd(group, "list")


run_case({"help": help_text, "completion": completion, "restarts": restarts, "remove": remove}[sys.argv[1]])
