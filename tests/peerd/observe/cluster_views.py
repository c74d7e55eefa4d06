"""The dashboard of a cluster that several people share, with plain programs, arrays, apps and volumes.

With COVEY_TEST_SCREENSHOTS=FOLDER, the cases `pages` and `faults` save each view at both widths.
The picture in docs/how-to/observability.md is the top of overview-desktop.png.
"""

import contextlib
import json
import os
import re
import shutil
import subprocess
import threading
import urllib.error
import urllib.request
from pathlib import Path

from chromium import Browser
from harness import PEERD, Process, cleanup, peerd, skip, until
from views import MARKUP, PROGRAM, Dashboard, start_daemons

SCREENSHOTS = os.environ.get("COVEY_TEST_SCREENSHOTS") and Path(os.environ["COVEY_TEST_SCREENSHOTS"]).resolve()
DATA_ROUTES = ["/state.json", "/jobs.json", "/job.json?id=train", "/volumes.json", "/metrics"]
SERVER = """import http.server, os
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(500 if self.path == "/broken" else 200)
        self.send_header("Content-Length", "0")
        self.end_headers()
http.server.ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
"""


def program(name):
    return str(Path(PROGRAM).with_name(name))


def status_of(url, token=""):
    request = urllib.request.Request(url, headers={"Authorization": "Bearer " + token} if token else {})
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60) as answer:
            return answer.status
    except urllib.error.HTTPError as e:
        return e.code


def act_as(person):
    os.environ["XDG_CONFIG_HOME"] = os.path.abspath(person)


def start_cluster(*people):
    """Returns the daemon's address. Commands then act as the administrator."""
    act_as("admin")
    daemon = Process(PEERD, "init", "--bind", "127.0.0.1:0", "--name", "node-a", "--state-dir", "state", "--cpus", "8")
    address = daemon.expect(r"up at (\S+),")
    for person in people:
        invitation = json.loads(peerd("invite", "--json", person))["invitation"]
        act_as(person)
        peerd("login", invitation)
        act_as("admin")
    return address


def submit(name, script, *options):
    peerd("submit", "-d", "--id", name, *options, "--no-libraries", "/bin/sh", "-c", script, "sh", MARKUP)


def series(dashboard, name, job):
    return [line for line in dashboard.get("/metrics").splitlines() if line.startswith(f'{name}{{job_id="{job}"')]


def plain():
    """Programs that do not use covey have measurements, and no complaint."""
    _, address = start_daemons(has_state=True)
    os.environ.update(COVEY_ADDRESS=address, COVEY_KEY_FILE="key")
    submit("train", "echo epoch $RANK; exec sleep 3600", "--ranks", "2")
    submit("next", "true", "--after", "train", "--cpus", "1")
    dashboard = Dashboard()
    job = dashboard.job("train", lambda job: len(job["processes"]) == len(job["log"]) == 2 and job["cpu_cores"] is not None)
    assert job["resident_bytes"] > 0 and not job["has_mesh"] and job["mesh"]["why_not"] == "", job
    assert len(series(dashboard, "covey_process_resident_memory_bytes", "train")) == 2
    assert not series(dashboard, "covey_mesh_reachable", "train")
    dashboard.job("next", lambda job: job["state"] == "queued")
    assert "\ncovey_demand_cores 0\n" in dashboard.get("/metrics")  # another machine would not start it
    top = peerd("top")
    assert re.search(r"train +sh +2 +\d+% .* running for", top) and "sh-1" in top and "covey peer" not in top, top

    for i in range(100):
        submit(f"queued-{i}", "true", "--after", "train")
    submit("urgent", "exec sleep 3600")
    dashboard.job("urgent", lambda job: job["resident_bytes"])
    state = dashboard.state()
    assert [job["id"] for job in state["jobs"][:3]] == ["train", "urgent", "next"] and state["jobs_left_out"] == 3


def array():
    """Batches that live for a second count as their array."""
    _, address = start_daemons(has_state=True)
    os.environ.update(COVEY_ADDRESS=address, COVEY_KEY_FILE="key")
    submit("sweep", "echo task $COVEY_TASK; timeout 0.1 sh -c 'while :; do :; done'; sleep 0.2; [ $COVEY_TASK != 2 ]", "--array", "1-5000",
           "--parallel", "1")
    dashboard = Dashboard()
    job = dashboard.job("sweep", lambda job: job["cpu_cores"] > 0 and job["resident_bytes"] and job["tasks"]["failed"] and len(job["log"]) > 5)
    assert job["state"] == "running" and job["tasks"]["total"] == 5000 and job["cpu_cores"] < 1.5, job
    assert all(line["text"] == f"task {line['peer']}" for line in job["log"] if not line["is_error"]), job["log"]
    assert len(series(dashboard, "covey_process_cpu_seconds_total", "sweep")) == 1
    assert 'covey_job_tasks{job_id="sweep",state="failed"} 1' in series(dashboard, "covey_job_tasks", "sweep")
    top = peerd("top")
    assert re.search(r"of 5000 tasks done, 1 failed", top), top
    assert "sweep+" not in top + peerd("why") + "".join(map(dashboard.get, DATA_ROUTES))
    shown = until(lambda: dashboard.json("/job.json?id=sweep&task=3"), lambda job: job["task_logs"]["3"] == ["task 3"])
    assert shown["task_rows"][0] == {"task": 2, "state": "failed"} and {"task": 1, "state": "succeeded"} in shown["task_rows"], shown
    assert shown["requested"]["cpus"] == 1 and "echo task" in shown["arguments"][1], shown
    peerd("stop", "sweep")
    dashboard.job("sweep", lambda job: job["outcome"] == "stopped" and job["tasks"]["succeeded"] > 0)


def steps():
    """A step's failure is shown although the journal does not record it."""
    _, address = start_daemons(has_state=True)
    os.environ.update(COVEY_ADDRESS=address, COVEY_KEY_FILE="key")
    peerd("submit", "--id", "step", program("observe_steps"), code=1)
    peerd("submit", "--id", "map", program("observe_steps"), "map", code=1)
    dashboard = Dashboard()
    for name, failed in (("step", "second"), ("map", "all")):
        def has_failure(job, failed=failed):
            return ([(each["name"], each["state"]) for each in job["steps"]] == [(failed, "failed"), ("first", "done")]
                    and job["step_count"] == 2 and "a <b>negative</b> number" in job["steps"][0]["detail"])

        dashboard.job(name, has_failure)
        until(lambda name=name: dashboard.json("/job.json?id=" + name), has_failure)
    # The last step is appended, and so adds no file to the journal.
    peerd("submit", "-d", "--id", "many", program("observe_steps"), "many", os.path.abspath("go"))
    dashboard.job("many", lambda job: job and job.get("step_count") == 20)
    Path("go").touch()
    dashboard.job("many", lambda job: job["step_count"] == 21)


def access():
    """A login's dashboard needs its token."""
    start_cluster()
    dashboard = Dashboard()
    assert len(dashboard.token) == 32 and status_of(dashboard.url + "/") == 200
    for route in DATA_ROUTES:
        tokens = ("", dashboard.token[:-1], dashboard.token + "0", "0" * 32, dashboard.token)
        assert [status_of(dashboard.url + route, each) for each in tokens] == [401, 401, 401, 401, 200], route
    for query in ("offset=x", "offset=-1", "q=" + "x" * 201):
        assert status_of(dashboard.url + "/jobs.json?" + query, dashboard.token) == 400
    assert dashboard.json("/job.json?id=../x") is None and dashboard.json("/jobs.json?offset=99")["jobs"] == []
    assert status_of(Dashboard("--no-token").url + "/metrics") == 200
    peerd("keygen", "token")
    token = Path("token").read_text().strip()
    fixed = Dashboard("--token-file", "token")
    assert [status_of(fixed.url + "/metrics", each) for each in ("", token)] == [401, 200] and token not in fixed.output()
    Path("short").write_text("abc\n")
    assert "16 to 256" in peerd("dashboard", "--token-file", "short", code=1)
    assert "cannot read" in peerd("dashboard", "--token-file", "missing", code=1)


def deploy(name):
    """Deploys an app, and sends it good and bad requests until the case ends."""
    url = json.loads(peerd("deploy", "--json", "--name", name, "--no-libraries", "/bin/sh", "-c", 'exec python3 -c "$0"', SERVER))["url"]
    ended = threading.Event()

    def send():
        for i in range(2400):
            with contextlib.suppress(OSError):
                status_of(url + ("/" if i % 4 else "/broken"))
            if ended.wait(0.25):
                return

    threading.Thread(target=send, daemon=True).start()
    cleanup.callback(ended.set)
    return url


def put_volume(name):
    Path("data").mkdir(exist_ok=True)
    for i in range(3):
        Path(f"data/{i}").write_bytes(bytes(1024))
    peerd("volume", "put", name, "data")


def fill_cluster():
    """Returns the address of alice's app. All of bob's names have `private`."""
    address = start_cluster("alice", "bob")
    if any("no jobs of users" in limit for limit in json.loads(peerd("state", "--json"))[0]["limits"]):
        skip("this host cannot isolate the jobs of users")
    act_as("alice")
    submit("prepare", 'echo "$1"')
    submit("broken-" + "long" * 25, "echo no such file >&2; exit 3")
    peerd("wait", "prepare")
    act_as("admin")
    peerd("submit", "--id", "seed", "--no-libraries", "/bin/false", code=1)
    [login] = Path("admin").rglob("person.crt")
    subprocess.run([program("observe_many_jobs"), address, login.parent, "seed", "1000"], check=True)
    act_as("bob")
    submit("private-job", "echo private output; exec sleep 3600", "--cpus", "3")
    peerd("schedule", "add", "--name", "private-schedule", "--cron", "0 0 29 2 *", "--no-libraries", "/bin/true")
    put_volume("private-volume")
    deploy("private-app")
    act_as("alice")
    put_volume("images")
    url = deploy("web")
    submit("sweep", "echo task $COVEY_TASK; [ $COVEY_TASK -le 20 ] || sleep 3600; [ $COVEY_TASK != 1 ]", "--array", "1-50", "--parallel", "1")
    submit("train", 'echo "$1"; exec sleep 3600', "--ranks", "2", "--cpus", "1")
    submit("report", "true", "--after", "train")
    return url


class Page(Browser):
    def shows(self, selector, *texts):
        return until(lambda: self.text(selector), lambda shown: shown and all(text in shown for text in texts))

    def lists(self, table, holds):
        """Waits for the names in a table's first column."""
        script = f"[...document.querySelectorAll('#{table} .title')].filter(e => e.checkVisibility()).map(e => e.textContent)"
        return until(lambda: self.evaluate(script), holds if callable(holds) else lambda names: names == holds)

    def load(self, url):
        self.call("Page.navigate", url="about:blank")
        self.call("Page.navigate", url=url)

    def enter(self, control, value):
        self.evaluate(f"(e => {{ e.value = {json.dumps(value)}; for (const kind of ['input', 'change']) e.dispatchEvent(new Event(kind)); }})"
                      f"(document.getElementById('{control}'))")

    def check_errors(self):
        assert not self.errors, self.errors

    def check_layout(self, name):
        """Nothing may reach beyond the window or its card, and a user's markup has made no element."""
        beyond = """[...document.querySelectorAll('main *')].filter(e => e.checkVisibility() && !e.closest('svg, .progress')
            && e.getBoundingClientRect().right > (e.parentElement.closest('.card')?.getBoundingClientRect().right ?? innerWidth) + 1)
            .map(e => e.outerHTML.slice(0, 200))"""
        for device, width in (("phone", 360), ("desktop", 1360)):
            self.resize(width, 900)
            assert self.evaluate("document.documentElement.scrollWidth") <= width and self.evaluate(beyond) == [], (name, self.evaluate(beyond))
            if SCREENSHOTS:
                self.screenshot(SCREENSHOTS / f"{name}-{device}.png", width)
        assert self.evaluate("document.querySelectorAll('main img, #log b').length") == 0 and "injected" not in self.evaluate("document.title")


def check_job_list(page, url):
    page.load(url + "/#/jobs")
    page.shows("#jobs-note", "3 running, 1 queued, 1 succeeded, 1,001 failed")
    names = page.lists("jobs", lambda names: names[:4] == ["alice~train", "alice~sweep", "bob~private-job", "alice~report"])
    assert len(names) == 50
    page.shows("#jobs", "of 50 tasks done, 1 failed", "MiB")
    page.check_layout("jobs")
    page.evaluate("document.getElementById('next').click()")
    page.lists("jobs", lambda others: len(others) == 50 and not set(others) & set(names))
    page.shows("#page-note", "51–100")
    page.enter("search", "OLD-99 false")
    page.lists("jobs", lambda names: sorted(names) == ["old-99", *(f"old-99{i}" for i in range(10))])
    page.enter("search", "<img src=x>")
    page.shows("#no-jobs", "No job matches")
    page.enter("search", "")
    page.enter("owner-filter", "alice")
    page.enter("state-filter", "ended")
    ended = page.lists("jobs", lambda names: len(names) == 2 and "alice~prepare" in names)
    page.load(page.evaluate("location.href"))
    page.lists("jobs", ended)
    page.check_layout("jobs-filtered")
    page.enter("state-filter", "queued")
    page.lists("jobs", ["alice~report"])
    page.evaluate("document.querySelector('#jobs tr').click()")
    page.shows("#job-notice", "queued", "train")
    page.evaluate("history.back()")
    page.lists("jobs", ["alice~report"])


def check_administrator(page, app_url):
    act_as("admin")
    dashboard = Dashboard()
    page.open(dashboard.url + "/#/jobs")
    page.shows("#trouble", "needs its token")
    page.load(f"{dashboard.url}/#token={dashboard.token}")
    page.shows("#capacity", "6 of 8")
    assert dashboard.token not in page.evaluate("location.href")
    check_job_list(page, dashboard.url)
    until(dashboard.state, lambda state: [app["traffic"]["errors_per_second"] > 0 for app in state["apps"]] == [True, True])
    views = [("overview", "#/", "main", ["alice~train", "alice~web", "bob~private-schedule", "Recent failures", MARKUP]),
             ("job", "#/jobs/alice~train", "#detail", ["sh-1", "MiB", "%", MARKUP]),
             ("array", "#/jobs/alice~sweep", "#detail", ["of 50 tasks done", "task 7", "by task number"]),
             ("task", "#/jobs/alice~sweep?task=7", "#detail", ["1 CPU for each task", "lines of task 7", "succeeded"]),
             ("ended-job", "#/jobs/alice~broken-" + "long" * 25, "#detail", ["The job has failed", "no such file"]),
             ("apps", "#/apps", "#apps", ["alice~web", app_url, "bob~private-app", "≤"]),
             ("app", "#/apps/alice~web", "main", [app_url, "HTTP 500", "GET /broken", "MiB"]),
             ("machines", "#/machines", "#members", ["node-a", "6 of 8"]),
             ("volumes", "#/volumes", "#volumes", ["alice~images", "bob~private-volume", "3.0 KiB"])]
    for name, address, selector, texts in views:
        page.load(f"{dashboard.url}/{address}")
        page.shows(selector, *texts)
        assert page.text("#trouble") == "" and (name == "ended-job" or page.text("#job-trouble") == ""), page.text("main")
        assert name != "task" or "-le 20" not in page.text("main")  # only the owner sees arguments
        page.check_layout(name)
    for address, table, names in (("#/volumes?q=IMAG", "volumes", ["alice~images"]), ("#/apps?owner=bob", "apps", ["bob~private-app"])):
        page.load(f"{dashboard.url}/{address}")
        page.lists(table, names)
    page.load(dashboard.url + "/#/machines?q=node-z")
    page.shows("#notice", "No machine matches")
    dashboard.stop()


def check_user(page, app_url):
    act_as("alice")
    dashboard = Dashboard()
    page.load(f"{dashboard.url}/#token={dashboard.token},")
    page.shows("#capacity", "6 of 8")  # with bob's three
    [app] = until(dashboard.state, lambda state: state["apps"][0]["traffic"]["errors_per_second"] > 0)["apps"]
    assert app["name"] == "web" and app["traffic"]["requests_per_second"] > app["traffic"]["errors_per_second"] and app["traffic"]["p99_ns"], app
    assert re.search(r'covey_app_requests_total{peer="\S+",app="web",code="500"}', dashboard.get("/metrics"))
    for address, texts in (("#/", ["train", "web"]), ("#/jobs", ["sweep", "prepare"]), ("#/jobs/prepare", [MARKUP]), ("#/apps", [app_url]),
                           ("#/machines", ["node-a"]), ("#/volumes", ["images", "3.0 KiB"]),
                           ("#/jobs/sweep?task=7", ["-le 20", "lines of task 7"])):
        page.load(f"{dashboard.url}/{address}")
        page.shows("main", *texts)
        assert not re.search("private|bob|old-|alice~", page.evaluate("document.querySelector('main').textContent")), page.text("main")
        if address == "#/":
            page.check_layout("user-overview")
    assert not re.search("private|bob|old-|alice~", "".join(map(dashboard.get, DATA_ROUTES)) + peerd("top", "--json"))
    assert dashboard.json("/job.json?id=bob~private-job") is None
    page.load(dashboard.url + "/#/jobs/bob~private-job")
    page.shows("#notice", "No job bob~private-job is known")


def find_chromium():
    return shutil.which("chromium") or shutil.which("chromium-browser") or skip("chromium is not installed")


def faults():
    """One daemon lacks the key of a secret, and loses its folder of programs."""
    chromium = find_chromium()
    peerd("keygen", "key")
    peerd("keygen", "secrets.key")
    os.environ["COVEY_KEY_FILE"] = "key"
    up = [PEERD, "up", "--bind", "127.0.0.1:0"]
    address = Process(*up, "--name", "node-a", "--state-dir", "a", "--secrets-key", "secrets.key").expect(r"up at (\S+),")
    os.environ["COVEY_ADDRESS"] = address
    peerd("secret", "set", "PASSWORD", stdin="value")
    Process(*up, "--name", "node-b", "--state-dir", "b", "--programs", os.path.abspath("programs"), "--join", address).expect("(up at)")
    shutil.rmtree("programs")
    page = Page(chromium, os.path.abspath("profile"))
    cleanup.callback(page.close)
    page.open(Dashboard("--no-token").url + "/#/machines")
    page.shows("#members", "node-a", "It takes no jobs: cannot write to", "it has no --secrets-key")
    page.check_layout("faults")
    page.enter("state-filter", "faulty")
    until(lambda: page.text("#members"), lambda text: "node-b" in text and "node-a" not in text)
    page.check_errors()


def pages():
    chromium = find_chromium()
    app_url = fill_cluster()
    page = Page(chromium, os.path.abspath("profile"))
    cleanup.callback(page.close)
    check_administrator(page, app_url)
    check_user(page, app_url)
    page.check_errors()
