#!/usr/bin/python3 -IS
"""The program of every job and app. It tells the witness what it finds, and does what that orders: program.py PORT KEY [LINE]"""

import errno
import json
import os
import signal
import socket
import sys
import time

WITNESS = "10.77.0.100"


def read(path):
    try:
        with open(os.path.expanduser(path)) as file:
            return file.read()
    except OSError:
        return None


def replace(path, text):
    staged = f"{path}.{os.urandom(4).hex()}.new"  # two runs of a schedule can share a folder
    with open(staged, "w") as file:
        file.write(text)
        file.flush()
        os.fsync(file.fileno())
    os.rename(staged, path)


def hold_gpus(held):
    """Abstract sockets belong to the host's network namespace, and end with their process. Returns the GPUs that another one holds."""
    taken = []
    visible = [each for each in os.environ.get("CUDA_VISIBLE_DEVICES", "").split(",") if each]
    for gpu in visible[int(os.environ["LOCAL_RANK"]) :][:1] if "LOCAL_RANK" in os.environ else visible:
        held.append(socket.socket(socket.AF_UNIX))
        try:
            held[-1].bind(f"\0gpu-{gpu}")
        except OSError:
            taken.append(gpu)
    return taken


def work(orders, stem):
    """Keeps its rows ahead of its progress, as a program does that resumes after a power cut."""
    end = time.monotonic() + orders["seconds"]
    if stem is None:
        return time.sleep(orders["seconds"])
    with open(stem + ".rows", "a") as rows:
        count = len(read(stem + ".rows"))
        while time.monotonic() < end:
            rows.write("r")
            rows.flush()
            os.fsync(rows.fileno())
            count += 1
            replace(stem + ".progress", str(count))
            time.sleep(0.2)
    return None


def submit(words, key):
    import subprocess  # jobs start faster without it

    done = subprocess.run([*words, sys.argv[0], sys.argv[1], key], stdin=subprocess.DEVNULL, capture_output=True, check=False)
    return {"code": done.returncode, "out": done.stdout.decode(errors="replace"), "err": done.stderr.decode(errors="replace")}


def serve(orders, key):
    from http.server import BaseHTTPRequestHandler, HTTPServer  # jobs start faster without it
    from socketserver import TCPServer, ThreadingMixIn

    path = orders["folder"] and os.path.expanduser(orders["folder"]) + "/rows"

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            body = json.dumps({"build": key, "rows": (path and read(path) or "").split()}).encode()
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def do_POST(self):
            row = self.rfile.read(int(self.headers["Content-Length"])).decode()
            if path:
                with open(path, "a") as rows:
                    rows.write(row + "\n")
            self.do_GET()

        def log_message(self, *_):
            pass

    class Server(ThreadingMixIn, HTTPServer):
        daemon_threads = True
        server_bind = TCPServer.server_bind  # asks no name server

    if orders["fault"] == "exits":
        sys.exit(3)
    server = Server(("127.0.0.1", int(os.environ["PORT"])), Handler)
    if orders["fault"] == "crashes":  # after it has begun to listen, as a server does whose workers cannot load
        time.sleep(1)
        sys.exit(3)
    server.serve_forever()


def main():
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    key = sys.argv[2]
    unit = os.environ.get("COVEY_TASK") or os.environ.get("RANK") or "0"
    link = socket.create_connection((WITNESS, int(sys.argv[1]))).makefile("rw")

    def ask(**message):
        print(json.dumps(message), file=link, flush=True)
        return json.loads(link.readline())

    orders = ask(key=key, unit=unit)
    held: list[socket.socket] = []
    folder = orders["folder"] and os.path.expanduser(orders["folder"])
    stem = folder and f"{folder}/{key}-{unit}"
    ask(
        variables=dict(os.environ),
        arguments=sys.argv[3:],
        files={path: read(path) for path in orders["reads"]},
        has_folder=bool(folder) and os.path.isdir(folder),
        rows=len(stem and read(stem + ".rows") or ""),
        progress=int(stem and read(stem + ".progress") or 0),
        taken_gpus=hold_gpus(held) if orders["holds_gpus"] else [],
        input=sys.stdin.read() if orders["reads_input"] else None,
    )
    if "fault" in orders:
        serve(orders, key)
    code, submitted = orders["code"], None
    try:
        work(orders, stem if folder and os.path.isdir(folder) else None)
        submitted = orders["submits"] and submit(*orders["submits"])
        if code == 0:
            if folder and os.path.isdir(folder):
                replace(stem + ".done", key)
            if orders["has_output"]:
                os.makedirs("result", exist_ok=True)
                replace(f"result/{unit}", f"{key} {unit}")
            sys.stdout.buffer.write(orders["prints"].encode())
            sys.stdout.buffer.flush()
    except OSError as error:
        if error.errno != errno.ENOSPC:
            raise
        code = errno.ENOSPC
    ask(code=code, submitted=submitted)
    os._exit(code)


main()
