"""Chromium, git and wget pass a gateway's login, and then Gitea's and Django's own: web_logins.py CASE. `.ci/full web_apps` installs them.

Each case runs in a network namespace that has only loopback. A browser tells 127.0.0.1 which page has sent a request, as it does with
HTTPS. It does not tell HOST.
"""

import functools
import http.server
import json
import os
import secrets
import shutil
import subprocess
import sys
import threading
from pathlib import Path

from gateways import GUARDED, TOKEN, deploy, in_place, start_daemon, status_of
from harness import cleanup, run_case, skip, until
from observe.chromium import Browser

HOST, PORT, PASSWORD = "app.test", "8000", "the-password-of-ann"

GITEA = """I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true
RUN_USER = root
[server]
ROOT_URL = {url}/
OFFLINE_MODE = true
DISABLE_SSH = true
[database]
DB_TYPE = sqlite3
[security]
INSTALL_LOCK = true
[repository]
ENABLE_PUSH_CREATE_USER = true
[cron.update_checker]
ENABLED = false
"""


def run(*argv):
    return subprocess.run(argv, check=True, stdout=subprocess.PIPE, text=True, timeout=240).stdout


def start_browser():
    chromium = shutil.which("chromium") or skip("chromium is not installed")
    browser = Browser(chromium, os.path.abspath("profile"), f"--host-resolver-rules=MAP {HOST} 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1")
    cleanup.callback(browser.close)
    browser.open("about:blank")
    return browser


def expect(browser, wanted):
    until(lambda: browser.evaluate("document.readyState == 'complete' ? document.body.innerText : ''"), lambda text: wanted in text)


def visit(browser, url, wanted):
    browser.call("Page.navigate", url=url)
    expect(browser, wanted)


def submit(browser, wanted, **values):
    """Fills in the fields with these ids, and sends their form."""
    browser.evaluate(f"""Object.entries({json.dumps(values)})
                             .map(([id, value]) => Object.assign(document.getElementById(id), {{value}}))[0].form.requestSubmit()""")
    expect(browser, wanted)


def log_in(browser, url, wanted):
    visit(browser, url, "needs its token")
    submit(browser, wanted, token=TOKEN)


def gitea():
    start_daemon()
    url = f"http://{HOST}:{PORT}"
    Path("app.ini").write_text(GITEA.format(url=url))
    program = [str(Path(sys.executable).with_name("gitea")), "--work-path", os.getcwd(), "--config", os.path.abspath("app.ini")]
    run(*program, "migrate")
    run(*program, "admin", "user", "create", "--username", "ann", "--password", PASSWORD, "--email", f"ann@{HOST}", "--must-change-password=false")
    local = deploy("git", *GUARDED, "--listen", PORT, "--health", "/api/healthz", "--ready-limit", "4m",
                   *in_place(*program, "web", "--port", "{port}"))

    os.environ["GIT_TERMINAL_PROMPT"] = "0"
    run("git", "init", "--initial-branch", "main", "notes")
    git = ["git", "-C", "notes", "-c", "user.name=Ann", "-c", f"user.email=ann@{HOST}"]

    def remote(password):
        return f"http://ann:{password}@127.0.0.1:{PORT}/ann/notes.git"

    for text, options, password in (("first", ["-c", f"http.extraHeader=X-Token: {TOKEN}"], PASSWORD), ("second", list[str](), f"{TOKEN}:{PASSWORD}")):
        Path("notes/note.txt").write_text(f"the {text} note")
        Path("notes/large").write_bytes(secrets.token_bytes(2 << 20))  # git sends so much in chunks
        run(*git, "add", ".")
        run(*git, "commit", "--message", text)
        run(*git, *options, "push", remote(password), "main")
    for password in (TOKEN, PASSWORD):
        assert "Authentication failed" in subprocess.run([*git, "push", remote(password), "main"], capture_output=True, text=True, check=False).stderr
    assert "version" in run("wget", "-qO-", "--user", "anyone", "--password", TOKEN, local + "/api/v1/version")

    browser = start_browser()
    log_in(browser, url + "/user/login", "Password")
    submit(browser, "hides its origin", user_name="ann", password=PASSWORD)  # only HTTPS would show that the form is the app's own
    log_in(browser, local + "/user/login", "Password")
    submit(browser, "ann/notes", user_name="ann", password=PASSWORD)
    visit(browser, local + "/ann/notes/raw/branch/main/note.txt", "the second note")  # of a private repository


def django():
    start_daemon()
    run(sys.executable, "-m", "django", "startproject", "shop", ".")
    with Path("shop/settings.py").open("a") as settings:
        settings.write(f"DEBUG = False\nALLOWED_HOSTS = [{HOST!r}]\n")
    os.environ["DJANGO_SUPERUSER_PASSWORD"] = PASSWORD
    run(sys.executable, "manage.py", "migrate")
    run(sys.executable, "manage.py", "createsuperuser", "--no-input", "--username", "ann", "--email", f"ann@{HOST}")
    deploy("shop", *GUARDED, "--listen", PORT, "--host", HOST, "--health", "/admin/login/", "--ready-limit", "4m",
           *in_place(sys.executable, "-m", "gunicorn", "--threads", "4", "shop.wsgi"))
    assert not status_of("shop")["warnings"]
    browser, url = start_browser(), f"http://{HOST}:{PORT}"
    log_in(browser, url + "/admin/auth/group/add/", "Username")
    submit(browser, "Add group", id_username="ann", id_password=PASSWORD)
    submit(browser, "was added successfully", id_name="editors")
    visit(browser, url + "/.covey/logout", "Log out")
    browser.evaluate("document.querySelector('button').click()")
    expect(browser, "You have logged out")
    log_in(browser, url + "/admin/auth/group/", "editors")  # Django's own session has stayed


def other_pages():
    """The same page includes the app's script and a frame: from the app, from an origin that it names, and from another port."""
    start_daemon()
    Path("site").mkdir()
    Path("site/script.js").write_text("window.hasScript = true")
    Path("site/frame.html").write_text("private<iframe></iframe>")
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory="site")
    for number in (8001, 8002):
        threading.Thread(target=http.server.ThreadingHTTPServer(("127.0.0.1", number), handler).serve_forever, daemon=True).start()
    deploy("web", *GUARDED, "--listen", PORT, "--cors-origin", f"http://{HOST}:8001", "--cors-origin", "http://127.0.0.1:8001",
           *in_place(sys.executable, "-m", "http.server", "--directory", "site", "{port}"))
    browser = start_browser()
    for host in (HOST, "127.0.0.1"):
        url = f"http://{host}:{PORT}"
        Path("site/page.html").write_text(f'<script src="{url}/script.js"></script><iframe src="{url}/frame.html"></iframe><a href="{url}/frame.html">link</a>')
        log_in(browser, url + "/frame.html", "private")
        for port in (PORT, "8001", "8002"):
            visit(browser, f"http://{host}:{port}/page.html", "link")
            assert browser.evaluate("[window.hasScript === true, frames[0].length == 1]") == [port != "8002"] * 2, (host, port)
            browser.evaluate("document.querySelector('a').click()")
            expect(browser, "private")


if __name__ == "__main__":
    if sys.argv[2:] != ["inside"]:
        namespace = ["unshare", "--map-root-user", "--net"]
        if not all(map(shutil.which, ("unshare", "ip"))) or subprocess.call([*namespace, "true"]):
            skip("it needs unshare, ip, and user and network namespaces")
        sys.exit(subprocess.call([*namespace, sys.executable, "-B", __file__, sys.argv[1], "inside"]))
    run("ip", "link", "set", "lo", "up")
    run_case({case.__name__: case for case in (gitea, django, other_pages)}[sys.argv[1]])
