"""A person's terminal, and waits for the states of jobs."""

import contextlib
import fcntl
import os
import pty
import re
import signal
import struct
import subprocess
import termios
from pathlib import Path

from harness import PEERD, cleanup, until

BIN = str(Path(PEERD).parent)
HELLO = f"{BIN}/hello"
BUSY_JOB = f"{BIN}/observe_job"


class Terminal:
    """Runs a command of peerd with a terminal of 30 rows and 100 columns."""

    def __init__(self, person, *arguments):
        self.master, self.slave = pty.openpty()
        self.resize(30, 100)
        self.settings = termios.tcgetattr(self.slave)
        os.set_blocking(self.master, False)
        command = ["setsid", "--ctty", *person.prefix, "TERM=vt220", PEERD, *arguments]
        self.child = subprocess.Popen(command, stdin=self.slave, stdout=self.slave, stderr=self.slave)
        cleanup.callback(self.child.kill)
        self.unread = ""

    def resize(self, rows, columns):
        fcntl.ioctl(self.master, termios.TIOCSWINSZ, struct.pack("4H", rows, columns, 0, 0))

    def type(self, keys):
        os.write(self.master, keys.encode())

    def read(self):
        with contextlib.suppress(BlockingIOError):
            self.unread += os.read(self.master, 65536).decode(errors="replace")
        return self.unread

    def expect(self, pattern):
        until(lambda: (self.child.poll(), self.read()), lambda now: re.search(pattern, now[1]) or now[0] is not None, pause=0.02)
        match = re.search(pattern, self.read())
        assert match, (pattern, self.unread)
        self.unread = self.unread[match.end() :]
        return match

    def finish(self):
        """Returns the exit code. The terminal must be as it was."""
        until(lambda: (self.read(), self.child.poll()), lambda now: now[1] is not None, pause=0.02)
        assert termios.tcgetattr(self.slave) == self.settings
        return self.child.returncode

    def try_shell(self):
        self.type("echo $TERM $(stty size)\n")
        self.expect("vt220 30 100")
        self.resize(40, 120)
        self.type('until [ "$(stty size)" = "40 120" ]; do sleep 0.1; done; echo resized-$((6 * 7))\n')
        self.expect("resized-42")
        self.type("sh -c 'echo sleeping-$((6 * 7)); exec sleep 3600'\n")
        self.expect("sleeping-42")
        self.type("\x03")
        self.expect(r"\^C")
        self.type("echo status-$?\n")
        self.expect(f"status-{128 + signal.SIGINT}")
        self.type("exit 5\n")
        assert self.finish() == 5


def wait_for_state(person, job, *states):
    found = person.wait_for_job(job, "running" if "running" in states else "ended")
    assert found["state"] in states, found
    return found


def processes_with(word):
    found = []
    for each in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            if word.encode() in each.read_bytes().split(b"\0"):
                found.append(int(each.parent.name))
    return found
