"""A server that knows nothing of covey: gateway_app.py TEXT [CERTIFICATE KEY]

It handles one request at a time, sets no SO_REUSEADDR, and takes its port from APP_PORT or PORT. /checked demands its token in X-Key,
/sleep takes as many seconds as its query says, and all paths answer 503 while the file `loading` exists.
"""

import http.server
import json
import os
import signal
import socketserver
import ssl
import sys
import time
from pathlib import Path


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if self.path.startswith("/sleep"):
            time.sleep(float(self.path.partition("?")[2]))
        is_refused = self.path == "/checked" and self.headers["X-Key"] != os.environ["COVEY_HTTP_TOKEN"]
        body = json.dumps({"text": sys.argv[1], "pid": os.getpid(), "path": self.path, "scheme": self.headers["X-Forwarded-Proto"]}).encode()
        self.send_response(503 if Path("loading").exists() else 403 if is_refused else 200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_GET


def finish(*_):
    time.sleep(float(os.environ.get("LINGER", "0")))
    print("finished", sys.argv[1])
    sys.exit()


signal.signal(signal.SIGTERM, finish)
server = socketserver.TCPServer(("127.0.0.1", int(os.environ.get("APP_PORT", os.environ["PORT"]))), Handler)
if len(sys.argv) > 2:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*sys.argv[2:])
    server.socket = context.wrap_socket(server.socket, server_side=True)
server.serve_forever()
