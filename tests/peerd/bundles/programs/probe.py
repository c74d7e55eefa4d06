"""Reports what it finds, draws a progress bar, and serves $PORT until SIGTERM. It flushes nothing, as most scripts do not."""

import getpass
import http.server
import json
import os
import signal
import sys
import tempfile
import time
from pathlib import Path

import marker


def is_writable(folder):
    try:
        Path(folder).mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryFile(dir=folder):
            return True
    except OSError:
        return False


def on_sigterm(*_):
    print("drained\n", end="")
    os._exit(0)


temporary = tempfile.gettempdir()
if os.environ.get("PROBE_MARK"):
    Path(temporary, os.environ["PROBE_MARK"]).touch()
maps = Path("/proc/self/maps").read_text().splitlines()
report = {
    "user": getpass.getuser(),
    "has_home": is_writable(Path.home() / ".cache/probe"),
    "temporary": temporary,
    "is_tmpdir": temporary == os.environ.get("TMPDIR"),
    "prefix": sys.prefix,
    "packages": marker.VALUE,
    "libraries": sorted({str(Path(line.split()[-1]).parent) for line in maps if "/libm.so" in line or "/libz.so" in line}),
    "gpus": os.environ.get("CUDA_VISIBLE_DEVICES"),
    "odd": os.environ.get("odd.name"),
    "arguments": sys.argv[1:],
    "ignored": [each.name for each in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP) if signal.getsignal(each) == signal.SIG_IGN],
    "blocked": sorted(signal.pthread_sigmask(signal.SIG_BLOCK, [])),
}
signal.signal(signal.SIGTERM, on_sigterm)
print(f"report {json.dumps(report)}\n", end="")
sys.stderr.write("\r10%\r50%")
if "PORT" in os.environ:
    quiet = type("Quiet", (http.server.SimpleHTTPRequestHandler,), {"log_message": lambda *_: None})
    http.server.HTTPServer(("127.0.0.1", int(os.environ["PORT"])), quiet).serve_forever()
for _ in range(2400):  # Python handles a signal that comes just before a sleep only after it
    time.sleep(0.1)
