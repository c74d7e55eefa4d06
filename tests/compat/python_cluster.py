"""Uses the options for workers on a cluster. Usage: python_cluster.py ADDRESS KEY_FILE

Frozen at commit 22a8d5b8, version 0.4. Never edit it: if it fails, the package has broken its users.
"""

import os
import sys
from pathlib import Path

import covey

address, key_file = sys.argv[1:]
os.environ.pop("COVEY_KEY_FILE", None)
Path("files").mkdir()
Path("files/note").write_text("sent")

for start in (covey.init, covey.Executor):
    for option in ("pip", "conda", "image"):
        try:
            start(**{option: "files"})
        except ValueError as error:
            assert "address" in str(error)
        else:
            raise AssertionError(f"{option} was accepted without an address")


def read_note():
    return Path("note").read_text(), os.environ["GREETING"]


options = {"address": address, "key_file": Path(key_file), "working_dir": "files", "env": {"GREETING": "hello"}}
with covey.Executor(1, **options) as executor:
    assert executor.submit(read_note).result() == ("sent", "hello")
covey.init(1, **options, resources={"licence": 1}, labels={"zone": "a"})
assert covey.remote(resources={"licence": 1}, where="zone=a")(read_note).remote().result() == ("sent", "hello")
covey.shutdown()
print("ok")
