"""s3_settings.py storage|data PROGRAM [TEST...]: both libraries follow the same S3 settings.

PROGRAM is storage_writer or the example dataset. One mock on loopback plays S3, STS, both metadata services and the proxy. Clients inherit
no variables, and every endpoint is set to the mock. COVEY_TEST_AWS names the AWS CLI, version 2.15 or later: older ones ignore the
variable for the STS endpoint.
"""

import datetime
import json
import os
import re
import ssl
import subprocess
import sys
import tempfile
import threading
import time
import unittest
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl

LIBRARY, PROGRAM = sys.argv[1:3]
CLI = os.environ.get("COVEY_TEST_AWS", "")
CONTENT = (Path(__file__).parent / "samples/blob-v1").read_bytes() if LIBRARY == "storage" else b"a,b\n1,2\n3,4\n"
only_storage = unittest.skipUnless(LIBRARY == "storage", "needs a process that makes one request at a time")


class Mock(BaseHTTPRequestHandler):
    test: "Scene"

    def log_message(self, *_):
        pass

    def reply(self, status, body=b""):
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Last-Modified", "Mon, 01 Jan 2024 00:00:00 GMT")
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def issue(self, source, token_name):
        test = Mock.test
        test.issued += 1
        key = f"{source}-{test.issued}"
        expiry = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 3600))
        return {"AccessKeyId": key, "SecretAccessKey": "hidden", token_name: "token-" + key, "Expiration": expiry, "Code": "Success"}

    def signer(self):
        found = re.search(r"Credential=([^/]+)/\d+/([^/]+)/", self.headers.get("Authorization", ""))
        return found.groups() if found else (None, None)

    def do_PUT(self):
        self.reply(200, b"metadata-session")

    def do_POST(self):
        form = dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        action = form["Action"]
        if form.get("WebIdentityToken") != "pod-token" and self.signer()[0] != "base":
            return self.reply(403, b"<ErrorResponse><Error><Code>AccessDenied</Code><Message>no</Message></Error></ErrorResponse>")
        fields = "".join(f"<{name}>{value}</{name}>" for name, value in self.issue(action, "SessionToken").items())
        result = f"<{action}Result><Credentials>{fields}</Credentials></{action}Result>"
        return self.reply(200, f"<{action}Response>{result}</{action}Response>".encode())

    def do_GET(self):
        test = Mock.test
        if self.path == "/container" and self.headers["Authorization"] == "pod-token":
            return self.reply(200, json.dumps(self.issue("container", "Token")).encode())
        if "/security-credentials" in self.path and self.headers["x-aws-ec2-metadata-token"] == "metadata-session":
            return self.reply(200, json.dumps(self.issue("instance", "Token")).encode() if self.path.endswith("/role") else b"role")
        if not self.path.endswith("/t.csv"):
            return self.reply(404)
        key, region = self.signer()
        token = self.headers["x-amz-security-token"]
        test.requests.append({"key": key, "region": region, "token": token, "host": self.headers["Host"].split(":")[0], "path": self.path})
        if key in test.refused:
            return self.reply(test.refused[key])
        first, last = map(int, self.headers.get("Range", "bytes=0-999")[6:].split("-"))
        return self.reply(206 if "Range" in self.headers else 200, CONTENT[first : last + 1])

    def do_HEAD(self):
        self.do_GET()


class Scene(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.home = Path(folder.name)
        (self.home / ".aws").mkdir()
        self.requests, self.refused, self.issued, self.process = [], {}, 0, None
        self.url = self.serve()
        self.env = {
            "HOME": folder.name,
            "PATH": os.defpath,
            "COVEY_AWS_CLI": str(self.home / "aws"),
            "AWS_REGION": "us-east-1",
            "AWS_ENDPOINT_URL": self.url,
            "AWS_ENDPOINT_URL_STS": self.url,
            "AWS_EC2_METADATA_SERVICE_ENDPOINT": self.url,
            "AWS_EC2_METADATA_DISABLED": "true",
            # The mock forwards nothing, so even a client that ignored an endpoint would stay on this host.
            "http_proxy": self.url,
            "https_proxy": self.url,
            "no_proxy": "127.0.0.1",
        }

    def serve(self, tls=None):
        server = ThreadingHTTPServer(("127.0.0.1", 0), Mock)
        Mock.test = self
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        return f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}"

    def write(self, name, text):
        (self.home / name).write_text(text)
        (self.home / name).chmod(0o700)
        return str(self.home / name)

    def write_keys(self, key, profile="default"):
        self.write(".aws/credentials", f"[{profile}]\naws_access_key_id = {key}\naws_secret_access_key = hidden\n")

    def read(self):
        """Reads the object in a new process, and returns the error or ''."""
        self.requests.clear()
        arguments = ["s3://bucket"] if LIBRARY == "storage" else ["count", "s3://bucket/t.csv"]
        done = subprocess.run([PROGRAM, *arguments], input=b"get t.csv\n", env=self.env, capture_output=True, timeout=200, check=False)
        if done.stdout == (b"result " + CONTENT[40:] + b"\n" if LIBRARY == "storage" else b"2\n"):
            return ""
        self.assertNotIn(b"hidden", done.stdout + done.stderr)
        return repr(done.stdout + done.stderr)

    def read_again(self):
        """Reads the object in the same process each time, and returns the key that signed the request."""
        if not self.process:
            self.process = subprocess.Popen([PROGRAM, "s3://bucket"], env=self.env, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
            self.addCleanup(self.process.communicate)
        self.process.stdin.write(b"get t.csv\n")
        self.process.stdin.flush()
        for line in (b"result " + CONTENT[40:]).split(b"\n"):
            self.assertEqual(self.process.stdout.readline(), line + b"\n")
        return self.requests[-1]["key"]

    def expect(self, **fields):
        self.assertEqual(self.read(), "")
        self.assertEqual({name: self.requests[-1][name] for name in fields}, fields)

    def expect_refusal(self, pattern):
        self.assertRegex(self.read(), pattern)
        self.assertEqual(self.requests, [])

    def use_role_profile(self):
        self.write_keys("base")
        self.write(".aws/config", "[profile work]\nrole_arn = arn:aws:iam::123456789012:role/work\nsource_profile = default\n")
        self.env["AWS_PROFILE"] = "work"


class Settings(Scene):
    def test_variables_come_before_the_profile(self):
        self.write_keys("stored", "work")
        self.write(".aws/config", f"[profile work]\nregion=eu-west-3\nservices=own\n[services own]\ns3 =\n  endpoint_url = {self.url}\n")
        self.env.update(AWS_PROFILE="work", AWS_REGION="", AWS_ENDPOINT_URL="")
        self.expect(key="stored", region="eu-west-3", path="/bucket/t.csv", token=None)
        self.env.update(AWS_REGION="us-west-2", AWS_ACCESS_KEY_ID="given", AWS_SECRET_ACCESS_KEY="hidden", AWS_SESSION_TOKEN="token")
        self.expect(key="given", region="us-west-2", token="token")

    def test_addressing_styles_through_a_proxy(self):
        self.write_keys("stored")
        self.write(".aws/config", "[default]\ns3 =\n  addressing_style = virtual\n")
        url = self.env["AWS_ENDPOINT_URL"] = self.url.replace("127.0.0.1", "localhost")
        self.expect(host="bucket.localhost", path=url.replace("//", "//bucket.") + "/t.csv")
        self.env["COVEY_S3_ADDRESSING_STYLE"] = "path"
        self.expect(host="localhost", path=url + "/bucket/t.csv")

    def test_certificates_and_attempts_of_a_profile(self):
        request = "req -x509 -newkey ed25519 -nodes -keyout key.pem -out cert.pem -subj /CN=mock -addext subjectAltName=IP:127.0.0.1"
        subprocess.run(["openssl", *request.split()], cwd=self.home, capture_output=True, check=True)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(self.home / "cert.pem", self.home / "key.pem")
        self.env["AWS_ENDPOINT_URL"] = self.serve(tls)
        self.write_keys("stored")
        self.write(".aws/config", "[default]\nmax_attempts = 1\n")
        self.expect_refusal("certificate")
        self.write(".aws/config", f"[default]\nmax_attempts = 3\nca_bundle = {self.home}/cert.pem\n")
        self.expect(key="stored")
        self.refused["stored"] = 503
        self.assertNotEqual(self.read(), "")
        self.assertEqual(len(self.requests), 3)

    def test_an_unusable_source_is_refused_and_no_other_is_taken(self):
        self.use_role_profile()
        self.expect_refusal("role_arn.*AWS CLI.*install")
        self.write("aws", "#!/bin/sh\necho 'usage: aws [options]' >&2; exit 2\n")
        self.expect_refusal("version 2.9")
        self.env["AWS_PROFILE"] = "mistyped"
        self.expect_refusal("no profile mistyped")
        self.write(".aws/credentials", "[default]\nhidden\n")
        self.expect_refusal("credentials, line 2")

    @only_storage
    def test_replaced_keys_are_read_when_the_old_ones_are_refused(self):
        self.write_keys("old")
        self.assertEqual(self.read_again(), "old")
        self.write_keys("new")
        self.refused["old"] = 403
        time.sleep(1.1)  # keys are read at most once a second
        self.assertEqual(self.read_again(), "new")

    @only_storage
    def test_temporary_keys_are_renewed_once(self):
        def offer(key, seconds):
            expiry = datetime.datetime.fromtimestamp(time.time() + seconds, datetime.timezone(datetime.timedelta(hours=5.5))).isoformat()
            self.write("keys", f"AWS_ACCESS_KEY_ID={key}\nAWS_SECRET_ACCESS_KEY=hidden\nAWS_CREDENTIAL_EXPIRATION={expiry}\n")

        self.use_role_profile()
        self.write("aws", "#!/bin/sh\ncd; echo run >> runs; cat keys\n")
        offer("old", 12)
        self.assertEqual(self.read_again(), "old")
        offer("new", 3600)
        time.sleep(6.1)
        self.assertEqual([self.read_again() for _ in range(5)], ["new"] * 5)
        self.assertEqual((self.home / "runs").read_text(), "run\nrun\n")


class Roles(Scene):
    def setUp(self):
        super().setUp()
        self.env["COVEY_AWS_CLI"] = CLI

    def expect_role(self, source):
        self.assertEqual(self.read(), "")
        self.assertRegex(self.requests[-1]["key"], rf"^{source}-\d+$")
        self.assertEqual(self.requests[-1]["token"], "token-" + self.requests[-1]["key"])

    def test_assumed_role(self):
        self.use_role_profile()
        self.expect_role("AssumeRole")

    @unittest.skipUnless(LIBRARY == "storage", "Arrow's AWS SDK is not known to accept an STS endpoint on loopback")
    def test_web_identity(self):
        self.write_keys("stored")
        self.env.update(AWS_WEB_IDENTITY_TOKEN_FILE=self.write("token", "wrong"), AWS_ROLE_ARN="arn:aws:iam::123456789012:role/pod")
        self.expect_refusal("web identity.*AccessDenied")
        self.write("token", "pod-token")
        self.expect_role("AssumeRoleWithWebIdentity")

    def test_container(self):
        self.env["AWS_CONTAINER_CREDENTIALS_FULL_URI"] = self.url + "/container"
        self.env["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"] = self.write("token", "pod-token")
        self.expect_role("container")

    def test_instance(self):
        self.env.update(AWS_EC2_METADATA_DISABLED="false", AWS_METADATA_SERVICE_TIMEOUT="30")
        self.expect_role("instance")

    def test_credential_process(self):
        keys = {"Version": 1, "AccessKeyId": "process-1", "SecretAccessKey": "hidden", "SessionToken": "token-process-1"}
        self.write(".aws/config", f"[default]\ncredential_process = cat {self.write('keys', json.dumps(keys))}\n")
        self.expect_role("process")


if __name__ == "__main__":
    if not CLI and not (sys.argv[3:] and all(name.startswith("Settings") for name in sys.argv[3:])):
        print("SKIPPED: roles need the AWS CLI; run tools/deps awscli")
        sys.exit(77)
    unittest.main(argv=[sys.argv[0], "-v", *sys.argv[3:]])
