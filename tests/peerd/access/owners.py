"""What separates the users of one cluster: owners.py CASE"""

import json
import os
import re
import shutil
import sys
import urllib.error
import urllib.request
from pathlib import Path

from bundles.environments import make_python_root
from harness import PEERD, Process, peerd, run_case, skip, until
from shared_cluster import DURABLE_JOB, Cluster, Person, write

SERVER = ["--disposable-files", "sh", "-c", "echo $USER > who; echo $PORT > port; exec python3 -m http.server --bind 127.0.0.1 $PORT"]
NAMELESS_USER = 54321


def get(url, token):
    request = urllib.request.Request(url, headers={"Authorization": f"Bearer {token}"})
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=120) as response:
            return response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code


def names():
    """Two people choose the same names for everything."""
    cluster = Cluster()
    people = [cluster.add("alice"), cluster.add("bob")]
    urls = {}
    for each in people:
        each("secret", "set", "TOKEN", stdin=each.name)
        each("secret", "set", "COVEY_HTTP_TOKEN", stdin=f"of-{each.name}")
        each("volume", "put", "data", write(f"{each.name}/file", each.name))
        each("schedule", "add", "--name", "nightly", "--cron", "@yearly", "--secret", "TOKEN", "printenv", "TOKEN")
        each("submit", "--id", "train", "--volume", "data=data", "--output", "result", "sh", "-c", "cp data/file result; echo $COVEY_JOB_ID")
        urls[each.name] = each.json("deploy", "--name", "web", "--secret", "COVEY_HTTP_TOKEN", *SERVER)["url"]
    for each, other in (people, reversed(people)):
        assert each("schedule", "run", "nightly") == each.name + "\n"
        assert each("volume", "get", "output-train", "result", "-") == each.name
        assert each("logs", "train") == "train\n"
        assert get(urls[each.name] + "/who", f"of-{each.name}") == each.name + "\n"
        assert get(urls[each.name] + "/who", f"of-{other.name}") == 401
        direct = f"import socket; socket.create_connection(('127.0.0.1', {int(get(urls[each.name] + '/port', f'of-{each.name}'))}), 2)"
        assert "timed out" in other("submit", "python3", "-c", direct, code=1), "another user's job gets past the gateway"
        assert each("submit", "sh", "-c", 'cat "$COVEY_APPS_FILE"') == f"web {urls[each.name].removeprefix('http://')}\n"
        assert [row["volume"] for row in each.json("volume list")] == ["data", "output-train"]
    bob = people[1]
    assert {"alice~train", "bob~train"} <= {job["job"] for job in cluster.admin.json("ps", "--all")}
    assert [job["job"] for job in cluster.admin.json("ps", "*train", "--all", "--owner", "bob")] == ["bob~train"]
    port = urls["alice"].removeprefix("http://")
    assert "another person's app" in bob("deploy", "--name", "more", "--listen", port, "--prefix", "/who", *SERVER, code=1)
    assert "below 1024" in bob("deploy", "--name", "more", "--listen", "80", *SERVER, code=1)
    own = os.path.abspath("one/cluster/machine")
    assert "not allowed" in bob("deploy", "--name", "more", "--tls-cert", own + ".crt", "--tls-key", own + ".key", *SERVER, code=1)


def sharing():
    cluster = Cluster()
    admin, alice, bob = cluster.admin, cluster.add("alice"), cluster.add("bob")
    alice("volume", "put", "data", write("file", "text"))
    alice("secret", "set", "TOKEN", stdin="value")
    read = ["submit", "--volume", "alice~data=in:ro", "cat", "in/file"]
    change = ["submit", "--volume", "alice~data=in", "sh", "-c", "echo more > in/more"]
    reveal = ["submit", "--secret", "alice~TOKEN", "printenv", "TOKEN"]
    for command in (read, change, reveal):
        assert "not shared with bob" in bob(*command, code=1)
    assert "no volume" in alice("volume", "share", "dada", "bob", code=1)

    alice("volume", "share", "data", "bob")
    alice("secret", "share", "TOKEN", "bob")
    assert bob(*read).strip() == bob("volume", "get", "alice~data@1", "file", "-") == "text"
    assert bob(*reveal) == "value\n"
    assert bob("secret", "list") == "alice~TOKEN\n"
    assert [each["volume"] for each in bob.json("volume list")] == ["alice~data"]
    assert "only for reading" in bob(*change, code=1)
    assert "only for reading" in bob("volume", "put", "alice~data", "file", "copy", code=1)
    assert bob.result("submit", "--volume", "alice~data=in:ro", "sh", "-c", "echo spoilt > in/file").returncode != 0
    assert "not allowed" in bob("volume", "share", "alice~data", "everyone", code=1)

    alice("volume", "share", "--write", "data", "bob")
    bob(*change)
    assert alice("volume", "get", "data", "more", "-") == "more\n"
    assert "not allowed" in bob("volume", "remove", "alice~data", code=1)
    bob("volume", "put", "alice~data", "file", "copy")
    assert " bob " in alice("volume", "history", "data")
    assert "nobody has logged in as bbo" in alice.result("volume", "share", "data", "bbo").stderr
    assert "nobody has logged in as bbo" in admin.result("quota", "set", "bbo", "--cpus", "1").stderr
    assert admin.result("quota", "set", "bob", "--cpus", "2").stderr == ""
    bob("schedule", "add", "--name", "reader", "--cron", "@yearly", *read[1:])
    assert "another person's schedule" in alice("volume", "remove", "data", code=1)
    alice("volume", "share", "data", "everyone")
    assert "still shared with everyone" in alice("volume", "unshare", "data", "bob", code=1)
    alice("volume", "unshare", "data", "everyone")
    # A schedule loses a share too.
    bob("submit", "--id", "first", "true")
    bob("schedule", "add", "--name", "later", "--cron", "@yearly", *reveal[1:])
    alice("secret", "unshare", "TOKEN", "bob")
    assert "not shared" in bob("schedule", "run", "later", code=1)
    # A new volume with the old name is private.
    alice("volume", "remove", "data")
    alice("volume", "put", "data", "file")
    assert "not shared" in bob(*read, code=1)

    admin("volume", "put", "models", "file")
    admin("volume", "share", "models", "everyone")
    assert bob("submit", "--volume", "cluster~models=/models:ro", "cat", "/models/file") == "text"

    seen = [(each["who"], each["action"], each["object"]) for each in alice.json("audit")]
    for entry in (("alice", "volume share", "data"), ("alice", "volume remove", "data"), ("alice", "secret unshare", "TOKEN")):
        assert entry in seen, seen
    assert all(who == "alice" or what == "data" for who, _, what in seen), seen
    assert ("bob", "job submit", "bob~first") in [(each["who"], each["action"], each["object"]) for each in admin.json("audit")]
    assert [each["job"] for each in admin.json("ps", "--all", "--owner", "bob", "fir*")] == ["bob~first"]
    assert "value" not in Path("one/audit.log").read_text()


def check_isolation(cluster, *options):
    alice, bob = cluster.add("alice"), cluster.add("bob")
    alice("secret", "set", "TOKEN", stdin="alice's secret")
    alice.start("submit", "--secret", "TOKEN", "sh", "-c", "echo private > $COVEY_JOB_STORAGE/mine; echo up; sleep 599").expect("(up)\n")
    hidden = [os.path.abspath(each) for each in ("one/state.db", "one/cluster/authority.key", "storage/users/alice/mine", "home-alice")]
    assert all(map(os.path.exists, hidden))
    probe = f"""if True:
        import glob, json, os
        def reads(path):
            try:
                return open(path, "rb").read().decode(errors="replace")
            except OSError:
                return ""
        def writes(path):
            try:
                return open(path, "a").close() or True
            except OSError:
                return False
        print(json.dumps({{
            "found": [each for each in {hidden} if os.path.exists(each)],
            "shadow": reads("/etc/shadow"),
            "processes": "".join(reads(each) for each in glob.glob("/proc/*/environ") + glob.glob("/proc/*/cmdline")),
            "written": [each for each in ("/usr/probe", "/covey/probe", "/covey/bin/probe", *glob.glob("/covey/bin/*")) if writes(each)],
            "usable": [writes(each) for each in ("probe", "/tmp/probe", os.path.expanduser("~/probe"), "/dev/stderr", "/dev/shm/probe", "in/file")],
            "variables": dict(os.environ), "shared": reads({os.path.abspath("public/notes")!r}),
        }}))"""
    bob("volume", "put", "in", write("upload/file", "text"))
    odd = "a 'b'  ${HOME}\n\\c"
    seen = json.loads(bob("submit", *options, "--volume", "in=in", "--env", f"ODD={odd}", "--env", f"COVEY_APPS_FILE={hidden[0]}",
                          write("probe.py", probe)))
    assert (seen["found"], seen["shadow"], seen["shared"]) == ([], "", "for all"), seen
    assert [each for each in seen["written"] if each != "/usr/probe" or not options] == [], seen
    assert all(seen["usable"]), seen
    assert not re.search("alice's secret|sleep.599|of the daemon", seen["processes"]), seen
    assert (seen["variables"]["USER"], seen["variables"]["ODD"]) in {("bob", odd), ("root", odd)}
    return alice, bob


def start_isolating():
    if not Path("/usr/bin/python3").exists():
        skip("it needs the system's Python")
    write("public/notes", "for all")
    return Cluster("--share-path", "public", wrapper=["env", "AWS_SECRET_ACCESS_KEY=of the daemon"])


def isolation():
    cluster = start_isolating()
    _, bob = check_isolation(cluster)
    # The wrappers do not load what the job's variables name.
    assert bob.result("submit", "--env", "LD_PRELOAD=/missing.so", "true").stderr.count("cannot be preloaded") == 1
    # The daemon follows no links that a job has left.
    key = os.path.abspath("one/cluster")
    bob("submit", "sh", "-c", f"cd $COVEY_JOB_STORAGE; mkdir -p jobs/x; ln -s {key} jobs/y; ln -s {key} jobs/x/steps; ln -s {key} jobs/x/z")
    assert bob.json("journal list") == []
    bob("journal", "remove", "y", code=1)
    assert Path(key, "authority.key").exists()
    # Signals, ranks and covey's own programs work as they do for administrators.
    job = bob.start("submit", "--id", "slow", "--stop-grace", "1min", "sh", "-c", "trap 'sleep 0.3; echo saved; exit' TERM; echo up; sleep 599 & wait")
    job.expect("(up)\n")
    bob("stop", "slow")
    job.expect("(saved)")
    ranks = bob("submit", "--ranks", "2", "sh", "-c", "touch /dev/shm/$RANK; until [ -e /dev/shm/0 -a -e /dev/shm/1 ]; do sleep 0.1; done; echo $RANK")
    assert sorted(ranks.splitlines()) == ["0", "[1] 1"]
    bob("submit", "-n", "2", str(Path(PEERD).with_name("hello")))
    bob("submit", "--id", "steps", DURABLE_JOB, "/dev/null")
    assert [each["job"] for each in bob.json("journal list")] == ["steps"]
    assert cluster.admin.json("journal get", "bob~steps") == bob.json("journal get", "steps") != []


def without_root():
    if os.geteuid() != 0 or not shutil.which("setpriv"):
        skip("the other cases already run without root")
    shutil.copy(PEERD, "peerd")
    admin = Person("admin")
    for each in (".", "home-admin"):
        os.chown(each, NAMELESS_USER, NAMELESS_USER)
    os.environ["PATH"] = "/usr/bin:/bin"
    write("public/notes", "for all")
    become = ["setpriv", f"--reuid={NAMELESS_USER}", f"--regid={NAMELESS_USER}", "--clear-groups"]
    admin.prefix += [*become, "sh", "-c", 'shift; exec env "AWS=of the daemon" ./peerd "$@"', "sh"]
    check_isolation(Cluster("--share-path", "public", admin=admin))


def image():
    cluster = start_isolating()
    make_python_root("root")
    check_isolation(cluster, "--image", "./root")


def writable_share():
    notes = Path(write("public/notes", "for all")).absolute()
    share = Path("public/results").absolute()
    share.mkdir()
    share.chmod(0o777)
    notes.chmod(0o666)
    cluster = Cluster("--share-path", "public", "--share-writable", "public/results")
    alice, bob = cluster.add("alice"), cluster.add("bob")
    alice("submit", "sh", "-c", f"echo first > {share}/log")
    assert bob("submit", "sh", "-c", f"echo second >> {share}/log; cat {notes}").strip() == "for all"
    assert (share / "log").read_text() == "first\nsecond\n"
    assert (share / "log").stat().st_uid == (os.geteuid() or 2147467390)
    assert "Read-only" in bob.result("submit", "sh", "-c", f"echo spoilt > {notes}").stderr
    assert notes.read_text() == "for all"


def unsafe_shares():
    """No job may replace a path that the daemon relies on."""
    for each in ("share/deep", "elsewhere"):
        Path(each).mkdir(parents=True)
    Path("share/link").symlink_to("../elsewhere")
    Path("alias").symlink_to("share")
    admin = Person("admin")
    for option, path in [("--state-dir", "share/new/state"), ("--state-dir", "alias/state"), ("--storage", "share/link/storage"),
                         ("--share-path", "share/deep"), ("--share-writable", "share/deep"), ("--share-writable", "/etc")]:
        state = [] if option == "--state-dir" else ["--state-dir", "state"]
        errors = admin("init", "--bind", "127.0.0.1:0", "--share-writable", "share", *state, option, path, code=1)
        assert re.search(f"would let users replace [^ ]*{path}; share another", errors), errors
    assert sorted(os.listdir("share")) == ["deep", "link"] and not Path("state").exists()

    cluster = Cluster(storage="share/storage")
    cluster.daemons["one"].stop()
    cluster.start("one", "up", "--share-writable", "share")
    assert "would let users replace" in until(lambda: admin.json("state")[0]["limits"])[0]


def unable_host():
    write("tools/bwrap", "#!/bin/sh\necho no namespaces here >&2; exit 1\n")
    Path("tools/bwrap").chmod(0o755)
    cluster = Cluster(wrapper=["env", f"PATH={os.path.abspath('tools')}:{os.environ['PATH']}"], isolates=False)
    alice = cluster.add("alice")
    assert "takes no jobs of users" in cluster.daemons["one"].output()
    assert "no namespaces here" in alice("state")
    alice("submit", "-d", "--id", "mine", "--cpus", "2", "touch", os.path.abspath("has-run"))
    until(lambda: alice.job("mine")["reason"], lambda reason: "can isolate" in reason)
    assert cluster.admin("submit", "--cpus", "2", "echo", "works") == "works\n"
    assert not Path("has-run").exists()


def quotas():
    cluster = Cluster()
    admin, alice, bob = cluster.admin, cluster.add("alice"), cluster.add("bob")
    admin("quota", "set", "everyone", "--cpus", "1")
    admin("quota", "set", "bob", "--memory-mib", "1G")
    assert alice.json("quota list") == [{"owner": "everyone", "cpus": 1, "gpus": None, "memory_mib": None}]
    assert "quota of alice: cpus=1" in alice("submit", "--cpus", "2", "true", code=1)
    assert "--memory-mib" in bob("submit", "true", code=1)
    for name in ("first", "second"):
        alice("submit", "-d", "--id", name, "sleep", "3600")
    until(lambda: alice.job("second")["reason"], lambda reason: "quota" in reason)
    bob("submit", "--memory-mib", "100", "--cpus", "2", "true")
    admin("quota", "remove", "everyone")
    until(lambda: alice.json("ps", "--state", "running"), lambda jobs: len(jobs) == 2)
    assert alice("stop", "--state", "running") == "stopping job first\nstopping job second\n"


def wrong_secrets_key():
    """With a key alone, as before there were owners."""
    for name in ("key", "right", "wrong"):
        peerd("keygen", name)
    os.environ.update(COVEY_KEY_FILE="key", XDG_CACHE_HOME=os.getcwd())
    up = [PEERD, "up", "--json", "--bind", "127.0.0.1:0", "--storage", "storage"]
    first = Process(*up, "--name", "a", "--label", "name=a", "--state-dir", "a", "--secrets-key", "right")
    os.environ["COVEY_ADDRESS"] = first.wait_for("up")["address"]
    peerd("secret", "set", "TOKEN", stdin="value")
    peerd("submit", "-d", "--where", "name=a", "sleep", "3600")
    for name, options, fault in (("b", ["--secrets-key", "wrong"], "cannot decrypt 1 of 1"), ("c", [], "no --secrets-key")):
        Process(*up, "--name", name, "--label", f"name={name}", "--state-dir", name, "--join", os.environ["COVEY_ADDRESS"], *options)
        peerd("submit", "--where", f"name={name}", "true")
        until(lambda: peerd("state"), lambda text, fault=fault: fault in text)
    assert peerd("submit", "--secret", "TOKEN", "printenv", "TOKEN") == "value\n"
    assert peerd("submit", "--array", "1-3", "--secret", "TOKEN", "printenv", "TOKEN").count("value") == 3


if __name__ == "__main__":
    cases = (names, sharing, isolation, without_root, image, writable_share, unsafe_shares, unable_host, quotas, wrong_secrets_key)
    run_case({each.__name__: each for each in cases}[sys.argv[1]])
