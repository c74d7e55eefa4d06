"""Runs .ci/run and .ci/full in a copy of the sources. The tools that they call only log their arguments."""

import fnmatch
import os
import re
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(TOP / ".ci"))
from inputs import list_files, read_modules

# Where its command line contains $ON, it runs $THEN last.
TOOL = """#!/bin/bash
line="${0##*/} $*"
echo "${line% }" >> build/calls
for preset in release asan tsan clang; do echo 3 0 0 > build/$preset/test-counts; done
if [[ $0 == */demo ]]; then echo "${VERDICT:-EQUAL}: the results"; fi
if [[ $ON && $line == *"$ON"* ]]; then eval "$THEN"; fi
"""
LOCAL_TSAN = "test --only core,util,task,sched tsan -LE ^model$"


def few_files():
    """Each run hashes its inputs, so the copy has only the build files, one file of each folder, and what the table and the tests name."""
    files = sorted(list_files(TOP))
    words = set(re.findall(r"[\w./*-]+", "".join((TOP / each).read_text("utf-8") for each in (".ci/suites.ini", ".ci/suites.py", __file__))))
    named = {match for word in words if "*" in word and "/" in word for match in fnmatch.filter(files, word)} | words.intersection(files)
    build_files = {file for file in files if re.match(r"\.ci/|cmake/|[^/]*$|tools/[^/]*$", file)}
    return named | build_files | set({os.path.dirname(file): file for file in files if not file.endswith(".md")}.values())


def left_out(calls):
    """Returns the labels that the run after the quick tests has excluded."""
    (call,) = (each for each in calls if each.startswith("test --rest -LE "))
    return set(call.split()[-1].strip("^()$").split("|"))


class Selection(unittest.TestCase):
    root: Path
    record: str
    commands: list[str]

    @classmethod
    def setUpClass(cls):
        cls.root = Path(tempfile.mkdtemp())
        cls.addClassCleanup(shutil.rmtree, cls.root)
        for file in few_files():
            (cls.root / file).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(TOP / file, cls.root / file)
        for folder in ("release", "asan", "tsan", "clang", "bin"):
            (cls.root / "build" / folder).mkdir(parents=True)
        for_python = ("tools/wheel", "tests/python/install.sh", "tests/python/run.sh")
        for tool in ("tools/demo", "tools/test", "tools/lint", "tools/deps", "tools/docs-check", "build/bin/ctest", *for_python):
            (cls.root / tool).write_text(TOOL)
            (cls.root / tool).chmod(0o755)
        with (cls.root / "tools/lib.sh").open("a") as library:
            library.write("need() { :; }\nconfigure() { :; }\nbuild() { :; }\n")
        cls.ask("digest", top=TOP)  # every row is valid
        # Each summary hashes the inputs of all suites, so only a few long ones stay.
        table = cls.root / ".ci/suites.ini"
        header, *rows = table.read_text().split("\n[")
        kept = [row for row in rows if "\nminutes =" in row or "\nlabels =" in row or row.startswith(("docs]", "guest]", "sim]"))]
        cls.commands = cls.ask("commands")
        table.write_text("\n[".join([header, *kept]))
        cls.record = "".join(f"{name} {digest}\n" for name, digest in zip(cls.ask("names"), cls.ask("digest"), strict=True))

    @classmethod
    def ask(cls, *arguments, top=None):
        return subprocess.check_output([sys.executable, "-BS", (top or cls.root) / ".ci/suites.py", *arguments], text=True).splitlines()

    def setUp(self):
        (self.root / ".ci/passed").write_text(self.record)

    def change(self, name, edit=lambda text: text + "\n"):
        path = self.root / name
        text = path.read_text("utf-8")
        self.addCleanup(path.write_text, text, "utf-8")
        path.write_text(edit(text), "utf-8")

    def ci(self, script, *arguments, status=0, **variables):
        """Returns the tools' calls, and the suites that the summary names as unchecked."""
        (self.root / "build/calls").write_text("")
        variables["PATH"] = f"{self.root}/build/bin:{Path(sys.executable).parent}:{os.environ['PATH']}"
        done = subprocess.run([self.root / ".ci" / script, *arguments], env=variables, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, status, done.stdout + done.stderr)
        unchecked = done.stdout.partition("\nunchecked: ")[2].partition("\n")[0].split()
        return (self.root / "build/calls").read_text().splitlines(), unchecked

    def test_sched_runs_sanitizers_first(self):
        self.change("include/covey/sched/use_task.hpp")
        calls, unchecked = self.ci("run")
        suites = [call for call in calls if call.startswith("test --only")]
        self.assertEqual(suites[0], LOCAL_TSAN)
        is_sanitized = ["san " in call for call in suites]
        self.assertEqual(is_sanitized, sorted(is_sanitized, reverse=True))
        self.assertIn("guest", unchecked)
        self.assertEqual(self.ask("due"), [])

    def test_libtorch_builds_libtorch_without_sanitizers(self):
        self.change("include/covey/libtorch/impl/state.ipp")
        calls, _ = self.ci("run")
        self.assertLess(calls.index("deps torch"), calls.index("test --only libtorch,rl_libtorch"))
        self.assertEqual([call for call in calls if "san " in call or "clang" in call], [])

    def test_the_manual_runs_only_lint_and_the_readme_commands(self):
        self.change("docs/concepts/actors.md")
        self.change("include/covey/sched/README.md")
        calls, unchecked = self.ci("run")
        *others, rest = (call for call in calls if not call.startswith("lint"))
        self.assertEqual(others, ["demo", "test", "test --build", "docs-check"])
        self.assertEqual(calls[:3], others[:3])  # before a linter installs packages
        self.assertEqual(left_out([rest]), {"full", *" ".join(self.ask("passed-labels")).split()})
        self.assertEqual({call.split()[2] for call in calls if call.startswith("lint")}, {"format", "shell", "python", "tidy"})
        self.assertEqual(unchecked, ["docs"])

    def test_the_other_tests_run_if_their_inputs_have_changed_however_late_it_is(self):
        self.change("tools/peerd/autoscale/autoscale_policy.cpp")
        calls, unchecked = self.ci("run", SECONDS=str(99 * 60))
        self.assertEqual(left_out(calls) & {"test_call", "test_http", "test_autoscale", "test_python"}, {"test_call", "test_http"})
        self.assertNotIn("cluster_tests", unchecked)
        self.assertLessEqual({"test_autoscale", "test_python"}, left_out(self.ci("run", SECONDS=str(99 * 60))[0]))

    def test_a_failed_test_leaves_its_suites_unchecked(self):
        self.change("tests/python/test_tasks.py")
        for failure in ({"ON": "--rest", "THEN": "exit 1"}, {"ON": "test", "THEN": "(($#))"}):
            _, unchecked = self.ci("run", status=1, SECONDS=str(99 * 60), **failure)
            self.assertEqual({"python_tests", "runtime_tests"}.intersection(unchecked), {"python_tests"})

    def test_a_folder_of_peerd_is_an_input_of_the_suites_that_test_it(self):
        inputs = {name: self.ask("inputs", name, top=TOP) for name in ("servers", "commits", "wheels", "chaos")}

        def suites_with(prefix):
            return {name for name, files in inputs.items() if any(each.startswith(prefix) for each in files)}

        self.assertEqual(suites_with("tools/peerd/relay/"), {"servers", "chaos"})
        self.assertEqual(suites_with("tools/peerd/storage/"), {"commits", "chaos"})
        self.assertEqual(suites_with("tools/peerd/autoscale/"), {"chaos"})
        self.assertEqual(suites_with("tests/peerd/harness.py"), {"servers", "commits", "chaos"})  # they import it

    def test_the_demo_must_succeed_and_print_equal(self):
        self.ci("run", status=1, VERDICT="DIFFERENT")
        self.ci("run", status=1, ON="demo", THEN="exit 1")

    def test_the_python_package_runs_under_both_sanitizers(self):
        self.change("tools/python/covey/_future.py")
        self.assertEqual(self.ask("stale"), ["python_tests", "tsan_python", "asan_python", "python", "docs"])

    def test_a_failing_suite_fails_the_run_and_stays_unchecked(self):
        self.change("tests/core/config.cpp")
        _, unchecked = self.ci("run", status=1, ON="tsan", THEN="exit 1")
        self.assertIn("tsan_local", unchecked)
        self.assertNotIn("asan_local", unchecked)
        calls, unchecked = self.ci("full", "--stale", "asan_local", "tsan_local")
        self.assertEqual(calls, [LOCAL_TSAN])
        self.assertNotIn("tsan_local", unchecked)

    def test_no_suite_starts_that_would_pass_the_limit(self):
        self.change("tests/core/config.cpp")
        calls, unchecked = self.ci("run", SECONDS=str(64 * 60))  # Bash counts on from this
        self.assertIn("test", calls)
        self.assertNotIn("test_core", left_out(calls))
        self.assertNotIn(LOCAL_TSAN, calls)
        self.assertIn("tsan_local", unchecked)

    def test_failures_and_skips_remove_a_record(self):
        self.assertIn("libtorch", self.ci("full", "libtorch", status=1, ON="deps", THEN="exit 1")[1])
        self.assertIn("clang", self.ci("full", "clang", status=1, ON="test", THEN="echo 0 0 5 > build/clang/test-counts")[1])
        self.assertIn("guest", self.ci("full", "guest", status=1, ON="ctest", THEN="echo '1 - guest.rdma (Skipped)'")[1])

    def test_a_suite_fails_with_one_that_it_contains(self):
        outer = "[outer]\nabout = two steps\nrun = run_suite tsan_local; check own true\n"
        self.change(".ci/suites.ini", lambda text: text + outer)
        calls, unchecked = self.ci("full", "tsan_local", "outer", status=1, ON="tsan", THEN="exit 1")
        self.assertEqual(calls, [LOCAL_TSAN])
        self.assertIn("outer", unchecked)

    def test_a_pass_counts_for_the_suites_that_it_covers(self):
        self.change(".ci/suites.ini", lambda text: text + "[whole]\nabout = all\ncovers = tsan_local\nrun = check all tools/test tsan\n")
        self.change("tests/core/config.cpp")
        self.assertIn("tsan_local", self.ci("full", "whole", status=1, ON="tsan", THEN="exit 1")[1])
        self.assertIn("tsan_local", self.ci("full", "whole", ON="tsan", THEN="echo >> tests/core/config.cpp")[1])
        _, unchecked = self.ci("full", "whole")
        self.assertEqual({"whole", "tsan_local", "asan_local"}.intersection(unchecked), {"asan_local"})
        self.change(".ci/suites.ini", lambda text: text.replace("covers = tsan_local", "covers = whole"))
        self.assertEqual(self.ci("full", "whole", status=1)[0], [])

    def test_a_misspelled_step_fails_its_suite(self):
        typo = "[typo]\nabout = three steps\nrun = run_suite tsan_local\n  chek first true\n  check second true\n"
        self.change(".ci/suites.ini", lambda text: "\ufeff" + text + typo)
        self.assertIn("typo", self.ci("full", "typo", status=1)[1])

    def test_a_run_of_something_else_is_not_recorded(self):
        self.change("tests/core/config.cpp")
        self.ci("full", "tsan_local", COVEY_SIM_SEEDS="1")
        self.ci("full", "tsan_local", ON="test", THEN="echo >> tests/core/config.cpp")
        self.assertEqual((self.root / ".ci/passed").read_text(), self.record)

    def test_new_files_commands_and_table_rows_are_inputs(self):
        added = self.root / "include/covey/storage/added.hpp"
        added.touch()
        self.addCleanup(added.unlink)
        self.change(".ci/suites.ini", lambda text: text.replace("sanitized asan %(modules)s", "sanitized asan core", 1))
        self.assertEqual(self.ask("stale", "tsan_local", "asan_local", "libtorch"), ["asan_local", "libtorch"])
        self.assertNotIn("cmake/tune.cmake", self.ask("inputs", "sim"))
        self.change("cmake/modules.cmake", lambda text: text.replace("(sim      component", "(sim component NEEDS tune"))
        self.assertIn("cmake/tune.cmake", self.ask("inputs", "sim"))

    def test_mistakes_are_refused_before_anything_runs(self):
        self.assertEqual(self.ci("full", "tsan_local", "tsna", status=1)[0], [])
        self.change(".ci/suites.ini", lambda text: text.replace("tests/consume", "tests/renamed"))
        self.assertEqual(self.ci("full", "--stale", status=1)[0], [])

    def test_every_runtime_module_has_a_short_suite_for_each_sanitizer(self):
        subprocess.run(["bash", "-n"], input="\n".join(self.commands), text=True, check=True)
        for preset in ("asan", "tsan"):
            lines = [line for line in self.commands if line.startswith(f"sanitized {preset} ")]
            covered = {module for line in lines for module in line.split()[2].split(",")}
            self.assertLessEqual(read_modules(TOP)["peer"] | {"peer"}, covered)

    def test_inputs_contain_what_the_compiler_reads(self):
        for suite, source in (("tsan_calls", "tests/call/tell.cpp"), ("asan_primitives", "tests/actor/call_kinds.cpp")):
            rule = subprocess.check_output(["c++", "-std=c++20", "-MM", "-MG", "-Iinclude", "-Itests", source], cwd=TOP, text=True)
            read = {os.path.normpath(word) for word in rule.split() if word.startswith(("include/", "tests/"))}
            self.assertGreater(len(read), 100)
            self.assertEqual(read - set(self.ask("inputs", suite, top=TOP)), set())


if __name__ == "__main__":
    unittest.main()
