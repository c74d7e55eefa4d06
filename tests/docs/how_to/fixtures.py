"""Makes what the how-to pages assume their reader to have: fixtures.py NAME ARGUMENT...

  shell_root FOLDER         a root file system with BusyBox
  python_root FOLDER        one with Debian's Python and pip too, which finds its packages in the image's /wheels
  wheel FOLDER NAME         an empty package in that folder
  archive FILE              a saved image whose entry point prints its arguments
"""

import hashlib
import io
import json
import os
import shutil
import sys
import tarfile
import tempfile
from collections.abc import Callable
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[2] / "peerd"))
os.environ.setdefault("COVEY_TEST_PEERD", "peerd")

from bundles.environments import ARCHITECTURE, make_python_root, make_wheel, write


def shell_root(root):
    Path(root, "bin").mkdir(parents=True, exist_ok=True)
    shutil.copy("/bin/busybox", f"{root}/bin")
    for name in ("sh", "echo", "true", "dmesg"):
        if not Path(root, "bin", name).exists():
            Path(root, "bin", name).symlink_to("busybox")


def python_root(root):
    make_python_root(root)
    for each in Path("/lib").glob("*-linux-gnu/libdl.so.2"):  # part of the C library, which a C++ runtime may link
        shutil.copy(each, f"{root}{each}")
    Path(root, "usr/bin/python").symlink_to("python3")
    write(f"{root}/usr/bin/pip", '#!/bin/sh\nexec python -m pip "$@"\n', 0o755)
    for marker in Path(root).glob("usr/lib/python3*/EXTERNALLY-MANAGED"):
        marker.unlink()  # Python's own images have none
    write(f"{root}/etc/pip.conf", "[global]\nno-index = true\nfind-links = /wheels\n")


def wheel(folder, name):
    make_wheel(folder, name, name)


def archive(file):
    layer = io.BytesIO()
    with tempfile.TemporaryDirectory() as root, tarfile.open(fileobj=layer, mode="w") as files:
        shell_root(root)
        files.add(f"{root}/bin", "bin")
    config = {"architecture": ARCHITECTURE, "os": "linux",
              "config": {"Entrypoint": ["/bin/echo", "training with"], "Cmd": ["--epochs", "1"]},
              "rootfs": {"type": "layers", "diff_ids": ["sha256:" + hashlib.sha256(layer.getvalue()).hexdigest()]}}
    manifest = [{"Config": "config.json", "Layers": ["layer.tar"]}]
    members = {"layer.tar": layer.getvalue(), "config.json": json.dumps(config).encode(), "manifest.json": json.dumps(manifest).encode()}
    with tarfile.open(file, "w") as saved:
        for name, content in members.items():
            member = tarfile.TarInfo(name)
            member.size = len(content)
            saved.addfile(member, io.BytesIO(content))


if __name__ == "__main__":
    makers: dict[str, Callable[..., None]] = {"shell_root": shell_root, "python_root": python_root, "wheel": wheel, "archive": archive}
    makers[sys.argv[1]](*sys.argv[2:])
