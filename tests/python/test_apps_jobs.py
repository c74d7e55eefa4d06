"""Jobs, volumes and secrets."""

from pathlib import Path

import covey
import pytest
from app_support import cluster, home  # noqa: F401
from support import until, write

pytestmark = pytest.mark.unsanitized


@pytest.mark.usefixtures("cluster")
def test_a_job_with_a_volume_and_a_secret():
    volume, secret = covey.Volume("data"), covey.Secret("WORD")
    write("folder/a.txt", "a")
    volume.put("folder")
    volume.write("-deep/b.bin", b"\0\xff")
    volume.write("empty", b"")
    assert not secret.exists()
    secret.set("\ufeffline\r\n")
    text = """
        import os, sys
        print(open("in/a.txt").read(), sys.argv[1:])
        open("in/word", "wb").write(os.environb[b"WORD"])
        sys.exit(3)
    """
    job = covey.submit(write("job.py", text), "--flag", "two words", id="first", volumes={"in": volume}, secrets=[secret])
    assert (job.wait(), job.wait(0), covey.Job("first").state()) == (3, 3, "failed")
    assert "a ['--flag', 'two words']\n" in job.logs()
    assert volume.read("word") == "\ufeffline\r\n".encode() and volume.read("-deep/b.bin") == b"\0\xff"
    volume.remove("-deep")
    assert volume.list() == ["a.txt", "empty", "word"]
    volume.get("/", "copy")
    Path("copy/a.txt").write_text("mine")
    with pytest.raises(covey.Error, match="a.txt"):
        volume.get("a.txt", "copy/a.txt")
    volume.get("a.txt", "copy/a.txt", force=True)
    assert Path("copy/a.txt").read_text() == "a"
    volume.delete()
    secret.delete()

    endless = covey.submit("sh", "-c", "sleep 600")
    with pytest.raises(TimeoutError):
        endless.wait(0.01)
    endless.stop()
    assert (endless.wait(), endless.state()) == (143, "stopped")
    missing = covey.Job("missing")
    for operation in (volume.list, secret.delete, missing.wait, missing.state, missing.logs, missing.stop):
        with pytest.raises(covey.Error, match="data|WORD|missing"):
            operation()


@pytest.mark.usefixtures("cluster")
def test_a_running_job_gets_a_file_that_is_added(tmp_path):
    volume = covey.Volume("inbox")
    text = 'touch "$TOP/began"; until [ -e v/file ]; do sleep 0.1; done; echo own >> v/file'
    job = covey.submit("sh", "-c", text, volumes={"v": volume}, env={"TOP": str(tmp_path)})
    until((tmp_path / "began").exists)
    volume.write("file", b"added ")
    assert job.wait() == 0 and volume.read("file") == b"added own\n"


@pytest.mark.usefixtures("home")
def test_what_outlives_a_script_needs_a_cluster():
    for operation in (lambda: covey.submit("true"), covey.App("a").deploy, lambda: covey.lookup("a", "f")):
        with pytest.raises(covey.Error, match="there is no cluster; .*peerd init"):
            operation()


@pytest.mark.usefixtures("cluster")
def test_an_env_file_outranks_the_image():
    image = covey.Image().env({"A": "image", "B": "image", "C": "image"})
    job = covey.submit("sh", "-c", "echo $A $B $C", image=image, env_file=write("prod.env", "export B=file\nC=file\n"), env={"C": "own"})
    assert (job.wait(), job.logs()) == (0, "image file own\n")
