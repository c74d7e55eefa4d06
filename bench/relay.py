#!/usr/bin/env python3
"""Measures an app's port under wrk, against nginx as a reverse proxy, and against itself with idle connections.

The build links it as bin/bench_relay. Both proxies have one thread, keep their upstream connections, add X-Forwarded-For, and pass
requests to the same process: an nginx with a fixed reply. They take turns, each figure is a median, and a failed request ends the run.
"""

import argparse
import contextlib
import http.client
import json
import os
import re
import resource
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from jobs import BIN, PEERD, Row, append_rows, cluster

NGINX = shutil.which("nginx", path=os.environ["PATH"] + ":/usr/sbin") or ""
GOAL = 0.9


def nginx_config(servers: str) -> str:
    folders = " ".join(f"{name}_temp_path .;" for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    return f"""daemon off; master_process off; pid nginx.pid; error_log stderr; events {{ worker_connections 4096; }}
        http {{ access_log off; keepalive_requests 1000000000; {folders} {servers} }}"""


def deploy_origin(mesh: list[str], folder: Path) -> tuple[int, int]:
    """Returns the app's port and the program's own."""
    (folder / "template").write_text(nginx_config('server { listen 127.0.0.1:PORT; return 200 "hello"; }'))
    script = 'cd "$1" && echo $PORT > port && sed s/PORT/$PORT/ template > nginx.conf && exec "$2" -e stderr -p "$1" -c nginx.conf'
    deploy = [PEERD, "deploy", "--json", "--name", "origin", "--idle", "0", *mesh, "--", "/bin/sh", "-c", script, "sh", str(folder), NGINX]
    return int(json.loads(subprocess.check_output(deploy))["url"].rpartition(":")[2]), int((folder / "port").read_text())


def used_connection(port: int) -> http.client.HTTPConnection:
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    connection.request("GET", "/")
    if (answer := connection.getresponse().read()) != b"hello":
        raise RuntimeError(f"unexpected answer: {answer!r}")
    return connection


@dataclass
class Proxy:
    port: int
    pid: int
    rates: list[float] = field(default_factory=list)
    cpu_us: list[float] = field(default_factory=list)

    def cpu_seconds(self) -> float:
        fields = Path(f"/proc/{self.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def measure(self, connections: int, seconds: int) -> None:
        before = self.cpu_seconds()
        report = subprocess.check_output(["wrk", "-t1", f"-c{connections}", f"-d{seconds}", f"http://127.0.0.1:{self.port}/"], text=True)
        found = re.search(r"(\d+) requests in.*Requests/sec:\s*(\S+)", report, re.DOTALL)
        if not found or "Socket errors" in report or "Non-2xx" in report:
            raise RuntimeError(f"requests failed:\n{report}")
        self.cpu_us.append((self.cpu_seconds() - before) / int(found[1]) * 1e6)
        self.rates.append(float(found[2]))


@contextlib.contextmanager
def nginx_proxy(origin: int) -> Iterator[Proxy]:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    servers = f"""upstream app {{ server 127.0.0.1:{origin}; keepalive 1024; keepalive_requests 1000000000; }}
        server {{ listen 127.0.0.1:{port}; location / {{ proxy_pass http://app; proxy_http_version 1.1; proxy_set_header Connection "";
        proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for; }} }}"""
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as running:
        Path(folder, "nginx.conf").write_text(nginx_config(servers))
        nginx = running.enter_context(subprocess.Popen([NGINX, "-e", "stderr", "-p", folder, "-c", "nginx.conf"]))
        running.callback(nginx.kill)
        for _ in range(300):
            if Path(folder, "nginx.pid").exists():
                break
            time.sleep(0.1)
        used_connection(port).close()
        yield Proxy(port, nginx.pid)


def compare(name: str, unit: str, ours: list[float], baseline_name: str, baseline: list[float]) -> Row:
    median, other = statistics.median(ours), statistics.median(baseline)
    print(f"{name}: {median:.1f} {unit}, {baseline_name} {other:.1f}, ratio {median / other:.2f}")
    goal, met = (f">= {GOAL:.2f} x", "yes" if median >= GOAL * other else "NO") if unit == "requests/s" else ("", "")
    return {
        "program": "relay", "benchmark": name, "threads": 1, "unit": unit, "covey": median, "covey_min": min(ours),
        "peer": other, "peer_min": min(baseline), "peer_name": baseline_name,
        "goal": goal, "met": met, "compiler": json.loads((BIN / "jobs_bench.json").read_text())["compiler"],
    }  # fmt: skip


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--repeat", type=int, default=7)
    parser.add_argument("--seconds", type=int, default=2)
    parser.add_argument("--connections", type=int, default=64)
    parser.add_argument("--idle", type=int, default=4000)
    parser.add_argument("--csv", type=Path, metavar="FILE", help="append the figures")
    given = parser.parse_args()
    descriptors, needed = resource.getrlimit(resource.RLIMIT_NOFILE)[1], 4 * (given.idle + given.connections)
    if not NGINX or not shutil.which("wrk") or descriptors < needed:
        print(f"SKIPPED: this benchmark needs wrk and nginx (Debian: wrk nginx-light), and `ulimit -Hn` of {needed}")
        sys.exit(77)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))
    with tempfile.TemporaryDirectory() as folder, cluster(1, folder) as (mesh, pid):
        port, origin = deploy_origin(mesh, Path(folder))
        relay, crowded = Proxy(port, pid), Proxy(port, pid)
        with nginx_proxy(origin) as nginx:
            for _ in range(given.repeat):
                nginx.measure(given.connections, given.seconds)
                relay.measure(given.connections, given.seconds)
                idle = [used_connection(port) for _ in range(given.idle)]
                crowded.measure(given.connections, given.seconds)
                for each in idle:
                    each.close()
                used_connection(port).close()  # the relay has now seen them close
    rows = [
        compare("relayed requests", "requests/s", relay.rates, "nginx proxy", nginx.rates),
        compare("CPU time per relayed request", "us", relay.cpu_us, "nginx proxy", nginx.cpu_us),
        compare(f"relayed requests, {given.idle} idle connections", "requests/s", crowded.rates, "no idle connections", relay.rates),
    ]
    if given.csv:
        append_rows(given.csv, rows)


if __name__ == "__main__":
    main()
