#!/usr/bin/env python3
"""Measures an app's port against nginx as a reverse proxy, for HTTP/1.1, HTTPS and gRPC, and against itself with idle connections.

The build links it as bin/bench_relay. Both proxies have one thread, keep their upstream connections, add X-Forwarded-For, and pass
requests to the same process. For HTTP/1.1 and HTTPS that is an nginx with a fixed reply, and the client is wrk. For gRPC it is nghttpd
with a fixed message and trailer, and the client is h2load. They take turns, each figure is a median, and a failed request ends the run.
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

PATH = os.environ["PATH"] + ":/usr/sbin"
NGINX = shutil.which("nginx", path=PATH) or ""
GRPC_MESSAGE = b"\0\0\0\0\x07\x0a\x05hello"


def nginx_config(servers: str) -> str:
    folders = " ".join(f"{name}_temp_path .;" for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    return f"""daemon off; master_process off; pid nginx.pid; error_log stderr; events {{ worker_connections 4096; }}
        http {{ access_log off; keepalive_requests 1000000000; {folders} {servers} }}"""


def deploy(mesh: list[str], name: str, folder: Path, script: str, *options: str) -> tuple[int, int]:
    """Runs a shell script in the folder as an app. Returns the app's port and the program's own."""
    program = ["/bin/sh", "-c", f'cd "$1" && echo $PORT > port && {script}', "sh", str(folder), NGINX]
    output = subprocess.check_output([PEERD, "deploy", "--json", "--name", name, "--idle", "0", *mesh, *options, "--", *program])
    return int(json.loads(output)["url"].rpartition(":")[2]), int((folder / "port").read_text())


def deploy_nginx(mesh: list[str], name: str, folder: Path, *options: str) -> tuple[int, int]:
    (folder / "template").write_text(nginx_config('server { listen 127.0.0.1:PORT; return 200 "hello"; }'))
    return deploy(mesh, name, folder, 'sed s/PORT/$PORT/ template > nginx.conf && exec "$2" -e stderr -p "$1" -c nginx.conf', *options)


def deploy_nghttpd(mesh: list[str], folder: Path) -> tuple[int, int]:
    (folder / "call.grpc").write_bytes(GRPC_MESSAGE)
    (folder / "types").write_text("application/grpc grpc\n")
    script = "PATH=$PATH:/usr/sbin exec nghttpd --no-tls -a 127.0.0.1 --mime-types-file types --trailer 'grpc-status: 0' $PORT"
    return deploy(mesh, "grpc", folder, script)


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
    scheme: str = "http"
    rates: list[float] = field(default_factory=list)
    cpu_us: list[float] = field(default_factory=list)

    def cpu_seconds(self) -> float:
        fields = Path(f"/proc/{self.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def measure(self, connections: int, seconds: int) -> None:
        before = self.cpu_seconds()
        report = subprocess.check_output(["wrk", "-t1", f"-c{connections}", f"-d{seconds}", f"{self.scheme}://127.0.0.1:{self.port}/"], text=True)
        found = re.search(r"(\d+) requests in.*Requests/sec:\s*(\S+)", report, re.DOTALL)
        if not found or found[1] == "0" or "Socket errors" in report or "Non-2xx" in report:
            raise RuntimeError(f"requests failed:\n{report}")
        self.cpu_us.append((self.cpu_seconds() - before) / int(found[1]) * 1e6)
        self.rates.append(float(found[2]))

    def measure_calls(self, calls: int, seconds: int, message: Path) -> None:
        """The calls share four connections."""
        before = self.cpu_seconds()
        options = ["-c4", f"-m{max(calls // 4, 1)}", f"-D{seconds}", "-d", str(message), "-H", "content-type: application/grpc", "-H", "te: trailers"]
        report = subprocess.check_output(["h2load", *options, f"http://127.0.0.1:{self.port}/{message.name}"], text=True)
        found = re.search(r"(\S+) req/s.* (\d+) succeeded, 0 failed, 0 errored.*\((\d+)\) data", report, re.DOTALL)
        if not found or int(found[3]) < int(found[2]) * len(GRPC_MESSAGE):  # a failed call has status 200 too, but no message
            raise RuntimeError(f"calls failed:\n{report}")
        self.cpu_us.append((self.cpu_seconds() - before) / int(found[2]) * 1e6)
        self.rates.append(float(found[1]))


@contextlib.contextmanager
def nginx_proxy(origin: int, scheme: str, keys: Path) -> Iterator[Proxy]:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    tls = f"ssl; ssl_protocols TLSv1.3; ssl_certificate {keys}; ssl_certificate_key {keys}"
    listening = {"https": tls, "grpc": "http2"}.get(scheme, "")
    module = "grpc" if scheme == "grpc" else "proxy"
    passing = "grpc_pass grpc://app" if scheme == "grpc" else 'proxy_pass http://app; proxy_http_version 1.1; proxy_set_header Connection ""'
    servers = f"""upstream app {{ server 127.0.0.1:{origin}; keepalive 1024; keepalive_requests 1000000000; }}
        server {{ listen 127.0.0.1:{port} {listening};
        location / {{ {passing}; {module}_set_header X-Forwarded-For $proxy_add_x_forwarded_for; }} }}"""
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as running:
        Path(folder, "nginx.conf").write_text(nginx_config(servers))
        nginx = running.enter_context(subprocess.Popen([NGINX, "-e", "stderr", "-p", folder, "-c", "nginx.conf"]))
        running.callback(nginx.kill)
        for _ in range(300):
            if Path(folder, "nginx.pid").exists():
                break
            time.sleep(0.1)
        yield Proxy(port, nginx.pid, scheme)


def compare(name: str, unit: str, ours: list[float], baseline_name: str, baseline: list[float], min_ratio: float = 0) -> Row:
    median, other = statistics.median(ours), statistics.median(baseline)
    print(f"{name}: {median:.1f} {unit}, {baseline_name} {other:.1f}, ratio {median / other:.2f}")
    goal, met = (f">= {min_ratio:.2f} x", "yes" if median >= min_ratio * other else "NO") if min_ratio else ("", "")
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
    if not all(shutil.which(each, path=PATH) for each in ("nginx", "wrk", "h2load", "nghttpd", "openssl")) or descriptors < needed:
        print(f"SKIPPED: it needs Debian's wrk nginx-light nghttp2-client nghttp2-server openssl, and `ulimit -Hn` of {needed}")
        sys.exit(77)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))
    with tempfile.TemporaryDirectory() as name, cluster(1, name) as (mesh, pid), contextlib.ExitStack() as running:
        folder, keys = Path(name), Path(name, "keys.pem")
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", keys, "-out", keys,
                        "-subj", "/CN=bench"], check=True, capture_output=True)  # fmt: skip
        apps = {"http": deploy_nginx(mesh, "http", folder), "https": deploy_nginx(mesh, "https", folder, "--tls-cert", str(keys))}
        apps["grpc"] = deploy_nghttpd(mesh, folder)
        ours = {scheme: Proxy(port, pid, scheme) for scheme, (port, _) in apps.items()}
        nginx = {scheme: running.enter_context(nginx_proxy(origin, scheme, keys)) for scheme, (_, origin) in apps.items()}
        crowded = Proxy(ours["http"].port, pid)
        for _ in range(given.repeat):
            for proxies in (nginx, ours):
                proxies["grpc"].measure_calls(given.connections, given.seconds, folder / "call.grpc")
            for proxy in (nginx["https"], ours["https"], nginx["http"], ours["http"]):
                proxy.measure(given.connections, given.seconds)
            idle = [used_connection(crowded.port) for _ in range(given.idle)]
            crowded.measure(given.connections, given.seconds)
            for each in idle:
                each.close()
            used_connection(crowded.port).close()  # the relay has now seen them close
    rows = []
    for scheme, unit, goal in (("http", "request", 0.95), ("https", "HTTPS request", 0.85), ("grpc", "gRPC call", 0.85)):
        rows.append(compare(f"relayed {unit}s", "requests/s", ours[scheme].rates, "nginx proxy", nginx[scheme].rates, goal))
        rows.append(compare(f"CPU time per relayed {unit}", "us", ours[scheme].cpu_us, "nginx proxy", nginx[scheme].cpu_us))
    name = f"relayed requests, {given.idle} idle connections"
    rows.append(compare(name, "requests/s", crowded.rates, "no idle connections", ours["http"].rates, 0.9))
    if given.csv:
        append_rows(given.csv, rows)


if __name__ == "__main__":
    main()
