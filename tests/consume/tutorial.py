"""usage: tutorial.py PAGE PROGRAM

Does the tutorial of PAGE as typed, in an empty folder. PROGRAM is this build's version of its program, whose replay must write the
same trace, also if it comes from another compiler.
"""

import re
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path

page, program = Path(sys.argv[1]), sys.argv[2]
tutorial = page.read_text().split("\n## ")[1]

with tempfile.TemporaryDirectory() as folder:
    steps = []
    for number, (before, kind, text) in enumerate(re.findall(r"(.*?)```(\w+)\n(.*?)```", tutorial, re.DOTALL)):
        if kind == "console":
            steps.append(text)
        else:
            Path(folder, str(number)).write_text(text)
            name = re.findall(r"[Ss]ave \w+ as `(.*?)`", before)[-1]
            steps.append(f"$ cp {shlex.quote(folder)}/{number} {name}\n")
    replay = re.findall(r"--covey-simulate=\S*trace=", tutorial)[0]
    steps.append(f"$ {shlex.quote(program)} {replay}own.json  # exits with 1\n$ cmp run.json own.json\n")
    script = Path(folder, "steps.md")
    script.write_text("```console\n" + "".join(steps) + "```\n")
    sys.exit(subprocess.run([page.parents[2] / "tools/readme-check", "--scratch", script], check=False).returncode)
