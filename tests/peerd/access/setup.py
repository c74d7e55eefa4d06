"""Setting up a cluster with invitations, and removing people and machines: setup.py CASE"""

import json
import os
import re
import shlex
import sys
import time
from pathlib import Path

from apps.hosts import enter_network_namespace, ip
from harness import PEERD, Process, peerd, run_case, until
from shared_cluster import Cluster, Person

MANUAL = Path(__file__).parents[3] / "docs/how-to/shared-cluster.md"


def make_host(number, name):
    """Returns a person at a host with its own network and name."""
    keeper = Process("unshare", "-nu", "sh", "-c", f"echo {name} > /proc/sys/kernel/hostname && echo made; exec sleep 3600")
    keeper.expect("(made)")
    enter = ["nsenter", "-t", str(keeper.child.pid), "-n", "-u"]
    ip(f"link add port{number} type veth peer name eth0 netns {keeper.child.pid}; link set port{number} master switch up")
    ip(f"link set lo up; link set eth0 up; address add 10.77.0.{number}/24 dev eth0", enter)
    return Person(name, enter)


def manual():
    """Runs the first commands of the manual as they stand, each on the host that its prompt names."""
    ip("link add switch type bridge; link set switch up")
    commands = re.findall(r"^(\w+)\$ peerd (.*)", MANUAL.read_text().split("```")[1], re.MULTILINE)
    assert len(commands) == 6, commands
    names = list(dict.fromkeys(name for name, _ in commands))
    hosts = {name: make_host(number, name) for number, name in enumerate(names, 1)}
    printed: list[tuple[str, str]] = []
    used, daemons = [], {}
    for name, line in commands:
        words = shlex.split(line.removesuffix("&").replace("/shared/covey", os.path.abspath("storage")))
        if words[-1].startswith("covey1"):
            words[-1] = next(text for command, text in printed if command == words[0] and text not in used)
            used.append(words[-1])
        if line.endswith("&"):
            daemons[name] = hosts[name].start(*words)
            daemons[name].expect("(up at)")
        printed += re.findall(r"peerd (join|login) (covey1\S+)", daemons[name].output() if line.endswith("&") else hosts[name](*words))
    admin, alice, bob = hosts[names[0]], hosts["alice"], hosts["bob"]
    until(lambda: sorted(each["role"] for each in alice.json("state")), lambda roles: roles == ["leader", "voter", "voter"])
    assert sorted(each["name"] for each in admin.json("accounts")) == sorted(["admin", *names])
    if not alice.json("state")[0]["limits"]:
        assert alice("submit", "sh", "-c", "echo $USER") == "alice\n"
        assert bob.json("ps", "--all") == []

    assert "has been used" in hosts[names[1]]("join", "--state-dir", "again", "--bind", "10.77.0.2:7401", "--name", "x", used[0], code=1)
    assert "has been used" in bob("login", used[-1], code=1)

    # Commands find another machine, and the first starts again without options.
    daemons[names[0]].kill()
    assert until(lambda: alice.attempt("secret", "list"), lambda result: result.returncode == 0).stdout == ""
    admin.start("up").expect(r"(up at 10\.77\.0\.1:7400)")
    until(lambda: admin.attempt("invite", "carol"), lambda result: result.returncode == 0)


def invitations():
    cluster = Cluster(isolates=False)
    admin, carol = cluster.admin, Person("carol")
    short = admin.invite("carol", "--valid-for", "1s")[0]
    for_person, for_machine = admin.invite("carol", "--machines", "1")
    join = ["join", "--bind", "127.0.0.1:0", "--state-dir", "two", "--name"]
    assert "use `peerd join`" in carol("login", for_machine, code=1)
    assert "use `peerd login`" in carol(*join, "two", for_person, code=1)
    for damaged in (for_person[:-20], for_person[:500], for_person.replace(",MII", ",MIJ"), "covey1,,,,,"):
        assert re.search("whole invitation|damaged", carol("login", damaged, code=1)), damaged
    # None of these uses it up.
    assert "in use" in carol(*join, "one", for_machine, code=1)
    assert "in use" in carol(*join, "admin", for_machine, code=1)
    assert "choose one with --name" in carol(*join, "a b", for_machine, code=1)
    assert "cannot listen" in carol("join", "--bind", cluster.daemons["one"].address, "--state-dir", "two", for_machine, code=1)
    assert "already belongs" in carol("join", "--bind", "127.0.0.1:0", "--state-dir", "one", for_machine, code=1)
    cluster.start("two", "join", for_machine)
    # The login applies to addresses on loopback that it does not list.
    for address in (cluster.daemons["two"].address, cluster.daemons["one"].address.replace("127.0.0.1", "localhost")):
        assert "one" in [each["name"] for each in admin.json("members", "--address", address)]
    assert {each["storage"] for each in until(lambda: admin.json("state"), lambda state: state[1]["storage"])} == {os.path.abspath("storage")}

    racers = [Person(f"racer{i}").start("login", for_person) for i in range(4)]
    assert sorted(each.child.wait(240) for each in racers) == [0, 1, 1, 1]
    wrapped = re.sub("(.{70})", r"\1\n", admin.invite("carol")[0])
    carol("login", "-", stdin=wrapped)
    assert re.fullmatch(r"carol@\w{8} \(current\)\n", carol("login"))
    time.sleep(1)
    assert "has expired" in carol("login", short, code=1)
    assert "is a user" in admin("invite", "--admin", "carol", code=1)
    assert "reserved" in admin("invite", "everyone", code=2)
    for folder in (carol.login_folder(), Path("two/cluster")):
        assert all(each.stat().st_mode & 0o77 == 0 for each in (folder, *folder.iterdir()))
    assert not Path("two/cluster/authority.key").exists()

    # A login does not disturb a cluster that is described by options.
    peerd("keygen", "key")
    plain = carol.start("up", "--json", "--bind", "127.0.0.1:0", "--key-file", "key", "--name", "plain").wait_for("up")["address"]
    assert [each["name"] for each in carol.json("members", "--address", plain, "--key-file", "key")] == ["plain"]
    keyless = carol.start("up", "--json", "--bind", "127.0.0.1:0", "--name", "keyless").wait_for("up")["address"]
    assert [each["name"] for each in carol.json("members", "--address", keyless)] == ["keyless"]


def removal():
    cluster = Cluster(machines=3)
    admin, alice = cluster.admin, cluster.add("alice")
    unused = admin.invite("alice")[0]
    alice("secret", "set", "KEPT", stdin="value")
    alice("schedule", "add", "--name", "yearly", "--cron", "@yearly", "true")
    alice("submit", "--id", "again", "sh", "-c", "exit 7", code=7)
    assert "warning" not in alice("rerun", "again", code=7)
    follower = alice.start("submit", "--id", "long", "sh", "-c", "echo running; sleep 3600")
    follower.expect("(running)")
    assert "jobs stopped: 1, schedules removed: 1" in admin("remove", "alice")
    assert follower.child.wait(240) != 0
    assert "was removed" in follower.output()
    assert admin.wait_for_job("alice~long")["state"] == "stopped"

    assert "belongs to alice, who was removed" in admin.result("rerun", "-d", "alice~long").stderr
    admin("stop", "alice~long")

    def assert_refused():
        for each in cluster.daemons.values():
            assert "was removed" in alice("secret", "list", "--address", each.address, code=1)

    assert_refused()
    assert "void" in Person("thief")("login", unused, code=1)
    cluster.daemons["two"].kill()
    until(lambda: [each["name"] for each in admin.json("members") if each["state"] in ("alive", "suspect")], lambda names: "two" not in names)
    assert "account remove" in admin("audit")
    cluster.start("two", "up")
    assert_refused()
    # She keeps her things on a new laptop, and the old certificate stays refused.
    laptop = Person("laptop")
    laptop("login", admin.invite("alice")[0])
    assert laptop("secret", "list") == "KEPT\n"
    assert_refused()

    assert "no account" in admin("remove", "alicia", code=1)
    assert "another administrator" in admin("remove", "admin", code=1)
    assert "authority's key" in admin("remove", "one", code=1)
    until(lambda: admin.json("members"), lambda members: [each["state"] for each in members] == ["alive"] * 3)
    admin("remove", "three")
    assert cluster.daemons["three"].child.wait(240) == 0
    assert "was removed" in cluster.daemons.pop("three").output()
    assert "no majority" in admin("remove", "two", code=1)
    assert "was removed" in admin("up", "--state-dir", "three", code=1)
    # It stays out even if it forgets that it was removed.
    Path("three/removed.json").unlink()
    stubborn = Process(*admin.prefix, PEERD, "up", "--state-dir", "three")
    stubborn.expect("(was removed)")
    stubborn.kill()
    assert laptop("submit", "echo", "works") == "works\n"
    actions = [(each["who"], each["action"], each["object"]) for each in json.loads(admin("audit", "--json"))]
    assert ("admin", "account remove", "alice") in actions
    assert ("three", "join", "three") in actions


def restart():
    """The daemon's state is in its usual place."""
    admin = Person("admin")
    first = admin.start("init", "--bind", "127.0.0.1:0", "--machines", "0")
    address = first.expect(r"up at (\S+),")
    assert first.stop() == 0
    other = admin.start("up", "--bind", "127.0.0.1:0")
    other.expect("(without a key)")
    assert "not the one that `peerd init`" in other.output()
    admin.start("up", "--bind", address).expect("(accepts jobs)")
    assert admin("submit", "echo", "ran") == "ran\n"


def rotation():
    cluster = Cluster(machines=2)
    admin, folder = cluster.admin, "one/cluster"
    own = ["--address", cluster.daemons["one"].address, "--key-file", f"{folder}/cluster.key", "--certificate", f"{folder}/machine.crt",
           "--private-key", f"{folder}/machine.key", "--authority", f"{folder}/authority.crt"]
    new = admin.json("keygen", "new.key")["fingerprint"]
    assert "machine's --certificate" in admin("keys", "install", "new.key", code=1)
    old = re.findall(r"\b[0-9a-f]{8}\b", admin("keys", "list", *own).splitlines()[1].split(maxsplit=2)[2])[0]
    admin("keys", "install", "new.key", *own)
    for name in cluster.daemons:
        file = Path(name, "cluster/cluster.key")
        file.write_text(Path("new.key").read_text() + file.read_text())
    admin("keys", "use", new, *own)
    admin("keys", "remove", old, *own)
    for name in cluster.daemons:
        Path(name, "cluster/cluster.key").write_text(Path("new.key").read_text())
    cluster.start("three", "join", admin.invite("--machines", "1")[0])
    assert admin("submit", "--where", "name=three", "echo", "ran") == "ran\n"


if __name__ == "__main__":
    if sys.argv[1] == "manual":
        enter_network_namespace()
    run_case({"manual": manual, "invitations": invitations, "removal": removal, "restart": restart, "rotation": rotation}[sys.argv[1]])
