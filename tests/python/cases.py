"""The program test_python: it runs the test that its argument names, or lists the tests for support/register_cases.cmake.

Further arguments go to pytest. A test is a function with all its parameters, such as test_tasks.py::test_map.
"""

import contextlib
import os
import sys
import tempfile
from pathlib import Path

import pytest

HERE = Path(__file__).resolve().parent
NEED_CONDA = ["test_apps_images.py", "test_libraries.py", "test_models.py", "test_stage.py", "test_tensors.py"]
SKIP_CODE = 77


class Observer:
    """A plugin of pytest that notes the tests and the reasons for skips."""

    def __init__(self):
        self.tests = {}
        self.skips = []

    def pytest_collection_finish(self, session):
        self.tests = dict.fromkeys(item.nodeid.partition("[")[0] for item in session.items)

    def pytest_collectreport(self, report):
        self.pytest_runtest_logreport(report)

    def pytest_runtest_logreport(self, report):
        if report.skipped:
            self.skips.append(f"{report.nodeid}: {report.longreprtext}")


def run_pytest(*arguments):
    marks = "not needs_wheel" + ("" if os.environ["COVEY_TEST_SANITIZER"] == "none" else " and not unsanitized")
    observer = Observer()
    # pytest's own folders are shared by concurrent runs, which delete each other's. Captured output would be lost in a crash.
    with tempfile.TemporaryDirectory(prefix="covey-", ignore_cleanup_errors=True) as folder:
        options = ["-q", "-s", "--tb=short", "-p", "no:cacheprovider", f"--basetemp={folder}", "-m", marks]
        return pytest.main([*options, *arguments], [observer]), observer


def main():
    os.chdir(HERE)
    if sys.argv[1:] != ["--list-for-ctest"]:
        status, observer = run_pytest(*(f"--ignore={name}" for name in NEED_CONDA), *sys.argv[1:])
        if status != 0 or not observer.skips:
            return status
        print("SKIPPED:", observer.skips[0])
        return SKIP_CODE
    with contextlib.redirect_stdout(sys.stderr):
        status, observer = run_pytest("--collect-only", "--assert=plain", *(f"--ignore={name}" for name in NEED_CONDA))
    if status != 0 or observer.skips:
        return f"FAILED: the Python tests cannot all be collected {observer.skips or ''}"
    for test in observer.tests:
        print(f'covey_register_case("{test}" "{test}" "[timeout=400]")')
    return 0


if __name__ == "__main__":
    sys.exit(main())
