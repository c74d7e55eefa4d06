"""The commands `peerd` and `covey-tune`. They are outside the package, whose import would delay every command."""

import os
import signal
import sys


def main(name: str = "peerd") -> None:
    for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores them, which a program would inherit
        signal.signal(number, signal.SIG_DFL)
    if sys.argv[1:2] == ["deploy"]:  # it hands `peerd deploy app.py` back to the interpreter that has this package
        os.environ.setdefault("COVEY_PYTHON", sys.executable)
    program = os.path.join(os.path.dirname(os.path.abspath(__file__)), "covey", "bin", name)
    os.execv(program, [program, *sys.argv[1:]])


def tune() -> None:
    main("covey-tune")
