"""Projects as people have them, on real daemons: projects.py CASE"""

import json
import os
import random
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

from bundles.environments import (
    make_context,
    make_root,
    make_wheel,
    need,
    need_pip,
    refused,
    start,
    submit,
    write,
)
from harness import PEERD, Process, peerd, run_case, skip, until


def run(*arguments, **variables):
    """Returns the output and the errors of a command that succeeds."""
    done = subprocess.run([PEERD, *arguments], env=os.environ | variables, capture_output=True, text=True, timeout=240, check=False)
    assert done.returncode == 0, done
    return done.stdout, done.stderr


def compile_c(output, text, *options):
    Path(output).parent.mkdir(parents=True, exist_ok=True)
    subprocess.run(["cc", "-xc", "-", "-xnone", "-fPIC", "-o", output, *options], input=text, text=True, check=True)


def random_pattern(draw):
    parts = ["a", "b", "ab", ".c", "d e", "*", "**", "***", "a*", "*b", "?", "[ab]", "[!a]", "\\#", "\\!", "d\\ e", "\u00e4"]
    return draw(["", "", "", "!", "/", "!/", "#"]) + "/".join(draw(parts) for _ in range(draw([1, 1, 2, 3]))) + draw(["", "", "/", " ", "\\ "])


def ignored():
    """git is the oracle. Each folder of the project is one seed."""
    need("git")
    start()
    names = ["a", "b", "ab", ".c", "d e", "#", "!", "a ", "\u00e4"]
    for seed in range(int(os.environ.get("COVEY_TEST_SEEDS", "300"))):
        draw = random.Random(seed).choice
        folders = [Path(f"project/{seed}")]
        folders += [draw(folders) / draw(names) for _ in range(3)]
        folders += [draw(folders) / draw(names) for _ in range(3)]
        for each in folders:
            each.mkdir(parents=True, exist_ok=True)
        for each in (draw(folders) / draw(names) for _ in range(12)):
            each.touch()
        for each in (folders[0], draw(folders)):
            lines = draw(["\n", "\r\n"]).join(random_pattern(draw) for _ in range(draw([1, 2, 4])))
            (each / ".gitignore").write_bytes((draw(["", "\ufeff"]) + lines).encode())
    git = "git init -q && git -c core.excludesFile=/dev/null ls-files -z --others --exclude-standard"
    kept = subprocess.check_output(git, shell=True, cwd="project", text=True).split("\0")
    output, errors = run("submit", "--working-dir", "project", "find", ".", "-type", "f", "-printf", "%P\\n")
    assert not set(output.split("\n")) ^ set(kept), sorted(set(output.split("\n")) ^ set(kept))[:10]
    assert len(kept) > 1000 and re.search(r"leaves out .* and \d+ more \(ignored by git\)", errors), errors


def working_directory():
    start()
    for name in ("p/env/pyvenv.cfg", "p/c/conda-meta/x", "p/data/big", "p/logs/a.log", "p/main.sh", "shared/file"):
        write(name, "echo ran\n")
    write("p/.gitignore", "data/\nmain.sh\n")
    Path("p/env/python").symlink_to("/bin/sh")

    def files(*options):
        output, errors = run("submit", "--working-dir", "p", *options, "sh", "-c", "echo *")
        return output.split(), errors

    found, errors = files("--exclude", "*.log", "--exclude", "logs")
    assert found == ["*"] and "logs (--exclude), data, main.sh (ignored by git), c, env (virtual environment)" in errors, errors
    assert files("--exclude", "!data", "--files", "p/main.sh=main.sh")[0] == ["data", "logs", "main.sh"]
    assert run("submit", "--working-dir", "p", "sh", "main.sh")[0] == "ran\n"
    assert files("--exclude", "./logs")[0] == ["*"] and "matches nothing" in files("--exclude", "!data/big")[1]
    subprocess.run(["git", "init", "-q"], check=True)
    for rules, expected in (("p/logs\n", ["*"]), ("*\n", ["logs"])):
        write(".gitignore", rules)
        assert files()[0] == expected
    Path("p/loop").symlink_to(".")
    assert run("submit", "--working-dir", "p", "readlink", "loop")[0] == ".\n"
    Path("p/loop").unlink()

    Path("p/it's [a]=1 link").symlink_to("../shared")
    advice = re.search("add (--files .*), or leave it out with (--exclude .*)", refused("--working-dir", "p", "true"))
    assert advice and "link" in files(*shlex.split(advice[1]))[0] and files(*shlex.split(advice[2]))[0] == ["logs"]


def scripts():
    start("PATH=/usr/bin:/bin")
    if not Path("/usr/bin/python3").exists():
        skip("it needs /usr/bin/python3")
    del os.environ["PYTHONPATH"]
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", "venv"], check=True)
    write(next(Path("venv").glob("lib/*/site-packages")) / "pinned.py", "")
    venv = os.path.abspath("venv")
    os.environ.update(VIRTUAL_ENV=venv, PATH=f"{venv}/bin:{os.environ['PATH']}")
    write("job.py", "#!/usr/bin/env python3\nimport os, sys\nprint(sys.prefix)\n", 0o755)
    write("job.sh", "#!/bin/sh\npython3 job.py\n", 0o755)
    for command in (["python3", "job.py"], ["job.py"], ["./job.py"], ["./job.sh"], ["bash", "job.sh"], ["sh", "-c", "python job.py"],
                    ["env", "python3", "job.py"]):
        output, errors = run("submit", "--files", "job.py", *command)
        assert output == f"{venv}\n" and "warning" not in errors, (command, output, errors)
    assert "--env PYTHONPATH" in run("submit", "job.py", PYTHONPATH="/somewhere")[1]

    write("project/src/own.py", "VALUE = 'sent'\n")
    write("project/main.py", "import own\nprint(own.VALUE)\n")
    editable = next(Path("venv").glob("lib/*/site-packages")) / "own.pth"
    write(editable, os.path.abspath("project/src"))
    job = ["--working-dir", "project", "python3", os.path.abspath("project/main.py")]
    peerd("schedule", "add", "--name", "sent", "--cron", "0 0 29 2 *", *job)
    assert run("run", "--address", os.environ["COVEY_ADDRESS"], "-n", "1", *job[:3], "project/main.py")[0] == "sent\n"
    for name in ("src/own.py", "main.py"):
        write("project/" + name, "raise SystemExit(1)\n")
    assert run("schedule", "run", "sent")[0] == "sent\n"
    editable.unlink()

    # What a schedule finds later is what another host would find.
    for name, command in (("python", ["python3", "job.py"]), ("shell", ["sh", "-c", "true"])):
        peerd("schedule", "add", "--name", name, "--cron", "0 0 29 2 *", *command)
    write("job.py", "print('edited')\n")
    assert run("schedule", "run", "python")[0] == f"{venv}\n"
    Path("job.py").unlink()
    shutil.rmtree("venv")
    output, errors = run("schedule", "run", "python")
    assert output == "/usr\n" and f"other packages than your {venv}/bin/python3; send yours with --pip" in errors, errors
    assert "lacks your virtual environment" in run("schedule", "run", "shell")[1]


def libraries():
    """Shipped libraries serve the job's programs, and no others."""
    need("cc")
    here = os.getcwd()
    for place in ("host", "mine", "root/usr/lib"):
        for name in ("libplain.so.1", "libfabric.so.9"):
            compile_c(f"{place}/{name}", f'const char* {name[3:8]}(void) {{ return "{place[:4]}"; }}', "-shared", f"-Wl,-soname,{name}")
    compile_c("app", "#include <stdio.h>\n#include <stdlib.h>\nconst char *plain(void), *fabri(void);\n"
              'int main(int n, char** words) { printf("%s %s\\n", plain(), fabri()); fflush(stdout); return n > 1 && system(words[1]); }',
              "mine/libplain.so.1", "mine/libfabric.so.9")
    start(f"LD_LIBRARY_PATH={here}/host")
    make_root("root", "sh")
    shutil.copy("app", "root/bin/tool")
    mine = {"LD_LIBRARY_PATH": f"{here}/mine"}
    assert submit("--files", "app=sub/app", "./app", f"{here}/app; sub/app", **mine)[0] == "mine host\nhost host\nmine host\n"
    assert submit("--image", "root", "./app", "tool", **mine)[0] == "mine root\nroot root\n"
    assert submit("--image", "root", "./app", "tool", command="run", **mine)[0] == "mine root\nroot root\n"
    assert submit("--env", "LD_LIBRARY_PATH=", "./app", **mine)[0] == "mine mine\n"


def drivers():
    need("cc")
    for folder, branch in (("host", 535), ("new/usr/local/cuda/compat", 580), ("old/usr/local/cuda/compat", 470)):
        compile_c(f"{folder}/libcuda.so.{branch}.1.2", f"int version(void) {{ return {branch}; }}", "-shared")
        Path(folder, "libcuda.so.1").symlink_to(f"libcuda.so.{branch}.1.2")
    shutil.copy("host/libcuda.so.1", "host/libEGL_nvidia.so.0")
    compile_c("probe", '#include <dlfcn.h>\n#include <stdio.h>\nint main(int n, char** words) { void* library = dlopen(words[1], RTLD_NOW);\n'
              'return !library || printf("%d\\n", ((int (*)(void))dlsym(library, "version"))()) < 0; }', "-ldl")
    start(f"LD_LIBRARY_PATH={os.getcwd()}/host")
    for root, expected in (("new", "580\n"), ("old", "535\n")):
        make_root(root, "./probe")
        assert submit("--image", root, "probe", "libcuda.so.1")[0] == expected
    assert submit("--image", "new", "probe", "libEGL_nvidia.so.0")[0] == "535\n"


def builds():
    need_pip()
    start()
    make_wheel("store", "upper", "one")
    Path("wheels").mkdir()
    Path("wheels/upper-1-py3-none-any.whl").symlink_to("../store/upper-1-py3-none-any.whl")
    write("requirements.txt", "--no-index\n--find-links wheels\nupper\n")
    job = ["--pip", "requirements.txt", "sh", "-c", "upper; pip list 2> /dev/null | grep -c ^upper; ldd /bin/bash | grep -c covey-env; :"]
    assert submit(*job)[0] == "script one\n1\n0\n"
    make_wheel("store", "upper", "two")
    assert submit(*job)[0] == "script two\n1\n0\n"

    write("tool.py", f"#!{sys.executable}\nimport upper\nupper.main()\n", 0o755)
    for command in ("submit", "run"):
        for program in ([sys.executable, "tool.py"], ["./tool.py"]):
            assert submit("--pip", "requirements.txt", *program, command=command)[0] == "script two\n"
    make_root("bare", "sh")
    for program in (["python3", "tool.py"], ["./tool.py"]):
        assert "the image has no" in refused("--image", "bare", *program, code=127)
    write("here/inside.sh", "echo ran\n")
    write("outside.sh", "echo ran\n")
    for script in ("here/inside.sh", "outside.sh"):
        assert peerd("-C", "here", PEERD, "run", "--image", "../bare", "sh", os.path.abspath(script), program="env") == "ran\n"

    make_context("one")
    write("project/Containerfile", 'FROM scratch\nCOPY root /\nSHELL ["/bin/sh", "-e", "-c"]\nRUN (exit 3); echo\n')
    assert "cannot build" in refused("--image", "project", "sh", "-c", ":")


def findings(*prefix, options=()):
    output = subprocess.run([*prefix, PEERD, "doctor", "--json", "--bind", "127.0.0.1:0", *options], capture_output=True, check=False).stdout
    return {each["about"]: f"{each['is']}: {each['found']}; {each['advice']}" for each in json.loads(output)}


def in_namespace(kind, script):
    return ["unshare", "--map-root-user", kind, "sh", "-ec", script + '; exec "$@"', "sh"]


def hosts():
    """What doctor and the daemon say of a host that is set up wrongly, and the interface of ranks."""
    start()
    need("ip")
    if subprocess.run([*in_namespace("-mn", "ip link add name net type veth"), "true"], check=False).returncode != 0:
        skip("it needs mount and network namespaces")
    assert "a program has run in an image" in findings()["images"]
    write("denied/bwrap", "#!/bin/sh\necho 'bwrap: setting up uid map: Permission denied' >&2; exit 1\n", 0o755)
    assert "user namespaces" in findings("env", f"PATH={os.getcwd()}/denied:/usr/bin:/bin")["images"]

    driver = in_namespace("-m", "mount -t tmpfs none /sys/module; mkdir /sys/module/nvidia; echo 550.1.2 > /sys/module/nvidia/version")
    for version, expected in (("535.1.2", "does not match"), ("550.1.2", "good: driver 550.1.2, 2 GPUs")):
        write(f"{version}/libcuda.so.{version}", "")
        Path(version, "libcuda.so.1").symlink_to(f"libcuda.so.{version}")
        assert expected in findings(*driver, "env", f"LD_LIBRARY_PATH={os.getcwd()}/{version}", "CUDA_VISIBLE_DEVICES=0,1")["GPUs"]

    Path("locked").mkdir()
    noexec = in_namespace("-m", "mount -t tmpfs -o noexec,mode=700 none locked")
    assert re.match("bad: .*noexec", findings(*noexec, options=["--state-dir", "locked"])["programs"])
    daemon = Process(*noexec, "env", "CUDA_VISIBLE_DEVICES=0", PEERD, "up", "--json", "--bind", "127.0.0.1:0", "--state-dir", "locked", "--gpus", "3")
    assert "noexec" in peerd("submit", "--address", daemon.wait_for("up")["address"], "true", code=1)
    assert "mounted noexec" in daemon.output() and "--gpus is 3, but this daemon sees 1" in daemon.output()

    network = "ip link set lo up; ip link add name net type veth; ip address add 10.9.0.1/24 dev net; ip link set net up"
    daemon = Process(*in_namespace("-n", network), "env", f"HOME={os.getcwd()}", PEERD, "up", "--json", "--bind", "10.9.0.1:0", "--state-dir", "apart")
    inside = ["-t", str(daemon.child.pid), "-U", "-n", "--preserve-credentials", PEERD, "submit", "--address", daemon.wait_for("up")["address"]]
    show = ["sh", "-c", "echo $GLOO_SOCKET_IFNAME $NCCL_SOCKET_IFNAME"]
    for options, expected in (([], "net =net\n"), (["--ranks", "1"], "net =net\n"), (["--env", "NCCL_SOCKET_IFNAME=ib"], "net ib\n")):
        assert peerd(*inside, *options, *show, program="nsenter") == expected
    write(".nccl.conf", "NCCL_SOCKET_IFNAME=ib0\n")
    assert peerd(*inside, *show, program="nsenter") == "net\n"


def sandbox():
    start()
    make_root("root", "sh", "cat", "sleep", "mkdir")
    box = ["sandbox", "--image", "root"]
    write("in/a", "uploaded\n")
    script = "cat in/a b - > result; echo $KIND $HOME; mkdir out; cat result > out/copy; exit 0"
    options = ["--files", "in", "--files", "in/a=b", "--output", "out/copy", "--env", "KIND=plain"]
    assert peerd(*box, *options, "sh", "-c", script, stdin="typed\n") == "plain /sandbox\n"
    assert Path("out/copy").read_text() == "uploaded\nuploaded\ntyped\n"
    assert "why" in peerd(*box, "--", "sh", "-c", f"[ -e {os.getcwd()}/key ] || echo why >&2; exit 7", code=7)
    write("slow.sh", "echo 1 > part; sleep 240\n")
    assert "time limit" in peerd(*box, "--time-limit", "5", "--output", "part", "sh", "slow.sh", code=124) and Path("part").exists()
    assert "no such program" in peerd(*box, "missing", code=127)
    assert "same destination" in peerd(*box, "--files", "in/a=b", "--files", "slow.sh=b", "sh", code=1)
    assert "--output missing" in peerd(*box, "--output", "missing", "sh", "-c", ":", code=1)
    assert "--image is required" in peerd("sandbox", "true", code=2)
    for bound in ("--memory-mib=200", "--cpus=1"):
        done = subprocess.run([PEERD, *box, bound, "sh", "-c", "echo ran"], input="", capture_output=True, text=True, check=False)
        assert done.stdout == "ran\n" or "cannot be enforced on this host" in done.stderr, done
    assert "more than this peer has" in peerd(*box, "--memory-mib=100000000", "sh", code=1)
    marked = f"600.{os.getpid()}"
    running = Process(PEERD, *box, "sh", "-c", f"echo ready; sleep {marked}")
    running.expect("(ready)")
    running.kill()
    until(lambda: subprocess.run(["pgrep", "-f", f"sleep {marked}"], capture_output=True, check=False).returncode)


if __name__ == "__main__":
    run_case({each.__name__: each for each in (ignored, working_directory, scripts, libraries, drivers, builds, hosts, sandbox)}[sys.argv[1]])
