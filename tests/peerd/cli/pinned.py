"""peerd still has the commands, flags, remote functions and JSON keys of earlier releases. Usage: pinned.py CASE [--record]

The files in samples/ were recorded from the programs of the commits in their names. Never edit them: a later release gets files of its own.
"""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from harness import PEERD, Process, need_state_directories, peerd, run_case, skip, until
from shared_cluster import Cluster

RELEASES = {"0.2": "b5e6f32", "0.4": "22a8d5b8", "0.5": "172c136c"}
# These hold the names of functions, errors and the like, which depend on what has happened.
OPEN_OBJECTS = {"errors", "refused"}


def commands(*path):
    """Yields each command, and each of its options and positional arguments, with the default and the environment variable."""
    name = " ".join(("peerd", *path))
    yield name
    text = peerd(*path, "--help")
    for heading, body in re.findall(r"^([A-Z]\w+):\n((?:  .*\n)+)", text, re.MULTILINE):
        for first, entry in re.findall(r"^  (\S+)(.*\n(?:   .*\n)*)", body, re.MULTILINE):
            names = first.split(",") + re.findall(r"\[alias: (\S+)\]", entry)
            # The samples have the notation of that release's --help.
            details = [f"={value}" for value in re.findall(r"\[default: ([^] ]+)", entry)]
            details += [f"Env:{variable}" for variable in re.findall(r"\[variable: (\w+)\]", entry)]
            details += ["REQUIRED"] if "[required]" in entry else []
            for each in names:
                if heading in ("Options", "Arguments"):
                    yield f"{name} {each}"
                    yield from (f"{name} {each} {detail}" for detail in details)
                else:
                    yield from commands(*path, each)


def functions():
    """Builds match remote functions by name. A function is registered by a static initializer, which a linker can drop."""
    symbols = subprocess.run(["nm", "--demangle", PEERD], capture_output=True, text=True, check=True).stdout
    if not symbols:
        skip("peerd is stripped")
    return re.findall(r"covey::expose<&\(?(peerd::\w+).*>::registration$", symbols, re.MULTILINE)


def keys_of(value, path):
    if isinstance(value, list):
        for each in value:
            yield from keys_of(each, path + "[]")
    elif isinstance(value, dict):
        for key, each in value.items():
            yield f"{path}.{key}"
            if key not in OPEN_OBJECTS:
                yield from keys_of(each, f"{path}.{key}")


def keys_in(command, text):
    decoder = json.JSONDecoder()
    while text := text.lstrip():
        value, end = decoder.raw_decode(text)
        yield from keys_of(value, command + " ")
        text = text[end:]


def json_keys():
    need_state_directories()
    found = []

    def note(command, *arguments):
        found.extend(keys_in(command, peerd(*command.split(), "--json", *arguments)))

    note("keygen", "key")
    note("certs authority", "ca")
    note("certs issue", "ca", "ann")
    note("settings")
    doctor = subprocess.run([PEERD, "doctor", "--json", "--bind", "127.0.0.1:0"], capture_output=True, text=True, check=False)
    found.extend(keys_in("doctor", doctor.stdout))  # its exit code depends on the machine
    os.environ.update(COVEY_KEY_FILE=os.path.abspath("key"), XDG_CACHE_HOME=os.getcwd())
    daemon = Process(PEERD, "up", "--json", "--bind", "127.0.0.1:0", "--name", "d", "--state-dir", "state", "--secrets-key", "key",
                     "--job-lease", "300", "--storage", os.path.abspath("storage"))
    os.environ["COVEY_ADDRESS"] = daemon.wait_for("up")["address"]
    note("submit", "--id", "short", "echo", "text")
    note("submit", "--detach", "--id", "long", "sleep", "600")
    peerd("submit", "--detach", "--id", "queued", "--where", "zone=nowhere", "true")
    until(lambda: peerd("ps"), lambda text: "running" in text and "cannot run" in text)
    peerd("schedule", "add", "--name", "yearly", "--cron", "0 0 1 1 *", "true")
    server = f"exec '{sys.executable}' -m http.server --bind 127.0.0.1 $PORT"
    note("deploy", "--name", "web", "sh", "-c", server)
    for command in ("ps --all", "members", "state", "calls", "why", "keys list", "schedule list", "app list"):
        note(command)
    peerd("secret", "set", "TOKEN", stdin="text")
    peerd("volume", "put", "files", "key")
    peerd("quota", "set", "ann", "--cpus", "1", "--gpus", "1", "--memory-mib", "1024")
    for kind, name in (("secret", "TOKEN"), ("volume", "files")):
        peerd(kind, "share", name, "everyone")
        note(f"{kind} share")
    for command in ("stack", "names", "secret list", "volume list", "quota list", "accounts", "audit"):
        note(command)
    # A snapshot leaves out what has not answered in time.
    parts = (".calls[].calls", ".capacity[].id", ".ended_jobs[].id", ".jobs[].log[].text", ".jobs[].mesh.asked", ".jobs[].processes[].pid",
             ".members[].use.pid")
    found.extend(until(lambda: set(keys_in("top", peerd("top", "--json"))), lambda keys: all(f"top {each}" in keys for each in parts)))
    note("volume list", "files")
    note("volume history", "files")
    shutil.copytree(Path(__file__).parents[2] / "durable/samples/v1", "storage/jobs/old", ignore=shutil.ignore_patterns("volumes"))
    note("journal list")
    note("journal get", "old")
    note("queue list", "old")
    note("queue get", "old", "inbox")
    note("app scale", "web", "--min", "1")
    peerd("submit", "--id", "twice", "sh", "-c", 'test -e "$0" || { touch "$0"; exit 1; }', os.path.abspath("tried"), code=1)
    note("rerun", "twice")
    peerd("keygen", "second.key")
    note("keys install", "second.key")
    note("wait", "short")
    note("logs", "short")
    note("stop", "long")
    assert daemon.stop() == 0
    found.extend(keys_in("up", "\n".join(line for line in daemon.output().split("\n") if line.startswith("{"))))

    del os.environ["COVEY_KEY_FILE"], os.environ["COVEY_ADDRESS"]
    shared = Cluster(machines=2, isolates=False, storage="shared")
    found.extend(keys_in("invite", shared.admin("invite", "--json", "ann")))
    found.extend(keys_in("accounts", shared.admin("accounts", "--json")))
    for command, name in (("join", "two"), ("init", "one")):
        found.extend(key for kind in ("up", "invitation") for event in shared.daemons[name].events(kind) for key in keys_of(event, command + " "))
    return found


def main():
    case = sys.argv[1]
    found = set(commands() if case == "commands" else functions() if case == "functions" else json_keys())
    if sys.argv[2:] == ["--record"]:
        print(*sorted(found), sep="\n")
        return
    for version, commit in RELEASES.items():
        pinned = set((Path(__file__).parent / "samples" / f"{case}-{commit}.txt").read_text().splitlines())
        assert pinned, "the sample is empty"
        pinned.discard("peerd stop JOB REQUIRED")  # a filter can take its place
        assert pinned <= found, f"missing since {version}: {sorted(pinned - found)}"


run_case(main)
