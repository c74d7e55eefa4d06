"""Reads differences.ini, and compares the results of the last release's programs and commands with it."""

import configparser
import re
from dataclasses import dataclass
from pathlib import Path

TABLE = Path(__file__).with_name("differences.ini")
FAILED_COMMAND = re.compile(r"^    (?:exit code \d+|other output) +\w*\$ (.*?)(?: {2,}# .*| *\\)?$", re.MULTILINE)


@dataclass(frozen=True)
class Difference:
    title: str
    step: str


def read_differences(text):
    """Returns the listed tests by their names."""
    table = configparser.ConfigParser(interpolation=None)
    table.read_string(text, TABLE.name)
    listed: dict[str, Difference] = {}
    for title in table.sections():
        row = table[title]
        if set(row) != {"tests", "step"} or not all(row.values()):
            raise SystemExit(f"error: [{title}] in {TABLE.name} needs `tests` and `step`")
        listed |= dict.fromkeys(filter(None, row["tests"].splitlines()), Difference(title, " ".join(row["step"].split())))
    return listed


def failed_commands(output):
    """Returns the first line of each command that the summary of tools/readme-check reports, without its comment."""
    return FAILED_COMMAND.findall(output.rpartition("==> Commands of ")[2])


def compare(results, listed, is_complete):
    """Returns the problems, and the lines that report listed differences. `results` has "passed", "failed" or "skipped" for each test."""
    failed = sorted(name for name, result in results.items() if result == "failed")
    problems = [f"{name} differs with this build" for name in failed if name not in listed]
    if is_complete:
        problems += [f"{name} does not differ; remove it from {TABLE.name}" for name in listed if results.get(name, "passed") == "passed"]
    found: dict[Difference, list[str]] = {}
    for name in sorted(listed.keys() & failed):
        found.setdefault(listed[name], []).append(name)
    return problems, [f"{each.title}: {'; '.join(names)}\n    {each.step}" for each, names in found.items()]
