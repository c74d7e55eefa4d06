"""Runs the examples and the manual's programs and commands of the last release against the build in build/release. See README.md."""

import argparse
import os
import re
import shutil
import subprocess
import sys
from xml.etree import ElementTree

from differences import TABLE, compare, failed_commands, read_differences
from release import BUILD, TOP, WORK, Release, configure, read_targets

PRODUCTS = ["peerd", "peerd-run", "peerd-sandbox", "peerd-gpudirect", "covey-sidecar", "covey-tune", "isolate_test"]
# The plans that need no downloaded software.
PLANS = ["secrets", "schedules", "stuck-jobs", "interactive", "elastic-jobs", "sandboxes", "observability", "deployment", "shared-cluster",
         "autoscaling", "gpu-host", "cluster-upgrade", "cluster-recovery", "app-calls", "http", "python", "python-durable", "durable",
         "processes", "tune", "tune-scripts"]
PYTHON_PROGRAMS = ["docs/code/python_guide.py", "examples/python/map.py", "examples/python/tune_function.py"]
CORES = len(os.sched_getaffinity(0))
RESULTS = WORK / "results"


def quoted(*words):
    return " ".join(f"[==[{word}]==]" for word in words)


def plan_programs(release, current):
    """Writes programs.cmake. Returns this build's target for each file in the release's bin/."""
    names = {release.targets[name]["nameOnDisk"]: name for name in release.programs()}
    targets = {file: name for file, name in names.items() if name in current and release.is_unchanged(name)}
    programs = {file: release.program(name, current) for file, name in names.items() if file not in targets}
    programs["test_examples"] = release.example_cases()
    text = "".join(f"covey_previous_program(previous_{file} SOURCES {quoted(*each.sources)} INCLUDES {quoted(*each.includes)} "
                   f"DEFINITIONS {quoted(*each.definitions)} OPTIONS {quoted(*each.options)} LIBRARIES {quoted(*each.libraries)})\n"
                   for file, each in programs.items())
    path = WORK / "programs.cmake"
    if not path.exists() or path.read_text() != text:
        path.write_text(text)
    return targets | {file: f"previous_{file}" for file in programs}


def build(*targets, is_quiet=False):
    command = ["cmake", "--build", BUILD, "-j", str(CORES), "--target", *sorted(set(targets)), "--", "-k", "0"]
    return subprocess.run(command, capture_output=is_quiet, check=False).returncode == 0


def install_programs(release):
    """Gives the release this build's tools and Python package, and its own programs. Returns whether each of those compiles, as a test."""
    configure(TOP, BUILD)
    programs = plan_programs(release, read_targets(BUILD))
    configure(TOP, BUILD)
    current = read_targets(BUILD)
    products = {name: name for name in PRODUCTS if name in current}
    if "_native" not in current:
        sys.exit("error: this build has no Python package; run tools/deps python")
    if not build(*products, "_native"):
        sys.exit("error: this build has failed")
    broken = set() if build(*programs.values()) else {each for each in programs.values() if not build(each, is_quiet=True)}
    for file, target in (programs | products).items():
        (release.bin / file).unlink(missing_ok=True)
        if target not in broken:
            os.link(BUILD / current[target]["artifacts"][0]["path"], release.bin / file)  # confined jobs could not follow a symbolic link
    (release.build / "python").unlink(missing_ok=True)
    (release.build / "python").symlink_to(BUILD / "python")
    return {f"compile {file}": "failed" if target in broken else "passed" for file, target in programs.items()}


def page_commands(release):
    """Returns the command that runs each page, in the release's folder."""
    pages = {plan: ["tools/how-to-check", plan] for plan in PLANS}
    pages["tutorials"] = ["tools/readme-check", "--scratch", *(f"docs/tutorials/{name}.md" for name in ("install", "jobs", "apps", "volumes"))]
    pages["examples"] = ["tools/readme-check", "--without", "cmake", "examples/README.md"]
    return pages


def register_tests(release):
    """Yields the lines of a CTestTestfile.cmake."""
    isolated = release.bin / "isolate_test"
    yield f"include({quoted(TOP / 'tests/support/register_cases.cmake')})"
    yield f'covey_register_cases(test_examples {quoted(release.bin / "test_examples")} cluster 2 3 "")'
    tests = list(release.program_tests())
    for file in PYTHON_PROGRAMS:  # in a new, small folder, because each trial of a study gets a copy of it
        command = [isolated, BUILD / "python/bin/python", "-B", release.top / file]
        tests.append((file, command, {"TIMEOUT": 600, "WORKING_DIRECTORY": str(RESULTS)}))
    for page, command in page_commands(release).items():
        logged = [isolated, "sh", "-c", 'exec "$@" > "$0" 2>&1', RESULTS / f"{page}.log", *command]
        tests.append((page, logged, {"TIMEOUT": 3600, "COST": 100, "WORKING_DIRECTORY": release.top}))
    for name, command, properties in tests:
        properties.pop("_BACKTRACE_TRIPLES", None)
        properties["PROCESSORS"] = 2
        values = (";".join(each) if isinstance(each, list) else each for each in properties.values())
        yield f"add_test({quoted(name, *command)})"
        yield f"set_tests_properties({quoted(name)} PROPERTIES {' '.join(map(quoted, properties, values))})"


def outcome(case):
    if case.find("failure") is not None or case.find("error") is not None:
        return "failed"
    skip = case.find("skipped")
    if skip is None:
        return "passed"
    # CTest also calls a test skipped whose program is missing.
    return "failed" if case.get("status") == "notrun" and not skip.get("message", "").startswith("SKIP_") else "skipped"


def run_tests(release, pattern):
    """Returns the outcome of each test. The commands of a page that differ stand for that page."""
    shutil.rmtree(RESULTS, ignore_errors=True)
    RESULTS.mkdir()
    (WORK / "CTestTestfile.cmake").write_text("\n".join(register_tests(release)) + "\n")
    variables = {name: value for name, value in os.environ.items() if not name.startswith("PYTHON")}
    variables |= {"COVEY_TEST_QUARTER_CORES": "1", "PATH": f"{release.bin}:{os.environ['PATH']}"}
    command = ["ctest", "-j", str(4 * CORES), "--output-junit", RESULTS / "all.xml", "--no-tests=error", "--max-width", "100", "-R", pattern]
    with subprocess.Popen(command, cwd=WORK, env=variables, stdout=subprocess.PIPE, text=True) as ctest:
        for line in ctest.stdout or ():
            if re.match(r" *\d+/\d+ Test ", line):
                print(line, end="", flush=True)
    if not (RESULTS / "all.xml").exists():
        sys.exit("error: CTest has run no test")
    results: dict[str, str] = {}
    for test in ElementTree.parse(RESULTS / "all.xml").iter("testcase"):
        name = test.attrib["name"]
        commands = failed_commands((RESULTS / f"{name}.log").read_text(errors="replace")) if name in page_commands(release) else []
        results |= {f"{name}: {each}": "failed" for each in commands} or {name: outcome(test)}
    return results


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-R", dest="pattern", default=".", help="only the tests or pages whose name matches")
    options = parser.parse_args()
    listed = read_differences(TABLE.read_text("utf-8-sig"))
    release = Release()
    results = install_programs(release)
    results |= run_tests(release, options.pattern)
    problems, notes = compare(results, listed, is_complete=options.pattern == ".")
    print(*notes, sep="\n")
    outcomes = list(results.values())
    print(f"{outcomes.count('passed')} passed, {outcomes.count('failed')} differ, {outcomes.count('skipped')} skipped")
    if problems:
        logs = f"The output is in {RESULTS} for pages, and otherwise in {WORK / 'Testing/Temporary/LastTest.log'}"
        sys.exit("".join(f"FAILED: {each}\n" for each in problems) + logs)


if __name__ == "__main__":
    main()
