"""Takes the last release from git, and asks its own CMake files for its programs and tests. Nothing of its library is compiled."""

import json
import re
import shutil
import subprocess
from dataclasses import dataclass
from functools import cache
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]
BUILD = TOP / "build/release"
WORK = BUILD / "previous"
COMMIT = Path(__file__).with_name("commit").read_text().strip()

# The files of tests/cluster that run the examples. They become the program test_examples.
EXAMPLE_CASES = ("examples", "first_examples", "collatz", "cholesky", "inference", "process")
TEST_COMMAND = re.compile(r"build/release/bin/(docs_\w+|orders)|docs/tutorials/.*")
INCLUDE = re.compile(r'^# *include *[<"]([^>"]+)[>"]', re.MULTILINE)


@dataclass(frozen=True)
class Program:
    sources: list[Path]
    includes: list[str]
    definitions: list[str]
    options: list[str]
    libraries: list[str]


@cache
def text_of(path):
    return path.read_text(errors="replace")


def read_targets(build):
    """Returns the targets of CMake's file API by name. Their dependencies are names too."""
    reply = build / ".cmake/api/v1/reply"
    index = json.loads(max(reply.glob("index-*.json")).read_text())
    model = json.loads((reply / index["reply"]["codemodel-v2"]["jsonFile"]).read_text())
    targets = [json.loads((reply / each["jsonFile"]).read_text()) for each in model["configurations"][0]["targets"]]
    return {each["name"]: each | {"needs": [need["id"].partition("::")[0] for need in each.get("dependencies", [])]} for each in targets}


def configure(source, build, *options):
    query = build / ".cmake/api/v1/query/codemodel-v2"
    query.parent.mkdir(parents=True, exist_ok=True)
    query.touch()
    done = subprocess.run(["cmake", "-S", source, "-B", build, *options], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise SystemExit(f"{done.stdout}{done.stderr}error: cannot configure {source}")


class Release:
    def __init__(self):
        self.top = WORK / COMMIT
        self.build = self.top / "build/release"  # where its tests and pages look
        self.bin = self.build / "bin"
        if not (self.top / "unpacked").exists():
            archive = subprocess.run(["git", "archive", COMMIT], cwd=TOP, capture_output=True, check=False)
            if archive.returncode != 0:
                raise SystemExit(f"error: this checkout lacks the commit {COMMIT} of the last release; run git fetch --unshallow")
            shutil.rmtree(self.top, ignore_errors=True)
            self.bin.mkdir(parents=True)
            (self.top / "build/tools").mkdir()
            subprocess.run(["tar", "-x", "-C", self.top], input=archive.stdout, check=True)
            for each in (TOP / "build/tools").iterdir():
                if each.name != "python":  # with it, CMake would put the release's own package into build/release/python
                    (self.top / "build/tools" / each.name).symlink_to(each)
            (self.top / "unpacked").touch()
        compiler = re.search(r"^CMAKE_CXX_COMPILER:\w+=(.*)", (BUILD / "CMakeCache.txt").read_text(), re.MULTILINE)
        assert compiler
        off = ("COVEY_CUDA", "COVEY_LIBTORCH", "COVEY_BUILD_BENCH", "COVEY_BUILD_COMPILE_TESTS", "COVEY_INSTALL")
        configure(self.top, self.build, "-GNinja", f"-DCMAKE_CXX_COMPILER={compiler[1]}", "-DCMAKE_CXX_FLAGS_RELEASE=-O2",
                  "-DCMAKE_DISABLE_PRECOMPILE_HEADERS=ON", *(f"-D{name}=OFF" for name in off))
        self.targets = read_targets(self.build)

    def files_of(self, sources):
        """Returns the sources with the release's headers that they include, apart from the library's."""
        found, pending = set(), list(sources)
        while pending:
            file = pending.pop()
            if file not in found:
                found.add(file)
                roots = (file.parent, *(self.top / each for each in ("tests", "tools", "examples", "bench")))
                for name in INCLUDE.findall(text_of(file)):
                    pending += [(root / name).resolve() for root in roots if (root / name).is_file()][:1]
        return found

    def sources_of(self, name):
        return [self.top / each["path"] for each in self.targets[name]["sources"] if "compileGroupIndex" in each]

    def is_unchanged(self, name):
        """Returns whether this checkout has the same sources for the target."""
        pairs = [(file, TOP / file.relative_to(self.top)) for file in self.files_of(self.sources_of(name))]
        return all(other.exists() and text_of(other) == text_of(file) for file, other in pairs)

    def programs(self):
        """Returns the targets of the examples and the manual's programs."""
        executables = {name: each["paths"]["source"] for name, each in self.targets.items() if each["type"] == "EXECUTABLE"}
        return sorted(name for name, folder in executables.items() if re.match("examples|docs/code", folder) or name == "docs_payroll")

    def example_cases(self):
        """Returns a Catch2 program of one unit."""
        unit = self.top / "example_cases.cpp"
        if not unit.exists():
            unit.write_text("".join(f"#include <cluster/{name}.cpp>\n" for name in EXAMPLE_CASES))
        return Program([unit], [str(self.top / "tests")], [], ["-O0"], ["covey_test_support"])

    def program(self, name, current):
        """Returns how to build the target with the libraries in `current`."""
        target = self.targets[name]
        fragments = [word for each in target["link"].get("commandFragments", []) for word in each["fragment"].split()
                     if each["role"] == "libraries"]
        archives = [found[1] for word in fragments if (found := re.fullmatch(r"(?:.*/)?lib(covey_\w+)\.a", word))]
        libraries = [each for each in dict.fromkeys(archives) if each in current and each != "covey_lean"]
        libraries += [word for word in dict.fromkeys(fragments) if re.match(r"/.*\.so|-l|-Wl,-rpath,", word) and str(self.top) not in word]
        for folder in re.findall(r"(?<!\S)-L(\S+)", " ".join(each["fragment"] for each in target["link"].get("commandFragments", []))):
            libraries += [f"-L{folder}", f"-Wl,-rpath,{folder}", "-Wl,--allow-shlib-undefined"]  # of an optional dependency
        groups = target["compileGroups"]
        includes = [each["path"] for each in groups[0].get("includes", []) if Path(each["path"]) != self.top / "include"]
        definitions = dict.fromkeys(each["define"] for group in groups for each in group.get("defines", []))
        flags = " ".join(each["fragment"] for each in groups[0].get("compileCommandFragments", []))
        # Some tests need an example that computes at full speed.
        options = ["-O0"] if "-O0" in flags or target["paths"]["source"] != "examples" else []
        options += [word for word in flags.split() if word.startswith("-D")]  # from pkg-config
        return Program(self.sources_of(name), includes, list(definitions), options, libraries)

    def program_tests(self):
        """Yields the name, command and properties of each test of the manual's programs."""
        for test in json.loads(subprocess.check_output(["ctest", "--show-only=json-v1"], cwd=self.build, text=True))["tests"]:
            words = [word.removeprefix(f"{self.top}/") for word in test.get("command", [])]
            if test["name"].startswith("docs.") and any(map(TEST_COMMAND.fullmatch, words)):
                yield test["name"], test["command"], {each["name"]: each["value"] for each in test["properties"]}
