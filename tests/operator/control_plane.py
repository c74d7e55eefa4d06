"""A real etcd, kube-apiserver and kube-controller-manager. Their ports are fixed, so they need a private network namespace."""

import json
import secrets
import ssl
import subprocess
import time
import urllib.error
import urllib.request

ADDRESS = "10.96.0.1"  # on the namespace's loopback interface
PORT = 6443
PROGRAMS = ["etcd", "kube-apiserver", "kube-controller-manager", "kubectl", "helm"]
CONTROLLERS = "garbagecollector,serviceaccount,namespace,deployment,replicaset,statefulset,job,pvc-protection,clusterrole-aggregation"


def run(*command, stdin=None, env=None):
    done = subprocess.run([str(word) for word in command], input=stdin, env=env, text=True, capture_output=True, timeout=600, check=False)
    if done.returncode != 0:
        raise RuntimeError(f"{' '.join(map(str, command))}: {done.stdout}{done.stderr}")
    return done.stdout


def until(what, condition, seconds=600):
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out: {what}"
        time.sleep(0.5)
    return result


class ControlPlane:
    def __init__(self, programs, folder):
        self.programs, self.folder = programs, folder
        self.token = secrets.token_hex(16)
        self.ca_file = folder / "certificates/apiserver.crt"
        self.config = folder / "kubeconfig"
        self.opener = None
        self.processes: list[subprocess.Popen] = []
        run("ip", "link", "set", "lo", "up")
        run("ip", "address", "add", f"{ADDRESS}/32", "dev", "lo")
        self.write_credentials()
        self.spawn("etcd", f"--data-dir={folder}/etcd", "--unsafe-no-fsync", "--listen-client-urls=http://127.0.0.1:2379",
                   "--advertise-client-urls=http://127.0.0.1:2379", "--listen-peer-urls=http://127.0.0.1:2380")
        self.start_api_server()
        self.spawn("kube-controller-manager", f"--kubeconfig={self.config}", "--secure-port=0", "--leader-elect=false",
                   f"--controllers={CONTROLLERS}")

    def write_credentials(self):
        (self.folder / "tokens.csv").write_text(f"{self.token},admin,1,system:masters\n")
        run("openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", self.folder / "accounts.key")
        self.config.touch(0o600)
        self.config.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": f"https://{ADDRESS}:{PORT}", "certificate-authority": str(self.ca_file)}}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}))

    def environment(self):
        return {"HOME": str(self.folder), "KUBECONFIG": str(self.config), "PATH": "/usr/bin:/bin"}

    def spawn(self, name, *arguments):
        with open(self.folder / f"{name}.log", "ab") as log:
            self.processes.append(subprocess.Popen([self.programs / name, *arguments], stdout=log, stderr=log, env=self.environment()))
        return self.processes[-1]

    def stop(self):
        for process in self.processes:
            process.kill()
            process.wait()

    def start_api_server(self):
        key = self.folder / "accounts.key"
        # This etcd is too old for the watch cache's consistent reads.
        self.api_server = self.spawn(
            "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--watch-cache=false", f"--bind-address={ADDRESS}",
            f"--advertise-address={ADDRESS}", "--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.96.0.0/16",
            f"--cert-dir={self.ca_file.parent}", f"--token-auth-file={self.folder}/tokens.csv", "--authorization-mode=RBAC",
            "--enable-admission-plugins=OwnerReferencesPermissionEnforcement", "--service-account-issuer=https://localhost",
            f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}")
        until("the API server is ready", self.is_ready)

    def is_ready(self):
        assert self.api_server.poll() is None, "the API server has exited"
        try:
            trust = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.ca_file))
            self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), trust)
            with self.open("GET", "/readyz"):
                return True
        except OSError:
            return False

    def open(self, method, path, body=None):
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        request = urllib.request.Request(f"https://{ADDRESS}:{PORT}{path}", None if body is None else json.dumps(body).encode(),
                                         {"Authorization": f"Bearer {self.token}", "Content-Type": kind}, method=method)
        assert self.opener
        return self.opener.open(request, timeout=600)

    def call(self, method, path, body=None):
        """Returns None for an object that does not exist."""
        try:
            with self.open(method, path, body) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            if error.code == 404:
                return None
            raise OSError(f"{method} {path}: {error.read().decode()}") from error

    def kubectl(self, *arguments, stdin=None):
        return run(self.programs / "kubectl", f"--kubeconfig={self.config}", *arguments, stdin=stdin, env=self.environment())

    def helm(self, *arguments):
        return run(self.programs / "helm", f"--kubeconfig={self.config}", *arguments, env=self.environment())
