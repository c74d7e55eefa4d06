#!/usr/bin/env python3
"""Measures how soon a cached program starts after `peerd submit`, and how soon a stopped app answers a request.

The build links it as bin/bench_jobs, next to peerd and serve_echo. The submitted program is `date`, which prints the time at which it
runs. Its baseline is `peerd run date`, and that of the stopped app is the running one. The image is built from a
Containerfile with this machine's `date`, and pulled from a registry on loopback; that needs buildah, skopeo and docker-registry.
An array of 10,000 commands is compared with xargs.
"""

import argparse
import contextlib
import csv
import http.client
import json
import os
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

BIN = Path(sys.argv[0]).absolute().parent
PEERD = str(BIN / "peerd")
Row = dict[str, object]


def figure(name: str, unit: str, ours: list[float], goal: int, baseline_name: str = "", baseline: list[float] | None = None) -> Row:
    median, other = statistics.median(ours), baseline or [0.0]
    print(f"{name}: median {median:.1f} {unit}, max {max(ours):.1f}, goal <= {goal}")
    compiler = json.loads((BIN / "jobs_bench.json").read_text())["compiler"]
    return {
        "program": "jobs", "benchmark": name, "threads": 1, "unit": unit, "covey": median, "covey_min": min(ours),
        "peer": statistics.median(other), "peer_min": min(other), "peer_name": baseline_name,
        "goal": f"<= {goal} {unit}", "met": "yes" if median <= goal else "NO", "compiler": compiler,
    }  # fmt: skip


def append_rows(path: Path, rows: list[Row]) -> None:
    with path.open("a", newline="") as file:
        writer = csv.DictWriter(file, list(rows[0]), lineterminator="\n")
        if file.tell() == 0:
            writer.writeheader()
        writer.writerows(rows)


@contextlib.contextmanager
def cluster(daemons: int, directory: str) -> Iterator[tuple[list[str], int]]:
    """Starts daemons that share a store. Yields the options that reach them, and the first one's pid."""
    with tempfile.TemporaryDirectory(dir=directory) as folder, contextlib.ExitStack() as running:
        key = ["--key-file", f"{folder}/key"]
        subprocess.run([PEERD, "keygen", key[1]], check=True, capture_output=True)
        started: list[tuple[str, int]] = []
        for i in range(daemons):
            command = [PEERD, "up", "--json", "--bind", "127.0.0.1:0", *key, "--state-dir", f"{folder}/{i}"]
            command += ["--join", started[0][0]] if started else []
            up = running.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL))
            running.callback(up.terminate)
            assert up.stdout is not None
            started.append((json.loads(up.stdout.readline())["address"], up.pid))
        mesh = ["--address", started[0][0], *key]
        start_ms(["submit", *mesh])
        wait_for_voters(mesh, daemons)
        yield mesh, started[0][1]


def wait_for_voters(mesh: list[str], count: int) -> None:
    for _ in range(300):
        if all(len(each["voters"]) == count for each in json.loads(subprocess.check_output([PEERD, "state", "--json", *mesh]))):
            return
        time.sleep(0.2)
    raise TimeoutError("the daemons did not form a store")


def start_ms(arguments: list[str]) -> float:
    begin = time.time_ns()
    done = subprocess.run([PEERD, *arguments, "date", "+%s%N"], check=True, capture_output=True, timeout=120)
    return (int(done.stdout) - begin) / 1e6


def resident_mb(pid: int) -> float:
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("VmRSS:")) * 1024 / 1e6


def measure_submit(daemons: int, repeat: int, directory: str) -> list[Row]:
    where = "one daemon" if daemons == 1 else f"{daemons} daemons"
    with cluster(daemons, directory) as (mesh, pid):
        times = [start_ms(["submit", *mesh]) for _ in range(repeat)]
        baseline = [start_ms(["run"]) for _ in range(repeat)]
        time.sleep(25)  # idle threads end, and freed memory is returned
        return [figure(f"submit, {where}", "ms", times, 200, "peerd run", baseline), figure(f"idle memory, {where}", "MB", [resident_mb(pid)], 20)]


@contextlib.contextmanager
def registry(folder: Path) -> Iterator[str]:
    """Yields the address of a new registry."""
    (folder / "registry.yml").write_text(f"version: 0.1\nstorage:\n  filesystem:\n    rootdirectory: {folder}/registry\nhttp:\n  addr: 127.0.0.1:0\n")
    command = ["env", "OTEL_TRACES_EXPORTER=none", "docker-registry", "serve", str(folder / "registry.yml")]
    with (folder / "log").open("w") as log, subprocess.Popen(command, stdout=log, stderr=log) as server:
        try:
            for _ in range(300):
                if found := re.search(r"listening on ([\d.:]+)", (folder / "log").read_text()):
                    yield found[1]
                    return
                time.sleep(0.1)
            raise TimeoutError("the registry does not start")
        finally:
            server.terminate()


def measure_images(repeat: int, directory: str) -> list[Row]:
    if missing := [name for name in ("buildah", "skopeo", "docker-registry", "bwrap") if not shutil.which(name)]:
        print("images are not measured without", ", ".join(missing))
        return []
    with contextlib.ExitStack() as running:
        folder = Path(running.enter_context(tempfile.TemporaryDirectory(dir=directory))).absolute()
        (folder / "root").mkdir()
        (folder / "Containerfile").write_text("FROM scratch\nCOPY root /\n")
        (folder / "storage.conf").write_text(f'[storage]\ndriver="vfs"\ngraphroot="{folder}/buildah"\nrunroot="{folder}/run"\n')
        os.environ.update(XDG_CACHE_HOME=f"{folder}/cache", CONTAINERS_STORAGE_CONF=f"{folder}/storage.conf")
        libraries = re.findall(r"(/\S+) \(0x", subprocess.check_output(["ldd", "/bin/date"], text=True))
        subprocess.run(["cp", "--parents", "-L", "/bin/date", *libraries, folder / "root"], check=True)
        name = running.enter_context(registry(folder)) + "/date:1"
        subprocess.run(["buildah", "build", "--isolation=chroot", "--tls-verify=false", "--tag", f"docker://{name}", folder],
                       check=True, capture_output=True)
        mesh, _ = running.enter_context(cluster(1, directory))
        rows = []
        for kind, image in (("a registry", name), ("a Containerfile", f"{folder}/Containerfile")):
            start_ms(["submit", *mesh, "--image", image])
            times = [start_ms(["submit", *mesh, "--image", image]) for _ in range(repeat)]
            rows.append(figure(f"submit, cached image of {kind}", "ms", times, 300))
    return rows


def request_ms(address: str) -> float:
    start = time.perf_counter()
    with contextlib.closing(http.client.HTTPConnection(address, timeout=60)) as connection:
        connection.request("POST", "/echo", b"hello")
        if (answer := connection.getresponse().read()) != b"hello":
            raise RuntimeError(f"unexpected answer: {answer!r}")
        return (time.perf_counter() - start) * 1000


def wait_until_stopped(mesh: list[str]) -> None:
    for _ in range(100):
        time.sleep(1.5)
        if json.loads(subprocess.check_output([PEERD, "app", "list", "--json", *mesh]))[0]["state"] == "idle":
            return
    raise TimeoutError("the app does not stop")


def measure_app(repeat: int, directory: str) -> Row:
    with cluster(1, directory) as (mesh, _):
        deploy = [PEERD, "deploy", "--json", "--name", "echo", "--idle", "1", *mesh, str(BIN / "serve_echo"), "--port", "{port}"]
        address = json.loads(subprocess.check_output(deploy))["url"].removeprefix("http://")
        stopped, running = [], []
        for _round in range(repeat):
            wait_until_stopped(mesh)
            stopped.append(request_ms(address))
            running.append(request_ms(address))
        return figure("first request to a stopped app", "ms", stopped, 200, "running app", running)


def measure_array(role: str, directory: str) -> Row:
    """Both start the same program 10,000 times, two at a time. The array's time includes its submission."""
    tasks, rounds = 10_000, 3
    program = shutil.which("true") or "true"
    with tempfile.TemporaryDirectory(dir=directory) as folder, contextlib.ExitStack() as running:
        home = os.environ | {"XDG_CONFIG_HOME": str(Path(folder).absolute())}
        start = [PEERD, "init", "--json", "--machines", "0", "--bind", "127.0.0.1:0", "--cpus", "2", "--state-dir", f"{folder}/state"]
        up = running.enter_context(subprocess.Popen(start, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, env=home))
        running.callback(up.terminate)
        assert up.stdout is not None
        up.stdout.readline()
        if role == "user":
            invitation = json.loads(subprocess.check_output([PEERD, "invite", "--json", "user"], env=home))["invitation"]
            subprocess.run([PEERD, "login", invitation], env=home, check=True, capture_output=True)
        lines = "".join(f"{number}\n" for number in range(tasks))

        def seconds(command: list[str]) -> float:
            begin = time.monotonic()
            subprocess.run(command, input=lines, text=True, env=home, check=True, capture_output=True)
            return time.monotonic() - begin

        pairs = [(seconds([PEERD, "submit", "--each-line", "-", program]), seconds(["xargs", "-P", "2", "-n", "1", program])) for _ in range(rounds)]
    ours, theirs = [each[0] for each in pairs], [each[1] for each in pairs]
    ratio = statistics.median(ours) / statistics.median(theirs)
    print(f"array as {role}: {statistics.median(ours):.2f} s, xargs {statistics.median(theirs):.2f} s, ratio {ratio:.2f}, goal <= 2")
    compiler = json.loads((BIN / "jobs_bench.json").read_text())["compiler"]
    return {
        "program": "jobs", "benchmark": f"array of 10,000 commands, as {role}", "threads": 2, "unit": "s", "covey": statistics.median(ours),
        "covey_min": min(ours), "peer": statistics.median(theirs), "peer_min": min(theirs), "peer_name": "xargs -P 2",
        "goal": "<= 2 x", "met": "yes" if ratio <= 2 else "NO", "compiler": compiler,
    }  # fmt: skip


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--repeat", type=int, default=11)
    parser.add_argument("--directory", default="build", help="on the disk to measure")
    parser.add_argument("--csv", type=Path, metavar="FILE", help="append the figures")
    parser.add_argument("--only-images", action="store_true")
    parser.add_argument("--only-arrays", action="store_true")
    given = parser.parse_args()
    rows = []
    if not given.only_images:
        rows += [measure_array(role, given.directory) for role in ("administrator", "user")]
    if not given.only_images and not given.only_arrays:
        rows += [row for daemons in (1, 3) for row in measure_submit(daemons, given.repeat, given.directory)]
        rows.append(measure_app(given.repeat, given.directory))
    if not given.only_arrays:
        rows += measure_images(given.repeat, given.directory)
    if given.csv and rows:
        append_rows(given.csv, rows)


if __name__ == "__main__":
    main()
