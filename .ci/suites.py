#!/usr/bin/env python3
"""Answers questions about the suites of suites.ini, and keeps the record of those that have passed."""

import argparse
import configparser
import fcntl
import functools
import re
import sys
from pathlib import Path

from inputs import TableError, Tree

TOP = Path(__file__).resolve().parent.parent
TABLE = TOP / ".ci/suites.ini"
RECORD = ".ci/passed"
HEADER = "# The hash of the inputs with which each suite last passed. Written by .ci/run and .ci/full.\n"
# What builds and runs every suite. Headers of tests/support count where they are included.
COMMON = ("CMakeLists.txt", "CMakePresets.json", ".ci/steps.sh", "tools/test", "tools/lib.sh", "tests/support/main.cpp")
TEST_SETTINGS = ("tests/support/*.cmake", "tests/support/*.supp", "tests/support/pch.hpp", "tests/support/catch3")


class Suites:
    def __init__(self) -> None:
        self.table = configparser.ConfigParser()
        self.table.read_string(read_text(TABLE), TABLE.name)
        for name in self.table.sections():
            row = self.table[name]
            if not {"about", "run"} <= row.keys() <= {"about", "run", "modules", "paths", "minutes", "covers", "labels"}:
                raise TableError(f"{name} needs the keys about and run, and may have modules, paths, minutes, covers and labels")
            if "labels" in row and ("minutes" in row or not re.fullmatch(r"\w+(\s+\w+)*", row["labels"])):
                raise TableError(f"the labels of {name} must be words, and it may not have minutes")
            if not all(self.table.has_section(part) and not self.covered_by(part) for part in self.covered_by(name)):
                raise TableError(f"{name} may cover only suites that exist and cover no others")
            if not re.fullmatch(r"[1-9][0-9]*", row.get("minutes", "1")):
                raise TableError(f"the minutes of {name} must be a positive whole number")
            if "labels" in row:
                row["labels"] = " ".join(row["labels"].split())  # `run` has them on one line

    @functools.cached_property
    def tree(self) -> Tree:
        return Tree(TOP, ignored=RECORD)

    def select(self, names: list[str]) -> list[str]:
        for name in names:
            if not self.table.has_section(name):
                raise TableError(f'unknown suite "{name}"; see .ci/full --help')
        return names or self.table.sections()

    def covered_by(self, name: str) -> list[str]:
        return self.table[name].get("covers", "").split()

    def inputs(self, name: str) -> set[str]:
        row = self.table[name]
        patterns = [*COMMON, *TEST_SETTINGS, *row.get("paths", "").split()]
        if "tools/deps" in row["run"]:
            patterns.append("tools/deps")
        if "tools/lint" in row["run"]:
            patterns += ["tools/lint", ".clang-tidy"]
        if "minutes" not in row and "labels" not in row:
            patterns.append(".ci/recipes.sh")
        try:
            own = self.tree.inputs(row.get("modules", "").replace(",", " ").split(), patterns)
        except TableError as error:
            raise TableError(f"the inputs of {name} in {TABLE.name}: {error}") from None
        return own.union(*map(self.inputs, self.covered_by(name)))

    def digest(self, name: str) -> str:
        return self.tree.digest(self.inputs(name), self.table[name]["run"])

    def is_stale(self, name: str) -> bool:
        return (name, self.digest(name)) not in read_record()

    def update(self, name: str, digest: str, has_passed: bool) -> None:
        if has_passed and digest != self.digest(name):
            print(f"    {name} is not recorded, because its inputs changed while it ran")
            return
        with TABLE.open() as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            rows = {row for row in read_record() if self.table.has_section(row[0])} - {(name, digest)}
            if has_passed:
                current = {suite: self.digest(suite) for suite in (name, *self.covered_by(name))}
                rows = {row for row in rows if row[0] not in current} | current.items()
            (TOP / RECORD).write_text(HEADER + "".join(f"{suite} {passed}\n" for suite, passed in sorted(rows)), "utf-8")


def read_text(path: Path) -> str:
    try:
        return path.read_text("utf-8-sig")
    except UnicodeDecodeError:
        raise TableError(f"{path} must be saved as UTF-8") from None


def read_record() -> set[tuple[str, str]]:
    """Ignores other lines, such as those of a merge conflict: a suite without a matching line is merely unchecked."""
    text = read_text(TOP / RECORD) if (TOP / RECORD).exists() else ""
    return set(re.findall(r"^[ \t]*(\w+)[ \t]+([0-9a-f]+)[ \t]*$", text, re.MULTILINE))


def answer(suites: Suites, question: str, name: str) -> str:
    row = suites.table[name]
    if question == "list":
        length = f"{row['minutes']} min" if "minutes" in row else "always" if "labels" in row else "long"
        return f"  {name:16} {length:>6}  {'unchecked' if suites.is_stale(name) else 'passed':9}  {row['about']}"
    if question == "stale":
        return name if suites.is_stale(name) else ""
    if question == "due":
        return f"{name}:{row['minutes']}" if "minutes" in row and suites.is_stale(name) else ""
    if question == "required":
        return name if "labels" in row and suites.is_stale(name) else ""
    if question == "passed-labels":
        return row["labels"] if "labels" in row and not suites.is_stale(name) else ""
    if question == "inputs":
        return "\n".join(sorted(suites.inputs(name)))
    if question == "digest":
        return suites.digest(name)
    return row["run"] if question == "commands" else name


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    actions = parser.add_subparsers(dest="action", required=True)
    questions = {
        "list": "each suite's length, state and purpose",
        "names": "the names alone",
        "stale": "the suites that have not passed with today's inputs",
        "due": "the short ones among those, as NAME:MINUTES",
        "required": "those among them that have labels",
        "passed-labels": "the labels of the suites that have passed with today's inputs",
        "inputs": "the files that a suite depends on",
        "digest": "the hash of its inputs",
        "commands": "what it runs",
    }
    for action, text in questions.items():
        actions.add_parser(action, help=text).add_argument("suites", nargs="*")
    for action, outcome in (("record", "passed"), ("forget", "failed")):
        update = actions.add_parser(action, help=f"for runner.sh: a suite has {outcome} with these inputs")
        update.add_argument("suites", nargs=1)
        update.add_argument("digest")
    options = parser.parse_args()
    try:
        suites = Suites()
        for name in suites.select(options.suites):
            if options.action not in questions:
                suites.update(name, options.digest, has_passed=options.action == "record")
            elif text := answer(suites, options.action, name):
                print(text)
    except configparser.InterpolationError as error:
        sys.exit(f"error: {error.option} of {error.section} in {TABLE.name}: {error}")
    except (TableError, configparser.Error) as error:
        sys.exit(f"error: {error}")


if __name__ == "__main__":
    main()
