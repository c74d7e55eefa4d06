"""Tests how the suite `previous` judges the results of earlier releases' tests."""

import sys
import unittest
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "previous"))
from differences import TABLE, compare, read_differences

LISTED = read_differences("""
[wording]
harmless = programs use the exit code
tests = 0.3,0.4/test_jobs: a message, with 100%
[lost rows]
fault = they are lost
tests =
    0.4/test_tasks.py::test_rows
""")
EXPECTED = {"0.3/test_jobs: a message, with 100%": "failed", "0.4/test_jobs: a message, with 100%": "passed",
            "0.4/test_tasks.py::test_rows": "failed", "0.4/other": "passed"}


class Judgement(unittest.TestCase):
    def problems(self, results, complete=("0.3", "0.4")):
        return compare(results, LISTED, complete)[0]

    def test_listed_differences_are_reported_and_pass(self):
        notes = ["KNOWN FAULT: lost rows: 0.4/test_tasks.py::test_rows", "harmless: wording: 0.3/test_jobs: a message, with 100%"]
        self.assertEqual(compare(EXPECTED, LISTED, ["0.3", "0.4"]), ([], notes))

    def test_another_difference_fails(self):
        self.assertEqual(self.problems(EXPECTED | {"0.4/other": "failed"}), ["0.4/other fails with this build"])
        self.assertEqual(len(self.problems(EXPECTED | {"0.5/test_tasks.py::test_rows": "failed"})), 1)

    def test_a_fixed_fault_must_leave_the_list(self):
        self.assertRegex("".join(self.problems(EXPECTED | {"0.4/test_tasks.py::test_rows": "passed"})), "test_rows passes now")

    def test_a_listed_test_must_exist_if_its_release_has_run_whole(self):
        self.assertEqual(len(self.problems({}, complete=["0.4"])), 2)
        self.assertEqual(self.problems({}, complete=[]), [])

    def test_an_entry_needs_one_reason(self):
        for row in ("tests = 0.4/a", "tests = 0.4/a\nharmless =", "tests = 0.4/a\nharmless = so\nfault = so"):
            self.assertRaises(SystemExit, read_differences, f"[change]\n{row}\n")
        read_differences(TABLE.read_text("utf-8-sig"))


if __name__ == "__main__":
    unittest.main()
