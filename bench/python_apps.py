#!/usr/bin/env python3
"""Measures deployed Python functions: a warm call against a Ray Serve handle, and a start from zero against a plain script.

Run it with a Python that has covey's wheel, onnxruntime, tokenizers and huggingface_hub. It needs `tools/deps ray`, and PyPI for its image.
Ray runs in a network namespace that has only loopback, as in python.py. The two sides take turns, and each figure is a median.
"""

import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

import covey
from huggingface_hub import snapshot_download
from python import BENCH, ISOLATED, PYTHON, QUIET_RAY, confirm_that_ray_stays_local

PEERD = str(Path(covey.__file__).parent / "bin/peerd")
ROUNDS, CALLS = 3, 500
APP = """
import covey
app = covey.App("bench")

@app.function()
def same(value):
    return value

@app.function(image=covey.Image().pip_install("onnxruntime", "tokenizers<1", "huggingface_hub"), idle_timeout=1)
def embed(model):
    from encoder import Encoder
    return Encoder(model).embed(["a text"]).tolist()
"""
PLAIN = "import sys; from encoder import Encoder; Encoder(sys.argv[1]).embed(['a text']).tolist()"
RAY_SERVE = f"""
import statistics, sys, time, ray
from ray import serve
ray.init(num_cpus=2, include_dashboard=False, log_to_driver=False, _node_ip_address="127.0.0.1", object_store_memory=100 << 20)
serve.start(proxy_location="Disabled")

@serve.deployment(logging_config={{"enable_access_log": False}})
def same(value):
    return value

handle = serve.run(same.bind(), route_prefix=None)
while print("ready", flush=True) or sys.stdin.readline():
    times = []
    for _ in range({CALLS}):
        began = time.perf_counter()
        handle.remote(1).result()
        times.append(time.perf_counter() - began)
    print(statistics.median(times), flush=True)
"""


def timed(work: Callable[[], object]) -> float:
    began = time.perf_counter()
    work()
    return time.perf_counter() - began


def report(name: str, ours: list[float], rival: str, theirs: list[float], goal: float) -> None:
    median, other = statistics.median(ours), statistics.median(theirs)
    verdict = "met" if median <= goal * other else "NOT MET"
    print(f"{name}: {1000 * median:.2f} ms, {rival} {1000 * other:.2f} ms, ratio {median / other:.2f}, goal <= {goal}: {verdict}")


def measure_warm_calls(folder: str) -> None:
    same, ours, theirs = covey.lookup("bench", "same"), [], []
    variables = os.environ | QUIET_RAY | {"RAY_TMPDIR": folder, "HOME": folder, "PATH": os.environ["PATH"] + ":/usr/sbin"}
    variables = {name: value for name, value in variables.items() if not name.lower().endswith("_proxy")}
    command = [*ISOLATED, str(PYTHON), "-c", RAY_SERVE]
    with subprocess.Popen(command, env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1) as ray:
        assert ray.stdin is not None and ray.stdout is not None
        for _ in range(ROUNDS):
            next(line for line in ray.stdout if line == "ready\n")
            ours.append(statistics.median(timed(lambda: same.call(1)) for _ in range(CALLS)))
            ray.stdin.write("\n")
            theirs.append(float(ray.stdout.readline()))
        ray.communicate()
    report("warm call", ours, "Ray Serve's handle", theirs, 0.5)


def has_replicas(name: str) -> bool:
    return any(each["replicas"] for each in json.loads(subprocess.check_output([PEERD, "app", "list", "--json"])) if each["name"] == name)


def measure_starts(model: str) -> None:
    embed, ours, theirs = covey.lookup("bench", "embed"), [], []
    embed.call(model)
    for _ in range(2 * ROUNDS - 1):
        while has_replicas("bench.embed"):
            time.sleep(0.5)
        theirs.append(timed(lambda: subprocess.run([sys.executable, "-c", PLAIN, model], check=True)))
        ours.append(timed(lambda: embed.call(model)))
    report("start from zero", ours, "a plain script", theirs, 1.5)


def main() -> None:
    if not PYTHON.exists() or not all(map(shutil.which, ("strace", "unshare"))):
        print("SKIPPED: this benchmark needs strace, unshare and `tools/deps ray`")
        sys.exit(77)
    confirm_that_ray_stays_local()
    model = snapshot_download("Xenova/all-MiniLM-L6-v2", allow_patterns=["tokenizer.json", "onnx/model.onnx"])
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:  # Ray's sockets need a short path
        os.chdir(folder)
        for name in [each for each in os.environ if each.startswith("COVEY_")]:
            del os.environ[name]
        os.environ.update(XDG_CONFIG_HOME=folder, XDG_STATE_HOME=folder, COVEY_PYTHON=sys.executable)
        shutil.copy(BENCH.parent / "examples/python/encoder.py", folder)
        Path("bench_app.py").write_text(APP)
        with subprocess.Popen([PEERD, "init", "--json", "--bind", "127.0.0.1:0"], stdout=subprocess.PIPE) as daemon:
            try:
                next(each for each in map(json.loads, daemon.stdout or ()) if each["event"] == "up")
                subprocess.run([PEERD, "deploy", "bench_app.py"], check=True)
                measure_starts(model)
                measure_warm_calls(folder)
            finally:
                daemon.terminate()


if __name__ == "__main__":
    main()
