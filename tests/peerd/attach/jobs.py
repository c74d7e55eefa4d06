"""Jobs that a command holds, and jobs that submit jobs: jobs.py CASE"""

import hashlib
import json
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import uuid
from pathlib import Path

from access.setup import make_host
from apps.hosts import enter_network_namespace, ip
from attach.clients import BIN, BUSY_JOB, HELLO, Terminal, processes_with, wait_for_state
from harness import PEERD, Process, cleanup, peerd, run_case, skip, until
from shared_cluster import Cluster, Person, write


def run_at(cluster):
    return ["run", "--address", cluster.daemons["one"].address]


def greeted(output):
    return sorted(re.findall(r"hello from hello-(\d)", output))


def main():
    cluster = Cluster(machines=2)
    alice, bob, run = cluster.add("alice"), cluster.add("bob"), run_at(cluster)
    assert greeted(alice(*run, "--id", "each", HELLO)) == ["0", "1", "2"]
    assert alice.job("each")["state"] == "succeeded"
    assert sorted(alice.job("each")["machines"]) == ["one", "two"]
    assert greeted(cluster.admin(*run, "-n", "4", "--cpus", "1", HELLO)) == ["0", "1", "2", "3"]
    assert "before it listened" in alice(*run, "--id", "plain", "sh", "-c", "exit 7", code=7)
    assert alice.job("plain")["exit_code"] == 7

    # The workers are confined, counted and listed, and a crashed one is replaced.
    word = uuid.uuid4().hex
    script = f'[ $COVEY_ROLE = main ] || echo "worker of $USER in $PWD with $COVEY_THREADS"; exec ./job work {word}'
    shutil.copy(BUSY_JOB, write("files/job", ""))
    Path("files/job").chmod(0o755)
    job = alice.start(*run, "--id", "busy", "-n", "3", "--cpus", "2", "--working-dir", "files", "sh", "-c", script)
    job.expect(r"(\[2\] worker of alice in /covey/work with 2)")
    job.expect(r"(\[2\] batch 0)")
    assert sorted(peer for peers in alice.job("busy")["machines"].values() for peer in peers) == [1, 2]
    assert word in alice.job("busy")["arguments"][1]
    assert "COVEY_ROLE" in alice("ps")
    assert "COVEY_ROLE" not in cluster.admin("ps") + cluster.admin("ps", "--json")
    assert bob.json("ps") == []
    bob("submit", "-d", "--id", "next", "--cpus", "1", "true")
    until(lambda: bob.job("next")["reason"], lambda reason: "waits for capacity" in reason)
    until(lambda: alice.attempt("stack").stdout, lambda text: re.search(r"busy/\S+-0 .*main coroutine", text) and re.search(r"busy/\S+-2 .*render", text))
    assert "queued" in bob("stack", "--job", "next")
    alice.result("exec", "--process", "1", "busy", "sh", "-c", "kill -KILL 2")
    until(job.output, lambda text: text.count("[1] worker of alice") == 2)

    job.child.send_signal(signal.SIGINT)
    assert job.child.wait(240) == 128 + signal.SIGINT
    wait_for_state(bob, "next", "succeeded")
    until(lambda: not processes_with(word))


def endings():
    cluster = Cluster()
    alice, run = cluster.add("alice"), [*run_at(cluster), "--cpus", "2"]
    word = uuid.uuid4().hex
    first = alice.start(*run, "--id", "first", BUSY_JOB, "idle", word)
    first.expect("(started)")
    queued = alice.start(*run, "--id", "queued", HELLO)
    queued.expect("(job queued is queued: waits for capacity)")
    queued.kill()
    wait_for_state(alice, "queued", "stopped")
    second = alice.start(*run, "--id", "second", BUSY_JOB, "idle", word)
    second.expect("(is queued)")

    # Ctrl-Z keeps the job, and a killed launcher ends it.
    first.child.send_signal(signal.SIGTSTP)
    until(lambda: [Path(f"/proc/{each}/stat").read_text() for each in processes_with(word)], lambda stats: sum(") T" in each for each in stats) >= 3)
    first.child.send_signal(signal.SIGCONT)
    until(lambda: not any(") T" in Path(f"/proc/{each}/stat").read_text() for each in processes_with(word)))
    assert alice.job("first")["state"] == "running"
    first.kill()
    wait_for_state(alice, "first", "failed", "stopped")
    second.expect("(started)")
    alice("stop", "second")
    assert second.child.wait(240) == 128 + signal.SIGTERM
    assert "job second stopped by alice" in second.output()
    assert "run that command again" in alice("rerun", "second", code=1)
    assert "--time-limit" in alice(*run, "--time-limit", "1", BUSY_JOB, "idle", word, code=124)
    until(lambda: not processes_with(word))


def ranks():
    cluster = Cluster(machines=2)
    alice, run = cluster.add("alice"), [*run_at(cluster), "--ranks", "2"]
    once = '[ $TORCHELASTIC_RESTART_COUNT = 1 ] && echo "$RANK of $WORLD_SIZE for $USER"'
    assert sorted(alice(*run, "--max-restarts", "1", "sh", "-c", once).splitlines()) == ["0 of 2 for alice", "[1] 1 of 2 for alice"]
    assert "ended with exit code 9" in alice(*run, "--max-restarts", "0", "sh", "-c", "exit 9", code=9)
    waits = "trap 'echo noticed $RANK' USR1; echo up $RANK; while :; do sleep 0.1; done"
    for name, number, code in (("interrupted", signal.SIGTERM, 128 + signal.SIGTERM), ("killed", signal.SIGKILL, -signal.SIGKILL)):
        job = alice.start(*run, "--id", name, "sh", "-c", waits)
        until(job.output, lambda text: "up 0" in text and "up 1" in text)
        job.child.send_signal(signal.SIGUSR1)
        until(job.output, lambda text: "noticed 0" in text and "noticed 1" in text)
        job.child.send_signal(number)
        assert job.child.wait(240) == code
        wait_for_state(alice, name, "stopped")


def abandoned():
    """Commands are lost together with the daemon that holds their jobs."""
    cluster = Cluster(wrapper=["env", "COVEY_RECONNECT_TIMEOUT=1"])
    alice, run = cluster.add("alice"), [*run_at(cluster), "--ranks", "1", "--cpus", "2"]
    commands = []
    for name, state in (("started", "running"), ("waiting", "queued")):
        commands.append(alice.start(*run, "--id", name, "sleep", "1000"))
        until(lambda: {each["job"]: each["state"] for each in alice.json("ps")}, lambda found, job=(name, state): job in found.items())
    daemon = cluster.daemons["one"]
    daemon.child.send_signal(signal.SIGSTOP)
    for each in (*commands, daemon):
        each.kill()
    cluster.start("one", "up", "--bind", daemon.address)
    alice.start(*run_at(cluster), "--ranks", "1", "--id", "held", "sleep", "1000")
    for name in ("started", "waiting"):
        wait_for_state(alice, name, "stopped")
        assert "the end of its command" in alice.job(name)["reason"]
    wait_for_state(alice, "held", "running")


def start_writing(person, *arguments):
    child = subprocess.Popen([*person.prefix, PEERD, *arguments], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    cleanup.callback(child.kill)
    return child


def piped_input():
    cluster = Cluster()
    alice = cluster.add("alice")
    assert alice("submit", "-i", "sh", stdin="echo from $USER\n") == "from alice\n"
    assert alice("submit", "-i", "wc", "-c") == "0\n"
    data = random.Random(1).randbytes(5_000_000)
    assert hashlib.sha256(data).hexdigest().encode() in start_writing(alice, "submit", "-i", "sha256sum").communicate(data)[0]
    assert alice("submit", "-i", "head", "-n", "1", stdin="first\n" * 1_000_000) == "first\n"

    # A part of the input is never taken for the whole, also by a program that exits with 0.
    cut = start_writing(alice, "submit", "-i", "--id", "cut", "sh", "-c", "trap 'exit 0' TERM; exec 3<&0; cat <&3 & wait; echo whole")
    cut.stdin.write(b"part\n")
    cut.stdin.flush()
    until(lambda: "part" in alice.attempt("logs", "cut").stdout)
    cut.kill()
    assert "was lost" in wait_for_state(alice, "cut", "failed")["reason"]
    assert "whole" not in alice("logs", "cut")

    # With all its input, it outlives the command.
    whole = start_writing(alice, "submit", "-i", "--id", "whole", "sh", "-c", "cat; echo read; until [ -e go ]; do sleep 0.1; done")
    whole.stdin.close()
    until(lambda: "read" in alice.attempt("logs", "whole").stdout)
    whole.kill()
    alice("exec", "whole", "sh", "-c", "trap '' HUP; touch go")
    wait_for_state(alice, "whole", "succeeded")
    assert "excludes" in alice("submit", "-i", "--max-restarts", "1", "cat", code=2)


def terminal():
    cluster = Cluster()
    alice = cluster.add("alice")
    for person in (alice, cluster.admin):
        shell = Terminal(person, "submit", "-t", "--env", "PS1=ready>", "bash", "--norc")
        shell.expect("ready>")
        shell.try_shell()
    brief = Terminal(alice, "submit", "-t", "echo", "brief")
    brief.expect("brief\r\n")
    assert brief.finish() == 0
    gone = Terminal(alice, "submit", "-t", "--id", "gone", "sh", "-c", "echo up; sleep 3600")
    gone.expect("up\r\n")
    gone.child.kill()
    wait_for_state(alice, "gone", "failed", "stopped")


def loans():
    cluster = Cluster("--gpus", "2", isolates=False)
    admin, run = cluster.admin, run_at(cluster)
    shows = ["sh", "-c", 'echo "has [$CUDA_VISIBLE_DEVICES]"; exec sleep 3600']
    admin.start("submit", "--id", "first", "--gpus", "1", *shows).expect(r"(has \[0\])")
    assert "leave only 1 GPUs for 2 ranks" in admin(*run, "--ranks", "2", "true", code=1)
    assert "a submitted job has GPU 0" in admin(*run, "--ranks", "1", "--env", "CUDA_VISIBLE_DEVICES=0", "true", code=1)
    direct = admin.start(*run, "--ranks", "1", "--threads", "2", *shows)
    direct.expect(r"(has \[1\])")
    for name, option, count, command in (("gpu", "--gpus", "2", ["true"]), ("cpu", "--cpus", "1", shows)):
        admin("submit", "-d", "--id", name, option, count, *command)
        until(lambda name=name: admin.job(name)["reason"], lambda reason: "which jobs of `peerd run` hold" in reason)
    admin("stop", "first")
    direct.kill()
    wait_for_state(admin, "gpu", "succeeded")
    wait_for_state(admin, "cpu", "running")


def logins():
    cluster = Cluster("--share-path", BIN, machines=2)
    alice, admin = cluster.add("alice"), cluster.admin
    nested = f"{PEERD} submit --id $0 sh -c 'echo inner of $USER'"
    assert alice("submit", "--where", "name=two", "sh", "-c", nested, "child") == "inner of alice\n"
    assert alice.job("child")["state"] == "succeeded"
    assert "not allowed" in alice("submit", PEERD, "accounts", code=1)
    assert "alice" in admin("submit", PEERD, "accounts")
    assert [each["job"] for each in json.loads(alice("submit", "--ranks", "1", PEERD, "ps", "--json", "child"))] == ["child"]

    # The secret ends with its job, and an app gets none.
    secret = alice("submit", "sh", "-c", "echo $COVEY_JOB_LOGIN").strip()
    stale = Person("stale")
    stale.prefix.append(f"COVEY_JOB_LOGIN={secret}")
    until(lambda: "the job has ended" in stale.attempt("ps").stderr)
    alice("deploy", "--name", "app", "--min", "1", "sh", "-c", 'echo "login [$COVEY_JOB_LOGIN]"; exec python3 -m http.server --bind 127.0.0.1 $PORT')
    assert "login []" in alice("app", "logs", "app")

    # After a removal only listed certificates count.
    admin("remove", "alice")
    alice = cluster.add("alice")
    assert alice("submit", "sh", "-c", nested, "again") == "inner of alice\n"
    assert alice.job("again")["state"] == "succeeded"


def key_logins():
    peerd("keygen", "key")
    daemon = Process(PEERD, "up", "--json", "--bind", "127.0.0.1:0", "--key-file", "key", "--state-dir", "state", "--cluster", "lab")
    mesh = ["--address", daemon.wait_for("up")["address"], "--key-file", "key", "--cluster", "lab"]
    assert peerd("submit", *mesh, "sh", "-c", f"{PEERD} submit echo inner") == "inner\n"
    assert "a b" in peerd("submit", *mesh, "sh", "-c", f"{PEERD} ps", "a", "b")


def steps():
    """A job waits for a step, behind a job that needs the CPU of the first."""
    cluster = Cluster("--share-path", BIN)
    alice, bob = cluster.add("alice"), cluster.add("bob")
    script = f'until [ -e go ]; do sleep 0.1; done; {PEERD} submit --id step --cpus 1 true && {PEERD} submit --id wide --cpus 2 true'
    alice("submit", "-d", "--id", "flow", "--cpus", "1", "sh", "-c", script)
    wait_for_state(alice, "flow", "running")
    bob("submit", "-d", "--id", "large", "--cpus", "2", "--time-limit", "10m", "true")
    alice("exec", "flow", "touch", "go")
    wait_for_state(alice, "step", "succeeded")
    assert alice.job("step")["parent"] == "flow"
    until(lambda: alice.attempt("ps", "wide").stdout, lambda text: "cannot start while job flow runs" in text)
    alice("stop", "flow")
    bob("wait", "large")


def continues(job):
    """The first batch takes long enough to be interrupted. Workers that had been given up would not get the next."""
    for each in (1, 2):
        job.expect(rf"(\[{each}\] batch 1:)")
    assert "was lost" not in job.output(), job.output()


def sleep():
    """The laptop's processes stand still until the daemons have given their links up."""
    cluster = Cluster(machines=2)
    alice, word = cluster.add("alice"), uuid.uuid4().hex
    impatient = Person("alice")
    impatient.prefix.append("COVEY_RECONNECT_TIMEOUT=1")
    data = random.Random(1).randbytes(2_000_000)
    workers = alice.start(*run_at(cluster), "--id", "workers", BUSY_JOB, "work", word)
    late = impatient.start(*run_at(cluster), "--id", "late", "-n", "2", BUSY_JOB, "idle", word)
    shell = Terminal(alice, "submit", "-t", "--id", "shell", "--env", "PS1=ready>", "bash", "--norc", "-s", word)
    workers.expect(r"(\[2\] batch 0)")
    late.expect("(started)")
    shell.expect("ready>")
    command = start_writing(alice, "exec", "shell", "sh", "-c", "cat", word)
    os.write(command.stdin.fileno(), b"1")
    assert os.read(command.stdout.fileno(), 1) == b"1"

    laptop = [each for each in processes_with(word) if f"HOME={alice.home}".encode() in Path(f"/proc/{each}/environ").read_bytes()]
    for each in laptop:
        os.kill(each, signal.SIGSTOP)
    said = ["alice~workers: its client", "alice~shell: its client"]
    until(lambda: "".join(each.output() for each in cluster.daemons.values()), lambda text: [text.count(each) for each in said] == [1, 2])
    wait_for_state(alice, "late", "failed", "stopped")
    for each in laptop:
        os.kill(each, signal.SIGCONT)

    assert command.communicate(data)[0] == data and command.returncode == 0
    shell.try_shell()
    continues(workers)
    assert late.child.wait(240) != 0 and "interrupted for more than 1 s" in late.output()
    workers.kill()
    wait_for_state(alice, "workers", "failed", "stopped")
    impatient.prefix.append("COVEY_RECONNECT_TIMEOUT=soon")
    assert "COVEY_RECONNECT_TIMEOUT" in impatient("submit", "-i", "true", code=1)


def options():
    for arguments, reason in (
        (["run", "--cpus", "1", "true"], "--cpus needs --address, because"),
        (["run", "--volume", "a=b", "true"], "--volume needs --address, because"),
        (["run", "--array", "1-2", "true"], "--array is an option of `peerd submit`, and not of this command: its one job"),
        (["run", "--address", "127.0.0.1:1", "--cpus", "1", "-n", "1", "true"], "leaves none for the cluster"),
        (["submit", "--isolate", "true"], "--isolate is an option of `peerd run`"),
        (["deploy", "--name", "a", "--time-limit", "1", "true"], "--time-limit is an option of `peerd submit`"),
        (["schedule", "add", "--name", "a", "--cron", "@daily", "--interactive", "true"], "without a client"),
        (["exec"], "no job is named"),
    ):
        assert reason in peerd(*arguments, code=2), arguments


def laptop():
    """Of all that the hosts send, only TCP from port 7400 reaches the laptop."""
    ip("link add switch type bridge; link set switch up")
    hosts = {name: make_host(number, name) for number, name in enumerate(("one", "two", "three", "laptop"), 1)}
    alice = hosts.pop("laptop")
    daemons: dict = {}
    for name, host in hosts.items():
        rules = "rule add pref 1 to 10.77.0.4 ipproto tcp sport 7400 lookup main\nrule add pref 2 to 10.77.0.4 blackhole\n"
        if subprocess.run([*host.prefix, "ip", "-batch", "-"], input=rules, text=True, check=False).returncode != 0:
            skip("this kernel cannot route by port")
        invitations = re.findall(r"peerd join (covey1\S+)", daemons["one"].output()) if daemons else []
        daemons[name] = host.start(*(["join", invitations[len(daemons) - 1]] if daemons else ["init", "--storage", os.path.abspath("storage")]))
        daemons[name].expect("(up at)")
        until(daemons["one"].output, lambda text: text.count("peerd join covey1") == 2)
    alice("login", hosts["one"].invite("alice")[0])
    if until(lambda: alice.json("state"), lambda state: len(state) == 3)[0]["limits"]:
        skip("the daemons cannot isolate jobs")
    result = alice.result("run", "--address", "10.77.0.1", HELLO)
    assert (result.returncode, greeted(result.stdout)) == (0, ["0", "1", "2", "3"]), result
    assert "accepts no connection" not in result.stderr

    serves = "echo served > page; exec python3 -m http.server --bind 127.0.0.1 8888"
    alice.start("submit", "--id", "web", "sh", "-c", serves).expect("(Serving HTTP)")
    shell = Terminal(alice, "exec", "web", "env", "PS1=ready>", "bash", "--norc")
    shell.expect("ready>")
    shell.try_shell()
    alice.start("forward", "web", "8888").expect(r"(forwarding 127\.0\.0\.1:8888)")
    fetch = "import urllib.request as r; print(r.build_opener(r.ProxyHandler({})).open('http://127.0.0.1:8888/page').read())"
    assert subprocess.run([*alice.prefix, sys.executable, "-c", fetch], capture_output=True, text=True, check=True).stdout == "b'served\\n'\n"

    # The laptop goes without a word, and comes back too late for one of two jobs.
    word = uuid.uuid4().hex
    kept = alice.start("run", "--address", "10.77.0.1", "--id", "kept", BUSY_JOB, "work", word)
    alice.prefix.append("COVEY_RECONNECT_TIMEOUT=1")
    job = alice.start("run", "--address", "10.77.0.1", "--id", "left", BUSY_JOB, "idle", word)
    kept.expect(r"(\[3\] batch 0)")
    job.expect("(started)")
    ip("link set port4 nomaster")
    wait_for_state(hosts["one"], "alice~left", "failed", "stopped")
    until(lambda: any("alice~kept: its client does not answer" in each.output() for each in daemons.values()))
    ip("link set port4 master switch")
    continues(kept)
    assert hosts["one"].job("alice~kept")["state"] == "running"
    for each in (job, kept):
        each.kill()
    until(lambda: not processes_with(word))


if __name__ == "__main__":
    if sys.argv[1] == "laptop":
        enter_network_namespace()
    run_case({"input": piped_input}.get(sys.argv[1]) or globals()[sys.argv[1]])
