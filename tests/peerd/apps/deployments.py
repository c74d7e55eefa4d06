"""What a deployment checks, keeps and reports, on real daemons: deployments.py CASE"""

import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import time
import urllib.error
import urllib.request
from pathlib import Path

from gateways import GUARDED, TOKEN, certify, running, start_daemon, status_of
from harness import PEERD, Process, peerd, run_case, skip, until, until_answered
from replicas import start

APP = str(Path(__file__).resolve().with_name("deployment_app.py"))
SCRIPT = os.path.abspath(sys.argv[0])


def attempt(*arguments):
    return until_answered(lambda: subprocess.run([PEERD, *arguments], capture_output=True, text=True, timeout=300, check=False))


def deploy(*options, kind="good", host="127.0.0.1", name="web", code=0):
    """Returns what the command says on standard error."""
    result = attempt("deploy", "--name", name, *options, "--", "/bin/sh", "-c", 'exec "$@"', "sh", sys.executable, APP, kind, host)
    assert result.returncode == code, result
    return result.stderr


def get(url, **headers):
    """Returns the JSON of a successful response with its cookie, or the status."""
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(urllib.request.Request(url, None, headers), timeout=200) as response:
            return json.load(response) | {"cookie": response.headers["Set-Cookie"]}
    except urllib.error.HTTPError as error:
        return error.code


def builds():
    start_daemon()
    assert "warning" not in deploy()
    url = status_of("web")["url"]
    for options in ([], ["--min", "2"], GUARDED):
        assert "cannot load the application" in deploy(*options, kind="crashing", code=1)
    for options in ([], ["--min", "2"]):
        assert "within --ready-limit" in deploy(*options, "--ready-limit", "4", kind="silent", code=1)
        assert "within --ready-limit" in deploy(*options, "--ready-limit", "7", kind="hanging", code=1)
        assert "GET / got status 500" in deploy(*options, "--ready-limit", "20", kind="failing", code=1)
    assert "closed without a response" in deploy("--ready-limit", "20", kind="closing", code=1)
    assert until(lambda: get(url), lambda answer: answer != 401)["kind"] == "good"
    assert "warning" not in deploy("--health", "none", kind="silent")


def options():
    start_daemon()
    Path("files").mkdir()
    Path("files/first").touch()
    peerd("volume", "put", "site", "files")
    peerd("secret", "set", "OTHER", stdin="text")
    given = ["--prefix /site", "--keep-prefix", "--volume site=data:ro", "--env A=private", "--secret OTHER", "--secret COVEY_HTTP_TOKEN",
             "--public /site/open", "--max-requests 3", "--route-by path", "--idle 77", "--ready-limit 200", "--drain-timeout 5", "--stop-grace 2",
             "--health /up", "--health-timeout 99", "--request-timeout 150", "--cors-origin https://a.test", "--access-log",
             "--disposable-files", "--trusted-proxy 10.0.0.0/8"]
    deploy(*" ".join(given).split())
    peerd("app", "scale", "web", "--min", "2")
    Path("files/second").touch()
    peerd("volume", "put", "site", "files")
    assert "keeps version 1 of the volume site" in deploy("--env", "B=1", kind="next")
    running("web", 2)
    url = status_of("web")["url"]
    answer = get(url + "/open")
    assert (answer["kind"], answer["path"], answer["files"], get(url + "/")) == ("next", "/site/open", ["first"], 401)
    assert [answer["variables"][each] for each in ("A", "B", "OTHER")] == ["private", "1", "text"]
    until(lambda: peerd("app", "logs", "web"), lambda log: '[access] {"time_ms"' in log and '"path":"/site/","status":401' in log)

    for wrong, cause in (("tsl-cert", "no such setting"), ("secret=COVEY_HTTP_TOKEN", "--unset public")):
        assert cause in deploy("--unset", wrong, code=2)
    assert "has no env=C" in deploy("--unset", "env=A", "--unset", "env=C", "--unset", "volume=site", "--unset", "secret=OTHER")
    answer = until(lambda: get(url + "/open"), lambda answer: answer["kind"] == "good")
    assert (answer["files"], {"A", "B", "OTHER"} & set(answer["variables"]), get(url + "/")) == ([], {"B"}, 401)
    deploy("--unset", "all", kind="plain")
    assert "B" not in until(lambda: get(status_of("web")["url"]), lambda answer: answer["kind"] == "plain")["variables"]
    running("web", 1)
    Path("files/first").write_text("text")
    for sent in ("--working-dir", "--files"):
        assert "previous build" not in deploy(sent, "files")
        assert "previous build had --files or --working-dir" in deploy()
    for wrong in ("--keep-prefix", "--cors-origin a.test", "--cors-origin https://a.test/page", "--request-timeout 0",
                  "--trusted-proxy a.test", "--trusted-proxy 10.0.0.0/33", "--trusted-proxy 10.0.0.0/",
                  "--token-secret OTHER --secret COVEY_HTTP_TOKEN"):
        assert wrong.split()[0] in deploy(*wrong.split(), code=2)
    peerd("app", "remove", "web")
    until(lambda: not os.listdir("state/access-logs"))


def gateways():
    daemons = start("abc")
    deploy("--on", "b=0,c=0")
    assert daemons["b"].stop() == 0
    Process(PEERD, "up", "--json", "--bind", "127.0.0.1:0", "--name", "b", "--state-dir", "new", "--join", daemons["a"].address).wait_for("up")
    until(lambda: status_of("web")["warnings"], lambda warnings: "was replaced" in warnings[0])
    app = status_of("web")
    assert [each["serves"] for each in app["gateways"]] == [False, True] and get(app["url"])["kind"] == "good"
    assert "b(down),c" in peerd("app", "list") and "the gateway b does not serve" in deploy()
    assert "warning" not in deploy("--on", "b=0,c")
    assert [get(each["url"])["kind"] for each in status_of("web")["gateways"]] == ["good", "good"]


def gpus():
    os.environ["CUDA_VISIBLE_DEVICES"] = "4,7"
    start("ab")

    def seen():
        running("web", 3)
        assert {each["machine"] for each in status_of("web")["replicas"]} == {"a"}
        return {get(status_of("web")["url"])["variables"]["CUDA_VISIBLE_DEVICES"] for _ in range(3)}

    deploy("--on", "a")
    assert get(status_of("web")["url"])["variables"]["CUDA_VISIBLE_DEVICES"] == "4,7"
    peerd("app", "scale", "web", "--min", "3")
    assert seen() == {"4,7"}
    deploy()
    assert seen() == {"4,7"}
    assert "the gateway's GPUs" in deploy("--where", "name=b")


def tokens():
    start_daemon()
    own = "the-token-of-one-app"
    peerd("secret", "set", "OWN", stdin=f"{own}\n{own}-before")
    assert "warning" not in deploy(*GUARDED, name="common") + deploy("--token-secret", "OWN", "--pass-token")
    urls = [status_of(name)["url"] for name in ("common", "web")]
    assert [get(urls[0], Authorization=f"Bearer {own}"), get(urls[1], Authorization=f"Bearer {TOKEN}")] == [401, 401]
    assert get(urls[1], Authorization=f"Bearer {own}-before")["variables"]["COVEY_HTTP_TOKEN"] == own
    assert get(f"{urls[1]}/?token={own}", Accept="text/html")["authorization"] == f"Bearer {own}"
    peerd("secret", "remove", "OWN")
    assert get(urls[1], Authorization=f"Bearer {own}") == 503 and "no secret OWN" in status_of("web")["failure"]
    assert not status_of("web")["gateways"][0]["serves"]
    peerd("secret", "set", "OWN", stdin="short")
    assert get(urls[1], Authorization="Bearer short")["kind"] == "good"
    assert "16 characters" in deploy("--token-secret", "OWN", "--listen", "0.0.0.0:0", name="exposed", code=1)


def needing(headers):
    return ["--env", "NEEDED_HEADERS=" + json.dumps(headers)]


def health():
    start_daemon()
    relayed = {"Host": "shop.test", "X-Forwarded-Proto": "https", "X-Forwarded-Prefix": "/shop", "X-Forwarded-For": "127.0.0.1"}
    assert "warning" not in deploy("--health", "/up", "--host", "*.a.test", "--host", "shop.test", "--prefix", "/shop", *certify("shop"), *needing(relayed))
    assert "warning" not in deploy("--health", "/up", "--host", "*.a.test", *needing({"Host": "www.a.test"}), name="wildcard")
    direct = ["--ready-limit", "8", *needing({"X-Forwarded-For": None})]
    assert "got status 400" in deploy("--health", "/up", "--host", "shop.test", *direct, name="direct", code=1)


def hidden_token():
    start_daemon()
    peerd("secret", "set", "OWN", stdin=TOKEN)
    for options in (GUARDED, ["--token-secret", "OWN"]):
        assert "warning" not in deploy(*options, "--health", "/up", *needing({"Authorization": None}))
        url = status_of("web")["url"]
        for answer in (get(f"{url}/?token={TOKEN}", Accept="text/html"), get(url, Authorization=f"Bearer {TOKEN}"),
                       get(url, Cookie=f"token={TOKEN}", Referer=f"{url}/?token={TOKEN}")):
            assert answer["path"] == "/" and TOKEN not in json.dumps(answer), answer
    claim = {"X-Forwarded-For": "192.0.2.1", "X-Key": TOKEN}
    assert get(url, **claim)["headers"]["X-Forwarded-For"] == "127.0.0.1"
    deploy("--trusted-proxy", "127.0.0.0/8")
    assert get(url, **claim)["headers"]["X-Forwarded-For"] == "192.0.2.1"


def add_other_host():
    """Runs the case again in a network namespace at 10.9.0.1. There it returns the start of a command that runs in another, at 10.9.0.2."""
    if sys.argv[2:] != ["inside"]:
        namespace = ["unshare", "--map-root-user", "--net"]
        if not all(map(shutil.which, ("unshare", "nsenter", "ip", "setpriv"))) or subprocess.call([*namespace, "ip", "link", "add", "type", "veth"]):
            skip("it needs unshare, nsenter, setpriv, ip, and user and network namespaces")
        sys.exit(subprocess.call([*namespace, sys.executable, "-B", SCRIPT, sys.argv[1], "inside"]))
    other = Process("unshare", "--net", "sh", "-c", "echo ready; exec sleep 3600")
    other.expect("(ready)")
    outside = ["nsenter", "--net", "--target", str(other.child.pid)]
    for line in ("link set lo up", f"link add near type veth peer name far netns {other.child.pid}", "address add 10.9.0.1/24 dev near",
                 "link set near up"):
        subprocess.check_call(["ip", *line.split()])
    subprocess.check_call([*outside, "sh", "-c", "ip address add 10.9.0.2/24 dev far && ip link set far up"])
    return outside


def kept_access():
    """Neither a header, another secret, an unfinished roll nor a folder changes or reveals who has access."""
    start_daemon()
    own = {"Authorization": "Bearer " + "o" * 24}
    peerd("secret", "set", "OWN", stdin="o" * 24)
    Path("variables").write_text("A=1\nB=1\n")
    deploy("--env-file", "variables", "--env", "C=1")
    url = status_of("web")["url"]
    claimed = dict.fromkeys(("Script_Name", "Path_Info", "X-Script-Name", "X-Scheme", "X-Original-Url", "X-Rewrite-Url"), "/health")
    assert "/health" not in get(url, **claimed)["headers"].values()

    stuck = Process(PEERD, "deploy", "--name", "web", "--token-secret", "OWN", "--ready-limit", "1h", "sleep", "3600")
    until(lambda: get(url), lambda answer: answer == 401)
    stuck.kill()
    Path("variables").write_text("A=2\n")
    deploy("--env-file", "variables")
    assert get(url) == 401 and [get(url, **own)["variables"].get(name) for name in "ABC"] == ["2", None, "1"]
    assert get(url + "/?q=100%&token=" + "o" * 24) != 401
    assert "--unset token-secret" in deploy("--secret", "COVEY_HTTP_TOKEN", code=2)

    Path("site").mkdir()
    for name in ("page", "private.pem"):
        Path("site", name).touch()
    sent = attempt("deploy", "--dry-run", "--name", "web", "--working-dir", "site", "--tls-cert", "site/private.pem", "true")
    assert "private.pem (the gateway's key)" in sent.stderr, sent


def guard():
    outside = add_other_host()

    def is_reachable(timeout):
        port = get(status_of("web")["url"], Authorization=f"Bearer {TOKEN}")["variables"]["PORT"]
        script = f"import socket; socket.create_connection(('10.9.0.1', {port}), {timeout})"
        return subprocess.run([*outside, sys.executable, "-c", script], capture_output=True, check=False).returncode == 0

    # Some kernels give a daemon without privileges no socket filters.
    for wrapper in ("", "setpriv --bounding-set -all --inh-caps -all"):
        daemon = start_daemon(*wrapper.split())
        deploy("--listen", "0.0.0.0:8000", "--allow-unauthenticated", host="0.0.0.0")
        assert not is_reachable(1)
        peerd("app", "remove", "web")
        deploy("--listen", "10.9.0.1:8001", "--allow-unauthenticated", "--health", "/", *needing({"Host": "10.9.0.1:8001"}))
        peerd("app", "remove", "web")
        assert "warning" not in deploy(host="0.0.0.0")
        assert not is_reachable(1)
        for host in ("0.0.0.0", "::") if socket.has_ipv6 and Path("/proc/net/if_inet6").exists() else ("0.0.0.0",):
            assert "warning" not in deploy(*GUARDED, host=host)
            assert not is_reachable(1)
        if wrapper:  # it cannot take the descriptors of a process that is not dumpable
            hidden = f"import ctypes, runpy; ctypes.CDLL(None).prctl(4, 0, 0, 0, 0); runpy.run_path({APP!r})"
            program = ["--", "/bin/sh", "-c", 'exec "$@"', "sh", sys.executable, "-c", hidden, "good"]
            assert "cannot keep other machines away" in peerd("deploy", "--name", "web", *program, "0.0.0.0", code=1)
            peerd("deploy", "--name", "web", *program, "127.0.0.1")
        peerd("app", "remove", "web")
        assert daemon.stop() == 0


def sessions():
    """Sessions without an open connection keep their replica through scaling and a roll, until it is time for that to end."""
    start("ab")
    deploy("--on", "a=0,b=0", "--min", "1", "--max", "3", "--route-by", "cookie:session", "--drain-timeout", "1h")
    urls = [each["url"] for each in status_of("web")["gateways"]]
    holders: dict[str, int] = {}

    def check():
        holders.update((answer["cookie"], answer["pid"]) for answer in map(get, urls * 4))
        for url in urls:
            assert {cookie: get(url, Cookie=cookie)["pid"] for cookie in holders} == holders

    check()
    peerd("app", "scale", "web", "--min", "3")
    running("web", 3)
    check()
    peerd("app", "scale", "web", "--min", "2", "--max", "2")
    until(lambda: status_of("web")["replicas"], lambda replicas: any(each["state"] == "stopping" for each in replicas))
    check()
    deploy("--drain-timeout", "1", kind="next")
    check()
    newest = until(lambda: get(urls[0]), lambda answer: answer["kind"] == "next")
    deploy(kind="last")
    until(lambda: get(urls[1], Cookie=newest["cookie"]), lambda answer: answer["kind"] == "last")
    peerd("app", "remove", "web")
    until(lambda: not any(Path(f"/proc/{pid}").exists() for pid in holders.values()))


def reserved():
    """A replaced replica keeps its reservation for idle sessions, unless a successor needs it."""
    start("a", "--resource", "slot=2")
    deploy("--min", "1", "--resource", "slot=1", "--route-by", "cookie:session", "--drain-timeout", "1h")
    url = status_of("web")["url"]
    first = get(url)
    deploy(kind="next")
    second = until(lambda: get(url), lambda answer: answer["kind"] == "next")
    time.sleep(3)  # in which a replica without sessions would end
    assert get(url, Cookie=first["cookie"])["pid"] == first["pid"]
    deploy("--ready-limit", "200", kind="last")
    assert get(url, Cookie=first["cookie"])["pid"] != first["pid"] and second["pid"] != first["pid"]


def stale():
    """A deployment that has read the app's settings before another has changed them is refused."""
    start_daemon()
    deploy()
    Path("large").write_bytes(os.urandom(64 << 20))
    late = Process(PEERD, "deploy", "--name", "web", "--files", "large", "--", "/bin/sh", "-c", 'exec "$@"', "sh", sys.executable, APP, "late")
    until(lambda: late.child.poll() is not None or has_open(late.child.pid, "large"), pause=0.001)  # it has read the settings by then
    late.child.send_signal(signal.SIGSTOP)
    deploy(*GUARDED, kind="guarded")
    late.child.send_signal(signal.SIGCONT)
    assert late.child.wait(240) == 1 and "another command has changed the app" in late.output()
    assert get(status_of("web")["url"]) == 401


def has_open(pid, name):
    try:
        return any(each.readlink().name == name for each in Path(f"/proc/{pid}/fd").iterdir())
    except OSError:
        return False


def tcp():
    """The program speaks first, and no HTTP."""
    start_daemon()
    greeter = ("import os, socket\nserver = socket.create_server(('127.0.0.1', int(os.environ['PORT'])))\n"
               "while True:\n    with server.accept()[0] as client:\n        client.send(b'220 ready\\r\\n')\n")
    program = ["--ready-limit", "20", "--", "/bin/sh", "-c", 'exec "$@"', "sh", sys.executable, "-c", greeter]
    for options, cause in (([], "deploy it with --tcp"), (["--health", "none"], "deploy it with --tcp"),
                           (["--tcp", *GUARDED], "cannot check a token"), (["--tcp", "--prefix", "/a"], "need HTTP")):
        assert cause in peerd("deploy", "--name", "mail", *options, *program, code=1)
    for options in (["--tcp"], ["--min", "2"]):
        peerd("deploy", "--name", "mail", *options, *program)
        url = status_of("mail")["url"]
        with socket.create_connection(("127.0.0.1", int(url.rpartition(":")[2])), 200) as client:
            assert client.recv(100) == b"220 ready\r\n"
    assert "gets these requests" in deploy("--listen", url.rpartition(":")[2], "--host", "a.test", code=1)


if __name__ == "__main__":
    CASES = (builds, options, gateways, gpus, tokens, health, hidden_token, kept_access, guard, sessions, reserved, stale, tcp)
    run_case({case.__name__: case for case in CASES}[sys.argv[1]])
