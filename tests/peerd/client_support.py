"""Requests for the tests of the client."""

import contextlib
import os
import shlex
import sys
import urllib.request
from pathlib import Path

from harness import client, control, until

SERVER = f"exec {shlex.quote(sys.executable)} -m http.server --bind 127.0.0.1 $PORT"


def shell(script, **options):
    """The script gets this folder as $TOP."""
    named = {name.replace("_", "-"): value for name, value in options.items()}
    return control().Program(named | {"env": f"TOP={os.getcwd()}"}, ["sh", "-ec", script])


def failure_of(request, *arguments, **options):
    try:
        request(*arguments, **options)
    except (control("_exceptions").Error, control().NotDeployed) as error:
        return error
    raise AssertionError("it has succeeded")


def fetch(url):
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=240) as response:
        return response.read()


def put(volume, name, text):
    Path(name).write_text(text)
    client().put_files(volume, name)


@contextlib.contextmanager
def writer(name, first="echo own > v/file", last=":", **options):
    """A job with the volume of its name, which runs `first` before the block and `last` after it."""
    script = f'{first}; touch "$TOP/{name}.began"; until [ -e "$TOP/{name}.go" ]; do sleep 0.1; done; {last}'
    client().submit(shell(script, id=name, volume=f"{name}=v", **options))
    until(Path(f"{name}.began").exists)
    yield
    Path(f"{name}.go").touch()


def check_all_or_none(**options):
    def server(name, text):
        return shell(f"echo {text} > text; {SERVER}", name=name, disposable_files=True, **options)

    [old] = client().deploy([server("old", "first")])
    group = [server("old", "second"), server("new", "second")]
    outcomes = failure_of(client().deploy, [*group, shell(SERVER, name="bad", secret="MISSING")]).outcomes
    assert [each["state"] for each in outcomes] == ["unchanged"] * 3 and outcomes[2]["error"]["code"] == "not_found", outcomes
    outcomes = failure_of(client().deploy, [*group, shell("exit 7", name="bad", **options)]).outcomes
    assert [each["state"] for each in outcomes] == ["rolled_back", "removed", "unchanged"], outcomes
    assert outcomes[2]["error"]["code"] == "start_failed" and "exit code 7" in outcomes[2]["error"]["cause"], outcomes
    assert client().apps() == {"old"} and fetch(old["url"] + "/text") == b"first\n"
    assert client().remove_apps(["old", "new"]) == [[], []]
