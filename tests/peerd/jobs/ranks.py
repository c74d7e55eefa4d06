"""--ranks on real processes and daemons. Usage: ranks.py CASE"""

import json
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

from autoscale.cluster import Cluster
from harness import PEERD, Process, peerd, run_case, until

RANK = [sys.executable, str(Path(__file__).parent / "programs/rank.py")]


def ranks_in(output, start=0):
    """Returns what the ranks of one start have printed, in order."""
    found = [json.loads(line) for line in re.findall(r"{\"[^\n]*}(?=\n)", output)]
    return sorted((each for each in found if each["TORCHELASTIC_RESTART_COUNT"] == str(start)), key=lambda each: int(each["RANK"]))


def check_layout(output, counts, start=0):
    """`counts`: the ranks on each host."""
    ranks = ranks_in(output, start)
    places = [(host, local) for host, count in enumerate(counts) for local in range(count)]
    assert len(ranks) == len(places), output
    for number, (each, (host, local)) in enumerate(zip(ranks, places, strict=True)):
        expected = {"RANK": number, "ROLE_RANK": number, "WORLD_SIZE": len(places), "ROLE_WORLD_SIZE": len(places), "ROLE_NAME": "default",
                    "GROUP_RANK": host, "GROUP_WORLD_SIZE": len(counts), "LOCAL_RANK": local, "LOCAL_WORLD_SIZE": counts[host],
                    "MASTER_ADDR": "127.0.0.1", "GLOO_SOCKET_IFNAME": "lo", "NCCL_SOCKET_IFNAME": "=lo",
                    "TORCH_NCCL_ASYNC_ERROR_HANDLING": 1,
                    "TORCHELASTIC_RUN_ID": ranks[0]["TORCHELASTIC_RUN_ID"]}
        assert {name: each[name] for name in expected} == {name: str(value) for name, value in expected.items()}
        if not any(Path("/dev", name).exists() for name in ("nvidiactl", "kfd", "dxg")):
            assert each.get("ACCELERATE_USE_CPU") == ("true" if len(places) > 1 else None)
        assert "COVEY_JOIN" not in each and int(each["OMP_NUM_THREADS"]) >= 1
    return ranks


def wait_for_ranks(read, count, start=0):
    return until(lambda: ranks_in(read(), start), lambda ranks: len(ranks) == count)


def assert_gone(ranks):
    until(lambda: [each for each in ranks if Path(f"/proc/{each['pid']}/cwd").exists()], lambda left: not left)


def check_failures(*command):
    """What `run` and `submit` have in common. The command ends with the option that limits restarts."""
    errors = peerd(*command, "1", *RANK, "sys.exit((5, 7)[start]) if rank == start + 1 else time.sleep(240)", code=7)
    assert re.search(r"failed: rank 2 .*exit code 7; at first, rank 1 .*exit code 5\n", errors), errors
    output = peerd(*command, "2", *["--all-starts"] * (command[0] == "submit"), *RANK, "os.abort() if (rank, start) == (2, 0) else time.sleep(0 if start else 240)")
    assert len(ranks_in(output, 1)) == 3 and not ranks_in(output, 2)
    # The end of rank 0 is not the end of the job.
    assert "exit code 4" in peerd(*command, "0", "sh", "-c", "[ $RANK != 2 ] || { sleep 1; exit 4; }", code=4)
    errors = peerd(*command, "5", "sh", "-c", "echo start $TORCHELASTIC_RESTART_COUNT >&2; no-such-command", code=127)
    assert "start 0" in errors and "start 1" not in errors


def local():
    for launcher in ([PEERD, "run"], [str(Path(PEERD).with_name("peerd-run"))]):
        def run(*arguments, code=0, launcher=launcher):
            return peerd(*launcher[1:], *arguments, program=launcher[0], code=code)

        os.environ["CUDA_VISIBLE_DEVICES"] = "4,2,7"
        ranks = check_layout(run("--ranks", "1:8", RANK[1]), [3])
        assert {(each["CUDA_VISIBLE_DEVICES"], each["TORCHELASTIC_MAX_RESTARTS"]) for each in ranks} == {("4,2,7", "3")}
        del os.environ["CUDA_VISIBLE_DEVICES"]
        assert run("--ranks=1", "--max-restarts", "1", "printenv", "TORCHELASTIC_MAX_RESTARTS") == "1\n"
        for bad in ("0", "", "3:2", "1025", "2:", "-1", "2x", "1:2:3", "4294967298"):
            assert "a range such as" in run("--ranks", bad, "true", code=2)
        assert "cannot be combined" in run("--ranks", "2", "-n", "2", "true", code=2)
        assert "no such program" in run("--ranks", "2", "./missing", code=127)
    check_failures("run", "--ranks", "3", "--max-restarts")
    lines = peerd("run", "--ranks", "3", sys.executable, "-c", "for i in range(2000): print('a', 'b', i)").splitlines()
    assert len(lines) == 6000 and all(re.fullmatch(r"(\[\d] )?a b \d+", each) for each in lines)
    assert len(set(peerd("run", "--ranks", "200", "printenv", "RANK").splitlines())) == 200

    # A rank that ignores SIGTERM is killed, and one that exits with 0 for it does not hide the failure.
    script = "case $RANK in 0) trap '' TERM;; 1) trap 'exit 0' TERM;; 2) until [ -e 0 -a -e 1 ]; do sleep 0.1; done; exit 6;; esac"
    assert "restart" not in peerd("run", "--ranks", "3", "sh", "-c", script + "; touch $RANK; sleep 240 & wait", code=6)

    # Jobs that start together get different ports, and survive a hang-up under nohup.
    jobs = [Process("nohup", PEERD, "run", "--ranks", "2", *RANK, "wait_for('go')") for _ in range(4)]
    ranks = [wait_for_ranks(job.output, 2) for job in jobs]
    assert len({each[0]["MASTER_PORT"] for each in ranks}) == 4
    for pid in (jobs[0].child.pid, *(each["pid"] for each in ranks[0])):
        os.kill(pid, signal.SIGHUP)
    Path("go").touch()
    assert all(job.child.wait(240) == 0 and "restart" not in job.output() for job in jobs)

    for number, code in ((signal.SIGINT, 130), (signal.SIGKILL, -9)):
        job = Process(PEERD, "run", "--ranks", "2", *RANK, "time.sleep(240)")
        ranks = wait_for_ranks(job.output, 2)
        job.child.send_signal(number)
        assert job.child.wait(240) == code and "restart" not in job.output()
        assert_gone(ranks)


def start_daemons(names, *options):
    cluster = Cluster()
    os.environ["XDG_CACHE_HOME"] = os.getcwd()
    daemons: dict[str, Process] = {}
    for name in names:
        joins = ["--join", daemons[names[0]].address, "--worker"] if daemons else []
        daemons[name] = cluster.start_daemon(name, "--storage", os.path.abspath("storage"), "--label", f"name={name}", *joins, *options)
    until(lambda: json.loads(peerd("state", "--json")), lambda found: len(found) == len(names))
    return cluster, daemons


def check_scripts(*command):
    """Scripts find their interpreter and their modules on the hosts."""
    Path("project/lib").mkdir(parents=True)
    Path("project/lib/helper.py").write_text("answer = 42")
    script = Path("project/lib/it's.py")
    script.write_text("#!/usr/bin/env python3\nimport helper, sys\nprint(helper.answer, *sys.argv[1:])")
    for how in (["python3", "-X", "utf8", "-u", "lib/it's.py"], [str(script)], [str(script.absolute())]):
        assert peerd(*command, "--working-dir", "project", *how, "a b") == "42 a b\n"
        script.chmod(0o755)
    Path("-dash.py").write_text("print('dash')")
    for how in (["./-dash.py"], ["python3", "--", "-dash.py"]):
        assert peerd(*command, *how) == "dash\n"
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", "venv"], check=True)
    for python in ("venv/bin/python", "python"):
        assert peerd(*command, python, "-c", "import sys; print(sys.prefix)") == os.path.abspath("venv") + "\n"
        os.environ["PATH"] = os.path.abspath("venv/bin") + ":" + os.environ["PATH"]
    assert "this host has no python3.99" in peerd(*command, "python3.99", "-c", "", code=127)


def across():
    _, daemons = start_daemons("abc")
    run = ["run", "--address", daemons["a"].address, "--ranks"]
    check_layout(peerd(*run, "4", *RANK), [2, 1, 1])
    check_failures(*run, "3", "--max-restarts")
    check_scripts(*run, "1")
    assert "cannot be overridden" in peerd(*run, "2", "--env", "MASTER_PORT=1", "true", code=1)

    job = Process(PEERD, *run, "2", *RANK, "time.sleep(240)")
    ranks = wait_for_ranks(job.output, 2)
    peerd("stop", job.expect(r"job (\w+): 1 on a, 1 on b"))
    assert job.child.wait(240) == 143
    assert_gone(ranks)

    # The host of rank 0, which is also at --address, is killed. Then another shuts down, whose rank exits with 0.
    handler = "import signal; signal.signal(15, lambda *_: os._exit(0)); print('ready'); size == 1 or follow_others()"
    job = Process(PEERD, *run, "1:3", *RANK, handler)
    until(job.output, lambda text: text.count("ready") == 3)
    daemons["a"].kill()
    job.expect(r"(a was lost).*; restart 1 of 3")
    until(job.output, lambda text: text.count("ready") == 5)
    daemons["c"].stop()
    assert job.child.wait(240) == 0 and "c was lost: its peerd has shut down; restart 2" in job.output()
    for start, counts in enumerate(([1, 1, 1], [1, 1], [1])):
        check_layout(job.output(), counts, start)


def submitted():
    cluster, daemons = start_daemons("abc", "--gpus", "3")
    until(lambda: {each["GROUP_WORLD_SIZE"] for each in ranks_in(peerd("submit", "--ranks", "1:8", *RANK))}, lambda hosts: hosts == {"3"})
    check_layout(peerd("submit", "--ranks", "4", *RANK), [2, 1, 1])
    check_failures("submit", "--ranks", "3", "--max-restarts")
    check_scripts("submit", "--ranks", "1")
    peerd("submit", "--ranks", "3", "--max-restarts", "0", "--time-limit", "1", "sh", "-c", "[ $RANK = 0 ] || sleep 240", code=124)
    for bad in (["--ranks", "0"], ["--ranks", "2", "-n", "2"], ["--ranks", "2", "--max-peers", "3"]):
        peerd("submit", *bad, "true", code=2)
    assert "cannot be overridden" in peerd("submit", "--ranks", "2", "--env", "RANK=1", "true", code=1)
    peerd("schedule", "add", "--name", "yearly", "--cron", "0 0 1 1 *", "--ranks", "2", *RANK)
    check_layout(peerd("schedule", "run", "yearly"), [1, 1])

    # Each rank finds a GPU of its own at LOCAL_RANK, and sees those of its neighbours, but none of another job.
    peerd("submit", "-d", "--id", "other", "--where", "name=a", "--gpus", "1", "sleep", "240")
    until(lambda: cluster.job("other"), lambda job: job["gpus"] == {"a": ["0"]})
    ranks = check_layout(peerd("submit", "--ranks", "2:16", "--gpus", "1", *RANK), [3, 3, 2])
    assert [each["CUDA_VISIBLE_DEVICES"] for each in ranks] == ["0,1,2"] * 6 + ["1,2"] * 2
    check_layout(peerd("run", "--address", daemons["a"].address, "--ranks", "4", *RANK), [2, 2])
    peerd("submit", "--ranks", "8", "--gpus", "1", "true")  # starts once the daemons have reported that `run` gave its GPUs back
    check_layout(peerd("submit", "--ranks", "4", "--gpus", "1", *RANK), [2, 2])
    for command in (["submit", "--gpus", "1"], ["run", "--address", daemons["a"].address]):
        check_layout(peerd(*command, "--ranks", "2:16", "--ranks-per-host", "2", *RANK), [2, 2, 2])
        assert "multiple of" in peerd(*command, "--ranks", "3", "--ranks-per-host", "2", "true", code=2)
    assert "needs 4 daemons" in peerd("run", "--address", daemons["a"].address, "--ranks", "4", "--ranks-per-host", "1", "true", code=1)
    assert "offer 9" in peerd("run", "--address", daemons["a"].address, "--ranks", "10", "true", code=1)

    peerd("submit", "-d", "--id", "long", "--ranks", "3", *RANK, "time.sleep(240)")
    ranks = wait_for_ranks(lambda: peerd("logs", "long"), 3)
    peerd("stop", "long")
    peerd("wait", "long", code=143)
    assert_gone(ranks)


def volumes():
    """Each rank writes its part of a checkpoint, which is committed whole or not at all."""
    cluster, daemons = start_daemons("abcd")
    peerd("submit", "-d", "--id", "other", "--where", "name=a", "--cpus", "1", "sleep", "3600")  # keeps the ranks from the voter
    for name in "bcd":
        peerd("submit", "--where", f"name={name}", "true")
    gates = os.getcwd()
    script = (f"print('found', sorted(os.listdir('out'))); Path(f'out/{{start}}-early-{{rank}}').write_text('x'); "
              f"wait_for(f'{gates}/write-{{start}}'); Path(f'out/{{start}}-late-{{rank}}').write_text('x'); "
              f"Path(f'{gates}/wrote-{{start}}-{{rank}}').touch(); start == 3 or follow_others()")
    peerd("submit", "-d", "--id", "job", "--ranks", "2:3", "--cpus", "1", "--max-restarts", "0", "--volume", "v=out", "--commit-every", "1",
          "--stop-grace", "1min", *RANK, script)

    def files():
        return {name for name in peerd("volume", "list", "v").split() if "-" in name}

    expected: set[str] = set()
    # The host of rank 0 is killed, and then another. The third one shuts down in order, which loses nothing.
    for start, victim in enumerate((0, 1, 1)):
        job = until(lambda: cluster.job("job"), lambda job, start=start: job["requeues"] == start and job["running"])
        until(lambda: peerd("logs", "job"), lambda log, job=job: log.count(f"found {sorted(expected)}") == job["peers"])
        expected.update(f"{start}-early-{rank}" for rank in range(job["peers"]))
        until(files, lambda found: found == expected)
        name = next(name for name, numbers in job["machines"].items() if numbers == [victim])
        if start < 2:
            daemons[name].child.send_signal(signal.SIGSTOP)
        Path(f"write-{start}").touch()
        until(lambda start=start: len(list(Path().glob(f"wrote-{start}-*"))), lambda count, job=job: count == job["peers"])
        if start < 2:
            daemons[name].kill()
        else:
            daemons[name].stop()
            expected.update(f"2-late-{rank}" for rank in range(job["peers"]))
        daemons[name] = cluster.start_daemon(name, "--storage", os.path.abspath("storage"), "--join", daemons["a"].address, "--worker")
    Path("write-3").touch()
    peerd("wait", "job")
    job = cluster.job("job")
    assert files() == expected | {f"3-{when}-{rank}" for when in ("early", "late") for rank in range(job["peers"])}
    assert (job["restarts"], job["requeues"]) == (0, 3)


run_case({"local": local, "across": across, "submitted": submitted, "volumes": volumes}[sys.argv[1]])
