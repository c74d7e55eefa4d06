"""What arrives on a host for a command line: arrival.py CASE

The commands run in the folder `mine`, which the daemon does not start in. A schedule shows what a host finds after this machine has changed.
"""

import os
import random
import shutil
import subprocess
import sys
from pathlib import Path

from bundles.environments import (
    config_of,
    copy_libraries,
    layout_of,
    make_python_root,
    make_root,
    make_wheel,
    need,
    need_pip,
    refused,
    start,
    submit,
    tar_of,
    write,
)
from bundles.projects import run
from harness import PEERD, peerd, run_case

LIST = ["find", ".", "-mindepth", "1", "-printf", "%P|%y|%m|%T@|%l\\n"]


def enter(*variables):
    start(*variables)
    os.environ.pop("VIRTUAL_ENV", None)
    os.environ.pop("CONDA_PREFIX", None)
    Path("mine").mkdir()
    os.chdir("mine")


def schedule(name, *command):
    peerd("schedule", "add", "--name", name, "--cron", "0 0 29 2 *", *command)


def trees():
    """find is the oracle. Each folder of the project is one seed."""
    enter()
    for seed in range(int(os.environ.get("COVEY_TEST_SEEDS", "40"))):
        draw = random.Random(seed).choice
        folders = [Path(f"p/{seed}")]
        for number in range(4):
            folders.append(draw(folders) / f"d {number}")
            folders[-1].mkdir(parents=True)
        entries = list(folders)
        for number in range(6):
            entries.append(draw(folders) / f"f{number}")
            write(entries[-1], "x" * draw([0, 1, 70_000]), draw([0o400, 0o444, 0o600, 0o644, 0o664, 0o755, 0o777]))
        for number in range(4):
            link = draw(folders) / f"l{number}"
            link.symlink_to(draw([os.path.relpath(draw(entries), link.parent)] * 3 + ["missing", link.name]))
            entries.append(link)
        for each in folders:
            each.chmod(draw([0o555, 0o700, 0o755, 0o1777, 0o2775]))
        for each in entries:
            os.utime(each, ns=(0, draw([0, -1_500_000_000, 1_234_567_890_123_456_789, 4_000_000_000_000_000_001])), follow_symlinks=False)
    expected = sorted(subprocess.check_output(LIST, cwd="p", text=True).splitlines())
    output, errors = run("submit", "--working-dir", "p", *LIST)
    assert sorted(output.splitlines()) == expected and "warning" not in errors, errors
    output = run("submit", "--working-dir", "p", "--array", "1-6", "--parallel", "1", "sh", "-c", '"$@" > "$0/$COVEY_TASK"', os.getcwd(), *LIST)[0]
    assert all(sorted(Path(str(task)).read_text().splitlines()) == expected for task in range(1, 7)), output
    subprocess.run(["chmod", "-R", "u+w", "p"], check=True)


def links():
    enter()
    for name in ("p/real/file", "p/local.conf", "disk/data"):
        write(name, name + "\n")
    write("p/.gitignore", "local.conf\n")
    os.utime("disk", (1000, 1000))
    for name, target in (("inner", os.path.abspath("p/real")), ("disk", os.path.abspath("disk")), ("via", "disk/data"), ("conf", "local.conf")):
        Path("p", name).symlink_to(target)
    job = ["submit", "--working-dir", "p"]
    output, errors = run(*job, "sh", "-c", "readlink inner via conf; cat inner/file via; [ ! -e conf ]")
    assert output == "real\ndisk/data\nlocal.conf\np/real/file\ndisk/data\n", output
    assert "local.conf (ignored by git)" in errors, errors
    assert run(*job, "--files", "disk/data=inner/added", "sh", "-c", "echo inner/* real/*")[0] == "inner/added inner/file real/added real/file\n"

    # The daemon follows no link.
    run(*job, "--volume", "kept=disk", "--array", "1-8", "--parallel", "1", "sh", "-c", "[ ! -e disk/data ] && echo > disk/new")
    run(*job, "--array", "1-8", "--parallel", "1", "true")
    assert "disk is a link" in peerd(*job, "--volume", "kept=disk/below", "true", code=1)
    assert "has files there" in peerd(*job, "--volume", "kept=inner", "true", code=1)
    assert os.listdir("disk") == ["data"] and Path("disk").stat().st_mtime == 1000

    subprocess.run(["git", "init", "-q", "p"], check=True)
    write("p/.git/local.conf", "kept\n")
    assert ".git (version control)" in run(*job, "true")[1]
    assert run(*job, "--exclude", "!.git", "sh", "-c", "cat .git/*.conf")[0] == "kept\n"
    subprocess.run(["git", "init", "-q", "p/real"], check=True)
    assert "leaves out p/real/.git" in run("submit", "--files", "p/real", "true")[1]


def directory():
    """awk does not correct PWD, as a shell does."""
    need("awk")
    enter("PWD=/wrong")
    write("p/sub/file", "")
    check = ["awk", 'BEGIN { "pwd -P" | getline real; print (real == ENVIRON["PWD"] ? "same" : ENVIRON["PWD"]) }']
    for options in ([], ["--working-dir", "p"], ["--volume", "v=out"], ["--working-dir", "p", "--ranks", "1"]):
        assert run("submit", *options, *check)[0] == "same\n"
    assert run("run", "--address", os.environ["COVEY_ADDRESS"], "-n", "1", "--working-dir", "p/sub/", *check)[0] == "same\n"
    assert run("submit", "--working-dir", "p", "--env", "PWD=/chosen", *check)[0] == "/chosen\n"


def arguments():
    need("awk")
    enter()
    write("count.awk", "END { print NR, FILENAME }\n")
    write("data/a b", "1\n2\n")
    assert run("submit", "awk", "-f", "./count.awk", "data/a b")[0] == "2 data/a b\n"
    assert run("submit", "timeout", "200", "grep", "--file=data/a b", "-c", "data/a b")[0] == "2\n"
    write("../count.awk", 'END { print "of the host" }\n')
    assert run("submit", "awk", "-f", "count.awk", "/dev/null")[0] == "0 /dev/null\n"
    write("one.jar", "1\n")
    write("two.jar", "2\n")
    assert run("submit", "sh", "-c", 'IFS=:; cat $0', "one.jar:two.jar")[0] == "1\n2\n"
    subprocess.run(["git", "init", "-q", "odd"], check=True)
    write("odd/.git/info/exclude", "local\n")
    write("odd/local", "")
    write(os.fsdecode(b"odd/bad\xff"), "")
    said = subprocess.run([PEERD, "submit", "--working-dir", "odd", "ls"], capture_output=True, timeout=300, check=False).stderr
    assert b"odd/bad" in said and b"not UTF-8" in said and b"--exclude" in said, said
    assert run("submit", "--working-dir", "odd", "--exclude", "bad*", "ls")[0] == ""

    write("../beside", "beside\n")
    write("whole", "whole\n")
    schedule("gone", "cat", "../beside", os.path.abspath("whole"))
    for each in ("../beside", "whole"):
        os.remove(each)
    assert run("schedule", "run", "gone")[0] == "beside\nwhole\n"

    write("p/.gitignore", "build\n")
    for name in ("p/build/app", "p/secret", "p/out/old"):
        write(name, name + "\n")
    job = ["submit", "--working-dir", "p", "--exclude", "secret", "--exclude", "out"]
    assert run(*job, "--files", "p/build=build", "cat", "build/app", "data/a b")[0] == "p/build/app\n1\n2\n"
    assert "secret" in peerd(*job, "cat", "secret", code=1)
    run(*job, "--volume", "v=out", "test", "!", "-e", "out/old")
    with Path("large").open("wb") as large:
        large.truncate(129 << 20)
    assert "large (the arguments name more than 128 MiB)" in run("submit", "test", "!", "-e", "large")[1]

    make_root("root", "sh", "cat")
    write("root/srv/own", "of the image\n")
    layers = [subprocess.check_output(["tar", "-c", "-C", "root", "."])]
    Path("app.tar").write_bytes(tar_of(layout_of((layers, config_of(layers, WorkingDir="/srv")))))
    write("own", "of this machine\n")
    assert run("submit", "--image", "app.tar", "cat", "own", "data/a b")[0] == "of this machine\n1\n2\n"


def install(prefix, name, text):
    """Makes a tool that needs the folder beside its own, and returns a PATH that has it."""
    write(f"{prefix}/lib/text", text + "\n")
    write(f"{prefix}/bin/{name}", f'#!/bin/sh\n# {text}\ncat "${{0%/*}}/../lib/text"\n', 0o755)
    return f"{os.path.abspath(prefix)}/bin:{os.environ['PATH']}"


def tools():
    need("cc")
    enter("PATH=" + install("host", "tool", "of the host"))
    os.environ["PATH"] = install("kit", "tool", "mine")
    for options in ([], ["--ranks", "1"], ["--array", "1-2", "--parallel", "1"]):
        for variables in ({}, {"VIRTUAL_ENV": os.path.abspath("kit")}):
            output, errors = run("submit", *options, "tool", **variables)
            assert "mine\n" in output and "warning" not in errors, (options, output, errors)
    source = '#include <stdio.h>\n#include <unistd.h>\nint main() { char path[999] = ""; return !readlink("/proc/self/exe", path, 998) || !puts(path); }'
    subprocess.run(["cc", "-xc", "-", "-o", "kit/bin/where"], input=source, text=True, check=True)
    for word in ("where", os.path.abspath("kit/bin/where")):
        assert run("submit", word)[0] == os.path.abspath("kit/bin/where\n")
    assert "/programs/" in run("submit", "kit/bin/where")[0]
    assert run("submit", "--working-dir", "kit", "bin/where")[0].endswith("/work/bin/where\n")
    assert run("submit", "--working-dir", "kit", "./bin/tool")[0] == "mine\n"
    assert run("submit", "--files", "kit", "kit/bin/tool", VIRTUAL_ENV=os.path.abspath("kit"))[0] == "mine\n"

    # A single program of one's own runs as it was sent, and so does a tool that the host lacks.
    write("own/single", "#!/bin/sh\necho sent\n", 0o755)
    os.environ["PATH"] += ":" + os.path.abspath("own")
    for name in ("tool", "where", "single"):
        schedule(name, name)
    write("own/single", "#!/bin/sh\necho changed\n", 0o755)
    shutil.rmtree("kit")
    assert run("schedule", "run", "single")[0] == "sent\n"
    assert "/programs/" in run("schedule", "run", "where")[0]
    output, errors = run("schedule", "run", "tool")
    assert output == "of the host\n" and "host/bin/tool runs, which differs from your" in errors, errors


def entry_points():
    enter()
    make_root("root", "sh")
    write("root/srv/start", '#!/bin/sh\nprintf "%s|" "$PWD" "$@"; echo\n', 0o755)
    layers = [subprocess.check_output(["tar", "-c", "-C", "root", "."])]

    def image(**settings):
        Path("app.tar").write_bytes(tar_of(layout_of((layers, config_of(layers, WorkingDir="/srv", **settings)))))
        return ["--image", "app.tar"]

    both = image(Entrypoint=["./start", ""], Cmd=["a b"])
    for command in ("submit", "run"):
        assert submit(*both, command=command)[0] == "/srv||a b|\n"
        assert submit(*both, "--use-entrypoint", "--", "--port", "80", command=command)[0] == "/srv||--port|80|\n"
    assert submit(*both, "sh", "-c", "echo own")[0] == "own\n"
    assert "unknown option --typo" in refused(*both, "--use-entrypoint", "--typo", code=2)
    assert "--image" in refused("--use-entrypoint", "true", code=2)

    # An earlier release did not store it.
    for each in Path("../cache").rglob("builds-v1/*/description"):
        each.write_bytes(each.read_bytes().partition(b"has=")[0])
        each.parent.rename(each.parent.with_name("old"))
        for name in Path("../cache").rglob("names-v1/*"):
            name.unlink()
            name.symlink_to("../builds-v1/old")
    assert submit(*both, "sh", "-c", ":")[1] == ""
    assert submit(*both)[0] == "/srv||a b|\n"

    assert submit(*image(Entrypoint=None, Cmd=["sh", "-c", "echo plain"]))[0] == "plain\n"
    assert "lacks its entry point" in refused(*image(Entrypoint=["true"]), code=127)
    assert "has no entry point" in refused("--image", "root", code=2)


def python_projects():
    """pip installs these. See languages.py for uv."""
    need_pip()
    enter()
    make_wheel("wheels", "upper", "one")
    os.environ.update(PIP_NO_INDEX="1", PIP_FIND_LINKS=os.path.abspath("wheels"))
    text = '[project]\nname = "my-app"\nversion = "2"\ndependencies = ["upper>=1; os_name == \'posix\'"]\nscripts = {hello = "app:main"}\n[build-system]\n'
    write("top/p/pyproject.toml", text)
    job = ["--working-dir", "top", "--pip", "top/p/pyproject.toml"]
    for word, installs in (("first", True), ("edited", False)):
        write("top/p/src/app.py", f"import upper\ndef main():\n    print({word!r}, upper.VALUE)\n")
        output, progress = submit(*job, "sh", "-c", "cd / && hello")
        assert output == f"{word} one\n" and bool(progress) == installs, (output, progress)
    assert submit("--pip", "top/p/pyproject.toml", "hello", command="run") == ("edited one\n", "")

    write("top/p/src/my_app/__init__.py", '__version__ = "2.5"\n')
    write("top/p/about.py", 'VERSION: str = "3.5"\n')
    hatch, flit = '[tool.hatch.version]\npath = "about.py"\n', '[tool.flit.module]\nname = "none"\n'
    for settings, version in (("", "2.5"), (hatch, "3.5"), (flit, "0+unknown")):
        write("top/p/pyproject.toml", '[project]\nname = "my-app"\ndynamic = ["version"]\n[build-system]\n' + settings)
        output, progress = submit(*job, "python", "-c", "import importlib.metadata as m; print(m.version('my-app'))")
        assert output == f"{version}\n" and ("the job sees 0+unknown" in progress) == (settings == flit), (output, progress)

    block = '# /// script\n# dependencies = [\n#   "upper",\n# ]\n# ///\n'
    for text, installs in ((block, True), ("\ufeff" + block.replace("\n", "\r\n"), False)):
        write("job.py", text + "import upper\nprint(upper.VALUE)\n")
        output, progress = submit("--pip", "job.py", "job.py")
        assert output == "one\n" and bool(progress) == installs, (output, progress)
    os.environ["PATH"] = ":".join(each for each in os.environ["PATH"].split(":") if not Path(each, "uv").exists())
    for name, text, cause in (
        ("job.py", "print()\n", "needs one block"),
        ("job.py", '# /// script\n# requires-python = "<3"\n# ///\n', "it needs Python <3"),
        ("job.py", '# /// script\n# dependencies = ["--index-url=x"]\n# ///\n', "begins with a package's name"),
        ("pyproject.toml", "[project\n", "line 1"),
        ("pyproject.toml", '[project]\ndynamic = ["dependencies"]\n', "name a requirements file"),
        ("pyproject.toml", "[tool.uv]\npackage = false\n", "uv, which is not in PATH"),
    ):
        write(name, text)
        assert cause in refused("--pip", name, "true")


def python_in_image():
    """uv installs for the image's Python."""
    need("uv", "/usr/bin/python3")
    enter()
    make_python_root("root")
    copy_libraries("root", shutil.which("uv"))
    Path("root/etc").mkdir(exist_ok=True)
    shutil.copy("/etc/ld.so.cache", "root/etc")  # a newer compiler's libgcc_s is outside the default folders
    make_wheel("p/wheels", "upper", "one")
    write("p/pyproject.toml", '[project]\nname = "p"\nversion = "1"\nrequires-python = ">=3.9"\ndependencies = ["upper"]\n'
          '[tool.uv]\nno-index = true\npackage = true\nsources = {upper = {path = "wheels/upper-1-py3-none-any.whl"}}\n')
    write("p/src/own.py", "import sys, upper\nprint(upper.VALUE, sys.base_prefix)\n")
    job = ["--image", "root", "--working-dir", "p", "--pip", "p/pyproject.toml", "python", "-m", "own"]
    assert submit(*job, UV_OFFLINE="1")[0] == "one /usr\n"
    assert submit(*job, UV_OFFLINE="1") == ("one /usr\n", "")


run_case({each.__name__: each for each in (trees, links, directory, arguments, tools, entry_points, python_projects, python_in_image)}[sys.argv[1]])
