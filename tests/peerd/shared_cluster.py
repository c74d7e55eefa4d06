"""A cluster from `peerd init`, and the people who use it. Each person has a home of their own."""

import json
import os
import re
import subprocess
from pathlib import Path

from harness import PEERD, Process, skip, until, until_answered

DURABLE_JOB = str(Path(PEERD).with_name("durable_job"))


def share_own_libraries():
    """Returns the options that let confined jobs load this build's programs, whose compiler may have its own libstdc++."""
    folders = set(re.findall(r"=> (/.*)/[^/]+ \(0x", subprocess.check_output(["ldd", PEERD], text=True)))
    return [f"--share-path={each}" for each in sorted(folders) if not each.startswith(("/lib", "/usr/"))]


class Person:
    def __init__(self, name, enter=()):
        self.name = name
        self.home = Path(f"home-{name}").absolute()
        self.home.mkdir(exist_ok=True)
        self.prefix = [*enter, "env", "-u", "XDG_CONFIG_HOME", "-u", "XDG_STATE_HOME", "-u", "XDG_CACHE_HOME", f"HOME={self.home}"]

    def attempt(self, *arguments, stdin=""):
        return subprocess.run([*self.prefix, PEERD, *arguments], input=stdin, capture_output=True, text=True, errors="replace", timeout=240,
                              check=False)

    def result(self, *arguments, stdin=""):
        return until_answered(lambda: self.attempt(*arguments, stdin=stdin))

    def __call__(self, *arguments, code=0, stdin=""):
        """Returns a command's output, or its errors if it is expected to fail."""
        result = self.result(*arguments, stdin=stdin)
        assert result.returncode == code, result
        return result.stdout if code == 0 else result.stderr

    def json(self, command, *arguments):
        return json.loads(self(*command.split(), "--json", *arguments))

    def start(self, *arguments):
        return Process(*self.prefix, PEERD, *arguments)

    def invite(self, *arguments):
        return [json.loads(line)["invitation"] for line in self("invite", "--json", *arguments).splitlines()]

    def job(self, name):
        return self.json("ps", name)[0]

    def wait_for_job(self, name, state="ended"):
        """As in harness.py, but with this person's login and network. It also waits for the submission, and returns a dictionary."""
        request = json.dumps({"op": "job.wait", "name": name, "state": state, "timeout": 200}) + "\n"
        answer = until(lambda: json.loads(self("control", stdin=request)),
                       lambda answer: answer.get("error", {}).get("code") not in ("not_found", "unreachable"))
        assert "result" in answer, answer
        return answer["result"]

    def login_folder(self):
        logins = self.home / ".config/covey/logins"
        return logins / (logins / "current").read_text().strip()


class Cluster:
    """Daemons on loopback with one storage. `wrapper` starts them, with other variables."""

    def __init__(self, *options, machines=1, wrapper=(), isolates=True, admin=None, storage="storage"):
        self.admin = admin or Person("admin")
        self.options = ["--json", "--bind", "127.0.0.1:0", "--cpus", "2", *share_own_libraries(), *options]
        self.wrapper = wrapper
        self.daemons: dict[str, Process] = {}
        self.start("one", "init", *(["--storage", storage] if storage else []), "--machines", str(machines - 1))
        for name, each in zip(("two", "three"), self.daemons["one"].events("invitation"), strict=False):
            self.start(name, "join", each["invitation"])
        state = until(lambda: self.admin.json("state"), lambda daemons: [len(each["voters"]) for each in daemons] == [machines] * machines)
        if isolates and state[0]["limits"]:
            skip(state[0]["limits"][0])

    def start(self, name, *command):
        own = ["--name", name, "--label", f"name={name}", *self.options] if command[0] != "up" else ["--json"]
        daemon = self.daemons[name] = Process(*self.admin.prefix, *self.wrapper, PEERD, *command, "--state-dir", name, *own)
        daemon.address = daemon.wait_for("up")["address"]
        return daemon

    def add(self, name, *options):
        person = Person(name)
        person("login", self.admin.invite(name, *options)[0])
        return person

    def leader(self):
        return until(lambda: [each["name"] for each in self.admin.json("state") if each["role"] == "leader"])[0]


def write(path, text):
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Path(path).write_text(text)
    return os.fspath(path)
