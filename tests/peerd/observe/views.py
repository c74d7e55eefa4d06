"""Looks at real jobs through peerd's views.

With COVEY_TEST_SCREENSHOT=FILE, the case `browser` saves a picture of its job.
"""

import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

from chromium import Browser
from harness import PEERD, Process, cleanup, hide_local_jobs, peerd, skip, until

PROGRAM = os.environ["COVEY_TEST_JOB"]
SCRIPT = os.path.abspath(sys.argv[0])
SCREENSHOT = os.environ.get("COVEY_TEST_SCREENSHOT") and Path(os.environ["COVEY_TEST_SCREENSHOT"]).resolve()
MARKUP = "fetched <b>tiles</b> from <img src=x onerror=\"document.title='injected'\">"


def fetch(url):
    def request():
        # The dashboard closes a connection that stays silent for two seconds, as it does if this process pauses.
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with contextlib.suppress(OSError), opener.open(url, timeout=60) as answer:
            return answer.read().decode()

    return until(request, lambda text: text is not None)


class Dashboard(Process):
    def __init__(self, *arguments, listen="127.0.0.1:0"):
        super().__init__(PEERD, "dashboard", "--listen", listen, *arguments)
        self.url = "http://127.0.0.1:" + self.expect(r"dashboard at http://[\d.]+:(\d+)/")
        self.token = self.expect(r"dashboard at http://[\d.:]+/(?:#token=)?(\w*),")
        self.page = f"{self.url}/#token={self.token}" if self.token else self.url

    def get(self, path):
        return fetch(urllib.request.Request(self.url + path, headers={"Authorization": "Bearer " + self.token} if self.token else {}))

    def json(self, path):
        return json.loads(self.get(path))

    def state(self):
        return self.json("/state.json")

    def job(self, job, holds):
        return until(lambda: {each["id"]: each for each in self.state()["jobs"]}.get(job), holds)


def start_daemons(*trust, has_state=False):
    """Returns two daemons, and the address of the first."""
    peerd("keygen", "key")
    daemons = []
    join: list[str] = []
    for name in ("node-a", "node-b"):
        daemons.append(Process(PEERD, "up", "--bind", "127.0.0.1:0", "--deploy", "--name", name, "--programs", os.path.abspath(name),
                               "--key-file", "key", *trust, *join, *(["--state-dir", name + "-state"] if has_state else [])))
        join = join or ["--join", daemons[0].expect(r"up at (\S+),")]
    daemons[0].expect("(node-b).* joined")
    return daemons, join[1]


def start_job(*arguments):
    launcher = Process(PEERD, "run", "--threads", "1", *arguments)
    launcher.expect("(started)")
    return launcher, launcher.expect(r"job (\w+):")


def live_peers(job):
    return {m["name"]: m for m in job["mesh"]["members"] if m["state"] == "alive"}


def is_busy(job, peers):
    render = {f["function"]: f for f in job["mesh"]["calls"]}["tiles::render"]
    uses = [m["use"] for m in live_peers(job).values()]
    return (len(uses) == peers and all(use["cpu_cores"] > 0 and use["resident_bytes"] > 1 << 20 for use in uses)
            and render["per_second"] > 0 and render["errors"]["exception"] > 0 and job["mesh"]["actors"][0]["name"] == "totals"
            and 16 << 20 <= job["object_bytes"] < 32 << 20)


def crash_worker(dashboard, job):
    pid = live_peers(dashboard.job(job, lambda job: live_peers(job)["observe_job-1"]["use"]["pid"]))["observe_job-1"]["use"]["pid"]
    os.kill(pid, signal.SIGKILL)
    shown = dashboard.job(job, lambda job: job["failures"] and live_peers(job)["observe_job-1"]["use"]["pid"] != pid)
    assert shown["failures"][0]["peer"] == 1 and "signal 9" in shown["failures"][0]["summary"], shown["failures"]


def check_idle(dashboard):
    """Open calls and polling are no load."""
    def is_idle(daemon):
        return daemon["use"]["cpu_cores"] is not None and daemon["load"]["cores"] == daemon["load"]["queue"] == 0

    until(dashboard.state, lambda state: [is_idle(m) for m in state["members"]] == [True, True])


def check_commands(job, *mesh):
    def is_complete(top):
        rate = re.findall(r"([\d.]+) +\d+ +\d+ +[\d.]+ \S+ +[\d.]+ \S+ +tiles::render", top)[0]
        return float(rate) > 0 and all(part in top for part in (job, "totals", MARKUP, "signal 9"))

    top = until(lambda: peerd("top", *mesh), is_complete)
    assert "\x1b" not in top
    print(ascii(top).replace("\\n", "\n"))
    until(lambda: json.loads(peerd("why", "--json", *mesh)), lambda waits: any(w["job"] == job and "render" in w["function"] for w in waits))
    until(lambda: {event["pid"] for event in json.loads(peerd("trace", *mesh)) if "tiles::render" in event.get("name", "")},
          lambda processes: len(processes) >= 2)
    assert "no job nonsense" in peerd("why", "--job", "nonsense", *mesh, code=1)


def check_metrics(dashboard, job, peers):
    def is_complete(text):
        lines = text.splitlines()
        families = [line.split()[2] for line in lines if line.startswith("# TYPE")]
        series = dict(line.rsplit(" ", 1) for line in lines if not line.startswith("#"))
        assert len(set(families)) == len(families) and len(series) + 2 * len(families) == len(lines), text

        def values(name, part=""):
            return [float(value) for key, value in series.items() if key.startswith(f'{name}{{job_id="{job}"') and part in key]

        return (sum(values("covey_calls_total", "tiles::render")) > 0 and values("covey_job_failures_total") == [1]
                and len(values("covey_process_cpu_seconds_total")) == peers and sum(values("covey_object_store_bytes")) >= 16 << 20)

    until(lambda: dashboard.get("/metrics"), is_complete)


def key_files(process):
    """Counts the keys that a process holds for its peers and for inspections."""
    count = 0
    for link in Path(f"/proc/{process.child.pid}/fd").iterdir():
        with contextlib.suppress(OSError):
            count += "covey-secret" in os.readlink(link)
    return count


def hosted():
    daemons, address = start_daemons()
    mesh = ["--address", address, "--key-file", "key"]
    _, idle = start_job(*mesh, PROGRAM, "idle")
    hide_local_jobs()
    unwatched = sum(map(key_files, daemons))
    dashboard = Dashboard(*mesh)
    dashboard.job(idle, lambda job: len(live_peers(job)) == 3)
    check_idle(dashboard)
    until(lambda: sum(map(key_files, daemons)) == unwatched + 1)
    assert dashboard.stop() == 0
    until(lambda: sum(map(key_files, daemons)) == unwatched)

    os.environ["COVEY_TRACE"] = os.path.abspath("trace.json")
    launcher, job = start_job(*mesh, "--env", "COVEY_TRACE", PROGRAM)
    hide_local_jobs()
    dashboard = Dashboard(*mesh)
    shown = dashboard.job(job, lambda job: is_busy(job, 3))
    assert {"node-a", "node-b"} < {m["use"]["host"] for m in live_peers(shown).values()}
    crash_worker(dashboard, job)
    check_metrics(dashboard, job, 3)
    check_commands(job, *mesh)

    # Whichever daemon relays, the other takes over or goes on.
    assert daemons[0].stop() == 0
    dashboard.job(job, lambda job: job["mesh"]["reached"] and len(live_peers(job)) == 2)
    launcher.stop()
    dashboard.job(job, lambda job: job["state"] == "ended" and any(MARKUP in line["text"] for line in job["log"]))


def submitted():
    _, address = start_daemons(has_state=True)
    mesh = ["--address", address, "--key-file", "key"]
    dashboard = Dashboard(*mesh)
    check_idle(dashboard)
    peerd("submit", *mesh, "--detach", "--id", "tiles", "-n", "2", "--env", "COVEY_TRACE=" + os.path.abspath("trace.json"), PROGRAM)
    peerd("submit", *mesh, "--detach", "--id", "later", "--where", "zone=nowhere", PROGRAM)
    dashboard.job("tiles", lambda job: is_busy(job, 2) and job["log"])
    dashboard.job("later", lambda job: job["state"] == "queued" and job["program"] == "observe_job")
    crash_worker(dashboard, "tiles")
    check_metrics(dashboard, "tiles", 2)
    check_commands("tiles", *mesh)
    peerd("stop", *mesh, "tiles")
    assert dashboard.job("tiles", lambda job: job["state"] == "ended")["failure_count"] == 1


def app():
    if not os.environ["COVEY_TEST_SERVICE"]:
        skip("the example serve_echo is not built")
    _, address = start_daemons(has_state=True)
    mesh = ["--address", address, "--key-file", "key"]
    dashboard = Dashboard(*mesh)

    def deploy():
        """Returns the app as shown after one request to its new process."""
        peerd("deploy", *mesh, "--name", "web", os.environ["COVEY_TEST_SERVICE"], "--port", "{port}")
        [listed] = until(lambda: json.loads(peerd("app", "list", *mesh, "--json")), lambda apps: apps[0]["pid"])
        fetch(listed["url"] + "/echo")
        return dashboard.job("app:web", lambda job: live_peers(job)["serve_echo-0"]["use"]["pid"] == listed["pid"]
                             and job["mesh"]["deployments"][0] and any("listening on" in line["text"] for line in job["log"]))

    deploy()
    until(lambda: dashboard.get("/metrics"), lambda text: 'covey_serve_requests_total{job_id="app:web"' in text)
    pid = live_peers(deploy())["serve_echo-0"]["use"]["pid"]
    rolled = dashboard.job("app:web", lambda job: len(job["mesh"]["events"]) >= 2)
    assert rolled["failure_count"] == 0 and {event["what"] for event in rolled["mesh"]["events"]} == {"joined", "left"}, rolled
    os.kill(pid, signal.SIGKILL)
    dashboard.job("app:web", lambda job: job["state"] == "ended" and "signal 9" in job["failures"][0]["summary"])


def roles():
    peerd("certs", "authority", "ca")

    def certificate(role):
        peerd("certs", "issue", "ca", role, "--role", role)
        return ["--certificate", f"ca/{role}.crt", "--private-key", f"ca/{role}.key", "--authority", "ca/authority.crt"]

    _, address = start_daemons(*certificate("peer"))
    deployer, viewer = (["--address", address, *certificate(role)] for role in ("deploy", "call"))
    _, job = start_job(*deployer, PROGRAM)
    hide_local_jobs()
    Dashboard(*deployer).job(job, lambda job: any(MARKUP in line["text"] for line in job["log"]))
    dashboard = Dashboard(*viewer)
    shown = dashboard.job(job, lambda job: is_busy(job, 3))
    assert shown["log"] == [] and "role deploy" in shown["log_refusal"]
    top = until(lambda: peerd("top", *viewer), lambda text: "role deploy" in text)
    assert "<b>tiles" not in top + dashboard.get("/state.json") + dashboard.get("/metrics")


def local():
    """Commands without --address also try the default one, so this case has a network of its own."""
    if "COVEY_TEST_OWN_NETWORK" not in os.environ:
        enter = ["unshare", "-rn", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
        if not shutil.which("unshare") or subprocess.run([*enter, "true"], check=False).returncode != 0:
            skip("network namespaces are not allowed here")
        command = [*enter, sys.executable, "-B", SCRIPT, "local"]
        sys.exit(subprocess.run(command, env={**os.environ, "COVEY_TEST_OWN_NETWORK": "1"}, check=False).returncode)
    os.environ["COVEY_TRACE"] = os.path.abspath("trace.json")
    launcher = Process(PEERD, "run", "-n", "4", "--threads", "1", PROGRAM)
    launcher.expect("(started)")
    dashboard = Dashboard()
    assert len(dashboard.token) == 32  # also without a login, since it reads the job with this user's key
    job = until(dashboard.state, lambda state: state["jobs"] and not state["has_mesh"])["jobs"][0]["id"]
    dashboard.job(job, lambda job: is_busy(job, 4))
    crash_worker(dashboard, job)
    check_metrics(dashboard, job, 4)
    check_commands(job)
    until(lambda: peerd("why"), lambda text: job in text and "tiles::render" in text)
    shown = Dashboard(listen="0.0.0.0:0").job(job, bool)
    assert shown["log"] == [] and "--publish-logs" in shown["log_refusal"]
    Dashboard("--publish-logs", listen="0.0.0.0:0").job(job, lambda job: job["log"])
    launcher.stop()
    dashboard.job(job, lambda job: job["state"] == "ended")
    listings = os.environ["XDG_RUNTIME_DIR"] + "/covey"
    assert not os.listdir(listings)
    for mode, warnings in ((0o700, 0), (0o755, 1)):
        os.chmod(listings, mode)
        done = subprocess.run([PEERD, "stack"], capture_output=True, text=True, timeout=240, check=False)
        assert done.stderr.count(f"are not shown, because {listings} is not") == warnings, done


ENGINE = """import http.server, os, time
class Engine(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        keys = {"Bearer " + os.environ[name] for name in ("LLAMA_API_KEY", "VLLM_API_KEY")}
        self.send_response(200 if keys == {self.headers["Authorization"]} else 401)
        self.send_header("Content-Type", "text/event-stream")
        self.end_headers()
        for _ in range(3):
            time.sleep(0.05)
            self.wfile.write(b'data: {"choices": [{"text": "a"}]}\\n\\n')
http.server.ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Engine).serve_forever()
"""


def tokens():
    """A stand-in for an engine gets the app's token under its own variable, and its streams are measured."""
    peerd("keygen", "secrets.key")
    _, address = start_daemons("--secrets-key", "secrets.key", has_state=True)
    mesh = ["--address", address, "--key-file", "key"]
    dashboard = Dashboard(*mesh)
    peerd("secret", "set", *mesh, "COVEY_HTTP_TOKEN", stdin="0123456789abcdef")
    url = json.loads(peerd("deploy", *mesh, "--json", "--name", "chat", "--secret", "COVEY_HTTP_TOKEN", "--pass-token", "--no-libraries",
                           "/bin/sh", "-c", 'exec "$0" -c "$1"', sys.executable, ENGINE))["url"]
    request = urllib.request.Request(url + "/v1/completions", b"{}", {"Authorization": "Bearer 0123456789abcdef"})
    assert fetch(request).count("data:") == 3
    until(lambda: dashboard.get("/metrics"), lambda text: re.search(r'^covey_app_tokens_total{peer="\S+",app="chat"} 3$', text, re.MULTILINE))
    [shown] = until(lambda: fetch(request) and dashboard.state()["language_models"], lambda apps: all(apps[0].values()))
    assert shown["name"] == "chat" and shown["first_token_ns"] > 5e7, shown
    if program := shutil.which("chromium"):
        page = Browser(program, os.path.abspath("profile"))
        cleanup.callback(page.close)
        page.open(dashboard.page)
        until(lambda: page.text("#apps"), lambda text: "chat" in text)
        page.evaluate("location.hash = '#/machines'")
        until(lambda: page.text("#language-models"), lambda text: "first token after" in text and "tokens/s per stream" in text)
    peerd("app", "remove", *mesh, "chat")
    until(lambda: dashboard.get("/metrics"), lambda text: "covey_app_" not in text)


def browser():
    program = shutil.which("chromium") or shutil.which("chromium-browser")
    if not program:
        skip("chromium is not installed")
    _, address = start_daemons()
    mesh = ["--address", address, "--key-file", "key"]
    _, job = start_job(*mesh, "-n", "4", PROGRAM, *(["busy"] if SCREENSHOT else []))
    hide_local_jobs()
    dashboard = Dashboard(*mesh)
    page = Browser(program, os.path.abspath("profile"))
    cleanup.callback(page.close)
    page.open(dashboard.page)
    dashboard.job(job, lambda job: is_busy(job, 4))
    crash_worker(dashboard, job)
    for selector, text in [("#jobs", job), ("#calls", "tiles::render"), ("#actors", "totals"), ("#members", "node-b"), ("#cpu", "%"),
                           ("#objects", "MiB"), ("#failures", "signal 9"), ("#log", MARKUP), ("#log", "</script><script>"), ("#log", "&amp;")]:
        until(lambda selector=selector: page.text(selector), lambda shown, text=text: text in shown)
    assert page.evaluate("document.querySelectorAll('#log b, #log img, #log script').length") == 0
    assert "injected" not in page.evaluate("document.title")
    if SCREENSHOT:
        time.sleep(45)  # for the curves
        page.screenshot(SCREENSHOT)
    page.evaluate("document.querySelector('nav [data-view=machines]').click()")
    until(lambda: page.text("#members"), lambda shown: "node-a" in shown and "observe_job" not in shown)
    assert page.text("#log") == ""
    assert all(re.search("AbortError|Failed to fetch", str(error)) for error in page.errors), page.errors  # a request may time out
