"""Tests tools/docs-check and the page generation of bench/all.py on temporary trees."""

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
        for expected in (":1: link to missing", ":2: no heading #c", ":3: C++ block without", ":6: cannot read", "a.md: not linked"):
            self.assertIn(expected, errors)

    def test_fixes_a_stale_snippet(self):
        self.write("a.cpp", "void f() {\n    // [x]\n    g();\n    // [/x]\n}\n")
        self.write("README.md", "<!-- snippet: a.cpp#x -->\n```cpp\nh();\n```\n")
        self.assertIn("differs from a.cpp#x", self.check(1))
        self.check(0, "--fix")
        self.assertIn("```cpp\ng();\n```", self.read("README.md"))
        self.check(0)


class BenchmarkPage(InTemporaryTree):
    def update_actor(self, status):
        shutil.copytree(TOP / "bench", self.root / "bench")
        self.write("README.md", "<!-- figures -->\n<!-- /figures -->\n")
        self.write("docs/benchmarks.md", "")
        self.write(
            "rows",
            "program,benchmark,threads,unit,covey,covey_min,peer,peer_min,peer_name,goal,met,compiler\n"
            "actor,ask,1,us,7,7,0,0,,<= 0.35 x,yes,cc\nactor,tell,1,M/s,4,4,2,2,CAF,>= 3.00 x,NO,cc\n",
        )
        self.write("out/bin/bench_actor", f'#!/bin/sh\ncat rows >> "$2"\nexit {status}\n').chmod(0o755)
        self.script(status, "bench/all.py", "--update", "--only", "actor", "out")

    def test_a_rerun_replaces_one_program(self):
        self.update_actor(0)
        page = self.read("docs/benchmarks.md")
        self.assertIn("|ask|7 µs (baseline not measured)|", page)
        self.assertIn("|tell|**4 M/s (2.00x)**|", page)
        self.assertIn("`actor`: commit", page)
        self.assertNotIn("an idle actor", page)
        self.assertIn("bench_call", page)
        self.assertIn("|Local actor call|7 µs| |", self.read("README.md"))
        self.script(0, "bench/all.py", "--check")
        self.write("docs/benchmarks.md", page.replace("7 µs", "1 µs"))
        self.script(1, "bench/all.py", "--check")

    def test_a_failed_run_keeps_the_stored_results(self):
        self.update_actor(1)
        self.assertEqual(self.read("bench/results.csv"), (TOP / "bench/results.csv").read_text("utf-8"))


if __name__ == "__main__":
    unittest.main()
