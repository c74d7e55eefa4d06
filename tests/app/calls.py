"""calls.py CASE: typed and spawned calls between real processes."""

import json
import os
import random
import re
import shutil
import socket
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

import gateways
from harness import PEERD, Process, cleanup, peerd, run_case, skip, until

PROGRAM, EXAMPLE = (str(Path(PEERD).with_name(name)) for name in ("app_program", "app_calls"))
SAMPLE = Path(__file__).resolve().parent / "samples/v1"


def client(*arguments, code=0, program=PROGRAM, **variables):
    done = subprocess.run([program, *arguments], env=os.environ | variables, capture_output=True, timeout=240, check=False)
    assert done.returncode == code, done
    return done.stdout.decode()


def refused(pattern, *arguments, **variables):
    text = client(*arguments, code=1, **variables)
    assert re.search(pattern, text), text


def reserve_port():
    """Returns a port that refuses connections until a server shares it."""
    holder = cleanup.enter_context(socket.socket())
    holder.bind(("127.0.0.1", 0))
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    return holder.getsockname()[1]


def runs(path):
    """Returns the processes in which a call has started."""
    return [int(pid) for pid in Path(path + ".runs").read_text().split()] if Path(path + ".runs").exists() else []


def stored_files(folder):
    return [name for _, _, names in os.walk(folder) for name in names if not name.startswith(".")]


class Replica:
    def __init__(self, *arguments):
        self.port, self.arguments = reserve_port(), arguments
        self.address = f"127.0.0.1:{self.port}"
        os.environ["ADDRESSES"] = os.environ.get("ADDRESSES", "") + "," + self.address
        self.start()
        client("void", "nothing", ADDRESSES=self.address)

    def start(self):
        self.process = Process(PROGRAM, "serve", str(self.port), *self.arguments)


def types():
    replica = Replica("store")
    assert client("call", "echo", 'é "\r\n\\') == 'é "\r\n\\'
    assert client("milliseconds", "scale") == "6000"
    assert client("many", "echo", "200", "10") == client("many", "echo", "2", "1000000") == "equal"
    refused("max_body_bytes", "many", "echo", "1", "17000000")
    refused("scale is .*other types", "seconds", "scale")
    refused("other types", "void", "echo")
    assert stored_files("store") == []
    refused("no function absent; the app has: block", "call", "absent", "")
    refused("invalid name", "call", "a/b", "")
    refused("not UTF-8", "call", "echo", b"\xff")
    refused("time", "timeout", "gate", "never")
    for how, text in {"invalid": "400 too small", "status": "404 no such order", "bytes": "500 ", "other": "500 fail failed; see"}.items():
        refused("^" + text, "call", "fail", how)
        refused("^" + text, "get", client("spawn", "fail", how))
    assert "internal detail" in replica.process.output()
    refused("another type", "get-int", client("spawn", "echo", "1"))
    swapped = {b"side::buying": b"side::giving", b"side::giving": b"side::buying"}  # as in a build with the other order
    Path("other").write_bytes(re.sub(b"|".join(swapped), lambda found: swapped[found[0]], Path(PROGRAM).read_bytes()))
    Path("other").chmod(0o700)
    trade = client("order", "trade")
    assert client("get-order", trade) == "same"
    refused("another type", "get-order", trade, program="./other")
    refused("other types", "order", "trade", program="./other")
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with direct.open(f"http://{replica.address}/covey/demo/call", b'{"function":"scale","arguments":[5,2]}') as response:
        assert json.load(response)["value"] == 10


def addresses():
    os.environ["COVEY_HTTP_TOKEN"] = "a-token-of-sixteen-characters"
    closed = os.environ["ADDRESSES"] = f"127.0.0.1:{reserve_port()}"
    refused("refused", "call", "echo", "", IMPATIENT="1")
    first, second, last = Replica(""), Replica(""), Replica("")
    for replica, command, expected in (first, "call", (1, 1)), (second, "idempotent", (0, 2)):
        caller = Process(PROGRAM, command, "gate", command)
        until(lambda command=command: runs(command))
        replica.process.kill()
        Path(command).touch()
        assert (caller.child.wait(240), len(runs(command))) == expected
    refused("token", "call", "echo", "", COVEY_HTTP_TOKEN="wrong")
    refused("need storage", "spawn", "echo", "")
    refused("without a path", "call", "echo", "", ADDRESSES=f"https://{last.address}/demo")

    del os.environ["ADDRESSES"]
    refused("COVEY_APPS_FILE", "call", "echo", "")
    os.environ["COVEY_APPS_FILE"] = "apps"
    Path("apps").write_text(f"demo2 {last.address}\n")
    refused("no address is known", "call", "echo", "", IMPATIENT="1")
    Path("apps").write_text(f"\ufeffdemo {closed}\thttp://localhost:{last.port}/\r\n\r\n")
    assert client("call", "echo", "found") == "found"


def spawning():
    os.environ["COVEY_THREADS"] = "1"
    replica = Replica("store", "3600000")
    call = client("once", "gate", "a", "key")
    assert client("once", "gate", "a", "key") == call
    refused("other arguments", "once", "gate", "b", "key")
    for count in range(1, 6):  # more than max_attempts, and no lease ends
        until(lambda count=count: len(runs("a")) == count)
        replica.process.stop()
        replica.start()
    assert client("done", call) == "no"
    Path("a").touch()
    assert client("get", call) == "a" and client("once", "gate", "a", "key") == call
    refused("other arguments", "once", "gate", "b", "key")
    client("cancel", call)
    assert client("get", call) == "a" and len(runs("a")) == 6
    refused("no such call", "get", call[:-8] + "0" * 8)
    refused("not the id", "get", "demo/../x")

    waiting = client("once", "gate", "never", "first")
    script = 'for i in $(seq 120); do "$0" spawn gate never || break; done'
    assert "max_pending" in client("-c", script, PROGRAM, program="sh") and 95 <= len(stored_files("store/pending")) <= 105
    assert client("once", "gate", "never", "first") == waiting

    os.environ["ADDRESSES"] = Replica("other", "1000").address
    refused("one shared `--storage`", "get", call)
    for each in [client("spawn", "gate", "never") for _ in range(6)]:
        client("cancel", each)
        refused("^499", "get", each)
    call = client("spawn", "block", "c")  # it needs a cancelled call's slot, and then holds the only worker
    until(lambda: runs("c"))
    lease = Path("other/attempts", call[-32:], "00000001")
    claimed = lease.read_bytes()
    until(lambda: lease.read_bytes() != claimed)
    assert client("done", client("spawn", "echo", "")) == "no"
    Path("c").touch()
    assert client("get", call) == "c"


def kills():
    seed = int(os.environ.get("COVEY_TEST_SEED", "1"))
    print("COVEY_TEST_SEED", seed)
    choices, calls = random.Random(seed), {}
    replicas = [Replica("many-attempts", "1000") for _ in range(3)]
    for number in range(60):
        caller = Process(PROGRAM, "spawn", "gate", str(number))
        Path(str(choices.randint(0, number))).touch()
        if choices.random() < 0.4:
            time.sleep(choices.random() / 30)
            for each in choices.sample(replicas, choices.randint(1, 3)):
                each.process.kill()
                each.start()
        assert caller.child.wait(240) == 0
        calls[str(number)] = caller.output()
    for name in calls:
        Path(name).touch()
    assert [client("get", call) for call in calls.values()] == list(calls)
    until(lambda: not stored_files("many-attempts/pending"))
    assert len(stored_files("many-attempts/outcomes")) == len(calls)

    del os.environ["ADDRESSES"]
    replicas = [Replica("calm", "3600000") for _ in range(3)]
    spread = [client("spawn", "gate", "once", ADDRESSES=choices.choice(replicas).address) for _ in range(40)]
    until(lambda: len(runs("once")) == 12)
    Path("once").touch()
    assert {client("get", call) for call in spread} == {"once"} and len(runs("once")) == 40


def poison(is_innocent_late=False):
    replica = Replica("store", "300")
    if not is_innocent_late:
        client("once", "gate", "a", "innocent")
    spawner = Process(PROGRAM, "spawn", "crash", "b")
    replica.process.child.wait(240)
    innocent = Process(PROGRAM, "once", "gate", "a", "innocent")

    def supervise():
        if replica.process.child.poll() is not None:
            replica.start()
        # The innocent call may have missed a crash, so this need not be its last attempt.
        pid, crashes = replica.process.child.pid, runs("b")
        if len(crashes) >= 3 and pid not in crashes and pid in runs("a"):
            time.sleep(1)  # a crash beside it would happen now
            Path("a").touch()
        return len(stored_files("store/outcomes")) == 2 and replica.process.child.poll() is None

    until(supervise)
    assert innocent.child.wait(240) == spawner.child.wait(240) == 0 and client("get", innocent.output()) == "a"
    refused("^502 .*max_attempts", "get", spawner.output())
    assert len(runs("b")) == 4


def poison_first():
    poison(is_innocent_late=True)


def last_attempt():
    """It runs alone, but does not hold back other calls for as long as a running one takes, which may be waiting for them."""
    lost = Replica("store", "100")
    last = client("spawn", "gate", "last")
    for count in 1, 2:
        until(lambda count=count: len(runs("last")) == count)
        lost.process.kill()
        lost.start()
    until(lambda: len(runs("last")) == 3)
    lost.process.kill()

    # The next replica sees the call only once it is busy.
    record = Path("store/pending", last[-32:])
    record.rename("hidden")
    replica = Replica("store", "100")
    long = client("spawn", "gate", "long")
    until(lambda: runs("long"))
    Path("hidden").rename(record)
    replica.process.expect(f"({last[-32:]}) waits for a replica without")
    for text in "abc":
        assert client("get", client("spawn", "echo", text)) == text
    assert len(runs("last")) == 3

    Path("long").touch()
    until(lambda: len(runs("last")) == 4)
    held = client("spawn", "echo", "held")
    replica.process.expect(f"({last[-32:]}) runs alone")
    assert client("done", held) == "no"
    Path("last").touch()
    assert [client("get", each) for each in (long, last, held)] == ["long", "last", "held"]


def last_attempt_cancelled():
    """A replica stops holding back calls for a last attempt that it need no longer run."""
    replica = Replica("store", "1000")
    client("spawn", "gate", "long")
    until(lambda: runs("long"))
    last = client("spawn", "last", "last")
    until(lambda: len(runs("last")) == 3)
    time.sleep(3)  # the lease ends, and the replica begins to wait
    client("cancel", last)
    assert client("get", client("spawn", "echo", "next")) == "next"
    assert "waits for a replica" not in replica.process.output() and len(runs("last")) == 3


def full_replica():
    """Calls that wait for others of their app fill a replica. It says so, unless another replica runs those."""
    full = Replica("store", "200")
    gates = [f"gate{number}" for number in range(4)]
    parents = [client("spawn", "parent", gate) for gate in gates]
    until(lambda: all(map(runs, gates)))

    # A real replica could take over the parents' short leases, so the test renews the lease of this call itself.
    spawner = Process(PROGRAM, "spawn", "echo", "elsewhere")
    key = until(lambda: set(stored_files("store/pending")) - {parent[-32:] for parent in parents}).pop()
    Path("store/attempts", key).mkdir()
    for _ in range(120):  # 30 lease timeouts
        shutil.copy(Path("store/attempts", parents[0][-32:], "00000001"), "lease")
        Path("lease").rename(Path("store/attempts", key, "00000001"))
        time.sleep(0.05)
    assert "max_running" not in full.process.output() and spawner.child.wait(240) == 0
    client("cancel", spawner.output())

    for gate in gates:
        Path(gate).touch()
    full.process.expect("(calls fill max_running).*peerd app scale")
    Replica("store", "3600000")
    assert [client("get", parent) for parent in parents] == [gate + ".child" for gate in gates]


def stored():
    if b"libc++.so" in Path(PROGRAM).read_bytes():
        skip("the sample has the types of libstdc++")
    shutil.copytree(SAMPLE, "store")
    ended, interrupted = Path("store/ids").read_text().split()
    Path("sample").touch()
    Path("store/pending", "0" * 32).write_text("damaged")
    replica = Replica("store", "100", str(200 * 365 * 86_400_000))
    assert (client("get", ended), client("get", interrupted)) == ("kept", "sample")
    refused("damaged", "get", ended[:-32] + "0" * 32)
    replica.process.stop()
    Replica("store", "100", "1")
    until(lambda: sorted(stored_files("store")) == ["identity", "ids"])
    refused("expired", "get", ended)


def start_daemon(port):
    if not Path("key").exists():
        peerd("keygen", "key")
    daemon = Process(PEERD, "up", "--json", "--key-file", "key", "--state-dir", "state", "--storage", "shared", "--bind", f"127.0.0.1:{port}")
    daemon.address = daemon.expect(r"(127\.0\.0\.1:\d+)")
    os.environ.update(COVEY_ADDRESS=daemon.address, COVEY_KEY_FILE=os.path.abspath("key"))
    return daemon


def deploy(name, *arguments):
    address = f"127.0.0.1:{reserve_port()}"
    peerd("deploy", "--name", name, "--listen", address, *arguments)
    Path("apps").write_text(f"{name} {address}\n")


def example():
    start_daemon(0)
    deploy("texts", EXAMPLE, "serve", "{port}")
    call = re.findall(r"5 bytes; spawned (\S+)", peerd("submit", "-n", "1", EXAMPLE, "call", "hello"))[0]
    assert client("fetch", call, program=EXAMPLE, COVEY_APPS_FILE="apps") == "5 bytes\n"
    refused("belongs to the app texts", "call", "echo", "", ADDRESSES=Path("apps").read_text().split()[1])


def scale_to_zero():
    daemon = start_daemon(0)
    deploy("demo", "--min", "0", "--max", "2", "--idle", "3s", PROGRAM, "serve", "{port}", "", "2000")
    outside = {"COVEY_APPS_FILE": "apps"}
    first, second = os.path.abspath("a"), os.path.abspath("b")
    call = client("spawn", "gate", first, **outside)
    os.kill(until(lambda: runs(first))[0], 9)
    until(lambda: len(runs(first)) >= 2)
    time.sleep(8)  # with no request from outside
    Path(first).touch()
    until(lambda: stored_files("shared/apps/demo/calls/outcomes"))
    until(lambda: not Path("/proc", str(runs(first)[-1])).exists())
    assert client("get", call, **outside) == first

    call = client("spawn", "gate", second, **outside)
    pid = until(lambda: runs(second))[0]
    daemon.kill()
    until(lambda: not Path("/proc", str(pid), "exe").exists())
    Path(second).touch()
    start_daemon(daemon.address.split(":")[1])
    assert client("get", call, **outside) == second


def scale_down():
    """Each call runs once, although its replica is no longer needed."""
    start_daemon(0)
    deploy("demo", "--min", "2", PROGRAM, "serve", "{port}", "")
    outside = {"COVEY_APPS_FILE": "apps"}
    calls: dict[str, str] = {}
    while len({runs(gate)[0] for gate in calls}) < 2:
        gate = os.path.abspath(f"gate{len(calls)}")
        calls[gate] = client("spawn", "gate", gate, **outside)
        until(lambda gate=gate: runs(gate))
    peerd("app", "scale", "demo", "--min", "1", "--max", "1")
    until(lambda: gateways.status_of("demo")["replicas"], lambda replicas: "stopping" in [each["state"] for each in replicas])
    time.sleep(5)  # longer than a replica has after SIGTERM
    for gate, call in calls.items():
        Path(gate).touch()
        assert client("get", call, **outside) == gate and len(runs(gate)) == 1
    gateways.running("demo", 1)


def scale_up(function):
    """A last attempt runs alone, so its parent or child gets a second replica."""
    start_daemon(0)
    deploy("demo", "--min", "1", "--max", "2", "--concurrency", "4", PROGRAM, "serve", "{port}", "", "4000")
    gate = os.path.abspath("gate")
    for path in gate, gate + ".child":
        Path(path).touch()
    assert client("get", client("spawn", function, gate, COVEY_APPS_FILE="apps"), COVEY_APPS_FILE="apps") == gate + ".child"
    assert len(runs(gate if function == "last-parent" else gate + ".child")) == 4


def scale_up_for_child():
    scale_up("last-parent")


def scale_up_for_last_attempt():
    scale_up("parent-of-last")


def tls():
    """Callers outside verify the certificate. Those of the cluster know its key, whatever names it has, and need no host name or prefix."""
    gateways.start_daemon()
    options = [*gateways.GUARDED, "--pass-token", *gateways.certify("web", "localhost"), "--host", "demo.test", "--prefix", "/demo"]
    port = gateways.deploy("demo", *options, PROGRAM, "serve", "{port}", "").rpartition(":")[2].removesuffix("/demo")
    os.environ.update(COVEY_HTTP_TOKEN=gateways.TOKEN, ADDRESSES=f"https://localhost:{port}")
    assert client("many", "echo", "3", "1000000", CA_FILE="web.crt") == "equal"
    assert client("call", "echo", "a", SSL_CERT_FILE="web.crt") == "a"
    refused("not trusted.*self.signed", "call", "echo", "")
    refused("not trusted.*mismatch", "call", "echo", "", CA_FILE="web.crt", ADDRESSES=f"https://127.0.0.1:{port}")
    refused("ca_file has no certificate", "call", "echo", "", CA_FILE="key")
    refused("needs https", "call", "echo", "", ADDRESSES=f"127.0.0.1:{port}")
    refused("key is not the one", "call", "echo", "", ADDRESSES=f"https://127.0.0.1:{port}#{'0' * 64}", IMPATIENT="1")
    for _ in range(2):
        assert peerd("submit", *gateways.GUARDED, PROGRAM, "call", "echo", "inside").strip() == "inside"
        gateways.certify("web", "renewed.test")
        time.sleep(2)


run_case(globals()[sys.argv[1]])
