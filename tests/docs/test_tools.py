"""Tests tools/docs-check, tools/readme-check, tools/how-to-check and the page generation of bench/all.py on temporary trees."""

import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]


class InTemporaryTree(unittest.TestCase):
    def setUp(self):
        self.root = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.root)

    def write(self, name, text):
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, "utf-8")
        return path

    def read(self, name):
        return (self.root / name).read_text("utf-8")

    def script(self, status, *arguments):
        done = subprocess.run([sys.executable, *arguments], cwd=self.root, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, status, done.stderr)
        return done.stderr


class DocsCheck(InTemporaryTree):
    def check(self, status, *arguments):
        return self.script(status, TOP / "tools/docs-check", "--root", self.root, *arguments)

    def test_accepts_valid_links_and_ignores_code(self):
        self.write("docs/a.md", "# A\n## Using `f`, twice\n")
        self.write("README.md", "[a](docs/a.md#using-f-twice) `[x](int)`\n```sh\n[y](z)\n```\n")
        self.check(0)

    def test_reports_each_kind_of_problem(self):
        self.write("docs/a.md", "# A\n")
        self.write("a.cpp", "")
        self.write("README.md", "[a](b.md)\n[b](#c)\n```cpp\nint x;\n```\n<!-- snippet: a.cpp#x -->\n```cpp\n```\n")
        errors = self.check(1)
        for expected in (":1: link to missing", ":2: no heading #c", ":3: C++ block without", ":6: cannot read", "a.md: more than two"):
            self.assertIn(expected, errors)

    def test_a_page_may_be_two_links_away_but_not_three(self):
        self.write("README.md", "[manual](docs/README.md)\n")
        self.write("docs/README.md", "[a](a.md) [tools](../tools)\n")
        self.write("docs/a.md", "[back](../README.md) [notes](../src/README.md)\n")
        self.write("tools/README.md", "")
        self.write("src/README.md", "")
        errors = self.check(1).splitlines()
        self.assertEqual(len(errors), 1, errors)
        self.assertIn("src/README.md: more than two links from README.md", errors[0])
        self.write("README.md", "[manual](docs/README.md) [a](docs/a.md)\n")
        self.check(0)

    def test_a_link_in_code_leads_nowhere(self):
        self.write("README.md", "[manual](docs/README.md)\n")
        self.write("docs/README.md", "`[a](a.md)`\n```sh\n[a](a.md)\n```\n")
        self.write("docs/a.md", "[itself](a.md)\n")
        self.assertIn("docs/a.md: more than two links", self.check(1))

    def test_the_index_lists_every_page_of_the_manual(self):
        self.write("README.md", "[manual](docs/README.md) [a](docs/a.md)\n")
        self.write("docs/README.md", "")
        self.write("docs/a.md", "")
        self.assertIn("docs/a.md: not listed in docs/README.md", self.check(1))

    def test_a_page_that_the_source_names_must_exist(self):
        self.write("README.md", "[a](docs/how-to/a.md)\n")
        self.write("docs/how-to/a.md", "")
        self.write("tools/a.cpp", "// See docs/how-to/a.md and https://example.org/docs/b.md.\n")
        self.check(0)
        self.write("tools/a.cpp", "\n// See docs/a.md.\n")
        self.assertIn("tools/a.cpp:2: names the missing page docs/a.md", self.check(1))

    def test_only_generated_pages_may_lack_a_heading(self):
        self.write("README.md", "[a](docs/a.md#peerd-run)\n")
        self.write("docs/a.md", "<!-- generate: commands -->\n")
        self.check(0)
        self.write("docs/a.md", "<!-- generate: fields covey::options -->\n")
        self.assertIn("no heading #peerd-run", self.check(1))

    def test_fixes_a_stale_snippet(self):
        self.write("a.cpp", "void f() {\n    // [x]\n    g();\n    // [/x]\n}\n")
        self.write("README.md", "<!-- snippet: a.cpp#x -->\n```cpp\nh();\n```\n")
        self.assertIn("differs from a.cpp#x", self.check(1))
        self.check(0, "--fix")
        self.assertIn("```cpp\ng();\n```", self.read("README.md"))
        self.check(0)


class ReadmeCheck(InTemporaryTree):
    def check(self, status, *blocks):
        pages = [self.write(f"{i}.md", f"```console\n{block}\n```") for i, block in enumerate(blocks)]
        done = subprocess.run([TOP / "tools/readme-check", "--scratch", *pages], capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, status, done.stdout + done.stderr)

    def test_a_page_continues_the_one_before(self):
        self.check(0, "$ export WORD=one\n$ echo two > file", "$ echo $WORD $(cat file)\none two")
        self.check(1, "$ true", "$ false")

    def test_a_command_must_exit_as_stated(self):
        self.check(0, "$ echo no; exit 3  # exits with 3\nno")
        self.check(1, "$ echo yes; exit 3  # exits with 3\nno")
        self.check(1, "$ true  # exits with 3")

    def test_waits_for_a_named_background_command(self):
        killed = "$ sleep 60 & NAP=$!\n$ kill -KILL $NAP\n$ wait $NAP"
        self.check(0, killed + "  # exits with 137")
        self.check(1, killed)
        self.check(0, "$ sh -c 'echo; sleep 1; touch file' & LATE=$!\n$ wait $LATE\n$ ls file")

    def test_only_three_dots_match_any_text(self):
        self.check(0, "$ echo '[a] b c 12 *'\n[a] ... 7 *")
        for line in ("a.c", "a[b]c", "ab*c", "ab", "a...d"):
            self.check(1, f"$ echo abc\n{line}")

    def test_a_command_is_repeated_only_on_request(self):
        grow = "$ printf x >> file; cat file"
        self.check(0, f"{grow}  # repeat until there are two\nxx")
        self.check(1, f"{grow}\nxx")
        self.check(1, f"$ false\n{grow}  # repeat until there are two\nxx")


class HowToCheck(InTemporaryTree):
    def prepare(self, page, plan=None):
        self.write("README.md", "[a](docs/how-to/a.md)\n")
        self.write("docs/how-to/a.md", page)
        if plan is not None:
            self.write("tests/docs/how_to/a.plan", plan)
            self.write(".ci/suites.ini", "[docs]\nrun = check pages tools/how-to-check a\n")

    def problems(self, status):
        return self.script(status, TOP / "tools/docs-check", "--root", self.root).splitlines()

    def run_plan(self, status):
        if subprocess.run(["unshare", "-rnpf", "--mount-proc", "true"], capture_output=True, check=False).returncode != 0:
            self.skipTest("this user cannot create namespaces")
        self.script(status, TOP / "tools/how-to-check", "--root", self.root, "a")

    def test_finds_commands_in_every_kind_of_shell_block(self):
        for block in ("sh\nls", "bash\nls \\\n  -l", "\nls", "console\n$ ls\nfile", "console\nls", "text\none$ ls"):
            self.prepare(f"```{block}\n```\n")
            [problem] = self.problems(1)
            self.assertIn("docs/how-to/a.md:2: no test runs this command", problem)

    def test_ignores_code_output_and_blocks_for_hardware(self):
        self.prepare("```python\nf()\n```\n```text\nan error\n```\n```sh\n# Needs a GPU.\nnvidia-smi\n```\n")
        self.problems(0)
        self.prepare("```sh\n# Needs a lot of time.\nsleep 9\n```\n")
        self.problems(1)

    def test_a_skipped_command_needs_another_plan_in_a_suite(self):
        self.prepare("```sh\nfirst\nsecond\nthird\n```\n", "@run until second\n@skip until third\n@run\n")
        [problem] = self.problems(1)
        self.assertIn("a.md:3: no test runs", problem)
        self.write("tests/docs/how_to/a.rest.plan", "@skip until second\n@run until third\n")
        [problem] = self.problems(1)
        self.assertIn("a.rest.plan: no suite runs it", problem)
        self.write(".ci/suites.ini", "run = check pages tools/how-to-check a \\\n    a.rest\n")
        self.problems(0)

    def test_a_plan_must_fit_its_page(self):
        for plan, cause in (("@run until cp", "begins with `cp`"), ("@not-run ls", "cannot read"), ("@save a.py f()", "0 blocks")):
            self.prepare("```sh\nls\n```\n", plan)
            [problem] = self.problems(1)
            self.assertRegex(problem, f"a.plan:1: .*{cause}")

    def test_another_test_must_read_the_page_or_have_the_same_command(self):
        self.prepare("```sh\nls -l    # all files\n```\n", "@run-by test.sh ls")
        for status, test in ((0, "ls -l\n"), (1, "ls -l -a\n"), (0, "grep ls docs/how-to/a.md | sh\n")):
            self.write("test.sh", test)
            self.problems(status)

    def test_runs_the_page_between_the_steps_of_its_plan(self):
        page = "```toml\na = 1\n```\n```console\n$ cat a.toml word\na = 1\none\n$ cat word\n%s\n```\n"
        plan = "@save a.toml a =\n$ echo one > word\n@run until cat word\n$ echo two > word\n@run\n"
        self.prepare(page % "two", plan)
        self.run_plan(0)
        self.prepare(page % "one", plan)
        self.run_plan(1)

    def test_a_copy_of_the_checkout_keeps_only_what_is_built(self):
        self.prepare(f"```console\n$ touch key build/program && ls README.md && pwd\n{self.root.resolve()}\n```\n", "@checkout\n@run\n")
        self.write("build/other", "")
        self.run_plan(0)
        self.assertTrue((self.root / "build/program").exists())
        self.assertFalse((self.root / "key").exists())


class BenchmarkPage(InTemporaryTree):
    def update(self, program, rows, status=0, options=()):
        shutil.copytree(TOP / "bench", self.root / "bench")
        self.write("README.md", "<!-- figures -->\n<!-- /figures -->\n")
        self.write("docs/reference/benchmarks.md", "")
        header = "program,benchmark,threads,unit,covey,covey_min,peer,peer_min,peer_name,goal,met,compiler"
        self.write("rows", "\n".join([header, *(f"{program},{row},cc" for row in rows), ""]))
        self.write(f"out/bin/bench_{program}", f'#!/bin/sh\nfor csv; do :; done\ncat rows > "$csv"\nexit {status}\n').chmod(0o755)
        self.script(status, "bench/all.py", "--update", *options, "--only", program, "out")

    def update_actor(self, status):
        self.update("actor", ["ask,1,us,7,7,0,0,,<= 0.35 x,yes", "tell,1,M/s,4,4,2,2,CAF,>= 3.00 x,NO"], status)

    def printed(self):
        return subprocess.check_output([sys.executable, "bench/all.py", "--figures", "bench/results.csv"], cwd=self.root, encoding="utf-8")

    def test_a_rerun_replaces_one_program(self):
        self.update_actor(0)
        page = self.read("docs/reference/benchmarks.md")
        self.assertIn("|Local call|7 µs| | |", page)
        self.assertIn("|Local `tell`|4 M/s|CAF: 2 M/s (2.00x)| |", page)
        self.assertIn("|cc|actor|", page)
        self.assertIn("|Memory of an idle actor|not measured|", page)
        self.assertIn("bench_call", page)
        printed = self.printed()
        self.assertIn("|ask|7 µs (baseline not measured)|", printed)
        self.assertIn("|1 process each|covey|CAF|Ratio|Goal|\n|---|---|---|---|---|\n|tell|**4 M/s**|2 M/s|2.00x|≥3.00x|", printed)
        self.assertIn("CAF,>= 3.00 x,NO", self.read("bench/results.csv"))
        self.script(0, "bench/all.py", "--check")
        self.write("docs/reference/benchmarks.md", page.replace("7 µs", "1 µs"))
        self.script(1, "bench/all.py", "--check")

    def test_a_headline_shows_a_loss_with_its_rival_setup_and_runs(self):
        self.update("train", ["step with two hidden layers of 2048,2,ms,30,30,20,20,PyTorch DDP,<= 1.00 x,NO"], options=["--short"])
        self.assertIn("|Step, width 2048; 1 run|30 ms|PyTorch DDP: 20 ms (1.50x)|", self.read("docs/reference/benchmarks.md"))
        self.assertIn("|width 2048; 1 run|**30 ms**|20 ms|1.50x|", self.printed())
        self.assertIn("|Training step|30 ms|PyTorch DDP: 20 ms|1.50x slower| |2 processes each, TCP; 1 run|", self.read("README.md"))

    def test_a_negative_baseline_and_one_without_a_goal_are_shown(self):
        self.update("tune", ['"Hartmann-6, best value",1,,-3.1,0,-3.3,0,Optuna,,', "trials in one process,1,trials/s,5,5,10,10,Optuna,,"])
        self.assertIn("|Hartmann-6, best value|-3.1|-3.3|worse|none|", self.printed())
        self.assertIn("|-3.1|Optuna: -3.3|worse|", self.read("README.md"))
        self.assertIn("|5 trials/s|Optuna: 10 trials/s (0.50x)|", self.read("docs/reference/benchmarks.md"))

    def test_a_row_has_the_best_rival_and_the_limit_of_one_run(self):
        rows = []
        for name, unit, limit in (("polling x1 p50", "us", 5), ("default x256 rate", "/s", 90)):
            rows.append(f"{name},1,{unit},10,0,{limit},0,plain echo,,")
            rows += [f'"{name}, beside {rival}",1,{unit},10,0,{value},0,{rival},,' for rival, value in (("gRPC", 40), ("Cap'n Proto", 20))]
        self.update("call", rows)
        self.script(0, "bench/all.py", "--check")
        self.assertIn("|10 µs|Cap'n Proto: 20 µs (gRPC: 40 µs)|2.00x faster|Asio echo: 5 µs|", self.read("README.md"))
        self.assertIn("|10/s|gRPC: 40/s (Cap'n Proto: 20/s)|4.00x slower|Asio echo: 90/s|", self.read("README.md"))

        self.write("bench/results.csv", self.read("bench/results.csv").replace("plain echo,,,cc", "plain echo,,,other"))
        self.script(0, "bench/all.py", "--render")
        self.assertIn("|2.00x faster| |", self.read("README.md"))
        self.assertIn("|10 µs|not measured| |Asio echo: 5 µs|", self.read("README.md"))

    def test_a_new_program_gets_a_section(self):
        self.update("new", ["start,1,ms,3,3,0,0,,,"])
        self.assertIn("## new\n\n|Figure|covey|\n|---|---|\n|start|3 ms|\n\nFrom `bench_new`.", self.read("docs/reference/benchmarks.md"))

    def test_a_comparison_needs_a_setup(self):
        self.update("actor", ["tell,1,M/s,4,4,2,2,Erlang,,"])
        self.assertIn('"tell" against Erlang has no setup', self.script(1, "bench/all.py", "--check"))

    def test_a_failed_run_keeps_the_stored_results(self):
        self.update_actor(1)
        self.assertEqual(self.read("bench/results.csv"), (TOP / "bench/results.csv").read_text("utf-8"))


class CommittedPages(unittest.TestCase):
    def test_the_home_page_opens_like_the_readme(self):
        opening = (TOP / "README.md").read_text("utf-8").partition("\n## ")[0].replace("](docs/", "](")
        self.assertEqual((TOP / "docs/README.md").read_text("utf-8")[: len(opening)], opening)

    def test_the_benchmark_page_has_each_figure_once_and_no_goals(self):
        figures = [line.partition(" | ")[2] for line in (TOP / "bench/page.md.in").read_text("utf-8").splitlines() if " | " in line]
        self.assertTrue(figures)
        self.assertCountEqual(figures, set(figures))
        self.assertNotRegex((TOP / "docs/reference/benchmarks.md").read_text("utf-8"), r"(?i)\bgoals?\b|\bnot met\b")


if __name__ == "__main__":
    unittest.main()
