"""The app of deployments.py: deployment_app.py KIND [HOST]

It answers with JSON about itself. A request without a cookie gets one. The kinds `crashing`, `silent`, `closing` and `failing` do not work.
It also listens at $SECOND_PORT, if that is set.
It refuses the requests that do not have the headers in $NEEDED_HEADERS, a JSON object in which null stands for a missing one.
"""

import contextlib
import http.server
import json
import os
import socket
import sys
import threading
import time
import uuid
from pathlib import Path

KIND, HOST = sys.argv[1], sys.argv[2] if len(sys.argv) > 2 else "127.0.0.1"


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        if KIND == "closing":
            return
        if KIND == "hanging" and self.path == "/":
            time.sleep(3600)
        if any(self.headers[name] != value for name, value in json.loads(os.environ.get("NEEDED_HEADERS", "{}")).items()):
            self.send_error(401 if self.headers["Authorization"] else 400)
            return
        self.send_response(404 if self.path.startswith("/v2") else 500 if KIND == "failing" else 200)
        if not self.headers["Cookie"]:
            self.send_header("Set-Cookie", f"session={uuid.uuid4().hex}")
        self.end_headers()
        self.wfile.write(json.dumps({"kind": KIND, "pid": os.getpid(), "path": self.path, "variables": dict(os.environ),
                                     "headers": dict(self.headers), "authorization": self.headers["Authorization"],
                                     "files": [each.name for each in Path("data").glob("*")]}).encode())


class Server(http.server.ThreadingHTTPServer):
    address_family = socket.AF_INET6 if ":" in HOST else socket.AF_INET

    def server_bind(self):
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        self.socket.bind(self.server_address)  # without looking up a name


server = Server((HOST, int(os.environ["PORT"])), Handler)
if second := os.environ.get("SECOND_PORT"):
    threading.Thread(target=Server((HOST, int(second)), Handler).serve_forever, daemon=True).start()
if KIND == "crashing":
    with contextlib.closing(server.socket.accept()[0]):
        time.sleep(2)
        sys.exit("cannot load the application")
if KIND == "silent":
    time.sleep(3600)
server.serve_forever()
