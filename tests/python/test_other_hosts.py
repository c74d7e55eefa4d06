"""Workers on other hosts: their files arrive in the script's folder, and they refuse to read a variable that only the script has."""

import os
import textwrap
from pathlib import Path

from lazy_pytest import pytest
from support import PEERD, daemons, script, write

pytestmark = pytest.mark.unsanitized

START = """
import atexit, os, covey
from pathlib import Path
def call(function, *args):
    return covey.remote(function).remote(*args).result()
def is_refused(function, name):
    failure = covey.remote(function).remote().exception()
    return isinstance(failure, covey.Error) and name in str(failure) and "env or secrets" in str(failure)
"""


@pytest.fixture
def address(monkeypatch, tmp_path):
    with daemons({"a": {"OF_DAEMON": "1"}, "b": {"OF_DAEMON": "1"}}, monkeypatch, tmp_path) as first:
        os.makedirs("project")
        monkeypatch.chdir("project")
        write("old.txt", "0")
        yield first


def run(options, text, *launcher, first="", **variables):
    return script(f"{first}{START}covey.init({options})\n{textwrap.dedent(text)}", *launcher, **variables).stderr


def test_reading_a_variable_that_only_the_script_has_raises(address):
    text = """
        for read in lambda: os.getenv("KEY"), lambda: os.environ["KEY"], lambda: "KEY" in os.environ, lambda: os.environ.setdefault("KEY", ""):
            assert is_refused(read, "KEY")
        assert call(lambda: [os.getenv(each) for each in ("GIVEN", "OF_DAEMON", "NOWHERE")]) == ["1", "1", None]
        os.environ.update(OF_DAEMON="hidden", XDG_OWN="hidden", QUIET="yes")
        assert is_refused(lambda: os.getenv("OF_DAEMON"), "OF_DAEMON")
        def harmless():
            copies = dict(os.environ), {**os.environ}, os.environ.copy(), list(os.environ.items())
            os.environ["KEY"] = "own"
            return os.getenv("XDG_OWN"), os.environ.setdefault("QUIET", "yes"), os.getenv("KEY")
        assert call(harmless) == (None, "yes", "own")
        assert b"hidden" not in covey._session.kept().code.pickled_context()
    """
    write("early.py", "import os\nKEY = os.environ['KEY']")
    run(f"1, address={address!r}, env=dict(GIVEN='1')", text, first="import early", KEY="hidden", GIVEN="2", OF_DAEMON="2")


def test_variables_under_a_launcher(address):
    text = "os.environ['RATE'] = '2'; assert "
    run("", text + "call(lambda: os.getenv('RATE')) == '2'", PEERD, "run", "-n", "2")
    run("", text + "is_refused(lambda: os.getenv('RATE'), 'RATE')", PEERD, "run", "--address", address, "-n", "2")


@pytest.mark.parametrize("is_launched", [False, True])
def test_the_files_of_calls_arrive_with_their_results(address, is_launched):
    write("tasks.py", "import covey\nSIZE = 1")
    text = """
        import tasks
        tasks.SIZE = 300_000
        def convert(number):
            os.makedirs(f"out/{number % 2}", exist_ok=True)
            Path(f"out/{number}.tmp").write_bytes(bytes([number]) * tasks.SIZE * number)
            os.rename(f"out/{number}.tmp", f"out/{number % 2}/{number}")
            Path("same").write_text("on each host")
        for number, future in enumerate([covey.remote(convert).remote(each) for each in range(6)]):
            future.result()
            assert Path(f"out/{number % 2}/{number}").read_bytes() == bytes([number]) * tasks.SIZE * number
        class Writer:
            def start(self):
                self.log = open("log", "w")
                self.log.write("never closed")
                atexit.register(Path("last").write_text, "1")
                os.mkdir("draft"), Path("draft/a").write_text("1"), Path("old.txt").write_text("1"), Path("scratch").write_text("1")
            def finish(self):
                os.rename("draft", "final"), os.remove("scratch"), Path("old.txt").write_text("2")
        writer = covey.remote(Writer).remote()
        writer.start.remote().result(), writer.finish.remote().result()
    """
    launcher = [PEERD, "run", "--address", address, "-n", "3", "--working-dir", "."] * is_launched
    errors = run("" if is_launched else f"2, address={address!r}, working_dir='.'", text, *launcher)
    found = {str(each): each.read_bytes() for each in Path().rglob("*") if each.is_file() and each.suffix not in (".py", ".pyc")}
    assert {name: len(found.pop(f"out/{name % 2}/{name}")) for name in range(6)} == {each: each * 300_000 for each in range(6)}
    assert found == {"same": b"on each host", "log": b"never closed", "last": b"1", "final/a": b"1", "old.txt": b"2"}
    assert "discarded" not in errors


def test_files_arrive_without_a_working_dir(address):
    text = """
        def work():
            os.makedirs("out", exist_ok=True)
            Path("out/draft").write_text("1"), os.rename("out/draft", "out/final"), Path("old.txt").write_text("2")
            os.system("touch of_child")
        call(work)
        assert (Path("out/final").read_text(), Path("old.txt").read_text()) == ("1", "2")
    """
    run(f"1, address={address!r}, cpus=1", text)
    assert sorted(map(str, Path().rglob("*"))) == ["of_child", "old.txt", "out", "out/final", "script.py"]


def test_calls_follow_the_script_into_a_new_folder(address):
    text = """
        os.makedirs("new/inner"), os.chdir("new/inner")
        call(Path("out").write_text, "1")
    """
    assert "warning" not in run(f"1, address={address!r}, working_dir='.'", text) and Path("new/inner/out").read_text() == "1"


def test_a_call_fails_if_its_worker_lacks_the_working_directory(address, tmp_path):
    text = f"""
        home = os.getcwd()
        os.mkdir({str(tmp_path / "outside")!r}), os.chdir({str(tmp_path / "outside")!r})
        # The daemons share this file system, so the script reports a folder that none has.
        os.getcwd, real = lambda: "/no/such/folder", os.getcwd
        for _ in range(2):
            failure = covey.remote(os.listdir).remote().exception()
            assert isinstance(failure, covey.Error) and "cannot enter /no/such/folder" in str(failure), failure
        os.getcwd = real
        os.chdir(home)
        assert "old.txt" in call(os.listdir)
    """
    run(f"1, address={address!r}, working_dir='.'", text)


def test_a_file_does_not_arrive_while_it_is_written_again(address):
    text = """
        class Writer:
            def begin(self):
                Path("out").write_text("first")
                self.file = open("out", "w")
            def end(self):
                self.file.write("whole"), self.file.close()
        writer = covey.remote(Writer).remote()
        writer.begin.remote().result()
        assert not Path("out").exists()
        writer.end.remote().result()
        assert Path("out").read_text() == "whole"
    """
    run(f"1, address={address!r}, working_dir='.'", text)


def test_a_conflict_fails_the_script_and_keeps_both_files(address):
    text = """
        for name in "old.txt", "new.txt":
            Path(name).write_text("script")
            call(Path(name).write_text, "task")
    """
    errors = run(f"2, address={address!r}, working_dir='.'", text, code=1)
    for name in "old.txt", "new.txt":
        (other,) = Path().glob(f"{name}.conflict-*")
        assert (Path(name).read_text(), other.read_text()) == ("script", "task") and other.name in errors
