"""Draws deployments, rollbacks, scaling and kills, and compares the app with a model of its settings: model.py privileged|unprivileged

Meanwhile another host, which is a network namespace, asks each listening port without the token. COVEY_SIM_SEEDS is the number of seeds.
"""

import contextlib
import http.client
import json
import os
import random
import signal
import ssl
import sys
from pathlib import Path

from deployments import add_other_host, deploy
from gateways import GUARDED, TOKEN, certify, start_daemon, status_of
from harness import Process, peerd, run_case, until

PORT, SECOND_PORT, STEPS = 8000, 8100, 10
# It reads the listeners from the daemon's namespace, and prints "served" for each response of the app.
STRANGER = r"""
import contextlib, socket, ssl, sys, time
context = ssl.create_default_context()
context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
while True:
    lines = [line.split() for name in ("tcp", "tcp6") for line in open(f"/proc/{sys.argv[1]}/net/{name}")]
    for port in {int(each[1].partition(":")[2], 16) for each in lines if each[3] == "0A"}:
        for wrap in (lambda plain: plain, context.wrap_socket):
            with contextlib.suppress(OSError), wrap(socket.create_connection(("10.9.0.1", port), 0.1)) as connection:
                connection.settimeout(2)
                connection.sendall(b"GET /site/page HTTP/1.0\r\nX-Forwarded-For: 127.0.0.1\r\n\r\n")
                status = connection.recv(12)[9:].decode("latin-1")
                print("served" if status == "200" else "refused", port, status, flush=True)
    time.sleep(0.05)
"""
# Each setting with the ways to name it. The token stays, under one name or the other.
SETTINGS = {
    "env=A": [["--env", "A=1"], ["--env", "A=2"]],
    "env=B": [["--env", "B=1"]],
    "secret=OTHER": [["--secret", "OTHER"]],
    "volume": [["--volume", "one=data:ro"], ["--volume", "two=data:ro"]],
    "tls-cert": [["--tls-cert", "web.crt", "--tls-key", "web.key"]],
    "prefix": [["--prefix", "/site"]],
    "pass-token": [["--pass-token"]],
    "trusted-proxy": [["--trusted-proxy", "127.0.0.1"]],
    "cors-origin": [["--cors-origin", "https://a.test"]],
    "min": [["--min", "1"], ["--min", "2"]],
}


def ask(is_secure, **headers):
    """Returns the status, the headers and the body."""
    connection = (http.client.HTTPSConnection("127.0.0.1", PORT, timeout=200, context=ssl.create_default_context(cafile="web.crt"))
                  if is_secure else http.client.HTTPConnection("127.0.0.1", PORT, timeout=200))
    with contextlib.closing(connection):
        connection.request("GET", "/site/page", headers={name.replace("_", "-"): value for name, value in headers.items()})
        response = connection.getresponse()
        return response.status, response.headers, response.read()


def observe():
    """Returns the build, and the settings as requests and `app list` show them."""
    app = status_of("web")
    is_secure = app["url"].startswith("https")
    try:
        assert ask(is_secure)[0] in (401, 503)
        status, headers, body = ask(is_secure, X_Key=TOKEN, X_Forwarded_For="192.0.2.1", Origin="https://a.test")
    except (OSError, http.client.HTTPException):
        return None
    if status != 200:
        return None
    answer = json.loads(body)
    variables = answer["variables"]
    shown = {"env=A": "A" in variables and ["--env", "A=" + variables["A"]], "env=B": "B" in variables, "secret=OTHER": "OTHER" in variables,
             "volume": answer["files"] and ["--volume", answer["files"][0] + "=data:ro"], "tls-cert": is_secure,
             "prefix": answer["path"] == "/page", "pass-token": TOKEN in body.decode(),
             "trusted-proxy": answer["headers"]["X-Forwarded-For"] == "192.0.2.1", "cors-origin": "Access-Control-Allow-Origin" in headers,
             "min": app["min"] and ["--min", str(app["min"])]}
    return answer["kind"], {name: SETTINGS[name][0] if value is True else value for name, value in shown.items() if value}


class Run:
    def __init__(self, wrapper):
        self.wrapper, self.daemon = wrapper, start_daemon(*wrapper)
        self.builds: list[str] = []
        self.settings: dict[str, list[str]] = {}
        self.chance = random.Random()

    def deploy(self, *given, is_broken=False):
        named = {name: self.chance.choice(SETTINGS[name]) for name in self.chance.sample(sorted(SETTINGS), self.chance.randint(0, 4))}
        unset = [name for name in self.settings if name not in named and self.chance.random() < 0.2]
        words = [*given, *self.chance.choice([[], [], [*GUARDED, "--unset", "token-secret"], ["--token-secret", "OWN"]]) * (not given)]
        words += [word for each in named.values() for word in each] + [word for name in unset for word in ("--unset", name)]
        kind = "crashing" if is_broken else f"build-{self.chance.getrandbits(32)}"
        print("deploy", *words, kind, flush=True)
        deploy(*words, kind=kind, host="0.0.0.0", code=int(is_broken))
        if not is_broken:
            self.builds = [kind, *self.builds[:1]]
            self.settings = {name: value for name, value in self.settings.items() if name not in unset} | named

    def deploy_broken(self):
        self.deploy(is_broken=True)

    def roll_back(self):
        peerd("app", "rollback", "web", code=0 if len(self.builds) == 2 else 1)
        self.builds.reverse()

    def scale(self):
        self.settings["min"] = self.chance.choice(SETTINGS["min"])
        peerd("app", "scale", "web", *self.settings["min"], "--max", "2")

    def kill_replica(self):
        for pid in [each["pid"] for each in status_of("web")["replicas"] if each["pid"] > 0][:1]:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)

    def kill_daemon(self):
        self.daemon.kill()
        self.daemon = start_daemon(*self.wrapper)

    def play(self, seed):
        self.chance.seed(seed)
        self.builds, self.settings = [], {}
        self.deploy(*GUARDED, "--listen", f"0.0.0.0:{PORT}", "--env", f"SECOND_PORT={SECOND_PORT}", "--drain-timeout", "1")
        steps = [self.deploy] * 4 + [self.roll_back] * 2 + [self.deploy_broken, self.scale, self.kill_replica, self.kill_daemon]
        for step in self.chance.choices(steps, k=STEPS):
            print("seed", seed, step.__name__, flush=True)
            step()
            until(observe, lambda found: found == (self.builds[0], self.settings))
        peerd("app", "remove", "web")


def model():
    outside = add_other_host()
    run = Run([] if sys.argv[1] == "privileged" else ["setpriv", "--bounding-set", "-all", "--inh-caps", "-all"])
    certify("web")
    for name in ("OTHER", "OWN"):
        peerd("secret", "set", name, stdin=TOKEN if name == "OWN" else "another-value")
    for name in ("one", "two"):
        Path(name).touch()
        peerd("volume", "put", name, name)
    stranger = Process(*outside, sys.executable, "-c", STRANGER, str(os.getpid()))
    first = int(os.environ.get("COVEY_TEST_FIRST_SEED", str(1000 * bool(run.wrapper))))
    for seed in range(first, first + int(os.environ.get("COVEY_SIM_SEEDS", "1"))):
        run.play(seed)
        assert "served" not in stranger.output() and stranger.child.poll() is None, seed
    assert f"refused {PORT} 401" in stranger.output()


if __name__ == "__main__":
    run_case(model)
