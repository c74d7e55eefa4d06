"""The one place that starts peerd. It needs only the standard library."""

import os
import subprocess
from collections.abc import Mapping, Sequence
from typing import Any

from ._exceptions import Error

_OWN_PROGRAMS = os.path.join(os.path.dirname(os.path.abspath(__file__)), "bin")


def find_peerd(name: str = "peerd") -> str | None:
    """Prefers that of the package to one in PATH."""
    paths = (os.path.join(folder, name) for folder in (_OWN_PROGRAMS, *os.get_exec_path()))
    return next((os.path.abspath(each) for each in paths if os.access(each, os.X_OK) and not os.path.isdir(each)), None)


def start_peerd(
    words: Sequence[str], variables: Mapping[str, str], *, wrapper: Sequence[str] = (), **options: Any
) -> "subprocess.Popen[bytes]":
    """Starts it in a session of its own, so that Ctrl-C interrupts only this process, which may go on.

    Args:
        words: "peerd", "peerd-run" or a path, and the arguments.
        variables: Its whole environment.
        wrapper: A command that gets all that as its arguments.
        options: As for `subprocess.Popen`.
    """
    program = find_peerd(words[0])
    if program is None:
        raise Error(f"this operation needs {words[0]}, which is not in PATH; install covey's wheel")
    return subprocess.Popen([*wrapper, program, *words[1:]], env=variables, start_new_session=True, **options)
