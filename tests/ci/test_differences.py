"""Tests how the suite `previous` judges the results of the last release's programs and commands."""

import sys
import unittest
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "previous"))
from differences import TABLE, compare, failed_commands, read_differences

LISTED = read_differences("""
[one name]
step = Type remove,
    with 100%.
tests =
    secrets: peerd secret delete A
    compile hello
""")
EXPECTED = {"secrets: peerd secret delete A": "failed", "compile hello": "failed", "other": "passed"}


class Judgement(unittest.TestCase):
    def test_listed_differences_are_reported_with_their_step(self):
        notes = ["one name: compile hello; secrets: peerd secret delete A\n    Type remove, with 100%."]
        self.assertEqual(compare(EXPECTED, LISTED, True), ([], notes))

    def test_another_difference_fails(self):
        self.assertEqual(compare(EXPECTED | {"other": "failed"}, LISTED, True)[0], ["other differs with this build"])

    def test_an_entry_that_does_not_differ_fails_a_complete_run(self):
        self.assertEqual(len(compare({"compile hello": "passed"}, LISTED, True)[0]), 2)
        self.assertEqual(compare({}, LISTED, False)[0], [])

    def test_an_entry_needs_a_step(self):
        for row in ("tests = a", "tests = a\nstep =", "step = so"):
            self.assertRaises(SystemExit, read_differences, f"[change]\n{row}\n")
        read_differences(TABLE.read_text("utf-8-sig"))

    def test_the_commands_of_a_page_are_judged_one_by_one(self):
        output = """    exit code 1  $ printed by a command
==> Commands of page.md
    ok, 0 s      $ true
    exit code 137 machine1$ false    # repeat until it answers
    other output $ echo a \\
    left out     $ cmake
"""
        self.assertEqual(failed_commands(output), ["false", "echo a"])


if __name__ == "__main__":
    unittest.main()
