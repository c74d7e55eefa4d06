"""Projects in five languages give the same files from `submit` as in their own folder: languages.py CASE

Each has two steps, which note their runs in $STEPS. The second kills the job's first start, and the restart must not repeat the first.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

from bundles.environments import make_wheel, need, start, submit, write
from harness import peerd, run_case

CRASH = """#!/bin/sh
# A step calls this before it works.
echo "$1" >> "$STEPS"
if [ "$1" = second ] && rm "$STEPS.crash" 2> /dev/null; then kill -9 0; fi
"""


def files_in(folder):
    return {str(each.relative_to(folder)): (each.read_bytes(), each.stat().st_mode & 0o111 != 0) for each in Path(folder).rglob("*") if each.is_file()}


def compare(command, *options, local=()):
    """Runs the folder `project` in both ways. Its results are in `out`, and come from the file `input`."""
    write("project/tools/step", CRASH, 0o755)
    Path("project/step").symlink_to("tools/step")
    write("project/input", "pear\napple\n")
    write("project/.gitignore", "out\n")
    steps = Path("steps").absolute()
    shutil.copytree("project", "own", symlinks=True)
    Path("own/out").mkdir()
    subprocess.run([*local, *command], cwd="own", env=os.environ | {"STEPS": str(steps), "PWD": os.path.abspath("own")}, check=True)
    assert steps.read_text().split() == ["first", "second"] and len(files_in("own/out")) >= 2

    def run(*more):
        steps.write_text("")
        job = ["--working-dir", "project", "--volume", "results=out", "--env", f"STEPS={steps}", *options]
        progress = submit(*job, *more, *command)[1]
        return steps.read_text().split(), "image: installing" in progress

    Path("steps.crash").touch()
    assert run("--max-restarts", "1", "--all-starts")[0] == ["first", "second", "second"]
    peerd("volume", "get", "results", "/", "fetched")
    assert files_in("fetched") == files_in("own/out")
    assert run() == ([], False)
    write("project/input", "plum\n")
    assert run() == (["first", "second"], False)


def make():
    need("make")
    start()
    write("project/Makefile", """out/count: out/sorted
\t./step second && wc -l < $< > $(PWD)/$@ && chmod +x $@
out/sorted: input Makefile
\t./step first && sort $< > $@
""")
    compare(["make"])


def snakemake():
    need("snakemake")
    start()
    write("project/Snakefile", """rule count:
    input: "out/sorted"
    output: "out/count"
    shell: "./step second; wc -l < {input} > {output}"

rule sort:
    input: "input"
    output: "out/sorted"
    shell: "./step first; sort {input} > {output}"
""")
    compare(["snakemake", "--cores", "1", "--nolock", "--rerun-incomplete"], "--volume", "state=.snakemake")


def uv():
    need("uv")
    os.environ.update(UV_OFFLINE="1", UV_PYTHON=sys.executable, UV_PYTHON_DOWNLOADS="never")
    start()
    make_wheel("wheels", "upper", "one")
    write("project/backend/backend.py", """import os, zipfile
def build_editable(folder, *_, **__):
    with zipfile.ZipFile(f"{folder}/steps-1-py3-none-any.whl", "w") as wheel:
        wheel.writestr("steps.pth", os.path.abspath("src"))
        wheel.writestr("steps-1.dist-info/METADATA", "Metadata-Version: 2.1\\nName: steps\\nVersion: 1\\n")
        wheel.writestr("steps-1.dist-info/WHEEL", "Wheel-Version: 1.0\\nRoot-Is-Purelib: true\\nTag: py3-none-any\\n")
        wheel.writestr("steps-1.dist-info/entry_points.txt", "[console_scripts]\\nbuild-all = steps:main\\n")
        wheel.writestr("steps-1.dist-info/RECORD", "")
    return "steps-1-py3-none-any.whl"
""")
    settings = f'[tool.uv]\nno-index = true\nfind-links = ["{os.getcwd()}/wheels"]\n'
    text = f"""[project]
name = "steps"
version = "1"
requires-python = ">=3.9"
dependencies = ["upper"]
scripts = {{build-all = "steps:main"}}
[build-system]
requires = []
build-backend = "backend"
backend-path = ["backend"]
{settings}"""
    write("project/pyproject.toml", text)
    write("project/src/steps/__init__.py", """import importlib.metadata, pathlib, subprocess, upper
def step(name, source, target, change):
    source, target = pathlib.Path(source), pathlib.Path(target)
    if not target.exists() or target.stat().st_mtime_ns < source.stat().st_mtime_ns:
        subprocess.run(["./step", name], check=True)
        target.write_text(change(source.read_text()))
def main():
    step("first", "input", "out/upper", str.upper)
    step("second", "out/upper", "out/signed", lambda text: text + upper.VALUE + importlib.metadata.version("steps"))
""")
    subprocess.run(["uv", "lock"], cwd="project", check=True)
    compare(["build-all"], "--pip", "project/uv.lock", local=["uv", "run"])

    write("project/src/steps/__init__.py", "def main():\n    print('edited')\n")
    job = ["--working-dir", "project", "--pip", "project/pyproject.toml", "build-all"]
    assert submit(*job) == ("edited\n", "")
    write("project/pyproject.toml", text.replace('["upper"]', "[]"))
    assert "uv lock" in peerd("submit", *job, code=1)

    write("part/pyproject.toml", '[project]\nname = "part"\nversion = "1"\n'
          '[build-system]\nrequires = []\nbuild-backend = "backend"\nbackend-path = ["."]\n')
    write("part/backend.py", "import shutil\ndef build_wheel(folder, *_, **__):\n    shutil.copy('part-1-py3-none-any.whl', folder)\n"
          "    return 'part-1-py3-none-any.whl'\n")
    write("user/pyproject.toml", '[project]\nname = "user"\nversion = "1"\ndependencies = ["part"]\n[tool.uv.sources]\npart = {path = "../part"}\n')
    for value in ("old", "new"):  # a dependency in another folder is installed, so its code counts
        make_wheel("part", "part", value)
        assert submit("--pip", "user/pyproject.toml", "part")[0] == f"script {value}\n"

    write("script.py", '# /// script\n# dependencies = ["upper"]\n' + "".join(f"# {line}\n" for line in settings.splitlines()) +
          "# ///\nimport upper\nprint(upper.VALUE)\n")
    output, progress = submit("--pip", "script.py", "script.py")
    assert output == "one\n" and "installing with uv" in progress, (output, progress)


def node():
    need("node", "npm")
    os.environ.update(npm_config_update_notifier="false", npm_config_offline="true")
    start()
    write("project/package.json", '{"name": "steps", "version": "1.0.0", "scripts": {"start": "stepper"}}')
    write("project/node_modules/stepper/cli.js", "#!/usr/bin/env node\nrequire('./steps.js');\n", 0o755)
    write("project/node_modules/stepper/steps.js", """const fs = require('fs');
function step(name, source, target, change) {
  if (fs.existsSync(target) && fs.statSync(target).mtimeMs >= fs.statSync(source).mtimeMs) return;
  require('child_process').execFileSync('./step', [name]);
  fs.writeFileSync(target, change(fs.readFileSync(source, 'utf8')));
}
step('first', 'input', 'out/upper', text => text.toUpperCase());
step('second', 'out/upper', process.env.PWD + '/out/signed', text => text + process.env.npm_package_version);
""")
    Path("project/node_modules/.bin").mkdir()
    Path("project/node_modules/.bin/stepper").symlink_to("../stepper/cli.js")
    compare(["npm", "start"])


def java():
    need("java", "javac", "jar")
    start()
    write("Steps.java", """import java.nio.file.*;
public class Steps {
    static void step(String name, Path source, Path target) throws Exception {
        if (Files.exists(target) && Files.getLastModifiedTime(target).compareTo(Files.getLastModifiedTime(source)) >= 0) return;
        new ProcessBuilder("./step", name).start().waitFor();
        Files.writeString(target, Files.readString(source).toUpperCase() + name);
    }
    public static void main(String[] words) throws Exception {
        step("first", Path.of("input"), Path.of("out/upper"));
        step("second", Path.of("out/upper"), Path.of("out/signed"));
    }
}
""")
    write("project/target/.gitignore", "*\n")
    subprocess.run("javac Steps.java && jar cfe project/target/steps.jar Steps Steps.class", shell=True, check=True)
    compare(["java", "-jar", "target/steps.jar"], "--exclude", "!target/steps.jar")


run_case({each.__name__: each for each in (make, snakemake, uv, node, java)}[sys.argv[1]])
