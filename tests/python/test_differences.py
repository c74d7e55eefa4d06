"""The script warns when its workers have other variables or files, and only then."""

import os
import subprocess
import textwrap

from lazy_pytest import pytest
from support import PEERD, daemons, script, write

pytestmark = pytest.mark.unsanitized

START = """
import glob, os, shutil, sys, tempfile, covey
from pathlib import Path
def call(function, *args):
    return covey.remote(function).remote(*args).result()
"""


@pytest.fixture
def address(monkeypatch, tmp_path):
    with daemons({"a": {}}, monkeypatch, tmp_path) as first:
        os.makedirs("project/data")
        monkeypatch.chdir("project")
        for name in "ab":
            write(f"data/{name}.csv", "0")
        yield first


def check(options, text, expected, *launcher, **variables):
    done = script(f"{START}covey.init({options})\n{textwrap.dedent(text)}", *launcher, **variables)
    warnings = [line for line in done.stderr.splitlines() if line.startswith("covey: warning")]
    assert len(warnings) == len(expected) and all(part in line for part, line in zip(expected, warnings)), done.stderr
    assert "hidden" not in done.stderr


def test_variables_are_compared_and_not_sent(address):
    text = """
        def read(name): return os.getenv(name)
        assert [call(read, name) for name in ("RATE", "GIVEN", "FROM_SHELL")] == [None, "1", None]
        os.environ.update(RATE="hidden", UNUSED="hidden")
        assert call(read, "RATE") is None
        assert b"hidden" not in covey._session.kept().code.pickled_context()[1]
    """
    check(f"1, address={address!r}, env=dict(GIVEN='1')", text, ["FROM_SHELL", "RATE"], FROM_SHELL="hidden", GIVEN="2")


def test_variables_under_a_launcher(address):
    text = "os.environ['RATE'] = '2'; assert call(lambda: os.getenv('RATE')) == "
    check("", text + "'2'", [], PEERD, "run", "-n", "2")
    check("", text + "None", ["RATE"], PEERD, "run", "--address", address, "-n", "2")


def test_tasks_in_the_folder_of_the_daemon(address):
    text = """
        call(lambda: list(Path("data").glob("*.csv")))
        call(lambda: Path("out").write_text("1"))
    """
    check(f"1, address={address!r}, cpus=1", text, ["has not found", "has written"])


def test_a_folder_that_only_the_script_has(address):
    private = "unshare", "-m", "sh", "-c", 'mount -t tmpfs none data && mkdir data/own && exec "$@"', "-"
    if subprocess.run([*private, "true"], capture_output=True, check=False).returncode:
        pytest.skip("needs the right to mount")
    text = """
        DATA = Path(__file__).resolve().parent / "data/own"
        call(lambda: list(DATA.glob("*.csv")))
    """
    check(f"1, address={address!r}, cpus=1, working_dir='.'", text, ["not to __file__"], *private)


def test_copies_that_diverge(address):
    text = """
        def read(): return Path("data/a.csv").read_text()
        call(read)
        Path("data/a.csv").write_text("1")
        call(read)
        os.remove("data/b.csv")
        call(lambda: glob.glob("data/*.csv"))
        covey.remote(lambda name: Path(name).write_text("1")).map(["data/part.txt"])
        glob.glob("data/*.txt")
    """
    check(f"1, address={address!r}, cpus=1, working_dir='.'", text, ["a.csv, which differs", "in b.csv", "script does not see"])


def test_a_right_program_gets_no_warning(address):
    text = """
        def work():
            import numpy
            for _ in range(20):
                dict(os.environ), {**os.environ}, os.environ.copy()
            os.makedirs("out/parts", exist_ok=True)
            Path("out/parts/own").write_text(os.getenv("HOME", ""))
            with tempfile.TemporaryDirectory() as folder:
                shutil.copytree("data", folder + "/copy", ignore=shutil.ignore_patterns("*.log"))
            return open, glob.glob("*.csv"), [each.read_text() for each in Path("data").glob("*.csv")]
        os.environ["XDG_CACHE_HOME"] = os.environ["PYTEST_CURRENT_TEST"] = "other"
        os.mkdir("out")
        Path("run.log").write_text("1")
        Path("data/a.csv").write_text("0")
        for _ in range(2):
            assert call(work) == (open, [], ["0", "0"])
        assert len(glob.glob("data/*")) == 2 and "out" in os.listdir()
    """
    check(f"1, address={address!r}, cpus=1, working_dir='.'", text, [])
