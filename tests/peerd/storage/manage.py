"""Volumes, journals, queues and schedules through peerd's commands, on real daemons. The argument names the case."""

import contextlib
import json
import os
import random
import re
import shutil
import signal
import socket
import sqlite3
import subprocess
import sys
from pathlib import Path

from chromium import Browser
from harness import NO_ANSWER, PEERD, Process, cleanup, peerd, run_case, skip, until
from views import SCREENSHOT, Dashboard
from views import fetch as http_get

HERE = Path(__file__).resolve().parent
JOB = os.environ["COVEY_TEST_JOB"]
ODD_FILES = {"-rf": b"1", "a b/é\n\x1b[2J.txt": b"2", "\udcff\\%2F*": b"3", "n" * 255: b"4", ".hidden/" + "d/" * 40 + "f": b"5", "empty": b""}


def start(name, *options, lease="5min"):
    """Starts a daemon. Commands ask the first one, and the others join it."""
    if not Path("key").exists():
        peerd("keygen", "key")
        os.environ["COVEY_KEY_FILE"] = os.path.abspath("key")
    join = ["--join", os.environ["COVEY_ADDRESS"]] if "COVEY_ADDRESS" in os.environ else []
    daemon = Process(PEERD, "up", "--bind", "127.0.0.1:0", "--name", name, "--state-dir", name, "--label", "node=" + name,
                     "--job-lease", lease, *join, *options)
    daemon.address = daemon.expect(r"up at (\S+),")
    os.environ.setdefault("COVEY_ADDRESS", daemon.address)
    until(lambda: listing("state"), lambda daemons: name in [each["name"] for each in daemons])
    return daemon


def start_three(*options, lease="5min"):
    daemons = {name: start(name, *options, lease=lease) for name in "abc"}
    shell("true")
    until(lambda: listing("state"), lambda daemons: all(len(each["voters"]) == 3 for each in daemons))
    return daemons


def listing(*command):
    return json.loads(peerd(*command, "--json"))


def shell(script, *options, code=0):
    return peerd("submit", *options, "/bin/sh", "-ec", script, code=code)


def log_of(job):
    """Returns its output with its errors."""
    return subprocess.getoutput(f"'{PEERD}' logs {job}")


def gate(name):
    """Returns a shell command that waits for the file."""
    return f"until [ -e '{os.path.abspath(name)}' ]; do sleep 0.1; done"


def write_tree(root, tree):
    for name, contents in tree.items():
        Path(root, name).parent.mkdir(parents=True, exist_ok=True)
        Path(root, name).write_bytes(contents)


def put(name, tree):
    write_tree("source", tree)
    peerd("volume", "put", name, "source")
    shutil.rmtree("source")


def fetch(name):
    peerd("volume", "get", name, "/", "fetched")
    tree = {str(each.relative_to("fetched")): each.read_bytes() for each in Path("fetched").rglob("*") if each.is_file()}
    shutil.rmtree("fetched")
    return tree


def round_trip(count, size):
    name = "my modèles+%20&<x>"
    tree = {**ODD_FILES, "big": random.Random(1).randbytes(size), **{f"many/{i % 10}/{i}": b"%d" % i for i in range(count)}}
    put(name, tree)
    put(name + "2", {"other": b"stays"})
    shell("cp v/big v/copy; rm v/empty", "--volume", name + "=v")
    tree["copy"] = tree["big"]
    del tree["empty"]
    assert fetch(name) == tree
    assert [(each["volume"], each["files"]) for each in listing("volume", "list")] == [(name, len(tree)), (name + "2", 1)]
    assert len(listing("volume", "list", name, "many")) == count
    assert "\x1b" not in peerd("volume", "list", name)
    peerd("volume", "remove", name)
    assert "no volume" in peerd("volume", "get", name, code=1)
    assert fetch(name + "2") == {"other": b"stays"}


def check_other_build():
    """A user's peerd need not be the daemons' build. This one differs in a text, and in its GNU build id if it has one."""
    image = bytearray(Path(PEERD).read_bytes())
    image[image.index(b"Seconds without requests")] = ord("s")
    if note := re.search(rb"\x04\0\0\0.\0\0\0\x03\0\0\0GNU\0", image, re.DOTALL):
        image[note.end()] ^= 1
    write_tree(".", {"other-peerd": image, "text": b"same"})
    os.chmod("other-peerd", 0o755)
    peerd("volume", "put", "other", "text", program="./other-peerd")
    assert peerd("volume", "get", "other", "text", "-", program="./other-peerd") == "same"
    peerd("volume", "remove", "other", program="./other-peerd")


def files():
    start("a")
    check_other_build()
    assert listing("volume", "list") == listing("journal", "list") == listing("queue", "list") == []
    round_trip(300, (8 << 20) + 1)
    assert len(os.listdir("a/storage/volumes")) == 1

    write_tree("local", {"tool": b"text"})
    os.chmod("local/tool", 0o755)
    os.symlink("tool", "local/link")
    for path in ([], ["bin/"], ["bin"], ["binary"]):
        peerd("volume", "put", "v", "local/tool", *path)
    peerd("volume", "put", "v", "local", "/dir")
    assert peerd("volume", "list", "v").split() == ["bin/tool", "binary", "dir/link", "dir/tool", "tool"]
    assert peerd("volume", "get", "v", "dir/link", "-") == "text"
    peerd("volume", "get", "v", "bin/tool")
    assert os.access("tool", os.X_OK)
    assert "--force" in peerd("volume", "get", "v", "tool", code=1)
    peerd("volume", "get", "v", "tool", ".", "--force")
    assert "in its way" in peerd("volume", "put", "v", "local", "tool", code=1)
    os.mkfifo("local/pipe")
    assert "pipe" in peerd("volume", "put", "v", "local", code=1)
    for bad in (["put", "../v", "tool"], ["put", "v", "tool", "../x"], ["put", "v", "missing"], ["delete", ""], ["delete", "v", ""]):
        peerd("volume", *bad, code=2)
    peerd("volume", "remove", "v", "bin")
    assert sorted(fetch("v")) == ["binary", "dir/link", "dir/tool", "tool"]

    chunk = next(Path("a/storage/volumes/v/chunks").iterdir())
    chunk.write_bytes(chunk.read_bytes()[:-1] + b"!")
    assert chunk.name in peerd("volume", "get", "v", "tool", "damaged", code=1) and not Path("damaged").exists()
    Path("a/storage/volumes/v/deleting").touch()
    assert "being deleted" in shell("true", "--volume", "v=v", code=1)
    peerd("volume", "remove", "v")
    assert not Path("a/storage/volumes/v").exists()


def large():
    start("a")
    round_trip(20000, 200 << 20)


def jobs():
    start("a")
    volume = ["--volume", "v=./some/data/"]
    put("v", {"same size": b"old"})
    shell("printf new > 'some/data/same size'; printf 1 > some/data/f; exit 7", *volume, code=7)
    assert fetch("v") == {"same size": b"new", "f": b"1"}
    shell("rm -r some/data; mkdir -p some/data/f; printf 2 > some/data/f/g", *volume)
    assert "removed or replaced" in shell("rm -r some; exit 4", *volume, code=4)
    assert "removed or replaced" in shell(f"rm -r some; mkdir some; ln -s '{os.getcwd()}' some/data", *volume, code=1)
    for target in (os.path.abspath("key"), "f", "missing", "latest"):
        shell(f"cd some/data; printf 3 > h; ln -sfn '{target}' latest", *volume)
        assert [each["target"] for each in listing("volume", "list", "v", "latest")] == [target]
    peerd("volume", "remove", "v", "latest")
    assert fetch("v") == {"f/g": b"2", "h": b"3"}
    shell("printf 1 > a/f; printf 2 > b/f", "--volume", "first=a", "--volume", "second=b")
    assert (fetch("first"), fetch("second")) == ({"f": b"1"}, {"f": b"2"})
    # The layout of a Hugging Face cache, while the job runs and after its end.
    links = "cd cache; mkdir blobs snapshot; printf 1 > blobs/a; printf 2 > blobs/b; ln -s ../blobs/a snapshot/model; "
    relink = gate("relink") + "; ln -sf ../blobs/b snapshot/model"
    shell(links + relink, "--volume", "cache=cache", "--commit-every", "1", "-d", "--id", "links")
    until(lambda: peerd("volume", "list", "cache"), lambda names: "snapshot/model" in names)
    assert fetch("cache")["snapshot/model"] == b"1"
    Path("relink").touch()
    peerd("wait", "links")
    assert fetch("cache") == {"blobs/a": b"1", "blobs/b": b"2", "snapshot/model": b"2"}
    for bad in ("v", "v=", "=x", "v=.", "v=/", "v=../x", "v=/proc/x", "v=x:rw", "w=some", "v=again"):
        shell("true", *volume, "--volume", bad, code=2)
    write_tree("project", {"some/data/own": b""})
    assert "has files there" in shell("true", *volume, "--working-dir", "project", code=1)

    shell("trap 'printf bye > some/data/h; exit' TERM; echo ready; set +e; " + gate("never"), *volume, "-d", "--id", "long", "--stop-grace", "2min")
    until(lambda: "ready" in peerd("logs", "long"))
    assert "used by job long" in peerd("volume", "remove", "v", code=1)
    peerd("stop", "long")
    peerd("wait", "long", code=143)
    assert fetch("v")["h"] == b"bye"

    chunks = os.path.abspath("a/storage/volumes/broken/chunks")
    failure = shell(f"touch '{chunks}'; echo lost > v/f", "--volume", "broken=v", code=1)
    assert "failed: " in failure and "cannot commit the volume broken" in failure and "Not a directory" in failure, failure


def apps():
    start("a")
    script = f"cd v; touch $COVEY_APP; exec '{sys.executable}' -m http.server --bind 127.0.0.1 $PORT"
    for name, options in (("local", []), ("scheduled", ["--min", "2"])):
        put(name, {"model": b"weights"})
        peerd("deploy", "--name", name, *options, "--volume", name + "=v", "--commit-every", "0", "/bin/sh", "-ec", script)
        assert http_get(listing("app", "list")[0]["url"] + "/model") == "weights"
        assert "app " + name in peerd("volume", "remove", name, code=1)
        peerd("app", "remove", name)
        until(lambda name=name: name in fetch(name))


def absolute():
    if not shutil.which("bwrap") or subprocess.run(["bwrap", "--dev-bind", "/", "/", "true"], check=False).returncode != 0:
        skip("it needs bubblewrap and user namespaces")
    start("a")
    put("v", {"f": b"1"})
    deep = os.path.abspath("new/deep")
    shell(f"cp /covey-test/v/f {deep}/g; touch {deep}/../beside; trap 'printf 2 > /covey-test/v/f; exit' TERM; echo ready; set +e; " + gate("never"),
          "--volume", "v=/covey-test/v", "--volume", "w=" + deep, "-d", "--id", "job", "--stop-grace", "2min")
    until(lambda: "ready" in peerd("logs", "job"))
    peerd("stop", "job")
    peerd("wait", "job", code=143)
    assert (fetch("v"), fetch("w")) == ({"f": b"2"}, {"g": b"1"})
    assert Path("new/beside").exists() and not os.listdir(deep) and not Path("/covey-test").exists()

    libraries = [word for word in subprocess.check_output(["ldd", "/bin/sh"], text=True).split() if word.startswith("/")]
    for each in libraries:
        Path("image" + each).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(each, "image" + each)
    shell("echo 3 > /v/f; echo 4 > /lib/w/g; echo 5 > x/h", "--image", "image", "--volume", "v=/v", "--volume", "w=/lib/w", "--volume", "x=x")
    assert [fetch(name) for name in "vwx"] == [{"f": b"3\n"}, {"g": b"4\n"}, {"h": b"5\n"}]


def snapshots():
    """Whatever is committed while a program rotates checkpoints is a state from which it could resume."""
    start("a")
    put("v", {"open": b"old"})
    script = f"""exec 3> v/open; printf half >&3; i=0
        until [ -e '{os.path.abspath("end")}' ]; do
            i=$((i + 1)); (printf begin; sleep 0.05; printf " $i") > v/step-$i
            printf $i > v/next; mv v/next v/latest; rm -f v/step-$((i - 1)); sleep 0.05
        done"""
    shell(script, "--volume", "v=v", "--commit-every", "1", "-d", "--id", "job")
    seen = set()

    def look():
        tree = fetch("v")
        if "latest" in tree:
            assert tree["open"] == b"half", tree
            assert tree["step-" + tree["latest"].decode()] == b"begin " + tree["latest"], tree
            seen.add(tree["latest"])
        return len(seen) >= 4

    until(look)
    Path("end").touch()
    peerd("wait", "job")
    tree = fetch("v")
    assert len(tree) == 3 and tree["open"] == b"half", tree


def default_storage():
    daemons = start_three()
    worker = start("w", "--worker")
    put("v", {"f": b"weights"})
    os.environ["COVEY_ADDRESS"] = daemons["b"].address
    on_worker = ["--volume", "v=v", "--where", "node=w"]
    assert shell("cat v/f", *on_worker).strip() == "weights"
    # The second start needs nothing but the cache, and one that an earlier boot has left damaged is filled again.
    chunk = next(Path("a/storage/volumes/v/chunks").iterdir())
    chunk.rename("hidden")
    assert shell("cat v/f", *on_worker).strip() == "weights"
    Path("hidden").rename(chunk)
    [tree] = Path("w/volume-cache").glob("*/*")
    (tree / "files/v/f").write_bytes(b"torn!!!")
    (tree / "ready").write_text("earlier 1 7\nv")
    tree.rename(tree.with_name("earlier"))
    shell("cp v/f new/g", *on_worker, "--volume", "new=new")
    worker.stop()
    shutil.rmtree("w")
    assert fetch("new") == {"g": b"weights"}

    # The workers on other daemons count too.
    shell(f"printf 1 > v/$COVEY_NAME; exec '{JOB}'", "-n", "2", "--volume", "spread=v")
    assert len(fetch("spread")) == 2

    daemons["a"].stop()
    assert "daemon a" in unanswered("volume", "put", "v", "key")
    start("a")
    assert fetch("v") == {"f": b"weights"}


def unanswered(*command):
    result = subprocess.run([PEERD, *command], capture_output=True, text=True, timeout=240, check=False)
    assert result.returncode in (1, NO_ANSWER), result
    return result.stderr


def records():
    daemon = start("a")
    put("v", {"f": b"1"})
    peerd("backup", "restored")
    daemon.stop()
    with contextlib.closing(sqlite3.connect("restored/state.db")) as database, database:
        sample = (HERE / "samples/volume-1").read_bytes()
        assert database.execute("UPDATE records SET value = ? WHERE CAST(key AS TEXT) = 'volume/v'", [sample]).rowcount == 1
    shutil.copytree("a/storage", "restored/storage")
    del os.environ["COVEY_ADDRESS"]
    start("restored", "--recover")
    assert "daemon old node" in unanswered("submit", "--volume", "v=v", "/bin/true")
    peerd("volume", "remove", "v", "--forget")
    assert fetch("v") == {"f": b"1"}


def lost_host():
    """A job resumes from its checkpoint on another daemon, and its frozen first start cannot overwrite what follows."""
    daemons = start_three("--storage", os.path.abspath("shared"), lease="5")
    put("v", {"seed": b""})
    script = f"""if [ -e v/checkpoint ]; then cat v/checkpoint; exit; fi
        printf 'epoch 1' > v/checkpoint; {gate("late")}; printf stale > v/checkpoint; touch '{os.path.abspath("written")}'"""
    shell(script, "--volume", "v=v", "--commit-every", "1", "-d", "--id", "train")
    until(lambda: "checkpoint" in fetch("v"))
    host = daemons.pop(next(name for name, each in daemons.items() if "job train of" in each.output()))
    os.environ["COVEY_ADDRESS"] = next(iter(daemons.values())).address
    host.child.send_signal(signal.SIGSTOP)
    peerd("wait", "train")
    Path("late").touch()
    until(lambda: Path("written").exists() or "lease has expired" in host.output())
    host.child.send_signal(signal.SIGCONT)
    host.stop()
    assert "epoch 1" in peerd("logs", "train")
    assert fetch("v")["checkpoint"] == b"epoch 1"


s3_servers: list[Process] = []


def start_s3(attempts=5):
    """Starts SeaweedFS on loopback, and returns the variables for it."""
    if not os.path.isfile(os.environ["COVEY_TEST_WEED"]) or not shutil.which("curl"):
        skip("it needs a build with S3, curl and SeaweedFS (tools/deps seaweedfs)")
    services = ("master", "volume", "filer", "s3")
    with contextlib.ExitStack() as held:
        ports = {f"{service}.{kind}": held.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
                 for service in services for kind in ("port", "port.grpc")}
    for service in services:
        cleanup.callback(Path(f"/tmp/seaweedfs-{service}-grpc-{ports[service + '.port.grpc']}.sock").unlink, missing_ok=True)
    user = {"name": "test", "actions": ["Admin"], "credentials": [{"accessKey": "test", "secretKey": "test"}]}
    write_tree("weed", {"users.json": json.dumps({"identities": [user]}).encode()})
    server = Process(
            os.environ["COVEY_TEST_WEED"], "-logtostderr", "server", "-dir=weed", "-ip=127.0.0.1", "-ip.bind=127.0.0.1",
            "-master.telemetry=false", "-master.peers=none", "-master.volumeSizeLimitMB=64", "-volume.max=100", "-volume.minFreeSpace=0",
            "-s3", "-s3.port.iceberg=0", "-s3.config=weed/users.json", "-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock",
            *(f"-{name}={port}" for name, port in ports.items()))
    url = f"http://127.0.0.1:{ports['s3.port']}"
    create = ["curl", "-fsm30", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3", "-u", "test:test", "-X", "PUT", url + "/bucket"]
    until(lambda: server.child.poll() is not None or subprocess.run(create, check=False).returncode == 0, pause=1)
    if server.child.poll() is not None:  # another process can take a port before the server does
        assert attempts > 1 and "address already in use" in server.output()
        shutil.rmtree("weed")
        return start_s3(attempts - 1)
    s3_servers.append(server)
    return {"AWS_ENDPOINT_URL": url, "AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test"}


def use_s3():
    """Returns a storage on a new server, for which it sets the variables."""
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        del os.environ[name]
    os.environ.update(AWS_EC2_METADATA_DISABLED="true", HOME=os.getcwd(), no_proxy="127.0.0.1")
    os.environ.update(start_s3())
    return "s3://bucket/covey"


def s3():
    """Only the daemon has credentials."""
    start("a", "--storage", use_s3())
    for name in ("AWS_ENDPOINT_URL", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        del os.environ[name]
    round_trip(30, (8 << 20) + 1)
    check_journals()


def roles():
    peerd("keygen", "key")
    peerd("certs", "authority", "ca")

    def act_as(role):
        peerd("certs", "issue", "ca", role, "--role", role)
        os.environ.update(COVEY_CERTIFICATE_FILE=f"ca/{role}.crt", COVEY_PRIVATE_KEY_FILE=f"ca/{role}.key", COVEY_AUTHORITY_FILE="ca/authority.crt")

    act_as("peer")
    daemon = Process(PEERD, "up", "--bind", "127.0.0.1:0", "--state-dir", "a", "--key-file", "key")
    os.environ["COVEY_ADDRESS"] = daemon.expect(r"up at (\S+),")
    act_as("deploy")
    put("v", {"f": b"1"})
    start_durable_job("--volume", "v=v")
    Dashboard().job("words", lambda job: job["steps"] and job["failed_calls"])
    act_as("call")
    for command in (["volume", "list"], ["volume", "get", "v"], ["volume", "remove", "v"], ["journal", "get", "words"], ["schedule", "run", "x"]):
        assert "role deploy" in peerd(*command, code=1)
    state = until(Dashboard().state, lambda state: state["capacity"] and any(each["errors"] for each in state["jobs"][0]["mesh"]["calls"]))
    assert state["jobs"][0]["steps"] == state["jobs"][0]["failed_calls"] == []


def start_durable_job(*options):
    peerd("submit", "-d", "--id", "words", *options, JOB, os.path.abspath("go on"))
    until(lambda: "waiting" in peerd("logs", "words"))


def check_journals():
    start_durable_job()
    [journal] = listing("journal", "list")
    assert (journal["job"], journal["state"], journal["contents"]) == ("words", "running", ["queues/in box", "steps"])
    steps = listing("journal", "get", "words")
    assert [(each["step"], each["state"], each["results"]) for each in steps] == [("all", "recorded", 3000), ("broken", "failed", 1), ("first <i>é</i>", "done", 1)]
    assert "no <b>word</b> for that" in peerd("journal", "get", journal["journal"])
    assert [each["result"] for each in listing("journal", "get", "words", "all")] == [f"word {i}" for i in range(3000)]
    assert [(each["queue"], each["items"], each["hidden"]) for each in listing("queue", "list")] == [("in box", 4, 1)]
    items = [(each["value"], each["state"], each["deliveries"]) for each in listing("queue", "get", "words", "in box")]
    assert items == [(-1, "hidden", 1), (0, "ready", 0), (1, "ready", 0), (2, "ready", 0)]
    assert fetch("mounted") == {"note": b"from C++"}
    deletions = [["queue", "remove", "words", "in box"], ["journal", "remove", journal["journal"]], ["volume", "remove", "mounted"]]
    for command in [*deletions, ["journal", "remove", "words"]]:
        assert "job words" in peerd(*command, code=1)
    assert "no journal" in peerd("journal", "remove", "word", code=1)
    Path("go on").touch()
    peerd("wait", "words")  # reading has not fenced it
    for command in deletions:
        peerd(*command)
        assert " no " in peerd(*command, code=1)
    assert listing("journal", "list") == []


def journals():
    start("a")
    check_journals()
    samples = HERE.parents[1] / "durable/samples"
    for name, version in (("old", "v1"), ("twice@1-a", "v1"), ("twice@2-b", "v2")):
        shutil.copytree(samples / version, "a/storage/jobs/" + name, ignore=shutil.ignore_patterns("volumes"))
    assert listing("journal", "get", "old") == listing("journal", "get", "twice@1-a") != []
    assert [each["queue"] for each in listing("queue", "list", "twice")] == ["inbox", "pictures"]
    assert "several jobs" in peerd("journal", "remove", "twice", code=1)
    Path("a/storage/jobs/old/steps/log-00000000000000000007").unlink()
    assert "is missing" in peerd("journal", "get", "old", code=1)


def schedules():
    start("a")
    peerd("schedule", "add", "--name", "rare", "--cron", "0 0 29 2 *", "--volume", "v=v", "/bin/sh", "-c", gate("open") + "; touch v/$COVEY_JOB_ID; echo done >&2; exit 4")
    before = listing("schedule", "list")
    first = peerd("schedule", "run", "rare", "-d").strip()
    assert first in peerd("schedule", "run", "rare", code=1)
    second = peerd("schedule", "run", "rare", "-d", "--force").strip()
    Path("open").touch()
    for job in (first, second):
        peerd("wait", job, code=4)
    assert "done" in peerd("schedule", "run", "rare", code=4)
    assert len(fetch("v")) == 3 and listing("schedule", "list") == before
    assert "schedule rare" in peerd("volume", "remove", "v", code=1)
    assert "no schedule" in peerd("schedule", "run", "other", code=1)


def dashboard():
    start("a", "--cpus", "8", "--resource", "licence=3")
    shell("true", "--id", "good")
    peerd("schedule", "add", "--name", "rare", "--cron", "0 0 29 2 *", "/bin/sh", "-c", "exit 4")
    bad = peerd("schedule", "run", "rare", "-d").strip()
    start_durable_job("-n", "2", "--cpus", "1", "--resource", "licence=1")
    page = Dashboard()
    page.job("good", lambda job: job["outcome"] == "succeeded")
    page.job(bad, lambda job: (job["outcome"], job["exit_code"]) == ("failed", 4))
    page.job("words", lambda job: job["step_count"] == 3 and "no <b>word</b> for that" in [each["message"] for each in job["failed_calls"]])
    state = page.state()
    assert state["capacity"][0]["reserved"] == {"cpus": 2, "gpus": 0, "memory_mib": 0, "resources": {"licence": 2}}
    assert (state["schedules"][0]["last_job"], state["schedules"][0]["last_state"]) == (bad, "failed")

    program = shutil.which("chromium") or skip("the page itself needs Chromium")
    browser = cleanup.enter_context(contextlib.closing(Browser(program, os.path.abspath("profile"))))
    browser.open(page.page)
    until(lambda: "first <i>é</i>" in browser.text("#steps"))
    for selector, text in (("#failed-calls", "no <b>word</b>"), ("#calls", "words::spell (step)"),
                           ("#capacity", "2 of 8"), ("#schedules", "0 0 29 2 *"), ("#ended .bad", "failed"),
                           ("#jobs .good", "succeeded"), ("#jobs .bad", "failed")):
        assert text in browser.text(selector), selector
    assert not browser.errors, browser.errors
    if SCREENSHOT:
        browser.screenshot(SCREENSHOT)


if __name__ == "__main__":
    run_case(globals()[sys.argv[1]])
