"""An app's port on a real daemon, with a server that knows nothing of covey: gateway.py CASE"""

import contextlib
import json
import os
import re
import shutil
import signal
import socket
import sqlite3
import ssl
import subprocess
import sys
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from gateways import GUARDED, TOKEN, certify, deploy, in_place, running, start_daemon, status_of
from harness import PEERD, Process, peerd, run_case, until

APP = Path(__file__).resolve().with_name("gateway_app.py")


def program(*arguments):
    return in_place(sys.executable, APP, *arguments)


def get(url, trusted=None, body=None, **headers):
    """Returns the JSON of a successful response, or the status."""
    context = ssl.create_default_context(cafile=trusted) if trusted else None
    sent = urllib.request.Request(url, body and json.dumps(body).encode(), {name.replace("_", "-"): value for name, value in headers.items()})
    try:
        with urllib.request.urlopen(sent, timeout=200, context=context) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        return error.code


def token():
    start_daemon()
    assert "--public has no effect" in peerd("deploy", "--name", "web", "--public", "/open", *program("a"), code=2)
    url = deploy("web", *GUARDED, "--pass-token", "--public", "/open", "--idle", "1", *program("a"))
    running("web", 0)
    with socket.create_connection(("127.0.0.1", int(url.rpartition(":")[2])), 200) as tunnel:
        tunnel.sendall(b"\x16\x03\x01\x02\x00")
        assert tunnel.recv(12) == b"HTTP/1.1 400"
    assert get(url) == get(url, Authorization="Bearer wrong") == 401 and status_of("web")["starts"] == 1
    assert get(url + "/open")["text"] == "a"

    peerd("app", "scale", "web", "--idle", "0")
    old = get(url + "/checked", X_Key=TOKEN)["pid"]
    peerd("secret", "set", "COVEY_HTTP_TOKEN", stdin=f"the-next-token-of-it\r\n{TOKEN}\r\n")
    assert {get(url + "/checked", X_Key=each)["pid"] for each in (TOKEN, "the-next-token-of-it")} == {old}
    deploy("web", *GUARDED, *program("b"))
    assert {get(url + "/checked", X_Key=each)["text"] for each in (TOKEN, "the-next-token-of-it")} == {"b"}
    peerd("secret", "set", "COVEY_HTTP_TOKEN", stdin="the-next-token-of-it")
    assert get(url + "/checked", X_Key=TOKEN) == 401 and get(url + "/checked", X_Key="the-next-token-of-it")["text"] == "b"

    dashboard = Process(PEERD, "dashboard", "--no-token", "--listen", "127.0.0.1:0").expect(r"dashboard at (http://\S+)/")
    for series in ('requests_total{.*app="web",code="200"} 7', 'requests_total{.*app="web",code="401"} 3', 'request_seconds_count{.*app="web"} 7'):
        until(lambda: urllib.request.urlopen(dashboard + "/metrics", timeout=200).read().decode(),
              lambda text, series=series: re.search(f"^covey_app_{series}$", text, re.MULTILINE))


def shown_certificate(url, host=None):
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with context.wrap_socket(socket.create_connection(("127.0.0.1", int(url.rpartition(":")[2])), 200), server_hostname=host) as connection:
        return ssl.DER_cert_to_PEM_cert(connection.getpeercert(binary_form=True) or b"")


def tls():
    start_daemon()
    options = certify("live")
    certify("next")
    for cause, wrong in (("does not belong", [*options[:3], "next.key"]), ("No such file", ["--tls-cert", "none.crt"]),
                         ("no secret NONE", ["--tls-cert", "secret:NONE"]), ("--tls-key must name", options[:2])):
        assert cause in peerd("deploy", "--name", "web", *wrong, *program("a"), code=1)
    url = deploy("web", *options, *program("a"))
    first = get(url, "live.crt", X_Forwarded_Proto="own")
    assert first["scheme"] == "https" and get(url.replace("https", "http")) == 400
    assert get(url, "live.crt", body={"large": "x" * 3_000_000})["text"] == "a"
    if shutil.which("curl"):
        report = subprocess.check_output(["curl", "-sS", "-m", "200", "--cacert", "live.crt", "-w", " %{http_version}", url], text=True)
        assert json.loads(report.rpartition(" ")[0]) == first

    before = Path("live.crt").read_text()
    shutil.copy("next.crt", "live.crt")
    until(lambda: status_of("web")["failure"], lambda text: "keeps the certificate" in text)
    assert shown_certificate(url) == before
    shutil.copy("next.key", "live.key")
    until(lambda: shown_certificate(url), lambda shown: shown != before)
    assert get(url, "next.crt") == first

    for _ in range(2):
        certify("named", "*.example.test")
        peerd("secret", "set", "PEM", stdin=Path("named.crt").read_text() + Path("named.key").read_text())
        if len(json.loads(peerd("app", "list", "--json"))) == 1:
            deploy("other", "--listen", url.rpartition(":")[2], "--host", "b.example.test", "--tls-cert", "secret:PEM", *program("b"))
        assert shown_certificate(url, "b.example.test") == Path("named.crt").read_text()
        assert shown_certificate(url) == Path("next.crt").read_text()


def own_tls():
    """It must be declared, and then has no option that needs to read its requests."""
    start_daemon()
    options = certify("own")
    secure = program("a", "own.crt", "own.key")
    for guessed in ([], GUARDED, ["--health", "none"]):
        assert "deploy it with --tcp" in peerd("deploy", "--name", "web", "--ready-limit", "20", *guessed, *secure, code=1)
    for wrong in (options, ["--prefix", "/a"], ["--host", "a.test"], ["--route-by", "header:User"], GUARDED):
        assert "--tcp" in peerd("deploy", "--name", "web", "--tcp", *wrong, *secure, code=1)
    url = deploy("web", "--tcp", "--min", "2", "--route-by", "client", *secure).replace("tcp", "https")
    running("web", 2)
    until(lambda: len({get(url, "own.crt")["pid"] for _ in range(6)}), lambda count: count == 1)


def sharing():
    start_daemon()
    url = deploy("plain", *program("plain"))
    listen = ["--listen", url.rpartition(":")[2]]
    assert "the app plain gets these requests" in peerd("deploy", "--name", "clash", *listen, *program("clash"), code=1)
    deploy("named", *listen, "--host", "A.Test", *program("named"))
    for name in ("one", "two"):
        assert deploy(name, *listen, "--prefix", "/llm/", "--model", name, "--idle", "1", *program(name)) == url + "/llm"
    assert "already in use" in peerd("deploy", "--name", "two", "--prefix", "/llm", "--model", "one", *program("two"), code=1)
    running("one", 0)
    running("two", 0)
    assert [each["id"] for each in get(url + "/llm/v1/models")["data"]] == ["one", "two"]
    answer = get(url + "/llm/v1/chat/completions", body={"model": "two"})
    assert (answer["text"], answer["path"], status_of("one")["starts"]) == ("two", "/v1/chat/completions", 1)
    assert [get(url)["text"], get(url, Host="a.test")["text"], get(url + "/llm/x", body={"model": "three"})] == ["plain", "named", 404]
    peerd("app", "remove", "plain")
    until(lambda: get(url), lambda status: status == 404)
    assert get(url, Host="a.test")["text"] == "named"


def scale():
    start_daemon()
    deploy("web", *program("a"))
    assert "give --min" in peerd("app", "scale", "web", code=2) and "no app" in peerd("app", "scale", "none", "--min", "1", code=1)
    peerd("app", "scale", "web", "--min", "2")
    two = running("web", 2)
    peerd("app", "scale", "web", "--min", "3")
    three = running("web", 3)
    assert "at least --min" in peerd("app", "scale", "web", "--max", "2", code=1)
    peerd("app", "scale", "web", "--min", "2", "--max", "2")
    assert two < three and running("web", 2) < three
    peerd("app", "scale", "web", "--min", "0", "--max", "1", "--idle", "1")
    running("web", 0)
    assert get(status_of("web")["url"])["text"] == "a" and status_of("web")["build"] == 1


def damaged():
    """A record that cannot be read hides no other app."""
    daemon = start_daemon()
    for name in ("good", "newer"):
        deploy(name, *program(name))
    assert daemon.stop() == 0
    with contextlib.closing(sqlite3.connect("state/state.db")) as records, records:
        assert records.execute("update records set value = ? where cast(key as text) = 'app/newer'", [b"covey-app 99\n"]).rowcount == 1
    start_daemon()
    until(lambda: status_of("newer")["failure"], lambda text: "upgrade peerd" in text)
    assert get(status_of("good")["url"])["text"] == "good"
    peerd("app", "remove", "newer")
    assert len(json.loads(peerd("app", "list", "--json"))) == 1


def ordinary():
    start_daemon()
    Path("loading").touch()
    command = Process(PEERD, "deploy", "--name", "web", "--ready-limit", "1h", "--env", "APP_PORT={port}", "--env", "LINGER=4", "--stop-grace", "1h",
                      *program("patient"))
    command.expect(r"(is not ready yet; its last line: .*503)")
    Path("loading").unlink()
    assert command.child.wait(240) == 0
    deploy("web", "--env", "LINGER=200", "--stop-grace", "1", *program("slow"))
    deploy("web", *program("last"))
    until(lambda: peerd("app", "logs", "web"), lambda log: "finished patient" in log and "see peerd deploy --stop-grace" in log)


def busy():
    """Only a check that was asked for ends a replica that cannot answer during a request. A suspended one is replaced anyway."""
    start_daemon()
    url = deploy("web", "--min", "3", *program("a"))
    pids = running("web", 3)
    with ThreadPoolExecutor() as pool:
        victim = pids.pop()
        os.kill(victim, signal.SIGSTOP)
        until(lambda: status_of("web")["replicas"], lambda replicas: any(each["state"] == "unhealthy" for each in replicas))
        assert {each["pid"] for each in pool.map(lambda _: get(url + "/sleep?50", body={"a": 1}), range(2))} == pids
    after = running("web", 3)
    assert pids < after and victim not in after


if __name__ == "__main__":
    run_case({case.__name__: case for case in (token, tls, own_tls, sharing, scale, damaged, ordinary, busy)}[sys.argv[1]])
