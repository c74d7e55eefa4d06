"""Reads differences.ini, and compares the results of the releases' tests with it."""

import configparser
from dataclasses import dataclass
from pathlib import Path

TABLE = Path(__file__).with_name("differences.ini")


@dataclass(frozen=True)
class Difference:
    title: str
    is_fault: bool


def read_differences(text):
    """Returns the listed tests by their full names, such as 0.4/setup.manual."""
    table = configparser.ConfigParser(interpolation=None)
    table.read_string(text, TABLE.name)
    listed: dict[str, Difference] = {}
    for title in table.sections():
        row = table[title]
        if set(row) not in ({"tests", "harmless"}, {"tests", "fault"}) or not all(row.values()):
            raise SystemExit(f"error: [{title}] in {TABLE.name} needs `tests`, and a reason under either `harmless` or `fault`")
        for line in filter(None, row["tests"].splitlines()):
            versions, _, name = line.partition("/")
            listed |= {f"{version}/{name}": Difference(title, "fault" in row) for version in versions.split(",")}
    return listed


def compare(results, listed, complete_versions):
    """Returns the problems, and the lines that report listed differences. `results` has "passed", "failed" or "skipped" for each test."""
    problems = []
    found: dict[Difference, list[str]] = {}
    for name, result in sorted(results.items()):
        if result == "failed" and name not in listed:
            problems.append(f"{name} fails with this build")
        elif result == "failed":
            found.setdefault(listed[name], []).append(name)
        elif result == "passed" and name in listed and listed[name].is_fault:
            problems.append(f"{name} passes now; remove it from {TABLE.name}")
    unknown = [name for name in listed if name not in results and name.partition("/")[0] in complete_versions]
    problems += [f"{name} is in {TABLE.name}, but its release has no such test" for name in unknown]
    notes = [f"{'KNOWN FAULT' if each.is_fault else 'harmless'}: {each.title}: {'; '.join(names)}" for each, names in found.items()]
    return problems, sorted(notes)
