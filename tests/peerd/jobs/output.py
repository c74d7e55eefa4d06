"""A job's output is whole, or the command fails: output.py CASE"""

import os
import random
import signal
import subprocess
import sys
from pathlib import Path

from harness import PEERD, cleanup, peerd, run_case, until, wait_for_job
from jobs.arrays import job, start_daemon

MIB = 1 << 20
LINES = ("x" * 999 + "\n").encode() * 20_000  # more than twice what a log keeps


def start(*arguments, stdin=subprocess.DEVNULL):
    child = subprocess.Popen([PEERD, *arguments], stdin=stdin, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    cleanup.callback(child.kill)
    return child


def segments_of(name):
    return len(list(Path("state/logs", name).glob("*")))


def exact():
    start_daemon()
    dice = random.Random(1)
    for data in (b"", b"no newline", b"a\rb\r\n\x08", b"y" * (3 * MIB), dice.randbytes(dice.randrange(MIB, 2 * MIB))):
        child = start("submit", "-i", "sh", "-c", "printf partial >&2; cat", stdin=subprocess.PIPE)
        output, errors = child.communicate(data)
        assert (child.returncode, output == data, b"warning" in errors) == (0, True, False), (len(data), len(output), errors)
        Path("data").write_bytes(data)
        name, cat = f"bytes-{len(data)}", ["cat", str(Path("data").absolute())]
        for command in (["submit", "--id", name, *cat], ["logs", name], ["run", "--ranks", "1", *cat]):
            child = start(*command)
            assert (child.communicate()[0] == data, child.returncode) == (True, 0), command
    zeros = ["head", "-c", "10", "/dev/zero"]
    for command in (["submit", "--id", "zeros", "--array", "1-2", *zeros], ["logs", "zeros"], ["run", "--ranks", "2", *zeros]):
        child = start(*command)
        assert b"binary" in child.communicate()[1] and child.returncode == 1, command
    peerd("wait", "zeros")
    peerd("logs", "--tail", "1", "zeros")
    assert b"use -i for input that is not typed" in start("submit", "-t", "true").communicate()[1]
    endless = start("submit", "-i", "sh", "-c", "while echo line; do sleep 0.1; done")
    endless.stdout.close()
    assert endless.wait(240) == -signal.SIGPIPE
    with Path("/dev/full").open("wb") as full:
        for command in (["submit", "--id", "full", "echo", "text"], ["submit", "-i", "echo", "text"], ["logs", "full"]):
            done = subprocess.run([PEERD, *command], stdin=subprocess.DEVNULL, stdout=full, stderr=subprocess.PIPE, text=True, check=False)
            assert done.returncode == 1 and "could not be written" in done.stderr, done


def slow_reader():
    start_daemon()
    Path("lines").write_bytes(LINES)
    prints = ["sh", "-c", 'cat "$0"; touch "$0.$COVEY_JOB_ID"', os.path.abspath("lines")]
    readers = {name: start("submit", "--id", name, *prints) for name in ("plain", "stopped", "left")}
    readers["piped"] = start("submit", "--id", "piped", "-i", *prints)
    peerd("schedule", "add", "--name", "fired", "--cron", "@yearly", "sh", "-c", 'until [ -e "$0.read" ]; do echo; sleep 0.1; done; cat "$0"', prints[-1])
    fired = start("schedule", "run", "fired")
    fired.stdout.readline()
    until(lambda: all(segments_of(name) >= 4 for name in readers))
    assert not list(Path().glob("lines.*"))
    Path("lines.read").touch()
    until(lambda: len(list(Path("state/logs").glob("fired-*/*"))) >= 4)
    assert fired.stdout.read().lstrip(b"\n") == LINES and fired.wait() == 0
    for name in ("piped", "plain"):
        assert readers[name].communicate()[0] == LINES and readers[name].returncode == 0

    # A reader keeps a job neither from being stopped, nor once it has gone.
    peerd("stop", "stopped")
    assert wait_for_job("stopped").state == "stopped"
    readers["left"].kill()
    assert wait_for_job("left").state == "succeeded"


def absent_reader():
    start_daemon()
    Path("lines").write_bytes(LINES)
    prints = ["sh", "-c", 'cat; echo up; until [ -e "$0.go" ]; do sleep 0.1; done; cat "$0"', os.path.abspath("lines")]
    piped, reader = start("submit", "-i", *prints), start("submit", "--id", "loud", *prints)
    for each in (piped, reader):
        assert each.stdout.readline() == b"up\n"
        each.send_signal(signal.SIGSTOP)
    Path("lines.go").touch()
    assert wait_for_job("loud").state == "succeeded"
    reader.send_signal(signal.SIGCONT)
    assert b"is incomplete, although it has succeeded" in reader.communicate()[1] and reader.returncode == 1
    # With -i, the job waits as long as a shell does.
    piped.send_signal(signal.SIGCONT)
    assert piped.communicate()[0] == LINES and piped.returncode == 0


def array_log():
    start_daemon()
    peerd("submit", "-d", "--id", "sweep", "--array", "1-20", "sh", "-c", 'yes "$(printf %0999d {task})" | head -n 1000; echo result {task}')
    peerd("wait", "sweep")
    lines = peerd("logs", "sweep").splitlines()
    expected = {task: [f"[{task}] {task:0999}"] * 1000 + [f"[{task}] result {task}"] for task in range(1, 21)}
    assert sorted(lines) == sorted(line for each in expected.values() for line in each)
    for task in (1, 11, 20):
        done = subprocess.run([PEERD, "logs", "--task", str(task), "sweep"], capture_output=True, text=True, check=True)
        assert (done.stdout.splitlines() == expected[task], done.stderr) == (True, "")
    for count in (0, 1, 1500):
        assert peerd("logs", "--tail", str(count), "sweep").splitlines() == lines[len(lines) - count :]
    assert job("sweep")["tasks"]["succeeded"] == 20


run_case({each.__name__: each for each in (exact, slow_reader, absent_reader, array_log)}[sys.argv[1]])
