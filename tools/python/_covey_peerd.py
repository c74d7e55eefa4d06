"""The command `peerd`. It is outside the package, whose import would delay every command."""

import os
import signal
import sys


def main() -> None:
    for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores them, which a program would inherit
        signal.signal(number, signal.SIG_DFL)
    program = os.path.join(os.path.dirname(os.path.abspath(__file__)), "covey", "bin", "peerd")
    os.execv(program, [program, *sys.argv[1:]])
