"""Checks that the installed wheel's peerd and covey.durable reach S3 through this system's libcurl."""

import http.server
import itertools
import os
import queue
import socket
import subprocess
import tempfile
import threading
from pathlib import Path

import covey
import covey.durable

requests: queue.SimpleQueue[str] = queue.SimpleQueue()


class RefusingStore(http.server.BaseHTTPRequestHandler):
    def refuse(self):
        requests.put(self.path)
        self.send_error(403)

    do_GET = do_HEAD = do_PUT = refuse

    def log_message(self, format, *args):
        pass


def assert_reached(bucket, said):
    paths = [requests.get() for _ in range(requests.qsize())]
    assert any(each.startswith(f"/{bucket}") for each in paths), said


def check_durable():
    try:
        said = covey.durable.Dict("name", "s3://durable/covey").get("key")
    except (covey.Error, OSError) as error:
        said = error
    assert_reached("durable", said)


def check_peerd(folder):
    peerd = str(Path(covey.__file__).with_name("bin") / "peerd")
    with socket.create_server(("127.0.0.1", 0)) as probe:
        address = f"127.0.0.1:{probe.getsockname()[1]}"
    os.environ["COVEY_KEY_FILE"] = f"{folder}/key"
    subprocess.run([peerd, "keygen", f"{folder}/key"], capture_output=True, check=True)
    command = [peerd, "up", "--bind", address, "--state-dir", f"{folder}/state", "--storage", "s3://volumes/covey"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as daemon:
        try:
            assert daemon.stdout is not None
            said = "".join(itertools.takewhile(lambda line: not line.startswith("up at"), daemon.stdout))
            listed = subprocess.run([peerd, "volume", "list", "--address", address], capture_output=True, text=True, timeout=120, check=False)
        finally:
            daemon.kill()
    assert_reached("volumes", said + listed.stderr)


with http.server.ThreadingHTTPServer(("127.0.0.1", 0), RefusingStore) as server, tempfile.TemporaryDirectory() as work:
    threading.Thread(target=server.serve_forever, daemon=True).start()
    os.environ.update(AWS_ENDPOINT_URL=f"http://127.0.0.1:{server.server_port}", AWS_ACCESS_KEY_ID="a", AWS_SECRET_ACCESS_KEY="b")
    os.environ.update(AWS_REGION="r", AWS_EC2_METADATA_DISABLED="true", HOME=work, no_proxy="127.0.0.1")
    check_durable()
    check_peerd(work)
    server.shutdown()
print("ok: the wheel reaches S3")
