"""Tests which compiler tools/demo and tools/test configure with. CMake and the check are stand-ins."""

import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]


def configured(check_status, preset="release", before=":"):
    """Returns the value of CXX that CMake sees."""
    with tempfile.TemporaryDirectory() as folder:
        tools = Path(folder, "tools")
        tools.mkdir()
        shutil.copy(TOP / "tools/lib.sh", tools)
        for name, body in (("compiler-check", f"exit {check_status}"), ("cmake", 'printf %s "$CXX"'), ("clang++-19", ":")):
            (tools / name).write_text(f"#!/bin/sh\n{body}\n")
            (tools / name).chmod(0o755)
        script = f"set -euo pipefail; . tools/lib.sh; {before}; configure {preset}"
        subprocess.run(["bash", "-c", script], cwd=folder, env={"PATH": f"{tools}:{os.environ['PATH']}"}, check=True)
        return Path(folder, "build", preset, "configure.log").read_text()


class Choice(unittest.TestCase):
    def test_clang_replaces_only_a_failing_default(self):
        self.assertEqual(configured(1), "clang++-19")
        self.assertEqual(configured(1, "dev"), "clang++-19")
        self.assertEqual(configured(0), "")

    def test_other_choices_are_kept(self):
        self.assertEqual(configured(1, before="export CXX=g++-12"), "g++-12")
        self.assertEqual(configured(1, "gcc12"), "")
        self.assertEqual(configured(1, before="mkdir -p build/release; touch build/release/CMakeCache.txt"), "")

    def test_the_default_remains_if_clang_cannot_be_installed(self):
        self.assertEqual(configured(1, before="have() { [[ $1 == apt-get ]]; }; install_missing() { die no sudo; }"), "")


if __name__ == "__main__":
    unittest.main()
