#!/usr/bin/env python3
"""Installs the chart on a real control plane and uses it. Usage: end_to_end.py KUBERNETES_BIN COVEY_BIN [SCENARIO...]"""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from control_plane import PROGRAMS, ControlPlane, run, until
from kubelet import Kubelet, persist

TOP = Path(__file__).resolve().parents[2]
OPERATOR = TOP / "tools/operator"
MANUAL = TOP / "docs/how-to/kubernetes.md"
REGISTRY = "localhost"  # nothing is pulled
IMAGE, NEW_IMAGE, MISSING_IMAGE = (f"registry.example.org/app:{tag}" for tag in ["1", "2", "missing"])
OPERATOR_POD = {"app.kubernetes.io/name": "covey-operator"}
RESOURCES = "/apis/covey.io/v1alpha1/namespaces/work"
NETWORK = os.readlink("/proc/self/ns/net")
PRIMES = "1270607 primes below 20000000"


def in_manual(start):
    """Returns the manual's command that begins so, and the lines that it prints."""
    [(command, output)] = re.findall(rf"^\$ ({start}(?:.*\\\n)*.*)\n((?:[^$`].*\n)*)", MANUAL.read_text(), re.MULTILINE)
    return command, set(output.splitlines()) - {"..."}


def condition(resource, name):
    current = [each for each in resource.get("status", {}).get("conditions", [])
               if each["type"] == name and each["observedGeneration"] == resource["metadata"]["generation"]]
    return current[0] if current else {"status": "Unknown", "message": ""}


class Scenarios:
    def __init__(self, programs, built, folder):
        self.api = ControlPlane(programs, folder)
        app = {"peerd": built / "peerd", "primes": built / "primes", "nightly": built / "nightly", "shop": built / "docs_http"}
        operator = in_manual("helm install")[0].rpartition("image=")[2].replace("$REGISTRY", REGISTRY)
        self.node = Kubelet(self.api, folder, {operator: {"covey-operator": built / "covey-operator"}, IMAGE: app, NEW_IMAGE: app})
        for space in ["covey-system", "work"]:
            labels = {"pod-security.kubernetes.io/enforce": "restricted"}
            self.api.call("POST", "/api/v1/namespaces", {"metadata": {"name": space, "labels": labels}})
        self.follow_manual("helm install")
        self.node.one(OPERATOR_POD)

    def follow_manual(self, start):
        command, expected = in_manual(start)
        variables = {"REGISTRY": REGISTRY, "PATH": f"{self.api.programs}:{os.environ['PATH']}"}
        script = f'cd "$0" && kubectl() {{ command kubectl --namespace=work "$@"; }} && {command}'
        printed = run("bash", "-c", script, TOP, env=self.api.environment() | variables)
        assert expected <= set(printed.splitlines()), printed

    def upgrade(self, *settings):
        self.api.helm("upgrade", "covey", OPERATOR / "chart", "--namespace=covey-system", "--reuse-values", *settings)

    def kubectl(self, *arguments, stdin=None):
        return self.api.kubectl("--namespace=work", *arguments, stdin=stdin)

    def apply_example(self, name):
        self.kubectl("apply", "-f", OPERATOR / "examples" / f"{name}.yaml")

    def apply(self, kind, name, **spec):
        resource = {"apiVersion": "covey.io/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": {"image": IMAGE, **spec}}
        self.kubectl("apply", "-f", "-", stdin=json.dumps(resource))

    def get(self, path):
        return self.api.call("GET", f"{RESOURCES}/{path}")

    def change(self, path, **spec):
        self.api.call("PATCH", f"{RESOURCES}/{path}", {"spec": spec})

    def wait(self, path, name):
        def holds():
            resource = self.get(path)
            assert name == "Failed" or condition(resource, "Failed")["status"] != "True", resource["status"]
            return condition(resource, name)["status"] == "True"

        until(f"{path} is {name}", holds)
        return self.get(path)["status"]

    def delete(self, path, kinds="services,secrets,deployments,statefulsets,jobs,pdb,podtemplates,pvc"):
        """Also waits until the garbage collector has removed all children."""
        self.api.call("DELETE", f"{RESOURCES}/{path}")
        label = "covey.io/" + path.removeprefix("covey").replace("s/", "=", 1)
        until(f"{path} is gone", lambda: self.get(path) is None and not self.node.select(dict([label.split("=")])))
        until(f"the children of {path} are gone", lambda: not self.kubectl("get", kinds, "-l", label, "-o", "name"))

    def delete_pod(self, pod):
        self.api.call("DELETE", pod.path)
        until(f"{pod.name} is gone", lambda: pod not in self.node.select({}))

    def logs(self, labels):
        return "".join(pod.log() for pod in self.node.select(labels, self.node.history))

    def refuses(self, message, action, *arguments, **named):
        try:
            action(*arguments, **named)
        except (RuntimeError, OSError) as error:
            assert message in str(error), error
        else:
            raise AssertionError(f"not refused: {message}")

    def test_job(self):
        self.follow_manual("kubectl apply")
        self.follow_manual("kubectl wait")
        [result] = in_manual("kubectl logs")[1]
        assert result in self.logs({"covey.io/job": "primes", "covey.io/group": "main"})
        assert self.get("coveyjobs/primes")["status"]["exitCode"] == 0
        until("only the main pod remains", lambda: len(self.node.select({"covey.io/job": "primes"})) == 1)
        assert "Succeeded" in self.kubectl("get", "covey")
        self.delete("coveyjobs/primes")

    def test_job_disruptions(self):
        path, job = "coveyjobs/nightly", {"covey.io/job": "nightly"}
        volume = {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}],
                  "containers": [{"name": "covey", "volumeMounts": [{"name": "data", "mountPath": "/data"}]}]}
        self.apply("CoveyJob", "nightly", command=["nightly", "--gate", "/data/gate"], replicas=1, template={"spec": volume},
                   env=[{"name": "COVEY_JOB_STORAGE", "value": "/data"}], resources={"requests": {"cpu": "0.5"}})

        def last_step_of(attempt):
            until(f"attempt {attempt} runs", lambda: "ran publish" in self.logs({"covey.io/mesh": f"nightly-{attempt}"}))
            assert self.wait(path, "Ready")["attempt"] == attempt

        last_step_of(1)
        self.delete_pod(self.node.one({**job, "covey.io/group": "main"}))
        last_step_of(2)
        self.node.one(OPERATOR_POD).signal(signal.SIGKILL)
        self.kubectl("scale", "coveyjob/nightly", "--replicas=2")
        assert self.wait(path, "Ready")["readyReplicas"] == 2
        last_step_of(2)
        self.delete_pod(self.node.one({**job, "covey.io/group": "workers"}))
        until("the worker is replaced", lambda: len(self.node.select({**job, "covey.io/group": "workers"})) == 2)
        self.delete_pod(self.node.one(OPERATOR_POD))
        self.change(path, image=NEW_IMAGE)
        until("a later attempt runs", lambda: self.get(path)["status"]["attempt"] > 2 and self.node.select({**job, "covey.io/group": "main"}))
        until("all pods are new", lambda: {pod.container["image"] for pod in self.node.select(job) if pod.is_ready} == {NEW_IMAGE})
        (self.node.claim("work", "data") / "gate").touch()
        assert self.wait(path, "Complete")["attempt"] == 3
        assert "total 31996000" in self.logs(job) and self.logs(job).count("ran list") == 1
        self.delete(path)

    def test_job_failures(self):
        path = "coveyjobs/broken"
        self.apply("CoveyJob", "broken", command=["primes", "1"], restarts=1, template={"spec": {"nodeSelecter": {}}})
        until("the typo is reported", lambda: "nodeSelecter" in condition(self.get(path), "Reconciled")["message"])
        self.change(path, template=None)
        status = self.wait(path, "Failed")
        assert (status["exitCode"], status["restarts"]) == (2, 1), status
        self.change(path, command=["primes", "100"])
        self.wait(path, "Complete")
        self.delete(path)

    def test_validation(self):
        job = {"command": ["primes"]}
        self.refuses("at most 40", self.apply, "CoveyJob", "x" * 41, **job)
        self.refuses("spec.command: Required", self.apply, "CoveyJob", "bad")
        self.refuses("spec.replicas", self.apply, "CoveyJob", "bad", replicas=-1, **job)
        self.refuses("unknown field", self.apply, "CoveyJob", "bad", replica=1, **job)
        self.refuses("spec.resources.requests.cpu", self.apply, "CoveyJob", "bad", resources={"requests": {"cpu": "two"}}, **job)
        self.refuses("Duplicate", self.apply, "CoveyJob", "bad", workerGroups=[{"name": "a"}, {"name": "a"}], **job)
        self.refuses("reserved", self.apply, "CoveyJob", "bad", workerGroups=[{"name": "main"}], **job)
        self.refuses("plain text", self.apply, "CoveyJob", "bad", cluster="c", env=[{"name": "A", "valueFrom": {}}], **job)
        self.refuses("cannot both be 0", self.apply, "CoveyService", "bad", maxSurge=0, **job)
        self.refuses("spec.voters.replicas", self.apply, "CoveyCluster", "bad", voters={"replicas": 2})
        self.refuses("at most 34", self.apply, "CoveyCluster", "x" * 35, autoscaler={"serviceAccountName": "a"})
        self.refuses("needs autoscaler", self.apply, "CoveyCluster", "bad", workerGroups=[{"name": "a", "maxReplicas": 2}])

    def test_cluster(self):
        path, cluster = "coveyclusters/shared", {"covey.io/cluster": "shared"}

        def peerd(*command):
            return persist(lambda: self.node.one({**cluster, "covey.io/group": "voters"}).execute("peerd", *command))

        def roles():
            return sorted(each["role"] for each in json.loads(peerd("state", "--json")))

        self.apply_example("submit")
        until("the job waits", lambda: "does not exist" in condition(self.get("coveyjobs/queued"), "Ready")["message"])
        self.apply_example("cluster")
        self.wait(path, "Ready")
        job_id = self.wait("coveyjobs/queued", "Complete")["jobId"]
        assert PRIMES in self.logs({"covey.io/job": "queued"})
        until("exactly the voters vote", lambda: roles() == ["leader", "voter", "voter", "worker", "worker"])
        gpu = self.node.one({**cluster, "covey.io/group": "gpu"})
        assert gpu.container["resources"]["limits"] == {"nvidia.com/gpu": "2"} and gpu.passes(gpu.container["livenessProbe"])
        self.delete("coveyjobs/queued")

        # The cluster has no storage, so durable steps run only on a voter, which has a volume.
        durable = {"cluster": "shared", "command": ["nightly", "--gate", "/never"]}
        self.apply("CoveyJob", "refused", submitArgs=["--where", "group=workers"], **durable)
        assert self.wait("coveyjobs/refused", "Failed")["exitCode"] == 1
        assert "no durable location" in self.logs({"covey.io/job": "refused"})
        self.delete("coveyjobs/refused")
        self.apply("CoveyJob", "endless", submitArgs=["--where", "group=voters"], **durable)
        until("the job runs", lambda: "ran publish" in self.logs({"covey.io/job": "endless"}))
        self.refuses("cannot be changed", self.change, "coveyjobs/endless", image=NEW_IMAGE)
        self.delete("coveyjobs/endless")
        until("the job has stopped", lambda: "endless" not in peerd("ps"))

        self.kubectl("scale", "coveycluster/shared", "--replicas=0")
        self.change(path, image=NEW_IMAGE, workerGroups=[])
        assert self.wait(path, "Ready")["replicas"] == 0
        until("only new voters run", lambda: [pod.container["image"] for pod in self.node.select(cluster)] == [NEW_IMAGE] * 3)
        self.delete_pod(self.node.one(cluster))
        until("all voters are ready", lambda: [pod.is_ready for pod in self.node.select(cluster)] == [True] * 3)
        assert job_id in peerd("ps", "--all")
        self.delete(path, "services,secrets,deployments,statefulsets,pdb")
        assert len(self.kubectl("get", "pvc", "-l", "covey.io/cluster=shared", "-o", "name").split()) == 3

        self.apply_example("cluster")
        self.change(path, voters={"deleteVolumes": True}, replicas=0, workerGroups=[])
        self.wait(path, "Ready")
        assert job_id in peerd("ps", "--all")
        self.delete(path)

    def test_autoscaling(self):
        nodes = {"covey.io/cluster": "elastic", "covey.io/group": "gpu"}
        self.apply_example("autoscaling")
        self.change("coveyclusters/elastic", autoscaler={"idleSeconds": 5}, voters={"deleteVolumes": True})
        self.wait("coveyclusters/elastic", "Ready")
        assert not self.node.select(nodes, self.node.history)
        self.apply("CoveyJob", "burst", cluster="elastic", command=["primes", "20000000"], replicas=1, gpus=1)
        self.wait("coveyjobs/burst", "Complete")
        assert PRIMES in self.logs({"covey.io/job": "burst"}) and len(self.node.select(nodes, self.node.history)) >= 2
        until("the idle pods are gone", lambda: not self.node.select(nodes))
        self.delete("coveyjobs/burst")
        self.delete("coveyclusters/elastic")

    def test_service(self):
        path, service = "coveyservices/shop", {"covey.io/service": "shop"}
        mains = {**service, "covey.io/group": "main"}
        self.kubectl("create", "service", "clusterip", "shop", "--tcp=80")
        self.apply_example("service")
        until("the name conflict is reported", lambda: "something else" in condition(self.get(path), "Reconciled")["message"])
        self.kubectl("delete", "service", "shop")
        secret = self.wait(path, "Ready")["keySecret"]
        main = self.node.one(mains)
        token = {"Authorization": "Bearer " + main.secret(secret)["http-token"]}
        assert main.get("http", "/hello")[0] == 401

        def is_ready_and_serving():
            serving = [pod for pod in self.node.select(mains) if pod.is_ready and not pod.deleted.is_set()]
            assert len(serving) >= 2, "an update has reduced the number of serving replicas"
            assert any(pod.passes({"tcpSocket": {"port": "http"}}) for pod in serving)
            return condition(self.get(path), "Ready")["status"] == "True"

        self.change(path, image=MISSING_IMAGE)
        until("a broken replica exists", lambda: any(pod.container["image"] == MISSING_IMAGE for pod in self.node.select(service)))
        assert not is_ready_and_serving()
        self.change(path, image=NEW_IMAGE)
        until("the update has finished", is_ready_and_serving)
        assert [pod.container["image"] for pod in self.node.select(service)] == [NEW_IMAGE] * 4
        self.kubectl("scale", "coveyservice/shop", "--replicas=1")
        assert self.wait(path, "Ready")["replicas"] == 1
        self.delete_pod(self.node.one(mains))
        assert self.node.one(mains).get("http", "/hello?name=pod", token) == (200, '"hello pod"')
        self.delete(path)

    def test_permissions(self):
        account = "--as=system:serviceaccount:covey-system:covey"
        for request in ["get secrets", "list secrets", "create pods", "delete coveyjobs", "delete statefulsets", "create rolebindings"]:
            self.refuses(": no", self.kubectl, "auth", "can-i", account, *request.split())
        self.upgrade("--set=watchNamespace=work")
        review = {"spec": {"user": account.removeprefix("--as="),
                           "resourceAttributes": {"namespace": "default", "verb": "create", "group": "batch", "resource": "jobs"}}}
        until("other namespaces are denied",  # the authorizer reads roles from a cache
              lambda: not self.api.call("POST", "/apis/authorization.k8s.io/v1/subjectaccessreviews", review)["status"]["allowed"])
        until("only the new operator runs", lambda: [pod.container["command"][-1] for pod in self.node.select(OPERATOR_POD)] == ["--namespace=work"])
        self.apply("CoveyJob", "scoped", command=["primes", "100"])
        self.wait("coveyjobs/scoped", "Complete")
        self.delete("coveyjobs/scoped")

    def test_new_token_and_api_server_restart(self):
        operator = self.node.one(OPERATOR_POD)
        restarts = operator.restarts
        self.api.kubectl("delete", "serviceaccount", "covey", "--namespace=covey-system")  # which invalidates its tokens
        self.api.kubectl("create", "serviceaccount", "covey", "--namespace=covey-system")
        operator.mount(operator.pod["spec"]["volumes"][0])
        self.api.api_server.kill()
        self.api.api_server.wait()
        self.api.start_api_server()
        self.apply("CoveyJob", "later", command=["primes", "100"])
        self.wait("coveyjobs/later", "Complete")
        assert operator.restarts == restarts
        self.delete("coveyjobs/later")

    def print_state(self):
        print(self.kubectl("get", "covey,deployments,statefulsets,jobs,pods"))
        for pod in self.node.history[:1] + self.node.history[-12:]:
            print(f"--- {pod.name}\n{pod.log()[-2000:]}")


def skip(reason):
    print(f"SKIPPED: {reason}")
    sys.exit(77)


def enter_namespaces(programs, built):
    """Starts again as the first process of private namespaces, so that no packet leaves and no process survives."""
    if missing := [name for name in PROGRAMS if not (programs / name).exists()]:
        skip(f"no {', '.join(missing)}; run tools/deps kubernetes")
    if missing := [name for name in ["bwrap", "ip", "nsenter", "openssl", "unshare"] if not shutil.which(name)]:
        skip(f"no {', '.join(missing)}")
    if missing := [name for name in ["covey-operator", "peerd", "primes", "nightly", "docs_http"] if not (built / name).exists()]:
        skip(f"not built: {', '.join(missing)}")
    unshare = ["unshare", "--map-root-user", "--net", "--pid", "--mount-proc", "--kill-child"]
    if subprocess.run([*unshare, "ip", "link", "add", "pods", "type", "bridge"], check=False).returncode != 0:
        skip("this user cannot create network namespaces with a bridge")
    os.environ["COVEY_TEST_OUTER_NETWORK"] = NETWORK
    os.execvp("unshare", [*unshare, sys.executable, "-B", "-u", *sys.argv])


def main():
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    programs, built = Path(sys.argv[1]).resolve(), Path(sys.argv[2]).resolve()
    if os.environ.get("COVEY_TEST_OUTER_NETWORK", NETWORK) == NETWORK:
        enter_namespaces(programs, built)
    folder = Path(tempfile.mkdtemp(prefix="covey-operator-"))
    print(f"logs are in {folder} until the test has passed")
    scenarios = Scenarios(programs, built, folder)
    for name in sys.argv[3:] or [name.removeprefix("test_") for name in vars(Scenarios) if name.startswith("test_")]:
        began = time.monotonic()
        try:
            getattr(scenarios, f"test_{name}")()
        except BaseException:
            scenarios.print_state()
            raise
        print(f"passed: {name} ({time.monotonic() - began:.0f} s)")
    scenarios.api.stop()
    shutil.rmtree(folder, ignore_errors=True)


if __name__ == "__main__":
    main()
