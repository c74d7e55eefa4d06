"""Finds the environment variables on which a function may depend. covey-tune warns of those that other hosts do not get."""

import contextlib
import os
import re
import sys
from pathlib import Path

_QUOTED_NAME = re.compile(rb"""["'$](\w+)""")


def _changed_since_start() -> set[str]:
    try:
        initial = set(Path("/proc/self/environ").read_bytes().split(b"\0"))
    except OSError:
        return set()
    return {os.fsdecode(name) for name, value in os.environb.items() if name + b"=" + value not in initial}


def _named_in_own_modules() -> set[str]:
    names: set[str] = set()
    library = os.path.join(os.path.dirname(os.__file__), "")
    for name, module in list(sys.modules.items()):
        with contextlib.suppress(OSError, AttributeError):
            file = object.__getattribute__(module, "__file__")  # does not load a lazy module
            is_own = file.endswith(".py") and not file.startswith(library) and "-packages/" not in file
            if is_own and name.partition(".")[0] not in ("covey", "__main__", "__mp_main__"):
                names.update(map(os.fsdecode, _QUOTED_NAME.findall(Path(file).read_bytes())))
    return names


def used_by(function: bytes) -> list[str]:
    """Returns the variables that this process has set, and those whose names are in the pickled function or in the user's modules."""
    names = _changed_since_start() | _named_in_own_modules()
    # A pickle has a short text after its length.
    return sorted(os.fsdecode(each) for each in os.environb if os.fsdecode(each) in names or bytes([len(each) % 256]) + each in function)
