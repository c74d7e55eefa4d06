"""The report of tools/gpu-check. Scripts stand in for Python and peerd, because the checks themselves need PyTorch and a GPU."""

from pathlib import Path

import pytest
from support import TOP, run, write

CHECKS = ("task", "actor", "function", "gang", "ranks")


@pytest.mark.unsanitized
@pytest.mark.parametrize(
    ("codes", "expected"), [((0, 0, 0, 0, 0), 0), ((0, 0, 0, 77, 77), 0), ((77, 77, 77, 77, 77), 77), ((0, 3, 0, 77, 0), 1)]
)
def test_one_report_has_each_result_and_log(codes, expected, tmp_path):
    answers = "".join(f"{name}) echo 'log of {name}'; exit {code} ;; " for name, code in zip(CHECKS, codes, strict=True))
    programs = {"python": f"case $2 in {answers}*) echo '{tmp_path}' ;; esac", "peerd": 'echo "log of $1"'}
    for name, text in programs.items():
        Path(write(tmp_path / name, f"#!/bin/sh\n{text}\n")).chmod(0o755)
    run(TOP / "tools/gpu-check", "--only", "python", "--python", tmp_path / "python", "--out", tmp_path / "out", code=expected)
    report = (tmp_path / "out/report.txt").read_text()
    assert f"on cuda: exit code {expected}\n" in report and "passed   doctor\n" in report and "log of doctor\n" in report
    for name, code in zip(CHECKS, codes, strict=True):
        verdict = {0: "passed", 77: "skipped"}.get(code, "FAILED")
        assert f"\n{verdict:8} python-{name}" in report and f"---- python-{name}.txt\nlog of {name}\n" in report, report
