"""Derives the files that a suite depends on from the module table, the #include lines of its sources, and the imports of its tests."""

import bisect
import fnmatch
import hashlib
import os
import posixpath
import re
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

INCLUDE = re.compile(rb'# *include *[<"]([\w./-]+)[>"]')
IMPORT = re.compile(rb"^ *(?:from|import) ([\w.]+)", re.MULTILINE)
IMPORT_ROOTS = ("tests/peerd", "tests/peerd/observe")  # the PYTHONPATH of peerd's tests
INCLUDE_ROOTS = ("include", "tests", "tools", "bench")
SOURCES = (".hpp", ".ipp", ".cpp", ".cu")


class TableError(Exception):
    """A table or an argument names something that does not exist."""


def read_modules(top: Path) -> dict[str, set[str]]:
    """Returns each module with those that it needs: the runtime's modules in earlier rows, and its NEEDS."""
    modules: dict[str, set[str]] = {}
    runtime: set[str] = set()
    for row in re.findall(r"^covey_module\((.*?)\)", (top / "cmake/modules.cmake").read_text("utf-8"), re.MULTILINE | re.DOTALL):
        name, kind, *options = row.split()
        needs = options[options.index("NEEDS") + 1 :] if "NEEDS" in options else []
        modules[name] = runtime | (set(needs) & modules.keys())
        if kind in ("lean", "runtime"):
            runtime.add(name)
    return modules


def list_files(top: Path) -> set[str]:
    """Returns the project's files, committed or not. A source archive has no Git to say which ones are ignored."""
    if (top / ".git").exists():
        listing = subprocess.check_output(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"], cwd=top)
        return {name for name in os.fsdecode(listing).split("\0") if os.path.isfile(f"{top}/{name}")}
    files: set[str] = set()
    for folder, children, names in os.walk(top):
        prefix = f"{folder}/".removeprefix(f"{top}/")
        children[:] = [child for child in children if child != "__pycache__" and prefix + child != "build"]
        files.update(prefix + name for name in names)
    return files


class Tree:
    """A checkout. Reads each file at most once."""

    def __init__(self, top: Path, ignored: str) -> None:
        self.top = top
        self.modules = read_modules(top)
        self.files = list_files(top) - {ignored}
        self.owners = {file: module for file in self.files if (module := self._find_owner(file))}
        self._sorted = sorted(self.files)
        self._module_files: dict[str, set[str]] = {module: set() for module in self.modules}
        for file, owner in self.owners.items():
            self._module_files[owner].add(file)
        self._matches: dict[str, set[str]] = {}
        self._scanned: dict[str, tuple[bytes, set[str]]] = {}

    def _find_owner(self, file: str) -> str | None:
        found = re.match(r"(include/covey|cmake)/([a-z]+)", file)
        if not found or file.endswith(".md") or file == "include/covey/src.hpp":
            return None
        if found[2] in self.modules:
            return found[2]
        return None if found[1] == "cmake" else "peer"

    def match(self, pattern: str) -> set[str]:
        if pattern not in self._matches:
            prefix = re.split(r"[*?\[]", pattern)[0]
            near = self._sorted[bisect.bisect_left(self._sorted, prefix) : bisect.bisect_left(self._sorted, prefix + chr(sys.maxunicode))]
            found = {*fnmatch.filter(near, pattern), *fnmatch.filter(near, pattern + "/*")}
            self._matches[pattern] = {file for file in found if pattern.endswith(".md") or not file.endswith(".md")}
        return self._matches[pattern]

    def _scan(self, file: str) -> tuple[bytes, set[str]]:
        """Returns the hash of a file's name, mode and content, and the files that it uses directly."""
        if file not in self._scanned:
            with open(f"{self.top}/{file}", "rb") as stream:
                content = stream.read()
                mode = b"x" if os.fstat(stream.fileno()).st_mode & 0o100 else b"-"
            used = set()
            if file.endswith(SOURCES):
                roots = (posixpath.dirname(file), *INCLUDE_ROOTS)
                used = {f"{root}/{name.decode()}" for name in INCLUDE.findall(content) for root in roots}
                used = {posixpath.normpath(path) if "./" in path else path for path in used}
                if folder := re.match(r"tools/peerd/\w+/", file):
                    used = {path for path in used if path.startswith(folder[0]) or not path.startswith("tools/peerd/")}
                used.add(file.rpartition(".")[0] + ".cpp")  # what implements a header
                used.update(file[: slash.end()] + "CMakeLists.txt" for slash in re.finditer("/", file))
            elif file.startswith("tests/") and file.endswith(".py"):
                folders = (posixpath.dirname(file), *IMPORT_ROOTS)
                used = {f"{each}/{name.decode().replace('.', '/')}.py" for name in IMPORT.findall(content) for each in folders}
            self._scanned[file] = hashlib.sha256(os.fsencode(file) + b"\0" + mode + content).digest(), used & self.files
        return self._scanned[file]

    def inputs(self, modules: Iterable[str], patterns: Iterable[str]) -> set[str]:
        """Returns the modules with their tests, the matching files, the shared CMake files, and all that these use."""
        pending = self.match("cmake") - self.owners.keys()
        for module in modules:
            if module not in self.modules:
                raise TableError(f"{module} is not in cmake/modules.cmake")
            pending |= self.match(f"tests/{module}") | self._files_of({module})
        for pattern in patterns:
            matches = self.match(pattern)
            if not matches:
                raise TableError(f"no file matches {pattern}")
            pending |= matches
        found: set[str] = set()
        while pending:
            found |= pending
            reached = {self.owners[file] for file in pending & self.owners.keys()}
            whole_modules = self._files_of(reached.union(*(self.modules[module] for module in reached)))
            pending = whole_modules.union(*(self._scan(file)[1] for file in pending)) - found
        return found

    def _files_of(self, modules: set[str]) -> set[str]:
        return set().union(*(self._module_files[module] for module in modules))

    def digest(self, files: Iterable[str], commands: str) -> str:
        total = hashlib.sha256(commands.encode())
        total.update(b"".join(sorted(self._scan(file)[0] for file in files)))
        return total.hexdigest()[:20]
