"""`peerd exec` and `peerd forward`: commands.py CASE"""

import concurrent.futures
import os
import random
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
import urllib.request
import uuid
from pathlib import Path

from attach.clients import Terminal, processes_with, wait_for_state
from harness import PEERD, run_case, skip, until
from shared_cluster import Cluster, Person, write

NAMELESS_USER = 54321
WAITS = "echo written > here; echo kept > $TMPDIR/there; echo up; exec sleep 3600"
ECHO_SERVER = """
import socket, socketserver
class Echo(socketserver.BaseRequestHandler):
    def handle(self):
        while data := self.request.recv(65536):
            self.request.sendall(data)
        self.request.sendall(b"end")
server = socketserver.ThreadingTCPServer(("127.0.0.1", 0), Echo)
server.socket.listen(100)
print("port", server.server_address[1])
server.serve_forever()
"""


def check_user_commands(cluster):
    alice, bob = cluster.add("alice"), cluster.add("bob")
    alice("secret", "set", "TOKEN", stdin="hidden")
    alice.start("submit", "--id", "job", "--secret", "TOKEN", "--env", "A=b c", "sh", "-c", WAITS).expect("(up)\n")
    facts = 'cat here /tmp/there; echo "$A $TOKEN $USER [$COVEY_ROLE]"; cat /proc/[0-9]*/comm | grep -c -e sleep -e peerd'
    assert alice("exec", "job", "sh", "-c", facts) == "written\nkept\nb c hidden alice []\n1\n"
    assert cluster.admin("exec", "alice~job", "sh", "-c", facts) == "written\nkept\nb c hidden alice []\n1\n"
    assert "No such file" in alice("exec", "job", "cat", os.path.abspath("one/cluster/cluster.key"), code=1)
    assert alice("exec", "job", "grep", "CapEff", "/proc/self/status").split() == ["CapEff:", "0" * 16]
    assert "not allowed" in bob("exec", "alice~job", "true", code=1)
    assert "no job job is running" in bob("exec", "job", "true", code=1)
    assert "job exec" in cluster.admin("audit")
    return alice


def of_user():
    alice = check_user_commands(Cluster(machines=2))
    result = alice.result("exec", "job", "--", "sh", "-c", "cat; echo err >&2; exit 9", stdin="in")
    assert (result.returncode, result.stdout, result.stderr) == (9, "in", "err\n")
    assert "not found" in alice("exec", "job", "missing", code=127)
    assert alice("exec", "job", "printf", "%s|", "a b", "$HOME", "--x") == "a b|$HOME|--x|"
    assert alice("exec", "job", "head", "-n", "1", stdin="first\n" * 1_000_000) == "first\n"
    data = random.Random(1).randbytes(5_000_000)
    assert subprocess.run([*alice.prefix, PEERD, "exec", "job", "cat"], input=data, capture_output=True, check=True).stdout == data
    assert "has no process 1" in alice("exec", "--process", "1", "job", "true", code=1)

    # A command ends with its client and with its job, which it does not delay.
    word = uuid.uuid4().hex
    for number in (signal.SIGTERM, signal.SIGKILL):
        client = alice.start("exec", "job", "sh", "-c", "echo up; while :; do sleep 1; done", word)
        client.expect("(up)\n")
        client.child.send_signal(number)
        until(lambda: not processes_with(word))
    assert alice.job("job")["state"] == "running"
    alice("submit", "-d", "--id", "ranks", "--ranks", "2", "--stop-grace", "1h", "sleep", "3600")
    wait_for_state(alice, "ranks", "running")
    client = alice.start("exec", "--process", "1", "ranks", "sh", "-c", "trap '' TERM; echo rank $RANK; while :; do sleep 1; done")
    client.expect("(rank 1)\n")
    alice("stop", "ranks")
    wait_for_state(alice, "ranks", "stopped")
    assert client.child.wait(240) != 0
    assert "has ended" in alice("exec", "ranks", "true", code=1)
    alice("submit", "-d", "--id", "large", "--cpus", "9", "true")
    assert "is queued" in alice("exec", "large", "true", code=1)


def without_root():
    if os.geteuid() != 0 or not shutil.which("setpriv"):
        skip("the other cases already run without root")
    shutil.copy(PEERD, "peerd")
    admin = Person("admin")
    for each in (".", "home-admin"):
        os.chown(each, NAMELESS_USER, NAMELESS_USER)
    os.environ["PATH"] = "/usr/bin:/bin"
    become = ["setpriv", f"--reuid={NAMELESS_USER}", f"--regid={NAMELESS_USER}", "--clear-groups"]
    admin.prefix += [*become, "sh", "-c", 'shift; exec ./peerd "$@"', "sh"]
    cluster = Cluster(admin=admin)
    check_user_commands(cluster)
    check_image(admin)


def check_image(person):
    if not Path("/bin/busybox").exists():
        skip("it needs a static busybox")
    if not Path("root").exists():
        Path(write("root/marker", "of the image\n")).with_name("bin").mkdir()
        shutil.copy("/bin/busybox", "root/bin")
        for name in ("sh", "cat", "sleep"):
            Path("root/bin", name).symlink_to("busybox")
    script = f"echo layer > /written || echo layer > /tmp/written; cd /tmp; {WAITS}"
    person.start("submit", "--id", "image", "--image", "./root", "sh", "-c", script).expect("(up)\n")
    assert person("exec", "image", "sh", "-c", "cat /marker /tmp/there; cat /written /tmp/written 2> /dev/null; true") == "of the image\nkept\nlayer\n"


def in_image():
    cluster = Cluster()
    check_image(cluster.admin)
    check_image(cluster.add("alice"))


def terminal():
    cluster = Cluster()
    for person in (cluster.add("alice"), cluster.admin):
        person.start("submit", "--id", "job", "--volume", "data=data", "sh", "-c", "echo up; exec sleep 3600").expect("(up)\n")
        shell = Terminal(person, "exec", "job")
        shell.expect("[$#] $")
        shell.type("echo typed > data/file\n")
        shell.try_shell()
        person("stop", "job")
        wait_for_state(person, "job", "stopped")
        assert person("volume", "get", "data", "file", "-") == "typed\n"


def rebooted():
    """A command waits for a daemon that is silent, but not for one that has started again."""
    cluster = Cluster(isolates=False)
    admin, daemon = cluster.admin, cluster.daemons["one"]
    admin.start("submit", "--id", "job", "sh", "-c", WAITS).expect("(up)\n")
    command = admin.start("exec", "job", "sh", "-c", "echo up; exec sleep 3600")
    command.expect("(up)\n")
    daemon.child.send_signal(signal.SIGSTOP)
    time.sleep(11)  # what counts as a long silence
    daemon.kill()
    cluster.start("one", "up")
    assert command.child.wait(240) != 0


def echo(address, size):
    """Reads while it writes, and closes its own direction first."""
    data = random.Random(size).randbytes(size)
    with socket.create_connection(address, 240) as link:

        def write():
            link.sendall(data)
            link.shutdown(socket.SHUT_WR)

        writer = threading.Thread(target=write)
        writer.start()
        received = link.makefile("rb").read()
        writer.join()
    return received == data + b"end"


def start_forwarding(person, *arguments):
    forwarder = person.start("forward", "--json", *arguments)
    host, _, port = forwarder.wait_for("forwarding")["address"].partition(":")
    return forwarder, (host, int(port))


def ports():
    cluster = Cluster(machines=2)
    alice = cluster.add("alice")
    port = alice.start("submit", "--id", "echo", "--where", "name=two", "python3", write("echo.py", ECHO_SERVER)).expect(r"port (\d+)\n")
    forwarder, address = start_forwarding(alice, "echo", port)
    assert address[0] == "127.0.0.1"
    with concurrent.futures.ThreadPoolExecutor(20) as pool:
        assert all(pool.map(lambda size: echo(address, size), [0, 1, 10_000_000, *range(1000, 1040)]))
    with socket.create_connection(address) as rude:  # it leaves without reading
        rude.sendall(b"x" * 100_000)
    assert echo(address, 5)

    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        other, nowhere = start_forwarding(alice, "echo", str(closed.getsockname()[1]))
        with socket.create_connection(nowhere, 240) as link:
            assert link.recv(1) == b""
        other.expect("(nothing listens on port)")
    bob = cluster.add("bob")
    bob.start("submit", "--id", "idle", "--where", "name=two", "sh", "-c", WAITS).expect("(up)\n")
    other, foreign = start_forwarding(bob, "idle", port)
    with socket.create_connection(foreign, 240) as link:
        assert link.recv(1) == b""
    other.expect("(another job has port)")
    with socket.create_server(("127.0.0.1", 0)) as stranger:
        other, foreign = start_forwarding(bob, "idle", str(stranger.getsockname()[1]))
        with socket.create_connection(foreign, 240):
            other.expect("(warning: the daemon cannot confirm)")
    assert "warning" not in forwarder.output()
    assert "cannot listen" in alice("forward", "echo", port, "--listen", str(address[1]), code=1)
    alice("stop", "echo")
    assert forwarder.child.wait(240) == 1
    assert "job echo has ended" in forwarder.output()

    server = "echo of the app > page; exec python3 -m http.server --bind 127.0.0.1 $PORT"
    alice("deploy", "--name", "web", "--on", "two", "--disposable-files", "--files", write("file", ""), "sh", "-c", server)
    _, address = start_forwarding(alice, "web")
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    assert opener.open(f"http://{address[0]}:{address[1]}/page", timeout=240).read() == b"of the app\n"
    assert "name the port too" in alice("forward", "echo", code=1)


if __name__ == "__main__":
    run_case(globals()[sys.argv[1]])
