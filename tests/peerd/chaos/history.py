"""What happened in one run, and what was wrong with it."""

import math
import threading
import time
from dataclasses import dataclass, field

BEGIN = time.monotonic()


def now():
    return time.monotonic() - BEGIN


@dataclass
class Period:
    what: str
    begin: float = field(default_factory=now)
    end: float = math.inf


class History:
    def __init__(self):
        self.lock = threading.Lock()
        self.lines: list[tuple[float, str]] = []
        self.findings: dict[str, list[str]] = {}
        self.faults: list[Period] = []

    def note(self, text, at=None):
        with self.lock:
            self.lines.append((now() if at is None else at, text))

    def expect(self, holds, kind, text):
        """A finding does not end the run, so one run can report several kinds."""
        if not holds:
            self.note(f"WRONG ({kind}): {text}")
            with self.lock:
                self.findings.setdefault(kind, []).append(text)
        return holds

    def had_fault(self, begin, end=math.inf, what=""):
        return any(each.begin <= end and begin <= each.end and what in each.what for each in self.faults)

    def text(self):
        return "".join(f"{at:7.2f} {line}\n" for at, line in sorted(self.lines))


class Register:
    """A value that one person changes, one command after another. A command without an answer may take effect at any later time."""

    def __init__(self, value=None):
        self.writes = [{"value": value, "begin": -1.0, "acknowledged": -1.0}]

    def begin_write(self, value):
        write = {"value": value, "begin": now(), "acknowledged": math.inf}
        self.writes.append(write)
        return write

    def write(self, value, command):
        write = self.begin_write(value)
        result = command()
        if result.code == 0:
            write["acknowledged"] = now()
        return result

    def forget_since(self, moment):
        """After a restore, the later writes may or may not be there."""
        for each in self.writes:
            if each["acknowledged"] > moment:
                each["acknowledged"] = math.inf

    def possible(self, since):
        """Returns what a read that began at that time may see."""
        latest = max(each["begin"] for each in self.writes if each["acknowledged"] <= since)
        return [each["value"] for each in self.writes if each["begin"] >= latest or each["acknowledged"] == math.inf]
