"""Deploys apps/replica_app.py as the app `web`, and sends it requests."""

import http.client
import json
import os
import sys
import threading
import time
from pathlib import Path

from harness import cleanup, peerd, until

APP = str(Path(__file__).resolve().parent / "apps" / "replica_app.py")


def deploy_arguments(text, options):
    return ["deploy", "--name", "web", "--unset", "all", *options.split(), "--", "/bin/sh", "-c", 'exec "$@"', "sh", sys.executable, APP, text, os.getcwd()]


def deploy(text, options, **how):
    return peerd(*deploy_arguments(text, options), **how)


def app():
    return next(each for each in json.loads(peerd("app", "list", "--json")) if each["name"] == "web")


def addresses():
    return [each["url"].removeprefix("http://") for each in app()["gateways"]]


def settled(count, without=()):
    """Returns the replicas once there are so many, all run, and none has a pid or machine in `without`."""
    def is_good(each):
        return each["state"] == "running" and each["pid"] not in without and each["machine"] not in without

    return until(lambda: app()["replicas"], lambda replicas: len(replicas) == count and all(map(is_good, replicas)))


def get(address, path="/", timeout=200):
    connection = http.client.HTTPConnection(address, timeout=timeout)
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        body = response.read()
    finally:
        connection.close()
    assert response.status == 200, (address, response.status, body)
    return json.loads(body)


class Load:
    """Clients that try the next address when a connection fails, which is allowed only for those in `lost`."""

    def __init__(self, targets, clients=3, path="/", timeout=200):
        self.targets, self.path, self.timeout = targets, path, timeout
        self.answers, self.failures, self.lost = [], [], set()
        self.ending = threading.Event()
        cleanup.callback(self.ending.set)
        self.threads = [threading.Thread(target=self.run, args=(i,), daemon=True) for i in range(clients)]
        for each in self.threads:
            each.start()

    def run(self, index):
        deadline = time.monotonic() + 900
        while not self.ending.wait(0.02) and time.monotonic() < deadline:
            target = self.targets[index % len(self.targets)]
            try:
                self.answers.append(get(target, self.path, self.timeout))
            except (OSError, http.client.HTTPException, AssertionError) as error:
                index += 1
                if target not in self.lost or isinstance(error, AssertionError):
                    self.failures.append((target, error))

    def check(self):
        """Returns further answers."""
        first = len(self.answers) + len(self.threads)
        until(lambda: self.failures or len(self.answers) > first + 20)
        assert not self.failures, self.failures[:5]
        return self.answers[first:]

    def texts(self):
        return {each["text"] for each in self.check()}

    def finish(self):
        self.check()
        self.ending.set()
        for each in self.threads:
            each.join()
        assert not self.failures, self.failures[:5]
