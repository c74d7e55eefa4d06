"""`peerd run` passes a scheduler's notice on, and gives its processes the time of --stop-grace: signals.py CASE"""

import os
import signal
import subprocess
import sys
from pathlib import Path

from bundles import environments
from harness import PEERD, Process, peerd, run_case, until

# Its child has no handler. After SIGTERM it outlasts the default grace, which is all that the sleep is for.
PROGRAM = """import os, signal, subprocess, sys, time
child = subprocess.Popen(["sleep", "3600"])
awaited = {signal.SIGUSR1, signal.SIGUSR2, signal.SIGTERM}
signal.pthread_sigmask(signal.SIG_BLOCK, awaited)
os.write(1, b"ready\\n")
while (number := signal.sigwait(awaited)) != signal.SIGTERM:
    os.write(1, f"{signal.Signals(number).name} {child.poll()}\\n".encode())
time.sleep(float(sys.argv[1]))
os.write(1, b"saved\\n")
"""


def start(count, *arguments):
    launcher = Process(*arguments)
    until(launcher.output, lambda text: text.count("ready\n") == count)
    return launcher


def check(count, *command):
    program = [sys.executable, "-c", PROGRAM]
    launcher = start(count, *command, "--stop-grace", "10min", *program, "3.5")
    for each in (signal.SIGUSR1, signal.SIGUSR2):
        launcher.child.send_signal(each)
        until(launcher.output, lambda text, name=each.name: text.count(f"{name} None\n") == count)
    assert launcher.stop() == 143
    assert launcher.output().count("saved\n") == count and "killing" not in launcher.output()

    launcher = start(count, *command, "--stop-grace", "0", *program, "600")
    assert launcher.stop() == 143
    assert "not ended within --stop-grace" in launcher.output()


def local():
    check(2, PEERD, "run", "--ranks", "2")
    check(1, str(Path(PEERD).with_name("peerd-run")))


def across():
    peerd("keygen", "key")
    os.environ.update(COVEY_KEY_FILE=str(Path("key").resolve()), XDG_CACHE_HOME=str(Path.cwd()))
    daemon = Process(PEERD, "up", "--json", "--bind", "127.0.0.1:0", "--deploy")
    check(2, PEERD, "run", "--address", daemon.wait_for("up")["address"], "--ranks", "2")


def image():
    """The wrapper would die of the signal."""
    environments.start()
    environments.make_root("root", "sh", "sleep")
    subprocess.run(["tar", "-cf", "root.tar", "-C", "root", "."], check=True)
    script = "trap 'echo saved; exit' USR1; echo ready; while :; do sleep 0.05; done"
    launcher = start(2, PEERD, "run", "--image", "root.tar", "--ranks", "2", "/bin/sh", "-c", script)
    launcher.child.send_signal(signal.SIGUSR1)
    assert launcher.child.wait(240) == 0 and launcher.output().count("saved\n") == 2 and "restart" not in launcher.output()


run_case({"local": local, "across": across, "image": image}[sys.argv[1]])
