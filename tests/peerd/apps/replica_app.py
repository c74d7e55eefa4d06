"""A replica for the tests: replica_app.py TEXT FOLDER

It answers with JSON about itself. /hold waits while FOLDER/hold exists. Its health check fails while FOLDER/sick-TEXT or FOLDER/sick-PID does.
It does not start while FOLDER/broken exists.
"""

import http.server
import json
import os
import socketserver
import sys
import time
from pathlib import Path

TEXT, FOLDER = sys.argv[1], Path(sys.argv[2])


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    wbufsize = -1

    def do_GET(self):
        if self.path == "/hold":
            (FOLDER / f"holding-{os.getpid()}").touch()
        time.sleep(0.02)  # so that a kill finds requests in progress
        while self.path == "/hold" and (FOLDER / "hold").exists():
            time.sleep(0.1)
        is_sick = "health" in self.path and any((FOLDER / f"sick-{each}").exists() for each in (TEXT, os.getpid()))
        body = json.dumps({"text": TEXT, "pid": os.getpid(), "gpus": os.environ.get("CUDA_VISIBLE_DEVICES"),
                           "trial": os.environ.get("COVEY_APP_TRIAL")}).encode()
        self.send_response(503 if is_sick else 404 if self.path.startswith("/v2") else 200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_GET

    def log_message(self, *_):
        pass


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True
    request_queue_size = 128


if (FOLDER / "broken").exists():
    sys.exit("cannot load the model")
print("started", TEXT, flush=True)
Server(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
