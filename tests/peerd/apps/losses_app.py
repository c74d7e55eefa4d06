"""The app of losses.py. It answers with its pid and no length, and returns the query's parameters as headers."""

import http.server
import os
import socketserver
import sys
import time
import urllib.parse
from pathlib import Path


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        path, _, query = self.path.partition("?")
        if path.startswith("/write/"):
            try:
                Path(path.removeprefix("/write/").replace("UP", "..").replace("TMPDIR", os.environ.get("TMPDIR", ""))).write_text("text")
            except OSError as error:
                print(error, file=sys.stderr, flush=True)
                path = "/status/507"
        if path == "/crash":
            print("crashes", flush=True)
            os._exit(1)
        status = path.removeprefix("/status/") if path.startswith("/status/") else self.headers.get("Status", "200")
        self.send_response(404 if path.startswith("/v2") else int(status))
        for name, value in urllib.parse.parse_qsl(query):
            self.send_header(name, value.format_map(os.environ))
        self.end_headers()
        self.wfile.write(f"{self.headers['Cookie'] if path.endswith('/cookies') else os.getpid()}\n".encode())
        if path == "/unfinished":
            time.sleep(600)

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.do_GET()


socketserver.ThreadingTCPServer.allow_reuse_address = True
socketserver.ThreadingTCPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
