"""Commands that stay attached while their person goes on, and that may sleep. Each has a thread, and compares its output byte for byte."""

import contextlib
import os
import random
import signal
import subprocess
import tempfile
import threading
import time
from concurrent.futures import Future, ThreadPoolExecutor

from chaos.history import now
from chaos.hosts import NAMES, Result
from harness import cleanup

LONG_SLEEP_S = 25  # after which the daemons have given its links up
LARGE = 9_000_000  # more than a log keeps
FAULTS_OF_ALL = ("power_cut", "lose_majority", "restore")


def feed(pipe, data):
    with contextlib.suppress(BrokenPipeError), pipe:
        pipe.write(data)


def first_difference(found, expected):
    return next((i for i, (a, b) in enumerate(zip(found, expected, strict=False)) if a != b), min(len(found), len(expected)))


class Clients:
    def __init__(self, person, history):
        self.person, self.history = person, history
        self.threads = ThreadPoolExecutor(3)
        self.started: list[Future] = []

    def start(self, seed, address):
        kind = random.Random(seed).choice([self.pipe, self.pipe, self.pipe, self.follow, self.follow, self.workers])
        self.started.append(self.threads.submit(kind, random.Random(seed + 1), f"client{len(self.started)}", address))

    def unfinished(self):
        """Returns their names, and raises what an ended one has."""
        for each in self.started:
            if each.done():
                each.result()
        return [f"client{number}" for number, each in enumerate(self.started) if not each.done()]

    def pipe(self, draw, name, address):
        host = draw.choice(NAMES)
        data = draw.randbytes(draw.choice([0, 1, 70_000, 70_000, 1_000_000, 1_000_000, LARGE]))
        result, began = self.converse(draw, ["submit", "-i", "--id", name, *address, "--where", f"name={host}", "cat"], data)
        self.compare(name, result, data)
        self.history.expect(data.startswith(result.out) or b"missing" in result.err, "changed output", f"{self.key(name)} is no prefix")
        self.judge_failure(name, result, began, [host])

    def follow(self, draw, name, address):
        host, width = draw.choice(NAMES), 100
        lines = draw.choice([1, 1000, 1000, 40_000, LARGE // width])
        words = ["submit", "--id", name, *address, "--where", f"name={host}", "--requeues", "0", "seq", "-f", f"%0{width - 1}.0f", str(lines)]
        result, began = self.converse(draw, words, b"")
        self.compare(name, result, b"".join(b"%0*d\n" % (width - 1, each + 1) for each in range(lines)))
        if lines * width < LARGE or b"is incomplete" not in result.err:  # a job does not wait for a command that is out of reach
            self.judge_failure(name, result, began, [host])

    def workers(self, draw, name, address):
        script = 'if [ "$COVEY_ROLE" = main ]; then echo attached; sleep 1; fi; exec ./hello'
        words = ["run", "--id", name, *address, "-n", "3", "--memory-mib", "256", "--files", "hello", "sh", "-c", script]
        result, began = self.converse(draw, words, b"")
        is_whole = result.code != 0 or result.out.count(b"hello from") == 3 or self.history.had_fault(result.begin, result.end)
        self.history.expect(is_whole, "lost result", f"{self.key(name)} has printed {result.out}")
        self.judge_failure(name, result, began, NAMES)

    def key(self, name):
        return f"{self.person.name}-{name}"

    def converse(self, draw, words, data):
        """After its first output, the command may be stopped, and its reader may pause. Also returns whether there was any output."""
        sleep_s, pause_s = draw.choice([0, 0, 2, 6, LONG_SLEEP_S]), draw.choice([0, 0, 3])
        variables = {key: value for key, value in self.person.variables.items() if key != "COVEY_RECONNECT_TIMEOUT"}
        command = f"{self.person.name}$ peerd {' '.join(words)}"
        begin = now()
        with tempfile.TemporaryFile(dir=".") as errors:
            child = subprocess.Popen([self.person.cluster.peerd, *words], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors,
                                     env=variables, start_new_session=True)

            def send(number):
                if child.poll() is None:
                    os.killpg(child.pid, number)

            cleanup.callback(send, signal.SIGKILL)
            cleanup.callback(self.threads.shutdown, wait=False, cancel_futures=True)
            threading.Thread(target=feed, args=(child.stdin, data), daemon=True).start()
            assert child.stdout
            first = child.stdout.read(1)
            if first and sleep_s:
                self.history.note(f"{command} sleeps for {sleep_s} s")
                send(signal.SIGSTOP)
                time.sleep(sleep_s)
                send(signal.SIGCONT)
            time.sleep(pause_s)
            out, code = first + child.stdout.read(), child.wait()
            errors.seek(0)
            result = Result(code, out, errors.read(), begin, now())
        self.history.note(f"{command}  -> {code} and {len(out)} bytes at {result.end:.2f}  {result.err[-600:]}", begin)
        self.history.expect(code != 2, "refused", f"{command}: {result.err}")
        self.history.expect(code >= 0 and b"Sanitizer" not in result.err, "crash", f"{command}: {result.err}")
        return result, bool(first)

    def compare(self, name, result, expected):
        if result.code == 0 and result.out != expected:
            text = f"has {len(result.out)} of {len(expected)} bytes, and differs at {first_difference(result.out, expected)}: {result.err}"
            self.history.expect(False, "changed output", f"{self.key(name)} {text}")

    def judge_failure(self, name, result, began, hosts):
        """A job that runs depends on no other daemon than its own, as long as it can renew its lease."""
        causes = (*hosts, *FAULTS_OF_ALL) if began and b"was lost" not in result.err else ("",)
        has_cause = any(self.history.had_fault(result.begin, result.end, each) for each in causes)
        self.history.expect(result.code == 0 or has_cause, "failed without cause", f"{self.key(name)}: {result.code} {result.err}")
