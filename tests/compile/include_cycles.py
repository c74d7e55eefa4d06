"""In header-only mode, any public header may come first. Usage: include_cycles.py COMPILER FLAGS_FILE INCLUDE_DIR HEADER...

The order matters only in a cycle of includes, where a file reaches a header whose declarations are still to come.
Compiling every header alone takes hours in this mode, so this compiles one for each point at which a cycle is entered.
"""

import functools
import re
import subprocess
import sys
from pathlib import Path

compiler, flags_file, include_dir, *headers = sys.argv[1:]


@functools.cache
def steps_of(name):
    """The files that it includes, in order, with None where its own code ends."""
    lines = (Path(include_dir) / name).read_text().splitlines()
    code = [index for index, line in enumerate(lines) if line.strip() and not line.lstrip().startswith(("#", "//"))]
    steps = {index: match[1] for index, line in enumerate(lines) if (match := re.match(r"#include <(covey/[^>]+)>", line))}
    steps[max(code, default=-1)] = None
    return [steps[index] for index in sorted(steps)]


def reached_too_early(first):
    seen, unfinished, found = set(), set(), set()

    def visit(name):
        seen.add(name)
        unfinished.add(name)
        for step in steps_of(name):
            if step is None:
                unfinished.remove(name)
            elif step not in seen:
                visit(step)
            elif step in unfinished and step.endswith(".hpp"):
                found.add(step)

    visit(first)
    return found


def compiles(header):
    print(f"<{header}>", flush=True)
    command = [compiler, *Path(flags_file).read_text().splitlines(), "-fsyntax-only", "-x", "c++", "-"]
    return subprocess.run(command, input=f"#include <{header}>\n", text=True, check=False).returncode == 0


public = [header for header in headers if "/detail/" not in header]
assert public, "no headers were given"
examples = {entry: header for header in reversed(public) for entry in reached_too_early(header)}
failed = [header for header in sorted(set(examples.values())) if not compiles(header)]
assert not failed, f"these do not compile as the first include in header-only mode: {failed}"
