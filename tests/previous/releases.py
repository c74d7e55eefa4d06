"""Takes a release from git, and asks its own CMake files for its programs and tests. Nothing of its library is compiled."""

import hashlib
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
RELEASES = {"0.5": "172c136c", "0.4": "22a8d5b8", "0.3": "ecad3f18", "0.2": "b5e6f32", "0.1": "9d9b082"}

# Catch2 programs with cases that run peerd or the examples.
CATCH_PROGRAMS = {"test_cluster", "test_jobs", "test_job_hosts", "test_apps"}
# The files of tests/cluster that have such cases. The others test the runtime.
CLUSTER_CASES = re.compile("examples|first_examples|collatz|cholesky|inference|commands|dashboard|jobs|keys|peerd|crashes|pauses|process")
TEST_COMMAND = re.compile(r"tests/(peerd|app|autoscale)/.*\.py|build/release/bin/(test_observe|docs_\w+|orders)")
# The Python tests that download models or packages.
DOWNLOADING = {"test_apps_images.py", "test_models.py", "test_stage.py"}
INCLUDE = re.compile(r'^# *include *[<"]([^>"]+)[>"]', re.MULTILINE)
# The parts of peerd that tests of its commands use as tools. They are compiled from the release too.
TOOLS = {"cron.hpp", "http_tracker.hpp", "libraries.hpp", "oom_kills.hpp"}


@dataclass(frozen=True)
class Program:
    target: str
    file: str  # its name in bin/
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
    def __init__(self, version):
        self.version = version
        self.top = WORK / version
        self.build = self.top / "build/release"  # where its tests look
        self.bin = self.build / "bin"

    def prepare(self):
        commit = RELEASES[self.version]
        if not (self.top / "unpacked").exists():
            archive = subprocess.run(["git", "archive", commit], cwd=TOP, capture_output=True, check=False)
            if archive.returncode != 0:
                raise SystemExit(f"error: this checkout lacks the commit {commit} of release {self.version}; run git fetch --unshallow")
            shutil.rmtree(self.top, ignore_errors=True)
            self.bin.mkdir(parents=True)
            subprocess.run(["tar", "-x", "-C", self.top], input=archive.stdout, check=True)
            (self.top / "build/tools").symlink_to(TOP / "build/tools")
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

    def parts_of_peerd(self, sources):
        return {file for file in self.files_of(sources) if file.is_relative_to(self.top / "tools")}

    def uses_internals(self, sources):
        parts = self.parts_of_peerd(sources)
        return bool(parts - self.files_of(each for each in parts if each.name in TOOLS))

    def sources_of(self, target):
        return [self.top / each["path"] for each in target["sources"] if "compileGroupIndex" in each]

    def without_private_cases(self, source):
        """Returns a unit of a Catch2 program without the files that test the runtime or peerd's internals, or None if nothing is left."""

        def is_kept(file):
            is_of_runtime = file.parent == self.top / "tests/cluster" and not CLUSTER_CASES.fullmatch(file.stem)
            return not is_of_runtime and not self.uses_internals([file])

        if source.suffix != ".cxx":  # not one of CMake's unity files
            return source if is_kept(source) else None
        text = "".join(f'#include "{name}"\n' for name in INCLUDE.findall(text_of(source)) if is_kept(Path(name)))
        unit = source.with_suffix(".public.cpp")
        if not unit.exists() or unit.read_text() != text:
            unit.write_text(text)
        return unit

    def program(self, name, current):
        """Returns how to build the target with the libraries in `current`, or None if it needs more than a user's program has."""
        target = self.targets[name]
        sources, libraries = self.sources_of(target), []
        if name in CATCH_PROGRAMS:
            if "covey_test_process" in target["needs"]:
                sources += self.sources_of(self.targets["covey_test_process"])
            sources = list(filter(None, map(self.without_private_cases, sources)))
            while more := {each.with_suffix(".cpp") for each in self.parts_of_peerd(sources) if each.with_suffix(".cpp").exists()} - {*sources}:
                sources += sorted(more)
            libraries.append("covey_test_support")
        elif self.uses_internals(sources) or any(self.targets[each]["type"] == "SHARED_LIBRARY" for each in target["needs"]):
            return None
        fragments = [word for each in target["link"].get("commandFragments", []) for word in each["fragment"].split()
                     if each["role"] == "libraries"]
        archives = [found[1] for word in fragments if (found := re.fullmatch(r"(?:.*/)?lib(covey_\w+)\.a", word))]
        libraries += [each for each in dict.fromkeys(archives) if each in current and each != "covey_lean"]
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
        return Program(name, target["nameOnDisk"], sources, includes, list(definitions), options, libraries)

    def fingerprint(self, program, top=None):
        """Returns a hash of the program's files as they are below `top`. Equal programs of several releases are compiled once."""
        total = hashlib.sha256(repr([each for each in program.definitions if str(self.top) in each] if top is None else []).encode())
        for file in sorted(self.files_of(program.sources)):
            if not file.is_relative_to(self.build):
                other = (top or self.top) / file.relative_to(self.top)
                total.update(f"{file.relative_to(self.top)}\0{text_of(other) if other.exists() else ''}\0".encode())
        return total.hexdigest()

    def script_tests(self):
        """Returns the tests of peerd and of the manual's programs that are no Catch2 cases, as CTest lists them."""
        chosen = []
        for test in json.loads(subprocess.check_output(["ctest", "--show-only=json-v1"], cwd=self.build, text=True))["tests"]:
            properties = {each["name"]: each["value"] for each in test["properties"]}
            words = [word.removeprefix(f"{self.top}/") for word in test.get("command", [])]
            is_wanted = any(map(TEST_COMMAND.fullmatch, words)) and not {"full", "test_relay"} & set(properties.get("LABELS", []))
            if is_wanted:
                chosen.append((test["name"], test["command"], properties))
        return chosen

    def python_tests(self):
        return sorted(each for each in self.top.glob("tests/python/test_*.py") if each.name not in DOWNLOADING)

    def wanted_programs(self):
        """Returns the targets of the examples, the manual and the Catch2 programs, and the programs that their tests name."""
        executables = {name: each for name, each in self.targets.items() if each["type"] == "EXECUTABLE"}
        wanted = {name for name, each in executables.items() if re.match("examples|docs/code", each["paths"]["source"])}
        wanted |= CATCH_PROGRAMS & executables.keys()
        cases = [self.without_private_cases(each) for name in CATCH_PROGRAMS & wanted for each in self.sources_of(executables[name])]
        files = [*self.files_of(filter(None, cases)), *self.top.glob("tests/peerd/**/*.py"), *self.top.glob("tests/app/*.py")]
        text = "".join(map(text_of, [*files, *self.python_tests(), *self.bin.glob("test_observe")])) + repr(self.script_tests())
        words = set(re.findall(r"\w+", text))
        helpers = {name for name, each in executables.items() if each["paths"]["source"].startswith("tests") and not name.startswith("test_")}
        return sorted(wanted | (helpers & words))
