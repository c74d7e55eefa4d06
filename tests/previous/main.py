"""Runs the tests of earlier releases, taken from git, against the build in build/release. See README.md."""

import argparse
import os
import re
import shutil
import subprocess
import sys
from xml.etree import ElementTree

from differences import TABLE, compare, read_differences
from releases import BUILD, CATCH_PROGRAMS, RELEASES, TOP, WORK, Release, configure, read_targets

PRODUCTS = ["peerd", "peerd-run", "peerd-sandbox", "peerd-gpudirect", "covey-sidecar", "covey-tune", "isolate_test"]
WITHOUT_WHEEL = "not needs_wheel and not test_pip_sends_covey_to_the_hosts"  # 0.4 has no mark for it
CORES = len(os.sched_getaffinity(0))
RESULTS = WORK / "results"
PYTHON = WORK / "python/bin/python"


def quoted(*words):
    return " ".join(f"[==[{word}]==]" for word in words)


def write_if_changed(path, text):
    if not path.exists() or path.read_text() != text:
        path.write_text(text)


def plan_programs(releases, current):
    """Writes programs.cmake. Returns this build's target for each (release, file in bin/)."""
    targets = {}
    lines: dict[str, str] = {}
    for release in releases:
        for name in release.wanted_programs():
            program = release.program(name, current)
            file = release.targets[name]["nameOnDisk"]
            is_unchanged = program and name not in CATCH_PROGRAMS and release.fingerprint(program) == release.fingerprint(program, TOP)
            if name in current and (program is None or is_unchanged):
                targets[release, file] = name
            elif program:
                own = targets[release, file] = f"previous_{name}_{release.fingerprint(program)[:8]}"
                lines.setdefault(own, f"covey_previous_program({own} SOURCES {quoted(*program.sources)} INCLUDES {quoted(*program.includes)} "
                                      f"DEFINITIONS {quoted(*program.definitions)} OPTIONS {quoted(*program.options)} "
                                      f"LIBRARIES {quoted(*program.libraries)})\n")
    write_if_changed(WORK / "programs.cmake", "".join(lines.values()))
    return targets


def build(*targets, is_quiet=False):
    command = ["cmake", "--build", BUILD, "-j", str(CORES), "--target", *sorted(set(targets)), "--", "-k", "0"]
    return subprocess.run(command, capture_output=is_quiet, check=False).returncode == 0


def install_programs(releases):
    """Fills each release's bin/ with this build's tools and its own programs. Returns whether each of those compiles, as a test."""
    configure(TOP, BUILD)
    targets = plan_programs(releases, read_targets(BUILD))
    configure(TOP, BUILD)
    current = read_targets(BUILD)
    products = [name for name in PRODUCTS if name in current]
    if not build(*products, "test_python"):
        sys.exit("error: this build has failed")
    broken = set() if build(*targets.values()) else {each for each in set(targets.values()) if not build(each, is_quiet=True)}
    results = {}
    for (release, file), target in [*targets.items(), *(((each, name), name) for each in releases for name in products)]:
        is_built = target not in broken
        (release.bin / file).unlink(missing_ok=True)
        if is_built:
            os.link(BUILD / current[target]["artifacts"][0]["path"], release.bin / file)  # confined jobs could not follow a symbolic link
        if target not in products:
            results[f"{release.version}/compile {file}"] = "passed" if is_built else "failed"
    for release in releases:
        for folder in filter(os.path.isdir, (BUILD / "bin").iterdir()):  # the libraries of this build's helper programs
            shutil.copytree(folder, release.bin / folder.name, dirs_exist_ok=True)
    return results


def make_python():
    """Makes a virtual environment with this build's package, and with PyTorch and the other libraries that the tests import."""
    base = TOP / "build/tools/python_libraries/bin/python"
    if not base.exists():
        sys.exit("error: the tests of the Python package need its libraries; run tools/deps python_libraries")
    subprocess.run([base, "-m", "venv", "--clear", "--system-site-packages", "--without-pip", PYTHON.parents[1]], check=True)
    (package,) = (BUILD / "python").glob("lib/*/site-packages/covey")
    copy = PYTHON.parents[1] / package.relative_to(BUILD / "python")  # a confined job could not follow links into the sources
    shutil.copytree(package, copy, ignore=shutil.ignore_patterns("bin", "__pycache__"))
    (copy / "bin").mkdir()
    for name in PRODUCTS:
        if (BUILD / "bin" / name).exists():
            os.link(BUILD / "bin" / name, copy / "bin" / name)


def register_tests(release):
    """Yields the lines of a CTestTestfile.cmake."""
    isolated = release.bin / "isolate_test"
    for name in sorted(CATCH_PROGRAMS & release.targets.keys()):
        yield f'covey_register_cases({release.version}/{name} {quoted(release.bin / name)} cluster 2 1 "")'
    for name, command, properties in release.script_tests():
        name = f"{release.version}/{name}"
        properties.pop("_BACKTRACE_TRIPLES", None)
        values = (";".join(each) if isinstance(each, list) else each for each in properties.values())
        yield f"add_test({quoted(name, isolated, *command)})"
        yield f"set_tests_properties({quoted(name)} PROPERTIES {' '.join(map(quoted, properties, values))})"
    for file in release.python_tests():
        name = f"{release.version}/{file.name}"
        pytest = [PYTHON, "-m", "pytest", "-q", "-s", "--tb=short", "-p", "no:cacheprovider", "-k", WITHOUT_WHEEL]
        own_folder = ["sh", "-c", 'exec "$@" --basetemp="$XDG_RUNTIME_DIR/pytest"', "sh"]
        yield f"add_test({quoted(name, isolated, *own_folder, *pytest, f'--junitxml={RESULTS / name}.xml', file)})"
        yield f"set_tests_properties({quoted(name)} PROPERTIES TIMEOUT 3600 PROCESSORS 2 COST 100 ENVIRONMENT {quoted(f'COVEY_TEST_BIN={release.bin}')})"


def outcome(case):
    if case.find("failure") is not None or case.find("error") is not None:
        return "failed"
    skip = case.find("skipped")
    if skip is None:
        return "passed"
    # CTest also calls a test skipped whose program is missing.
    return "failed" if case.get("status") == "notrun" and not skip.get("message", "").startswith("SKIP_") else "skipped"


def run_tests(releases, pattern):
    """Returns the outcome of each test. A function of pytest is one test with all its parameters."""
    shutil.rmtree(RESULTS, ignore_errors=True)
    RESULTS.mkdir()
    lines = [f"include({quoted(TOP / 'tests/support/register_cases.cmake')})", *(line for each in releases for line in register_tests(each))]
    (WORK / "CTestTestfile.cmake").write_text("\n".join(lines) + "\n")
    variables = {name: value for name, value in os.environ.items() if not name.startswith("PYTHON")} | {"COVEY_TEST_QUARTER_CORES": "1"}
    command = ["ctest", "-j", str(4 * CORES), "--output-junit", RESULTS / "all.xml", "--no-tests=error", "--max-width", "100", "-R", pattern]
    with subprocess.Popen(command, cwd=WORK, env=variables, stdout=subprocess.PIPE, text=True) as ctest:
        for line in ctest.stdout or ():
            if re.match(r" *\d+/\d+ Test ", line) and (" Passed " not in line or re.match(r" *\d*[05]0/", line)):
                print(line, end="", flush=True)
    if not (RESULTS / "all.xml").exists():
        sys.exit("error: CTest has run no test")
    results: dict[str, str] = {}
    for test in ElementTree.parse(RESULTS / "all.xml").iter("testcase"):
        name = test.attrib["name"]
        functions: dict[str, set[str]] = {}
        if (RESULTS / f"{name}.xml").exists():
            for case in ElementTree.parse(RESULTS / f"{name}.xml").iter("testcase"):
                functions.setdefault(f"{name}::{case.get('name', '').partition('[')[0]}", set()).add(outcome(case))
        results |= {each: next(kind for kind in ("failed", "passed", "skipped") if kind in kinds) for each, kinds in functions.items()}
        if not functions or (outcome(test) == "failed" and all("failed" not in kinds for kinds in functions.values())):
            results[name] = outcome(test)
    return results


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("versions", nargs="*", metavar="VERSION", help=f"of {', '.join(RELEASES)}; all by default")
    parser.add_argument("-R", dest="pattern", default=".", help="only the tests or Python files whose name matches")
    options = parser.parse_args()
    if unknown := set(options.versions) - RELEASES.keys():
        parser.error(f"{min(unknown)} is no release; choose from {', '.join(RELEASES)}")
    listed = read_differences(TABLE.read_text("utf-8-sig"))
    releases = [Release(version) for version in RELEASES if version in (options.versions or RELEASES)]
    for release in releases:
        print(f"preparing {release.version}, commit {RELEASES[release.version]}", flush=True)
        release.prepare()
    results = install_programs(releases)
    make_python()
    results |= run_tests(releases, options.pattern)
    problems, notes = compare(results, listed, [each.version for each in releases if options.pattern == "."])
    print(*notes, sep="\n")
    for release in releases:
        own = [result for name, result in results.items() if name.startswith(f"{release.version}/")]
        print(f"{release.version}: {own.count('passed')} passed, {own.count('failed')} differ, {own.count('skipped')} skipped")
    if problems:
        sys.exit("\n".join(f"FAILED: {each}" for each in problems) + f"\nThe tests' output is in {WORK / 'Testing/Temporary/LastTest.log'}")


if __name__ == "__main__":
    main()
