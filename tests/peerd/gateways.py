"""The fixture of the tests of an app's port: one daemon with secrets, and certificates."""

import json
import os
import shutil
import subprocess
from pathlib import Path

from harness import PEERD, Process, peerd, skip, until

TOKEN = "a-token-of-this-test"
GUARDED = ["--secret", "COVEY_HTTP_TOKEN"]


def start_daemon(*wrapper):
    for name in ("key", "secrets.key"):
        if not Path(name).exists():
            peerd("keygen", name)
    os.environ.update(COVEY_KEY_FILE=os.path.abspath("key"), XDG_CACHE_HOME=os.getcwd(), no_proxy="*")
    daemon = Process(*wrapper, PEERD, "up", "--json", "--bind", "127.0.0.1:0", "--state-dir", "state", "--secrets-key", "secrets.key",
                     "--job-lease", "60")
    os.environ["COVEY_ADDRESS"] = daemon.wait_for("up")["address"]
    peerd("secret", "set", "COVEY_HTTP_TOKEN", stdin=TOKEN)
    return daemon


def certify(name, *hosts):
    """Writes NAME.crt and NAME.key, for 127.0.0.1 or these hosts, and returns the options that use them."""
    if not shutil.which("openssl"):
        skip("it needs the program openssl")
    names = ",".join(f"DNS:{each}" for each in hosts) or "IP:127.0.0.1"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", f"{name}.key", "-out",
                    f"{name}.crt", "-subj", f"/CN={name}", "-addext", f"subjectAltName={names}"], check=True, capture_output=True)
    return ["--tls-cert", f"{name}.crt", "--tls-key", f"{name}.key"]


def in_place(*argv):
    """Returns the arguments that deploy a program of this machine without copying it."""
    return ["--", "/bin/sh", "-c", 'cd "$0" && exec "$@"', str(Path.cwd()), *map(str, argv)]


def deploy(name, *arguments):
    """Returns the app's URL."""
    return json.loads(peerd("deploy", "--json", "--name", name, *arguments))["url"]


def status_of(name):
    return next(each for each in json.loads(peerd("app", "list", "--json")) if each["name"] == name)


def running(name, count):
    """Returns the pids of the app's replicas once it has so many, and all run."""
    replicas = until(lambda: status_of(name)["replicas"], lambda all_: [each["state"] for each in all_] == ["running"] * count)
    return {each["pid"] for each in replicas}
