"""Stands in for the scheduler, the kubelet and the cluster's DNS. A pod is a real process with its own network and mounts.

An image is a set of programs on top of this machine's /usr. There are no resource limits, devices or Service addresses.
"""

import base64
import contextlib
import http.client
import itertools
import json
import os
import re
import signal
import socket
import subprocess
import threading
import time

from control_plane import ADDRESS, PORT, run, until

GATEWAY = "10.244.0.1"
ERRORS = (OSError, RuntimeError, ValueError, http.client.HTTPException)


def expand(text, variables):
    return re.sub(r"\$\$|\$\(([^)]*)\)", lambda match: variables.get(match[1], match[0]) if match[1] is not None else "$", text)


def persist(action):
    """Repeats a request while its server restarts."""
    for _ in range(600):
        with contextlib.suppress(*ERRORS):
            return action()
        time.sleep(0.5)
    return action()


class Pod:
    def __init__(self, node, pod, number):
        self.node, self.pod = node, pod
        self.name, self.space = pod["metadata"]["name"], pod["metadata"]["namespace"]
        self.path = f"/api/v1/namespaces/{self.space}/pods/{self.name}"
        self.folder = node.folder / "pods" / f"{self.name}.{number}"
        self.folder.mkdir(parents=True)
        self.number, self.ip = number, f"10.244.{1 + number // 250}.{1 + number % 250}"
        (self.container,) = pod["spec"]["containers"]
        self.deleted = threading.Event()
        self.is_ready = False
        self.restarts = self.pid = 0
        self.sandbox: list[str] = []
        self.variables: dict[str, str] = {}

    def call(self, method, path, body=None):
        return persist(lambda: self.node.api.call(method, path, body))

    def log(self):
        return (self.folder / "log").read_text() if (self.folder / "log").exists() else ""

    def live(self):
        self.call("POST", self.path + "/binding", {"metadata": {"name": self.name}, "target": {"name": "node"}})
        network = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; exec sleep infinity"], stdout=subprocess.PIPE)
        assert network.stdout and network.stdout.readline()
        self.connect(network.pid)
        while not self.deleted.is_set() and not self.prepare(network.pid):
            self.report("Pending", {"waiting": {"reason": "ContainerCreating"}})
            self.deleted.wait(1)
        code = None
        while not self.deleted.is_set():
            code = self.run_container()
            if self.pod["spec"]["restartPolicy"] == "Never" or self.deleted.is_set():
                break
            self.report("Running", {"waiting": {"reason": "CrashLoopBackOff"}})
            self.restarts += 1
            self.deleted.wait(min(self.restarts, 10))
        self.report("Succeeded" if code == 0 else "Failed", {"waiting": {}} if code is None else {"terminated": {"exitCode": code}})
        network.kill()
        network.communicate()
        self.deleted.wait()
        with contextlib.suppress(*ERRORS):
            self.node.api.call("DELETE", self.path, {"gracePeriodSeconds": 0, "preconditions": {"uid": self.pod["metadata"]["uid"]}})

    def connect(self, pid):
        run("ip", "-batch", "-",
            stdin=f"link add pod{self.number} type veth peer name eth0 netns {pid}\nlink set pod{self.number} master pods up\n")
        run("nsenter", f"--net=/proc/{pid}/ns/net", "ip", "-batch", "-",
            stdin=f"link set lo up\naddress add {self.ip}/16 dev eth0\nlink set eth0 up\nroute add default via {GATEWAY}\n")

    def secret(self, name):
        entries = (self.call("GET", f"/api/v1/namespaces/{self.space}/secrets/{name}") or {})["data"]
        return {key: base64.b64decode(value).decode() for key, value in entries.items()}

    def field(self, path):
        if annotation := re.fullmatch(r"metadata\.annotations\['(.*)'\]", path):
            return self.pod["metadata"]["annotations"][annotation[1]]
        return {"status.podIP": self.ip, "metadata.name": self.name}[path]

    def volume_files(self, volume):
        if "secret" in volume:
            return self.secret(volume["secret"]["secretName"])
        if "downwardAPI" in volume:
            return {item["path"]: self.field(item["fieldRef"]["fieldPath"]) for item in volume["downwardAPI"]["items"]}
        if "projected" in volume:
            account = f"/api/v1/namespaces/{self.space}/serviceaccounts/{self.pod['spec']['serviceAccountName']}"
            token = self.call("POST", account + "/token", {"spec": {}})["status"]["token"]
            return {"token": token, "namespace": self.space, "ca.crt": self.node.api.ca_file.read_text()}
        assert "emptyDir" in volume, volume
        return {}

    def mount(self, volume):
        if "persistentVolumeClaim" in volume:
            return self.node.claim(self.space, volume["persistentVolumeClaim"]["claimName"])
        folder = self.folder / volume["name"]
        folder.mkdir(exist_ok=True)
        for name, content in self.volume_files(volume).items():
            (folder / name).unlink(missing_ok=True)
            (folder / name).write_text(content)
            (folder / name).chmod(volume.get("secret", {}).get("defaultMode", 0o644))
        return folder

    def variable(self, entry):
        source = entry.get("valueFrom", {})
        if "secretKeyRef" in source:
            return self.secret(source["secretKeyRef"]["name"])[source["secretKeyRef"]["key"]]
        return self.field(source["fieldRef"]["fieldPath"]) if source else expand(entry.get("value", ""), self.variables)

    def prepare(self, network_pid):
        """Returns False while the image or a Secret is missing."""
        self.variables = {"PATH": "/usr/local/bin:/usr/bin", "HOME": "/", "KUBERNETES_SERVICE_HOST": ADDRESS,
                          "KUBERNETES_SERVICE_PORT": str(PORT)}
        try:
            programs = self.node.images[self.container["image"]]
            volumes = {volume["name"]: self.mount(volume) for volume in self.pod["spec"].get("volumes", [])}
            for entry in self.container.get("env", []):
                self.variables[entry["name"]] = self.variable(entry)
        except KeyError:
            return False
        words = ["nsenter", f"--net=/proc/{network_pid}/ns/net", "bwrap", "--unshare-user", "--unshare-pid", "--unshare-ipc", "--as-pid-1",
                 "--uid", self.pod["spec"]["securityContext"]["runAsUser"], "--unshare-uts", "--hostname", self.name, "--proc", "/proc",
                 "--dev", "/dev", "--tmpfs", "/tmp", "--tmpfs", "/var/tmp", "--chdir", "/", "--ro-bind", self.node.etc(self.space), "/etc/dns"]
        for folder in ["/usr", "/bin", "/lib", "/lib64", "/sys", "/etc/ld.so.cache"]:
            words += ["--ro-bind-try", folder, folder]
        for name in ["hosts", "host.conf", "nsswitch.conf"]:
            words += ["--symlink", f"dns/{name}", f"/etc/{name}"]
        words += ["--tmpfs", "/usr/local"]
        for name, program in programs.items():
            words += ["--ro-bind", program, f"/usr/local/bin/{name}"]
        for mount in self.container.get("volumeMounts", []):
            words += ["--ro-bind" if mount.get("readOnly") else "--bind", volumes[mount["name"]], mount["mountPath"]]
        self.sandbox = [str(word) for word in [*words, "--remount-ro", "/"]]
        return True

    def execute(self, *command):
        return run(*self.sandbox, *command, env=self.variables)

    def signal(self, number):
        with contextlib.suppress(ProcessLookupError):
            os.kill(self.pid, number)

    def start_container(self):
        command = [expand(word, self.variables) for word in self.container["command"] + self.container.get("args", [])]
        read_end, write_end = os.pipe()
        with open(self.folder / "log", "ab") as log:
            process = subprocess.Popen([*self.sandbox, "--info-fd", str(write_end), *command], env=self.variables,
                                       stdin=subprocess.DEVNULL, stdout=log, stderr=log, pass_fds=[write_end])
        os.close(write_end)
        with open(read_end) as info:
            self.pid = json.load(info)["child-pid"]
        return process

    def run_container(self):
        process = self.start_container()
        self.report("Running", {"running": {}})
        probe_at = 0.0
        while process.poll() is None and not self.deleted.wait(0.2):
            if time.monotonic() < probe_at:
                continue
            probe = self.container.get("readinessProbe")
            if self.is_ready != (not probe or self.passes(probe)):
                self.report("Running", {"running": {}}, is_ready=not self.is_ready)
            probe_at = time.monotonic() + (probe["periodSeconds"] if probe and self.is_ready else 1)
        if process.poll() is None:
            self.report("Running", {"running": {}})
            time.sleep(self.container.get("lifecycle", {}).get("preStop", {}).get("sleep", {}).get("seconds", 0))
            self.signal(signal.SIGTERM)
            try:
                process.wait(self.pod["spec"]["terminationGracePeriodSeconds"])
            except subprocess.TimeoutExpired:
                self.signal(signal.SIGKILL)
        return process.wait()

    def port(self, port):
        return next((each["containerPort"] for each in self.container.get("ports", []) if each["name"] == port), port)

    def get(self, port, path, headers=None):
        with contextlib.closing(http.client.HTTPConnection(self.ip, self.port(port), timeout=120)) as connection:
            connection.request("GET", path, headers=headers or {})
            response = connection.getresponse()
            return response.status, response.read().decode()

    def passes(self, probe):
        try:
            if "httpGet" in probe:
                return self.get(probe["httpGet"]["port"], probe["httpGet"]["path"])[0] < 400
            if "exec" in probe:
                self.execute(*probe["exec"]["command"])
            else:
                socket.create_connection((self.ip, self.port(probe["tcpSocket"]["port"])), 30).close()
            return True
        except ERRORS:
            return False

    def report(self, phase, state, is_ready=False):
        self.is_ready = is_ready
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        container = {"name": self.container["name"], "image": self.container["image"], "imageID": "", "ready": is_ready,
                     "restartCount": self.restarts, "state": state}
        status = {"phase": phase, "podIP": self.ip, "podIPs": [{"ip": self.ip}], "containerStatuses": [container],
                  "conditions": [{"type": "Ready", "status": str(is_ready), "lastTransitionTime": now}]}
        self.call("PATCH", self.path + "/status", {"status": status})


class Kubelet:
    def __init__(self, api, folder, images):
        self.api, self.folder, self.images = api, folder, images
        self.lock = threading.RLock()
        self.numbers = itertools.count()
        self.pods: dict[str, Pod] = {}
        self.history: list[Pod] = []
        self.services: dict[str, dict] = {}
        run("ip", "-batch", "-", stdin=f"link add pods type bridge\nlink set pods address 02:00:00:00:00:01 up\naddress add {GATEWAY}/16 dev pods\n")
        for plural, handler in [("pods", self.on_pods), ("services", self.on_services)]:
            threading.Thread(target=self.follow, args=(plural, handler), daemon=True).start()

    def follow(self, plural, handler):
        while True:
            with contextlib.suppress(*ERRORS):
                listed = self.api.call("GET", f"/api/v1/{plural}")
                objects = {each["metadata"]["uid"]: each for each in listed["items"]}
                handler(objects)
                with self.api.open("GET", f"/api/v1/{plural}?watch=1&resourceVersion={listed['metadata']['resourceVersion']}") as events:
                    for event in map(json.loads, events):
                        if event["type"] == "ERROR":
                            break
                        objects[event["object"]["metadata"]["uid"]] = event["object"]
                        if event["type"] == "DELETED":
                            del objects[event["object"]["metadata"]["uid"]]
                        handler(objects)
            time.sleep(0.5)

    def on_pods(self, objects):
        with self.lock:
            for uid in objects.keys() - self.pods.keys():
                self.pods[uid] = Pod(self, objects[uid], next(self.numbers))
                self.history.append(self.pods[uid])
                threading.Thread(target=self.pods[uid].live, daemon=True).start()
            for uid in list(self.pods):
                if uid not in objects or "deletionTimestamp" in objects[uid]["metadata"]:
                    self.pods[uid].deleted.set()
                if uid not in objects:
                    del self.pods[uid]
            self.write_hosts()

    def on_services(self, objects):
        with self.lock:
            self.services = dict(objects)
            self.write_hosts()

    def select(self, labels, pods=None):
        with self.lock:
            return [pod for pod in (self.pods.values() if pods is None else pods) if labels.items() <= pod.pod["metadata"]["labels"].items()]

    def etc(self, space):
        with self.lock:
            folder = self.folder / "dns" / space
            if not folder.exists():
                folder.mkdir(parents=True)
                (folder / "host.conf").write_text("multi on\n")
                (folder / "nsswitch.conf").write_text("hosts: files\n")
            return folder

    def write_hosts(self):
        headless = [each for each in self.services.values() if each["spec"].get("clusterIP") == "None"]
        for space in {pod.space for pod in self.pods.values()}:
            lines = [f"{pod.ip} {service['metadata']['name']}\n" for service in headless for pod in self.select(service["spec"]["selector"])
                     if service["metadata"]["namespace"] == pod.space == space]
            (self.etc(space) / "new").write_text("".join(lines))
            (self.etc(space) / "new").rename(self.etc(space) / "hosts")

    def claim(self, space, name):
        folder = self.folder / "claims" / space / name
        folder.mkdir(parents=True, exist_ok=True)
        return folder

    def one(self, labels):
        """Waits for a ready pod with these labels."""
        return until(f"a ready pod with {labels}", lambda: [pod for pod in self.select(labels) if pod.is_ready and not pod.deleted.is_set()])[0]
