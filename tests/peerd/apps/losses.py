"""What an app loses reaches its owner or its client: losses.py CASE"""

import os
import shutil
import signal
import subprocess
import sys
import urllib.parse
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from bundles.environments import need
from bundles.projects import compile_c
from deployments import attempt
from gateways import GUARDED, TOKEN, certify, running, start_daemon, status_of
from harness import PEERD, cleanup, peerd, run_case, skip, until, wait_for_app
from replicas import start


def said(*arguments):
    result = attempt(*arguments)
    assert result.returncode == 0, result
    return result.stderr


def deploy(*options, name="web", script='exec "$@"'):
    shutil.copy2(Path(__file__).with_name("losses_app.py"), "app.py")
    return said("deploy", "--name", name, *options, "--files", "app.py", "--", "/bin/sh", "-c", script, "sh", sys.executable, "app.py")


def curl(*arguments):
    return [shutil.which("curl") or skip("it needs curl"), "-sfN", "-m", "200", "--noproxy", "*", *arguments]


def get(url, *options):
    return subprocess.check_output(curl(url, *options), text=True).strip()


def protocols(url):
    if subprocess.run(curl(url, "--http2-prior-knowledge"), capture_output=True, check=False).returncode == 0:
        return ["--http1.1", "--http2-prior-knowledge"]
    print("HTTP/2 is left out, because curl or peerd lacks it")
    return ["--http1.1"]


def warnings(name="web"):
    return "\n".join(status_of(name)["warnings"])


def status(url, *options):
    return int(get(url, "--no-fail", "-k", "-o", "/dev/null", "-w", "%{http_code}", *options))


def rollback():
    """It changes the build, and never who has access."""
    start_daemon()
    deploy("--env", "A=first", script='BUILD=one exec "$@"')
    deploy(*GUARDED, *certify("web"), "--env", "A=second", script='BUILD=two exec "$@"')
    peerd("app", "scale", "web", "--min", "2")
    for options, wanted in (("", "one second"), ("", "two second"), ("--with-settings", "one second")):
        assert "warning" not in said("app", "rollback", "web", *options.split())
        running("web", 2)
        url = status_of("web")["url"]
        assert url.startswith("https") and status(url) == 401 and returned(url, "{BUILD} {A}", "-H", "X-Key: " + TOKEN) == wanted
    deploy("--unset", "all", "--env", "A=third", script='BUILD=three exec "$@"')
    deploy(*GUARDED, "--env", "A=fourth", script='BUILD=four exec "$@"')
    said("app", "rollback", "web", "--with-settings")
    url = status_of("web")["url"]
    assert status(url) == 401 and returned(url, "{BUILD} {A}", "-H", "X-Key: " + TOKEN) == "three third"


def files():
    """A write that could not last fails."""
    is_mounted = subprocess.run(["unshare", "--mount", *["--map-root-user"] * (os.getuid() != 0), "true"], check=False).returncode == 0
    start("ab")
    for options in (["--on", "a"], ["--where", "name=b", "--min", "1", "--volume", "state=data"]):
        deploy(*options)
        url = status_of("web")["url"]
        assert [status(f"{url}/write/{each}") for each in ("new", "app.py", "TMPDIR/scratch")] == [507, 507, 200]
        assert not is_mounted or status(url + "/write/UP/new") == 507
        until(warnings, lambda text: "--volume" in text and "--disposable-files" in text)
    assert status(url + "/write/data/kept") == 200
    early = attempt("deploy", "--name", "web", "--", "/bin/sh", "-ec", "echo > state; sleep 600")
    assert early.returncode == 1 and "--disposable-files" in early.stderr, early
    for given in ("--disposable-files", ""):
        deploy(*given.split())
        assert status(url + "/write/new") == 200 and not warnings()
    assert peerd("volume", "get", "state", "kept", "-") == "text"


def exclusions():
    start_daemon()
    Path("site").mkdir()
    for name in ("page", "notes", "draft"):
        Path("site", name).touch()
    program = ["--working-dir", "site", "--", sys.executable, "-m", "http.server", "-b", "127.0.0.1", "{port}"]
    for options, served in (("--exclude notes", [200, 404, 200]), ("", [200, 404, 200]), ("--exclude draft", [200, 404, 404]),
                            ("--unset exclude=notes", [200, 200, 404])):
        said("deploy", "--name", "web", *options.split(), *program)
        assert [status(f"{status_of('web')['url']}/{name}") for name in ("page", "notes", "draft")] == served, options


def crashing():
    """A request that kills its replica is repeated once."""
    start_daemon()
    deploy("--min", "4")
    running("web", 4)
    assert status(status_of("web")["url"] + "/crash") == 502
    running("web", 4)
    assert until(lambda: peerd("app", "logs", "web").count("crashes\n"), lambda count: count >= 2) == 2


def later_build():
    need("cc")
    start_daemon()
    shutil.copy2(Path(__file__).with_name("losses_app.py"), "app.py")
    Path("build/lib").mkdir(parents=True)
    source = '#include <stdlib.h>\n#include <unistd.h>\nint main(int n, char** words) { setenv("BUILD", "%s", 1); return execv(words[1], words + 1); }'
    compile_c("build/bin/server", source % "deployed")
    said("deploy", "--name", "web", "--idle", "1", "--files", "app.py", "--", os.path.abspath("build/bin/server"), sys.executable, "app.py")
    url = status_of("web")["url"]
    wait_for_app("web", "idle")
    compile_c("build/bin/server", source % "later")
    assert "Build: deployed" in get(url + "/?Build={BUILD}", "-gi")


def entering():
    """Both ids of a first replica reach it, whether the app is local or scheduled."""
    start_daemon()
    deploy("--min", "1", "--env", "WORD=local", name="local")
    deploy("--min", "1", "--max", "2", "--env", "WORD=scheduled", name="scheduled")
    for name in ("local", "scheduled"):
        for job in (f"app:{name}", f"app:{name}:0"):
            assert peerd("exec", job, "printenv", "WORD") == name + "\n", job
    deploy("--idle", "1", name="idle")
    wait_for_app("idle", "idle")
    for job in ("app:idle", "app:idle:0"):
        errors = peerd("exec", job, "true", code=1)
        assert "an idle app has no replica" in errors, errors


def listener():
    start_daemon()
    wrapper = '"$@"; sleep 600'
    deploy("--min", "1", "--ready-limit", "20", name="local", script=wrapper)
    deploy("--min", "1", "--max", "2", "--ready-limit", "20", name="scheduled", script=wrapper)
    deploy("--min", "1", "--ready-limit", "600", script=f'"$@"; until [ -e "{Path.cwd()}/again" ]; do sleep 1; done; exec "$@"')
    kept = running("web", 1)
    urls = {name: status_of(name)["url"] for name in ("local", "scheduled", "web")}
    for url in urls.values():
        os.kill(int(get(url)), signal.SIGKILL)
    until(warnings, lambda text: "has stopped listening" in text)
    assert status_of("web")["state"] == "unhealthy"
    Path("again").touch()
    assert {int(get(urls.pop("web")))} == kept
    for name, url in urls.items():
        assert get(url).isdigit()
        until(lambda name=name: peerd("app", "logs", name), lambda log: "stopped listening" in log)


def cut():
    start("ab")
    deploy("--on", "a", "--drain-timeout", "1")
    url = status_of("web")["url"]
    for change in (lambda: deploy("--where", "name=b"), lambda: peerd("app", "rollback", "web", "--with-settings")):
        clients = [subprocess.Popen(curl(url + "/unfinished", each), stdout=subprocess.PIPE) for each in protocols(url)]
        for client in clients:
            cleanup.callback(client.kill)
            assert client.stdout and client.stdout.readline()
        change()
        for client in clients:
            assert client.wait(250) in (18, 56, 92), client  # partial, or a reset of the connection or the stream
        assert get(url).isdigit()


def cookies():
    start_daemon()
    deploy("--prefix", "/web")
    url = status_of("web")["url"]

    def set_cookie(text, *options, at=url):
        head = get(at + "/?" + urllib.parse.urlencode({"Set-Cookie": text}), "-i", *options)
        return [line.partition(" ")[2] for line in head.splitlines() if line.lower().startswith("set-cookie:")]

    for protocol in protocols(url + "/"):
        jar = [protocol, "-b", "jar", "-c", "jar"]
        set_cookie("a=1; Path=/unused; path=/auth; HttpOnly", *jar)
        assert (get(url + "/auth/cookies", *jar), get(url + "/cookies", *jar)) == ("a=1", "None")
        set_cookie("a=; Path=/auth; Max-Age=0", *jar)
        assert get(url + "/auth/cookies", "-b", "jar") == "None"
    for text in ("path=/auth", "a=1; Path=/web", "a=1; Path=/web/auth", "a=1; Path=", "__Host-a=1; Path=/"):
        assert set_cookie(text) == [text]
    assert set_cookie("session=private; Path=/") == ["session=private; Path=/web"]
    deploy("--prefix", "/other", "--keep-prefix", "--listen", urllib.parse.urlsplit(url).netloc, name="other")
    assert set_cookie("id=1; Path=/; Secure", at=status_of("other")["url"]) == ["id=1; Path=/other; Secure"]


def returned(url, location, *options):
    """Returns what the client gets for a Location, in which the app replaces {VARIABLE}."""
    head = get(url + "/?" + urllib.parse.urlencode({"Location": location}), "-ki", "-H", "Status: 302", *options)
    return next(line.partition(" ")[2] for line in head.splitlines() if line.lower().startswith("location:"))


def addresses():
    start("ab")
    deploy("--on", "a", "--prefix", "/p", *certify("web"))
    deploy("--on", "a", "--where", "name=b", name="far")
    for name in ("web", "far"):
        url = status_of(name)["url"]
        for own in ("127.0.0.1:{PORT}", "localhost:{PORT}", urllib.parse.urlsplit(url).netloc):
            for options in (["--get"], ["--http1.1", "-d", "a"], ["-d", "a" * 30000]):
                assert returned(url, f"http://{own}/docs/?a", *options) == url + "/docs/?a"
        for other in ("http://localhost:9/callback", "https://127.0.0.1:9/", "http://127.0.0.1/"):
            assert returned(url, other) == other


def variables():
    start_daemon()
    peerd("secret", "set", "X", stdin="hidden")
    both = ["--env", "X=plain", "--secret", "X"]
    for options, value in ((both, "hidden"), (both[:2], "plain"), (both[2:], "hidden")):
        assert ("--env X has no effect" in deploy(*options)) == (options == both)
        assert returned(status_of("web")["url"], "{X}") == value
    assert "--env X has no effect" in said("submit", *both, "--", "/bin/sh", "-c", 'test "$X" = hidden')
    plain = ["deploy", "--name", "open", "--dry-run", "--env", "COVEY_HTTP_TOKEN=plain"]
    assert "checks no token that --env sets" in peerd(*plain, "/bin/true", code=2)
    peerd(*plain, "--allow-unauthenticated", "/bin/true")
    deploy(*GUARDED)
    assert "has no effect" in deploy("--env", "COVEY_HTTP_TOKEN=plain")


def background():
    start_daemon()
    deploy("--min", "1")
    deploy("--min", "0", "--idle", "1")
    until(lambda: peerd("app", "logs", "web"), lambda log: "ends any background work" in log)
    assert peerd("app", "logs", "web").count("ends any background work") == 1  # not for the replaced build


def model_pages():
    start_daemon()
    page = "http://localhost:3000"
    deploy("--model", "private", name="other")
    url = status_of("other")["url"]
    deploy("--model", "shared", "--cors-origin", page, "--listen", urllib.parse.urlsplit(url).netloc)
    for path in ("/v1/models", "/v1/models/shared", "/v1/models/private", "/chat?model=none"):
        text = get(url + path, "-i", "--no-fail", "-H", "Origin: " + page)
        assert "Allow-Origin: " + page in text and "private" not in text, text
        assert "Allow-Origin" not in get(url + path, "-i", "--no-fail", "-H", "Origin: http://localhost:9")
    assert "private" in get(url + "/v1/models")


def health_redirect():
    start_daemon()
    for code, options in ((307, ["--max", "1"]), (302, ["--max", "2"])):
        shutil.copy2(Path(__file__).with_name("losses_app.py"), "app.py")
        errors = peerd("deploy", "--name", "web", "--health", f"/status/{code}", "--ready-limit", "20", *options, sys.executable, "app.py", code=1)
        assert f"got status {code}; give --health a path that answers 2xx" in errors, errors
    assert "redirect" not in deploy("--health", "/status/200")


def new_secret():
    def store(name, value):
        return subprocess.run([PEERD, "secret", "set", name], input=value, capture_output=True, text=True, check=True).stderr

    start_daemon()
    assert not store("X", "old")
    deploy("--secret", "X")
    deploy(*GUARDED, name="other")
    text = store("X", "new")
    assert "app web keep their value of X" in text and "other" not in text, text
    assert "warning" not in store("COVEY_HTTP_TOKEN", "a" * 24)
    deploy()
    assert returned(status_of("web")["url"], "{X}") == "new"


def repeated():
    start_daemon()
    for value, displaces in (("good", False), ("good", False), ("bad", False), ("bad", True)):
        assert ("reaches no earlier one" in deploy(script=f'X={value} exec "$@"')) == displaces
    assert "--with-settings" in peerd("app", "rollback", "web", code=1)
    deploy(script='X=good exec "$@"')
    assert "changes nothing" not in said("app", "rollback", "web")


def own_port():
    start_daemon()
    deploy("--env", "Y={port}:${port}:{port}", script='port=5432; X=db:${port} exec "$@"')
    port, *values = returned(status_of("web")["url"], "{PORT},{X},{Y}").split(",")
    assert values == ["db:5432", port + ":${port}:" + port], values


def during_roll():
    start_daemon()
    deploy()
    assert "during the roll" not in deploy("--prefix", "/web", "--min", "2")
    assert "during the roll" in deploy("--dry-run", "--prefix", "/web", "--keep-prefix")
    began, gate = Path("began").absolute(), Path("gate").absolute()
    with ThreadPoolExecutor() as threads:
        rolling = threads.submit(deploy, "--min", "2", script=f'touch {began}; until [ -e {gate} ]; do sleep 0.1; done; exec "$@"')
        try:
            until(began.exists)
            refusal = attempt("app", "rollback", "web")
        finally:
            gate.touch()
    rolling.result()
    assert refusal.returncode == 1 and "build 3 is still being deployed" in refusal.stderr, refusal
    said("app", "rollback", "web")
    assert status_of("web")["build"] == 2


if __name__ == "__main__":
    cases = (rollback, files, listener, cut, cookies, addresses, variables, background, model_pages,
             health_redirect, new_secret, repeated, own_port, during_roll, exclusions, later_build, entering, crashing)
    run_case({case.__name__: case for case in cases}[sys.argv[1]])
