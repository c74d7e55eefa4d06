"""Volumes on disks that are too small, which are file systems in memory in a namespace of the test: space.py CASE"""

import contextlib
import os
import random
import re
import shutil
import subprocess
import sys
from pathlib import Path

from harness import cleanup, peerd, run_case, skip, until
from storage.manage import fetch, gate, listing, log_of, put, shell, start, write_tree


def small_disk(name, mib):
    Path(name).mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={mib}m,mode=700", "small", name], check=True)
    cleanup.callback(subprocess.run, ["umount", "-l", os.path.abspath(name)], check=False)
    return os.path.abspath(name)


def fill(folder):
    with contextlib.suppress(OSError), Path(folder, "other").open("ab", buffering=0) as file:
        while True:
            file.write(bytes(1 << 16))


def noise(seed, mb):
    return random.Random(seed).randbytes(mb * 10**6)


def too_large():
    small_disk("a", 48)
    start("a", "--storage", os.path.abspath("storage"))
    put("big", {"one/f": noise(1, 25), "two/f": noise(2, 25), "small/f": b"hello"})
    assert re.search(r"volume big: it needs 4\d.* MiB, .* has \d.* MiB free", shell("true", "--volume", "big=v:ro", code=1))
    # Each part takes the place of the one before in the cache.
    for part in ("small", "one", "two"):
        assert shell("wc -c < v/f", "--volume", f"big/{part}=v:ro") in ("5\n", "25000000\n")
    assert [each["fault"] for each in listing("state")] in ([""], [None])
    roomy = start("b", "--worker", "--storage", os.path.abspath("storage"))
    shell(gate("never"), "-d", "--where", "node=b", "--cpus", "1")  # so that the other is preferred
    assert shell("cat v/small/f", "--id", "moved", "--volume", "big=v:ro").strip() == "hello" and "job moved of" in roomy.output()
    assert "no other daemon" in shell("true", "--volume", "big=v:ro", "--where", "node=a", code=1)


def records():
    """Neither a job's files, nor their commits, nor its output take the space of the records."""
    small_disk("a", 40)
    start("a")
    assert "have left only" in shell(f"cat /dev/zero > v/endless || true; {gate('never')}", "--volume", "v=v", code=137)
    assert peerd("submit", "echo", "small") == "small\n"
    for each in listing("volume", "kept"):
        peerd("volume", "kept", each["id"], "--remove")
    failure = shell("echo 1 > v/result; head -c 25000000 /dev/urandom > v/big", "--volume", "w=v", "--commit-every", "0", code=1)
    peerd("volume", "kept", re.findall(r"peerd volume kept (\w+)", failure)[0])
    assert Path("w/result").read_text() == "1\n" and Path("w/big").stat().st_size == 25_000_000
    for _ in range(3):
        shell("head -c 6000000 /dev/zero | tr '\\0' x | fold", "-d")
    until(lambda: listing("ps") == [])
    assert shutil.disk_usage("a").free >= 1 << 20 and peerd("submit", "true") == ""


def output():
    """The job goes on while its output is dropped, and the command that waits for that fails."""
    disk = small_disk("a", 40)
    start("a")
    filler = shutil.disk_usage(disk).free - (1 << 20)
    script = f"head -c {filler} /dev/zero > {disk}/other; yes $(printf %0999d 1) | head -n 7000; rm {disk}/other; echo last"
    assert "is incomplete, although it has succeeded: a daemon could not write" in shell(script, code=1)


def culprit():
    """The job that fills the disk is ended, also if it has no volume, and another is not."""
    small_disk("a", 64)
    start("a", "--storage", os.path.abspath("storage"), "--cpus", "2")
    put("v", {"seed": b""})
    shell(f"head -c 3000000 /dev/urandom > v/checkpoint; until [ -e '{os.getcwd()}/end' ]; do echo step >> v/log; sleep 0.2; done",
          "-d", "--id", "small", "--volume", "v=v", "--commit-every", "1")
    until(lambda: "log" in fetch("v"))
    write_tree("project", {"input": b""})
    # It also takes the space that the daemon frees first.
    script = "while :; do if [ $(stat -f -c %a .) -lt 1300 ]; then sleep 0.2; touch scratch; else head -c 500000 /dev/zero >> scratch; fi; done"
    assert "have left only" in shell(script, "--working-dir", "project", code=137)
    Path("end").touch()
    peerd("wait", "small")


def image():
    if not shutil.which("bwrap"):
        skip("it needs bubblewrap")
    small_disk("a", 40)
    start("a")
    write_tree("image", {"large": noise(1, 22), "bin/sh": b""})
    os.chmod("image/bin/sh", 0o755)
    peerd("submit", "-d", "--id", "job", "--image", "image", "/bin/sh")
    until(lambda: log_of("job"), lambda log: re.search("no space for a layer of the image: it needs 2. MiB", log))
    assert peerd("submit", "echo", "small") == "small\n"


def memory():
    """On tmpfs, a write to a page that was read first changes no time."""
    small_disk("a", 64)
    start("a")
    put("v", {"f": b"0"})
    Path("job.py").write_text("""import mmap, os, sys, time
for gate in sys.argv[1:]:
    while not os.path.exists(gate):
        time.sleep(0.05)
    with open("v/f", "r+b") as file, mmap.mmap(file.fileno(), 1) as memory:
        memory[0] += 1
""")
    peerd("submit", "-d", "--id", "job", "--volume", "v=v", "--commit-every", "1", sys.executable, "job.py", *(os.path.abspath(step) for step in "123"))
    for step in "123":
        Path(step).touch()
        until(lambda step=step: fetch("v")["f"] == step.encode())


def full_storage():
    storage = small_disk("storage", 40)
    start("a", "--storage", storage)
    put("run", {"seed": b"of another writer"})
    steps = 10
    script = f"""for i in $(seq {steps}); do head -c 5000000 /dev/urandom > next; echo $i >> next; mv next v/checkpoint
        until [ -e '{os.getcwd()}'/step-$i ]; do sleep 0.05; done; done; echo done > v/result"""
    shell(script, "-d", "--id", "job", "--volume", "run=v", "--commit-every", "1")
    for i in range(1, steps + 1):
        until(lambda: listing("volume", "list", "run"), lambda files: len(files) == 2)
        until(lambda: subprocess.run([os.environ["COVEY_TEST_PEERD"], "volume", "get", "run", "checkpoint", "-"], capture_output=True,
                                     check=False).stdout[5_000_000:], lambda end, i=i: end == b"%d\n" % i)
        Path(f"step-{i}").touch()
    peerd("wait", "job")
    assert "storage is short" in log_of("job") and fetch("run")["result"] == b"done\n" and fetch("run@1") == {"seed": b"of another writer"}

    Path("large").write_bytes(noise(1, 45))
    assert re.search("it needs .* has .* free", peerd("volume", "put", "large", "large", code=1))
    assert "incomplete" in shell("true", "--volume", "large=v", code=1)
    fill(storage)
    peerd("volume", "prune", "run")
    assert fetch("run")["result"] == b"done\n"
    # Earlier releases have left no spare file.
    Path(storage, "spare").unlink()
    for name in ("large", "run"):
        fill(storage)
        peerd("volume", "remove", name)
    assert listing("volume", "list") == []


if __name__ == "__main__":
    if sys.argv[2:] != ["inside"]:
        namespace = ["unshare", "--map-root-user", "--mount"]
        if subprocess.run([*namespace, "mount", "-t", "tmpfs", "none", "/tmp"], check=False).returncode != 0:
            skip("it needs mounts in user namespaces")
        os.execvp("unshare", [*namespace, sys.executable, "-B", *sys.argv, "inside"])
    run_case(globals()[sys.argv[1]])
