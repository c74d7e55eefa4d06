"""One probe, started in every way: launches.py host|image|pip|conda

The expectations are those of "What a program can rely on" in docs/how-to/environments.md, and `check` names each listed difference.
"""

import json
import os
import re
import shutil
import subprocess
import sys
import uuid
from pathlib import Path

from bundles.environments import make_python_root, make_wheel, need, write
from harness import PEERD, Process, peerd, run_case, skip, until

PYTHON = "/usr/bin/python3"
PROBE = ["python3", "probe.py", "a b", ""]
NAMELESS_USER = 54321


def start_command(*argv):
    """Returns how to read the output, and how to stop the program. So do the next four."""
    command = Process(*argv)
    return command, lambda: (command.stop(), command.output())[1]


def start_job(options):
    name = "job-" + uuid.uuid4().hex
    command = Process(PEERD, "submit", "--id", name, "--gpus", "1", "--stop-grace", "1min", *options)
    return command, lambda: stop_job(name, command)


def stop_job(name, follower):
    peerd("stop", name)
    follower.child.wait(240)
    return peerd("logs", name)


def start_schedule(options):
    peerd("schedule", "add", "--name", "rare", "--cron", "0 0 29 2 *", "--gpus", "1", "--stop-grace", "1min", *options)
    command = Process(PEERD, "schedule", "run", "rare")
    return command, lambda: stop_job(json.loads(peerd("ps", "--json"))[0]["job"], command)


def start_replica(options):
    peerd("deploy", "--name", "web", "--min", "1", "--gpus", "1", "--disposable-files", *options)
    command = Process("sh", "-c", 'while "$0" app logs web; do sleep 0.2; done', PEERD)

    def stop():
        peerd("deploy", "--name", "web", "--unset", "all", "sh", "-c", "exec python3 -m http.server --bind 127.0.0.1 $PORT")
        command.expect("(drained)\n")
        command.kill()
        peerd("app", "remove", "web")
        return command.output()

    return command, stop


def start_process(options):
    command = Process(str(Path(PEERD).with_name("launch_command")), *options)

    def stop():
        Path("stop").touch()
        command.child.wait(240)
        return command.output()

    return command, stop


def check(way, kind, start, options):
    mark = "mark-" + uuid.uuid4().hex
    variables = {"odd.name": "it's $odd", "PROBE_MARK": mark}
    command, stop = start([*options, *(word for each in variables.items() for word in ("--env", "=".join(each))), *PROBE])
    report = json.loads(command.expect(r"report ({.*})\n"))
    command.expect(r"(10%\n50%)")  # Python reads a carriage return as a newline
    is_sandbox, has_base = way == "sandbox", "--image" in options
    expected = {"has_home": True, "is_tmpdir": True, "packages": kind, "odd": "it's $odd", "arguments": PROBE[2:], "ignored": [], "blocked": [],
                "gpus": None if is_sandbox else "4,7" if way.startswith("run") else "4",
                "user": "sandbox" if is_sandbox else "covey" if os.getuid() == NAMELESS_USER else report["user"]}
    if way == "command" and not has_base:
        del expected["is_tmpdir"]
    assert {name: report[name] for name in expected} == expected and report["user"], (way, report)
    assert report["prefix"].startswith({"host": os.path.abspath("venv"), "image": "/usr"}.get(kind, "/covey-env")), (way, report)
    assert all(re.match("/usr/lib|/lib|/covey-env", each) for each in report["libraries"]), (way, report)

    output = stop()
    own_lines = [line for line in command.output().splitlines() if not line.startswith("  ")]  # the indented ones are an installer's
    assert ("drained\n" in output or is_sandbox) and not any("warning" in line for line in own_lines), (way, output)
    if way == "command":  # it shares its peer's temporary folder
        Path(report["temporary"], mark).unlink()
    places = [report["temporary"], os.getcwd(), f"/tmp/covey-tmp-{os.getuid()}"]
    until(lambda: subprocess.run(["find", *places, "-name", mark], capture_output=True, check=False).stdout, lambda found: not found)
    print(way, "is right")


def prepare(kind):
    """Returns the options, and makes the module `marker` available only through them."""
    make_wheel("wheels", "marker", kind)
    write("requirements.txt", "--no-index\nwheels/marker-1-py3-none-any.whl\n")
    if kind == "host":
        subprocess.run([PYTHON, "-m", "venv", "--without-pip", "venv"], check=True)
        write(next(Path("venv").glob("lib/*/site-packages")) / "marker.py", "VALUE = 'host'")
        os.environ.update(VIRTUAL_ENV=os.path.abspath("venv"), PATH=os.path.abspath("venv/bin") + ":" + os.environ["PATH"])
        return []
    if subprocess.run("bwrap --unshare-all --ro-bind / / true", shell=True, capture_output=True, check=False).returncode != 0:
        skip("it needs bubblewrap and user namespaces")
    if kind == "image":
        make_python_root("root")
        write("root/usr/lib/python3/dist-packages/marker.py", "VALUE = 'image'")
        write("root/root/.cache/pip/old", "")
        subprocess.run(["chmod", "-R", "a+rX", "root"], check=True)
        return ["--image", "root"]
    if kind == "pip":
        return ["--pip", "requirements.txt"]
    need("micromamba")
    os.environ.update(MAMBA_ROOT_PREFIX=os.path.abspath("mamba"), CONDA_REGISTER_ENVS="false")
    write("environment.yml", "channels: [conda-forge]\ndependencies:\n  - python=3.12\n  - pip\n  - pip:\n"
                             f"    - {os.getcwd()}/wheels/marker-1-py3-none-any.whl\n")
    return ["--conda", "environment.yml"]


def check_all(kind):
    if not Path("/usr/lib/python3/dist-packages/pip").is_dir():
        skip("it needs Debian's python3 and python3-pip")
    here = os.getcwd()
    for name in ("PYTHONUNBUFFERED", "PYTHONPATH", "VIRTUAL_ENV", "CONDA_PREFIX", "PORT"):
        os.environ.pop(name, None)
    os.environ.update(PATH="/usr/bin:/bin:/usr/local/bin", COVEY_KEY_FILE=f"{here}/key", XDG_CACHE_HOME=f"{here}/cache",
                      CUDA_VISIBLE_DEVICES="4,7", PIP_NO_CACHE_DIR="1")
    peerd("keygen", "key")
    shutil.copy(Path(__file__).parent / "programs/probe.py", ".")
    Path("elsewhere").mkdir()
    daemon = Process("env", "--ignore-signal=HUP,INT", "-C", "elsewhere", PEERD, "up", "--json", "--bind", "127.0.0.1:0", "--state-dir", f"{here}/state", "--gpus", "2")
    address = os.environ["COVEY_ADDRESS"] = daemon.wait_for("up")["address"]
    peerd("submit", "true")
    options = prepare(kind)

    def run(*more):
        return lambda rest: start_command(PEERD, "run", "--stop-grace", "1min", *more, *rest)

    ways = {"run": run(), "run with ranks": run("--ranks", "1"), "run on daemons": run("--address", address, "--ranks", "1"),
            "job": start_job, "ranks": lambda rest: start_job(["--ranks", "1", *rest]), "schedule": start_schedule,
            "replica": start_replica, "command": start_process}
    if kind == "image":
        ways["sandbox"] = lambda rest: start_command(PEERD, "sandbox", "--files", "probe.py", *rest)
    for way, start in ways.items():
        check(way, kind, start, options)
    assert daemon.stop() == 0


def as_two_users():
    """First as this user with a strict umask, and then with little environment. That is as a user without a name, if this one is root."""
    os.umask(0o077)
    os.environ["HOME"] = os.getcwd()
    check_all(sys.argv[1])
    odd = ["env", "-u", "USER", "-u", "LOGNAME", "-u", "XDG_RUNTIME_DIR", "HOME=/nonexistent", "TMPDIR=/nonexistent", "LC_ALL=xx_YY",
           f"PYTHONPATH={Path(__file__).parents[1]}"]
    user = ["setpriv", f"--reuid={NAMELESS_USER}", f"--regid={NAMELESS_USER}", "--clear-groups"] if os.getuid() == 0 else []
    if subprocess.run([*user, "test", "-x", PEERD, "-a", "-r", __file__], check=False).returncode != 0:
        skip("the rest needs a build that other users can read")
    sys.exit(subprocess.run([*user, *odd, PYTHON, "-B", __file__, sys.argv[1], "odd"], cwd="/", umask=0o002, check=False).returncode)


run_case(as_two_users if len(sys.argv) == 2 else lambda: check_all(sys.argv[1]))
