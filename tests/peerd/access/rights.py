"""Tries every command, remote function and route as three people, against rights.txt: rights.py commands|functions|routes"""

import collections
import contextlib
import itertools
import re
import shlex
import shutil
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

from harness import PEERD, peerd, run_case, skip, until
from shared_cluster import DURABLE_JOB, Cluster, Person, write

HERE = Path(__file__).parent
SERVER = ["sh", "-c", "exec python3 -m http.server --bind 127.0.0.1 $PORT"]
REFUSALS = "not allowed|authentication failed|may call but not serve|is for a person|not a member|there is no app alice~"


def read_table(kind):
    """Returns the outcomes for the owner, another user and nobody, by the rest of each row."""
    rows = [line.split(maxsplit=4) for line in (HERE / "rights.txt").read_text().splitlines()]
    return {row[4]: tuple(row[1:4]) for row in rows if row[0] == kind}


class Scene:
    def __init__(self):
        self.cluster = Cluster()
        self.address = self.cluster.daemons["one"].address
        self.owner = alice = self.cluster.add("alice")
        self.other = self.cluster.add("bob")
        self.invitation = self.cluster.admin.invite("eve")[0]
        alice("secret", "set", "mine", stdin="value")
        alice("volume", "put", "mine", write("file", "text"))
        alice("volume", "share", "mine", "carol")
        alice("schedule", "add", "--name", "mine", "--cron", "@yearly", "true")
        alice("deploy", "--name", "mine", "--min", "1", *SERVER)
        alice("submit", "--id", "mine-done", DURABLE_JOB, "/dev/null")
        alice("submit", "--id", "mine-failed", "false", code=1)
        alice("volume", "put", "broken", write("file", "text"))
        [chunks] = Path().glob("**/volumes/alice~broken/chunks")
        shutil.rmtree(chunks)
        chunks.touch()
        alice("submit", "--id", "mine-kept", "--volume", "broken/new=v", "sh", "-c", "echo 1 > v/file", code=1)
        alice.start("submit", "--id", "mine", "sh", "-c", "echo up; sleep 3600").expect("(up)\n")
        # It has the owner's name.
        self.nobody = Person("nobody")
        shutil.copytree(alice.home / ".config", self.nobody.home / ".config")
        peerd("certs", "authority", "ca")
        peerd("certs", "issue", "ca", "alice", "--role", "user")
        for suffix in ("crt", "key"):
            shutil.copy(f"ca/alice.{suffix}", self.nobody.login_folder() / f"person.{suffix}")
        with (self.nobody.login_folder() / "authority.crt").open("a") as trusted:
            trusted.write(Path("ca/authority.crt").read_text())
        self.people = (self.owner, self.other, self.nobody)


def all_commands(*path):
    text = peerd(*path, "--help")
    bodies = [
        body for heading, body in re.findall(r"^([A-Z]\w+):\n((?:  .*\n)+)", text, re.MULTILINE) if heading not in ("Options", "Arguments")
    ]
    names = re.findall(r"^  (\S+)", "".join(bodies), re.MULTILINE)
    return [each for name in names for each in all_commands(*path, name)] if names else [" ".join(path)]


def has_answer(state):
    """Any look at the cluster may time out, and then has neither."""
    return re.search('"reached": ?true|authentication failed', state)


@contextlib.contextmanager
def open_dashboard(person):
    """Yields a function that gets a route, once the dashboard has looked at the cluster."""
    dashboard = person.start("dashboard", "--listen", "127.0.0.1:0")
    top, token = dashboard.expect(r"dashboard at (\S+),").split("/#token=")
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def get(path):
        with opener.open(urllib.request.Request(top + path, headers={"Authorization": f"Bearer {token}"}), timeout=120) as response:
            return response.read().decode()

    until(lambda: get("/state.json"), has_answer)
    if person.name == "alice":
        until(lambda: get("/metrics"), lambda text: "mine" in text)
    yield get
    dashboard.kill()


def outcome_of_command(person, words, is_listing):
    if words[0] == "dashboard":
        with open_dashboard(person) as get:
            state = until(lambda: get("/state.json"), has_answer)
        return "refused" if "authentication failed" in state else "shown" if "mine" in state else "hidden"
    if words[0] == "autoscale":  # it keeps trying
        scaler = person.start(*words)
        scaler.expect(f"({REFUSALS})")
        scaler.kill()
        return "refused"
    if words[0] == "forward":  # so does this
        forwarder = person.start(*words)
        said = forwarder.expect(f"(forwarding|{REFUSALS})")
        forwarder.kill()
        return "allowed" if said == "forwarding" else "refused"
    result = person.result(*words, stdin="value" * (words[0] == "secret" or "-i" in words))
    if result.returncode != 0:
        return "refused" if re.search(REFUSALS, result.stderr + result.stdout) else f"failed: {result.stderr}"
    return "allowed" if not is_listing else "shown" if "mine" in result.stdout + result.stderr else "hidden"


def commands():
    table = read_table("command")
    missing = [each for each in all_commands() if not any((row + " ").startswith(each + " ") for row in table)]
    assert not missing, f"rights.txt has no row for {missing}"
    scene = Scene()
    peerd("keygen", "key")
    write("nodes.toml", 'name = "lab"\n[provider]\nkind = "local"\ndirectory = "nodes"\n[node.small]\ncpus = 1\nmax = 1\n')
    numbers, wrong = itertools.count(), []
    for row, expected in table.items():
        for person, wanted in reversed(list(zip(scene.people, expected, strict=True))):  # the owner may remove it
            line = row.format(
                mine="alice~mine" if person is scene.other else "mine",
                new=f"new{next(numbers)}",
                invitation=scene.invitation,
                address=scene.address,
                login=person.login_folder(),
                server=shlex.join(SERVER),
            )
            found = outcome_of_command(person, shlex.split(line), "shown" in expected)
            if found != wanted:
                wrong.append(f"{row} as {person.name}: {found}, not {wanted}")
    assert not wrong, "\n".join(wrong)


def probe(scene, login, *arguments):
    """Returns the set of outcomes of each function, or nothing if the daemon refuses the link."""
    result = subprocess.run(
        [Path(PEERD).with_name("rights_probe"), scene.address, login, *arguments], capture_output=True, text=True, check=False
    )
    if result.returncode != 0:
        assert "authentication failed" in result.stderr, result
        return None
    outcomes = collections.defaultdict(set)
    for line in result.stdout.splitlines():
        name, outcome = line.split()
        outcomes[name.partition("[")[0]].add(outcome)
    return outcomes


def save_invitation(scene):
    parts = scene.invitation.split(",")[3:]
    for name, label, body in zip(
        ("authority.crt", "person.crt", "person.key"), ("CERTIFICATE", "CERTIFICATE", "PRIVATE KEY"), parts, strict=True
    ):
        Path(write(f"invited/{name}", f"-----BEGIN {label}-----\n{body}\n-----END {label}-----\n")).chmod(0o600)
    return "invited"


def functions():
    symbols = subprocess.run(["nm", "--demangle", PEERD], capture_output=True, text=True, check=True).stdout
    if not symbols:
        skip("peerd is stripped")
    exposed = {
        name: whole for whole, name in re.findall(r"covey::expose<&\(?(([\w:]+)(?:\[\S+?\])?).*>::registration$", symbols, re.MULTILINE)
    }
    table = read_table("function")
    assert exposed.keys() <= table.keys(), f"rights.txt has no row for {sorted(exposed.keys() - table.keys())}"
    own = {name for name in table if name.startswith("peerd::")}
    assert own <= exposed.keys(), f"{sorted(own - exposed.keys())} are gone"
    scene = Scene()
    names = sorted(exposed)
    assert probe(scene, scene.nobody.login_folder(), "names", *names) is None
    tagged = [exposed[name] for name in names]
    found = [
        probe(scene, each, "names", *tagged) for each in (scene.owner.login_folder(), scene.other.login_folder(), save_invitation(scene))
    ]
    for prefix in ("alice~", "cluster~alice~"):
        found[1] |= probe(scene, scene.other.login_folder(), "things", prefix)
        assert all(found[1][name] == {table[name][1]} for name in names), {
            name: found[1][name] for name in names if found[1][name] != {table[name][1]}
        }
    found[0] |= probe(scene, scene.owner.login_folder(), "things", "")
    wrong = {name: [each[name] for each in found] for name in names if [each[name] for each in found] != [{each} for each in table[name]]}
    assert not wrong, wrong


def routes():
    table = read_table("route")
    source = "".join(each.read_text() for each in (HERE.parents[2] / "tools/peerd/cli").glob("dashboard*.cpp"))
    served = set(re.findall(r'\.(?:Get|Post|Put|Delete)\(\s*"([^"]+)"', source))
    assert len(served) == len(re.findall(r"\.(?:Get|Post|Put|Delete)\(", source)), "a route is not a literal"
    listed = {route.partition("?")[0] for route in table}
    assert served == listed, f"rights.txt and the dashboard differ in {sorted(served ^ listed)}"
    scene = Scene()
    with contextlib.ExitStack() as running:
        getters = [running.enter_context(open_dashboard(person)) for person in scene.people]

        def outcomes(route):
            """Some routes are filled only after a first request."""
            pages = [
                get(route.format(mine="alice~mine" if person is scene.other else "mine"))
                for person, get in zip(scene.people, getters, strict=True)
            ]
            if "shown" not in table[route]:
                return ("allowed",) * 3
            return tuple("shown" if "mine" in page else "hidden" for page in pages)

        for route in table:
            until(lambda route=route: outcomes(route), lambda found, route=route: found[0] == table[route][0])
        time.sleep(3)  # for the other dashboards to read what they were asked for
        assert {route: outcomes(route) for route in table} == table


if __name__ == "__main__":
    run_case({"commands": commands, "functions": functions, "routes": routes}[sys.argv[1]])
