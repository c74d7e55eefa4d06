"""How a process of a job becomes a worker. It imports nothing that would delay that."""

import os
import sys

# The arguments are the first entry of sys.path, and further ones.
WORKER = """\
import os, sys
sys.path[:1] = sys.argv[1:2]
sys.path += [each for each in sys.argv[2:] if each not in sys.path]
del os.environ["COVEY_ROLE"], sys.argv[1:]
from covey._worker import main
main()
"""


def become_worker_if_asked() -> None:
    """A launcher starts the user's script in every process. In all but the main one, importing covey ends the script.

    A new interpreter takes over, because the modules that are being imported at this moment would stay half initialized.
    """
    if os.environ.get("COVEY_ROLE", "").strip().lower() != "serve":
        return
    sys.stdout.flush()
    if not os.environ.get("PYTHONHASHSEED", "").isdigit():
        import zlib

        os.environ["PYTHONHASHSEED"] = str(zlib.crc32(os.fsencode(os.environ.get("COVEY_CLUSTER", ""))) or 1)  # one for the whole job
    os.execv(sys.executable, [sys.executable, "-c", WORKER, *sys.path])
