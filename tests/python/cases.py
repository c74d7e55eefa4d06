"""The program test_python: it runs the test that its argument names, or lists the tests for support/register_cases.cmake.

Further arguments go to pytest. A test is a file, whose functions share one start of pytest and their workers.
Under a sanitizer it is a function with all its parameters, so that a report names its test.
"""

import compileall
import contextlib
import importlib.util
import os
import sys
import tempfile
from pathlib import Path

import pytest

HERE = Path(__file__).resolve().parent
NEED_CONDA = ["test_apps_images.py", "test_libraries.py", "test_models.py", "test_stage.py", "test_tensors.py", "test_tune_libraries.py"]
SKIP_CODE = 77
IS_SANITIZED = os.environ["COVEY_TEST_SANITIZER"] != "none"


class Observer:
    """A plugin of pytest that notes the tests and the reasons for skips."""

    def __init__(self):
        self.tests = {}
        self.skips = []
        self.passes = 0

    def pytest_collection_finish(self, session):
        self.tests = dict.fromkeys(item.nodeid.partition("[" if IS_SANITIZED else "::")[0] for item in session.items)

    def pytest_collectreport(self, report):
        if report.skipped:
            self.skips.append(f"{report.nodeid}: {report.longreprtext}")

    def pytest_runtest_logreport(self, report):
        self.pytest_collectreport(report)
        self.passes += report.passed and report.when == "call"


def run_pytest(*arguments):
    marks = "not needs_wheel" + (" and not unsanitized" if IS_SANITIZED else "")
    observer = Observer()
    # pytest's own folders are shared by concurrent runs, which delete each other's. Captured output would be lost in a crash.
    with tempfile.TemporaryDirectory(prefix="covey-", ignore_cleanup_errors=True) as folder:
        options = ["-v", "-s", "--tb=short", "-p", "no:cacheprovider", f"--basetemp={folder}", "-m", marks]
        return pytest.main([*options, *arguments], [observer]), observer


def compile_sources():
    """As pip does when it installs the package. With PYTHONDONTWRITEBYTECODE, each process would compile what it imports."""
    spec = importlib.util.find_spec("covey")
    assert spec and spec.origin
    package = Path(spec.origin).parent
    for folder in (HERE, package, package / "_apps", package / "_tune"):
        compileall.compile_dir(folder, maxlevels=0, quiet=2)


def main():
    os.chdir(HERE)
    if sys.argv[1:] != ["--list-for-ctest"]:
        status, observer = run_pytest(*(f"--ignore={name}" for name in NEED_CONDA), *sys.argv[1:])
        for skip in observer.skips:
            print("SKIPPED:", skip)
        return SKIP_CODE if status == 0 and not observer.passes else status
    compile_sources()
    with contextlib.redirect_stdout(sys.stderr):
        status, observer = run_pytest("--collect-only", "--assert=plain", *(f"--ignore={name}" for name in NEED_CONDA))
    if status != 0 or observer.skips:
        return f"FAILED: the Python tests cannot all be collected {observer.skips or ''}"
    for test in observer.tests:
        print(f'covey_register_case("{test}" "{test}" "[timeout=900]")')
    return 0


if __name__ == "__main__":
    sys.exit(main())
