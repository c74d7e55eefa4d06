"""The four requests that the Kubernetes provider makes, for the namespace `lab`."""

import contextlib
import json
import threading
import urllib.parse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

ROOT = "/api/v1/namespaces/lab/"
TEMPLATE = {
    "metadata": {"name": "gpu", "uid": "1"},
    "template": {"metadata": {"labels": {"team": "a"}}, "spec": {"containers": [{"name": "node", "image": "covey", "args": ["sleep"]}]}},
}


class Server(ThreadingHTTPServer):
    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.pods = {}
        self.url = f"http://127.0.0.1:{self.server_port}"


class Handler(BaseHTTPRequestHandler):
    server: Server

    def answer(self, value):
        body = json.dumps(value or {"kind": "Status", "reason": "NotFound"}).encode()
        self.send_response(200 if value else 404)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def body(self):
        return self.rfile.read(int(self.headers.get("Content-Length", 0)))

    def do_GET(self):
        url = urllib.parse.urlsplit(self.path)
        if url.path != ROOT + "pods":
            self.answer(TEMPLATE if url.path == ROOT + "podtemplates/gpu" else None)
            return
        name, value = urllib.parse.parse_qs(url.query)["labelSelector"][0].split("=")
        pods = [pod for pod in list(self.server.pods.values()) if pod["metadata"]["labels"].get(name) == value]
        self.answer({"metadata": {"resourceVersion": "1"}, "items": pods})

    def do_POST(self):
        pod = json.loads(self.body())
        self.server.pods[pod["metadata"]["name"]] = pod
        self.answer(pod)

    def do_DELETE(self):
        self.body()
        self.answer(self.server.pods.pop(self.path.removeprefix(ROOT + "pods/"), None))

    def log_message(self, *_):
        pass


@contextlib.contextmanager
def serve():
    with Server() as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()
